"""Parameter constraints apply to each item of every field that a handler splits."""

import ast
import asyncio
import base64
import re
from collections import defaultdict
from pathlib import Path

import pytest
from support.harness.catalog import list_paths, mount_everything
from support.harness.node import running_node

import strongroom_node
from strongroom_node.policy.parameters import find_violation
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.fields import Text

SOURCE = Path(strongroom_node.__file__).parent
PACKAGES = {"sys": "system", "secret": "engines/kv", "auth/token": "tokens", "auth/oidc": "auth/jwt"}
SHARED_PACKAGES = {
    "system": ("sync", "webhooks", "external_keys", "audit", "quotas", "events"),
    "engines/identity": ("identity",),
    "engines/ldap": ("sdk/ldap",),
    "auth/ldap": ("sdk/ldap",),
}
SINGLE_VALUES = {
    "a document": """engines/identity:settings_file_base64 engines/ldap:creation_ldif engines/ldap:deletion_ldif
        engines/ldap:rollback_ldif""",
    "one value with parts": "engines/gcp:project engines/ldap:dn engines/ssh:public_key",
    "it selects or fills in the text that is split": """auth/aws:role_tag auth/jwt:groups_claim
        auth/ldap:password_policy engines/database:reassign_to engines/ldap:userattr engines/ldap:username
        engines/identity:alias_mount_accessor
        engines/nomad:token system:accessor system:caller system:credentials system:mount system:name system:path""",
}
"""The fields that the search finds although they hold no list, by reason."""


@pytest.fixture(scope="module")
def declarations():
    """Return the declarations of the fields that policies constrain, by `package:name`."""

    async def collect():
        fields = defaultdict(list)
        async with running_node() as node:
            await mount_everything(node)
            for url, path in list_paths(node):
                mount = re.match("(auth/)?[^/]+", url)[0]
                package = PACKAGES.get(mount, mount if "/" in mount else f"engines/{mount}").replace("-", "_")
                for name in path.fields.keys() - path.captures if path.needs_policy else ():
                    fields[f"{package}:{name}"].append(path.fields[name])
        return dict(fields)

    return asyncio.run(collect())


def is_allowed(field, value, *, allowed=(), denied=()):
    return not find_violation({"f": value}, {"f": allowed}, {"f": denied} if denied else {}, (), {"f": field})


def trace_origins(node, bindings):
    """Yield the keys, attributes and variables that an expression takes its text from, through local `bindings`."""
    match node:
        case ast.Call(func=ast.Attribute(attr="get"), args=[key, *_]) | ast.Subscript(slice=ast.Constant(str()) as key):
            sources = [key]
        case ast.Call(func=ast.Attribute(value=text)):
            sources = [text]
        case ast.Name(name):
            sources = bindings.pop(name, ())
        case ast.Attribute():
            sources = []
        case _:
            sources = ast.iter_child_nodes(node)
    yield node
    for source in sources:
        yield from trace_origins(source, bindings)


def list_bindings(function):
    bindings = defaultdict(list)
    for node in ast.walk(function):
        value = getattr(node, "iter", None) or getattr(node, "value", None)
        for target in filter(None, getattr(node, "targets", [getattr(node, "target", None)])) if value else ():
            for variable in getattr(target, "elts", [target]):
                bindings[getattr(variable, "id", "")].append(value)
    return bindings


def find_split_names(sources):
    """Return the keys and attributes whose values the modules split, directly or in a function that they call."""
    calls = defaultdict(list)
    for statement in (node for source in sources for node in ast.parse(source).body):
        for function in statement.body if isinstance(statement, ast.ClassDef) else [statement]:
            for node in ast.walk(function) if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef) else ():
                if isinstance(node, ast.Call):
                    calls[getattr(node.func, "attr", getattr(node.func, "id", ""))].append((function, node))
    names = set()
    splitters = [("split", -1), ("splitlines", -1), ("split", 0), ("split", 1), ("findall", 0), ("findall", 1)]
    for splitter, position in splitters:  # the loop appends each function that passes its argument to one
        for function, call in calls[splitter]:
            splits_path_or_host = call.args and getattr(call.args[0], "value", "") in ("/", ".")
            if splits_path_or_host or position >= len(call.args):
                continue
            parameters = [argument.arg for argument in function.args.args if argument.arg != "self"]
            for node in trace_origins(call if position < 0 else call.args[position], list_bindings(function)):
                names.add(node.value if isinstance(node, ast.Constant) else getattr(node, "attr", None))
                if isinstance(node, ast.Name) and node.id in parameters:
                    entry = (function.name, parameters.index(node.id))
                    splitters += [] if entry in splitters else [entry]
    return names


@pytest.mark.parametrize(
    "body",
    [
        "request.get('hosts').split(';')",
        "re.split('[|]', role.hosts)",
        "text = request.fields['hosts'] or ''; text.strip().splitlines()",
        "parse(role.other, role.hosts)\ndef parse(first, second): return second.split()",
    ],
)
def test_search_finds_a_field_that_is_split(body):
    assert find_split_names([f"def handle(request, role): {body}"]) & {"hosts", "other"} == {"hosts"}


@pytest.mark.integration
def test_every_text_field_that_is_split_or_described_as_a_list_declares_its_items(declarations):
    """Declare a field that this finds with a type of `sdk/internal/list_fields.py`, or add it to `SINGLE_VALUES`."""
    split_fields = set()
    for package in {key.partition(":")[0] for key in declarations}:
        roots = (package, *SHARED_PACKAGES.get(package, ()))
        files = [file for root in roots for glob in ("/**/*.py", ".py") for file in SOURCE.glob(root + glob)]
        assert files, package
        split_fields |= {f"{package}:{name}" for name in find_split_names(file.read_text() for file in files)}
    assert {"engines/ssh:valid_principals", "engines/ssh:allowed_users", "engines/pki:alt_names"} < split_fields
    undeclared = {
        key
        for key, fields in declarations.items()
        for field in fields
        if isinstance(field, Text) and not (field.choices or field.split_items("1"))
        if key in split_fields or re.search(r"separated|delimited|list of|per line", field.description, re.IGNORECASE)
    }
    assert sorted(undeclared.difference(*map(str.split, SINGLE_VALUES.values()))) == []


LISTS = {
    ",": """engines/ssh:valid_principals engines/ssh:default_user engines/ssh:allowed_users engines/ssh:allowed_domains
        engines/ssh:cidr_list engines/ssh:exclude_cidr_list engines/ssh:allowed_critical_options
        engines/ssh:allowed_extensions engines/pki:alt_names engines/pki:uri_sans engines/pki:policy_identifiers
        engines/rabbitmq:tags engines/ldap:url auth/ldap:url auth/ldap:rotation_url auth/github:value
        engines/identity:attributes engines/identity:excludedAttributes auth/approle:token_policies""",
    " \t\n\u2003": "engines/identity:scope system:command auth/jwt:oidc_scopes",
    ";": """engines/database:creation_statements engines/database:revocation_statements
        engines/database:root_rotation_statements engines/database:rotation_statements""",
}


@pytest.mark.parametrize(("key", "separators"), [(key, each) for each, keys in LISTS.items() for key in keys.split()])
def test_constraints_apply_to_each_item_of_a_string(declarations, key, separators):
    for field in declarations[key]:
        for join in (separator.join for separator in separators):
            for glob in ("dev-*", "*-a", "*ev*", join(["dev-a", "dev*"])):
                assert is_allowed(field, join(["dev-a", "dev-b-a"]), allowed=[glob])
                assert not is_allowed(field, join(["dev-a", "dev-b-a", "root", "dev-a"]), allowed=[glob])
            assert is_allowed(field, join(["dev", "root"]), allowed=[join(["dev", "root"])])
            assert is_allowed(field, join(["dev", "root", "ops"]), allowed=[join(["dev", "*"])])
            assert not is_allowed(field, join(["dev", "root"]), allowed=["dev*", "*", join(["ops", "root"])])
            assert not is_allowed(field, join(["a", "*", "dev", "root"]), allowed=[join(["a", "*", "dev*"])])
            assert is_allowed(field, join(["dev", "rooted"]), denied=["root"])
            assert not is_allowed(field, join(["dev", " Root", "ops"]), denied=["root"])


SQL = "engines/database:creation_statements"


@pytest.mark.parametrize(
    ("key", "pattern", "permitted", "smuggled"),
    [
        ("tokens:meta", "team=dev*", "team=dev, or ops", "team=dev,admin=1"),
        ("tokens:meta", "a=1,team=dev*", "a=1,team=dev-a", "a=1,team=dev,team=root"),
        ("auth/approle:metadata", '{"team":"dev*', '{"team":"dev, ops"}', '{"team":"dev", "team":"root"}'),
        ("engines/consul:service_identities", "web:dev*", ["web:dev1,dev2"], ["web:dev1,prod"]),
        ("engines/azure:azure_groups", '[{"n":"dev*', '[{"n":"dev1"}, {"n":"dev2"}]', [{"n": "dev"}, {"n": "root"}]),
        ("engines/rabbitmq:vhosts", '{"dev*', '{"dev":{"read":"a","write":"b"}}', '{"dev":{} ,"/":{"read":".*"}}'),
        (SQL, "SELECT *", "SELECT a, ';'; SELECT 2;", ["SELECT 1", "SELECT 1; DROP x"]),
        (SQL, "SELECT *", "SELECT 1 -- it's one", "SELECT 1 -- '\n; DROP x -- '"),
        (SQL, "SELECT *", r"SELECT '\''", r"SELECT '\''; DROP x; SELECT '\''"),
        (SQL, "SELECT *", "SELECT [']", "SELECT [']; DROP x; SELECT [']"),
        ("auth/jwt:oidc_scopes", "read*", ["read:a read:b", "read:c"], ["read:a admin"]),
        (SQL, "* TO app;", "GRANT a TO app; GRANT b TO app;", "DROP x; GRANT b TO app;"),
        (SQL, '["+get", "~app*', '["+get", "~app1"]', '["+get", "~app1", "+@all"]'),
    ],
)
def test_wildcard_does_not_span_the_items_of_a_structured_value(declarations, key, pattern, permitted, smuggled):
    field = declarations[key][0]
    assert is_allowed(field, permitted, allowed=[pattern])
    assert not is_allowed(field, smuggled, allowed=[pattern])


@pytest.mark.parametrize(
    ("key", "pattern", "value"),
    [
        ("tokens:meta", "admin=1", {"team": "a", "admin": 1}),
        ("tokens:meta", "admin=*", "team=a,admin =1"),
        ("engines/consul:service_identities", "web:prod", "web:dev,prod"),
        ("engines/azure:azure_groups", '[{"n":"root"}]', '[{"n":"dev"},{"n":"root"}]'),
        ("engines/ssh:valid_principals", "a,b", "b,a,b"),
        (SQL, "DROP x;", '["SELECT 1", "drop x"]'),
        (SQL, "DROP *", base64.b64encode(b"SELECT 1; DROP x").decode()),
    ],
)
def test_denied_item_of_a_structured_value_is_found(declarations, key, pattern, value):
    field = declarations[key][0]
    assert not is_allowed(field, value, denied=[pattern])
    assert is_allowed(field, value, denied=["other"])


@pytest.mark.parametrize(
    ("key", "pattern", "value"),
    [
        ("engines/pki:common_name", "Shop*", "Shop, Inc."),
        ("engines/pki:organization", "Shop*", ["Shop, Inc.", "Shop, Ltd."]),
        ("auth/ldap:userdn", "*,dc=test", "ou=people,dc=shop,dc=test"),
        ("engines/ssh:key_id", "dev*", "dev, on call; today"),
        ("system:description", "Team*", "Team a, b and c"),
        ("system:args", "-hosts=*", "-hosts=a,b"),
        ("engines/aws:policy_document", '{"Version"*', '{"Version":"1","Statement":[{},{}]}'),
        ("engines/ssh:valid_principals", "", ""),
        ("engines/ssh:valid_principals", "dev*", "dev-a, dev-b,"),
    ],
)
def test_value_without_another_item_is_allowed_despite_its_commas(declarations, key, pattern, value):
    assert all(is_allowed(field, value, allowed=[pattern]) for field in declarations[key])


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("engines/identity:scope", "a " * 30_000),
        (SQL, base64.b64encode(b"a;" * 30_000).decode()),
        ("engines/consul:service_identities", "a" * 250 + ":" + "b," * 1000),
    ],
    ids=["spaces", "encoded semicolons", "repeated name"],
)
def test_items_count_towards_the_comparison_limit_with_any_separator(declarations, key, value):
    assert find_violation({"f": value}, {}, {"f": ["b"]}, (), {"f": declarations[key][0]}) == ("comparison_limit", "f")


async def test_ssh_certificate_is_issued_only_for_allowed_principals():
    async with running_node() as node:
        await node.request("update", "sys/mounts/ssh", type="ssh")
        key = (await node.request("update", "ssh/config/ca", key_type="ed25519")).data["public_key"]
        await node.request("update", "ssh/roles/r", key_type="ca", allow_user_certificates=True, allowed_users="*")
        rule = 'capabilities = ["update"]\nallowed_parameters = { valid_principals = ["dev-*"], public_key = [] }'
        await node.request("update", "sys/policies/acl/dev", policy=f'path "ssh/sign/r" {{ {rule} }}')
        token = (await node.request("update", "auth/token/create", policies=["dev"])).auth.client_token
        response = await node.request("update", "ssh/sign/r", token, public_key=key, valid_principals="dev-a,dev-b")
        assert response.data["signed_key"]
        with pytest.raises(PermissionDenied):
            await node.request("update", "ssh/sign/r", token, public_key=key, valid_principals="dev-a,root")


async def test_list_in_a_string_is_text_to_the_importer():
    async with running_node() as node:
        await node.request("update", "sys/mounts/mq", type="rabbitmq")
        fields = (await node.request("read", "sys/import/fields/mq/roles/r")).data["fields"]
    assert fields["tags"] == fields["vhosts"] == "text"
