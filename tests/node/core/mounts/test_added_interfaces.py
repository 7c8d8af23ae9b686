"""A policy that was written for Vault, or for our previous release, gains nothing unnoticed from a route or field."""

import re
from collections import defaultdict
from pathlib import Path

import pytest
from support.harness.namespaces import create_token
from support.harness.routes import list_declarations
from support.samples.rules import allow
from support.suites.declarations.reference_api import RECORDING, UNLISTED_VAULT_PATHS
from support.suites.interfaces import parse_interfaces

from strongroom_node.engines.registry import BUILTIN
from strongroom_node.policy.parameters import find_violation
from strongroom_node.sdk.errors import PolicyDenied
from strongroom_node.sdk.fields import PAGE_FIELDS, Duration, Placeholder, Text

ROOT = Path(__file__).parents[4]
RELEASES = sorted((ROOT / "tests/vectors/releases").iterdir(), key=lambda path: [*map(int, path.name.split("."))])

INDEPENDENT_FIELDS = {
    "Vault reads it, although its document omits it there": {
        r"/database/config/{}": """connection_url username password username_template tls_ca tls_certificate private_key
            tls_certificate_key tls_server_name tls_skip_verify host port tls insecure_tls ca_cert write_concern
            password_authentication max_connection_lifetime max_open_connections max_idle_connections disable_escaping""",
        r"/pki/.*sign-verbatim": "role",
        r"/secret/subkeys/{}": "version depth",
        r"/sys/leases(/count|/lookup)?": "type include_child_namespaces prefix",
        r"/sys/locked-users": "mount_accessor",
        r"/sys/pprof/.+": "debug seconds",
        r"/(sys/tools|transit)/random.*": "source",
        r"/transit/(byok-export/.+|restore)": "hash name",
    },
    "sets what no other field of the path sets": {
        r"/auth/.+": "token_strictly_bind_ip",
        r"/auth/(jwt|oidc)/.+": "oidc_public_device_client callback_mode oidc_disable_confirmation poll_interval",
        r"/auth/token/roles/{}": "token_ttl token_max_ttl",
        r"/auth/userpass/users/.+": "current_password",
        r"/aws/static-roles/{}": "keys",
        r"/sys/storage/raft/snapshot(-force)?": "exact",
        r"/database/(config|roles)/{}": "reassign_to end_sessions moved_from skip_static_role_import_rotation hide_root",
        r"/database/static-roles/{}": "skip_import_rotation password",
        r"/identity/alias.*": "custom_metadata",
        r"/identity/group.*": "remove_external_members",
        r"/identity/scim/client/{}": "alias_attribute max_silence reject_unprovisioned_logins",
        r"/ldap/static-role/{}": "rotation_window",
        r"/pki/config/(acme|crl)": "validation_cidrs allow_expired_cert_revocation",
        r"/pki/.*tidy": "tidy_invalid_certs page_size",
        r"/pki/.*(root|intermediate).*": """user_ids max_path_length ext_key_usage ext_key_usage_oids use_pss
            permitted_dns_domains permitted_ip_ranges permitted_email_addresses permitted_uri_domains
            excluded_dns_domains excluded_ip_ranges excluded_email_addresses excluded_uri_domains""",
        r"/pki/(issuer/{}/)?(issue|sign|sign-verbatim)(/{})?": """not_before dry_run key_type key_bits
            basic_constraints_valid_for_non_ca""",
        r"/pki/.*(issue|sign|root).*": "pkcs12_password pkcs12_encoder jks_password jks_private_key_alias",
        r"/pki/roles/{}": "allow_globs_in_identity_templates allow_token_displayname allowed_ip_sans_cidr not_after_bound",
        r"/ssh/roles/{}": "issuer_ref",
        r"/sys/config/cors": "allow_credentials",
        r"/sys/ha-status": "leader_changes",
        r"/sys/(leases/)?revoke-force/{}": "sync",
        r"/sys/plugins/catalog/.+": "allowed_namespaces",
        r"/sys/(policy|policies/acl)/{}": "ttl expiration cas cas_required",
        r"/sys/rotate/(root|recovery)/.+": "auto_verify keys",
        r"/sys/storage/raft/snapshot-auto/status/{}": "check",
        r"/transit/.+": "for_openbao associated_data format parameter_set kdf",
    },
}
"""The added fields that need no `alias_of`, by reason and path."""

ENTERPRISE_PATHS = re.compile(r"/sys/((config/)?control-group|namespaces|replication|storage/raft/snapshot-auto).*")
"""Paths that the document of Vault's community edition lists without their fields."""


def normalize_path(path):
    return re.sub(r"\{[^}]+\}", "{}", path).rstrip("/")


def load_release(directory):
    fields_by_path = defaultdict(set)
    for name, fields in parse_interfaces((directory / "interfaces.txt").read_text()).items():
        if name.startswith("route "):
            path = re.sub("^/two/", "/secret/", re.sub("^/one/", "/kv/", name.split()[1]))  # the recording's KV mounts
            for spelling in (path, path.replace("/auth/jwt/", "/auth/oidc/")):
                fields_by_path[normalize_path(spelling)] |= fields | set(re.findall(r"\{(\w+)\}", path))
    return fields_by_path


@pytest.fixture
async def routes(node):
    declarations = await list_declarations(node)
    return [(normalize_path(f"/{route.mount.path}{path.pattern}"), path) for route, path in declarations]


def test_every_route_that_vault_lacks_declares_what_it_reaches(routes):
    known = parse_interfaces(RECORDING.read_text())
    undeclared = [
        name
        for name, path in routes
        if path.reaches is None and not (path.unauthenticated or name in known or UNLISTED_VAULT_PATHS.fullmatch(name))
    ]
    assert undeclared == [], "set `reaches` on these paths: a wildcard in a policy for Vault covers them"


def test_upgrade_note_names_every_new_route_that_a_wildcard_gains_without_an_equivalent(routes):
    known = load_release(RELEASES[-1])
    # No cluster has a mount of a new engine, so no existing policy gains its routes by an upgrade.
    new_engines = tuple(f"/{name}/" for name in BUILTIN if not any(path.startswith(f"/{name}/") for path in known))
    released = {release.name for release in RELEASES}
    notes = [path for path in (ROOT / "release-notes").glob("*.*.md") if path.stem not in released]
    text = "".join(path.read_text() for path in (*notes, *(ROOT / "changelog.d").glob("*.upgrade.md")))
    unnamed = [
        name
        for name, path in routes
        if path.needs_policy and name not in known and not (path.equivalents or name.startswith(new_engines))
        if name[1:].partition("/{")[0] not in text
    ]
    assert not unnamed, f"name these in changelog.d/NAME.upgrade.md: {unnamed}"


def test_every_added_field_is_an_alias_or_known_to_be_independent(routes):
    vault = parse_interfaces(RECORDING.read_text())
    references = (
        {name: vault[name] for name in vault if not ENTERPRISE_PATHS.fullmatch(name)},
        load_release(RELEASES[-1]),
    )
    undecided = set()
    for name, path in routes:
        for reference in (each for each in references if name in each and path.needs_policy):
            for field_name in path.fields.keys() - reference[name] - PAGE_FIELDS.keys() - set(path.captures):
                field = path.fields[field_name]
                is_alias = any(original in path.fields for original in field.alias_of)
                if not (is_alias or isinstance(field, Placeholder) or is_independent(name, field_name)):
                    undecided.add(f"{name} {field_name}")
    assert not undecided, f"set `alias_of` on these fields, or add them to INDEPENDENT_FIELDS: {sorted(undecided)}"


def is_independent(path, field_name):
    return any(
        field_name in names.split() and re.fullmatch(pattern, path)
        for paths in INDEPENDENT_FIELDS.values()
        for pattern, names in paths.items()
    )


@pytest.mark.integration
async def test_constraint_on_a_parameter_applies_to_each_of_its_aliases(node, routes):
    aliases = [
        (name[1:].replace("{}", "x"), alias, original)
        for name, path in routes
        for alias, field in path.fields.items()
        for original in field.alias_of
        if original in path.fields and alias not in path.captures
    ]
    assert ("auth/aws/role/x", "num_uses", "token_num_uses") in aliases
    manual = (ROOT / "docs/policies.md").read_text()
    token = await create_token(node, "", no_default_policy=True)
    for path, alias, original in aliases:
        assert re.search(f"`{original}`.*`{alias}`|`{alias}`.*`{original}`.*the reverse", manual)
        for constraint in (
            f'denied_parameters = {{ "{original}" = [] }}',
            f'denied_parameters = {{ "{original}" = ["1"] }}',
            f'allowed_parameters = {{ "{original}" = ["0"], "*" = [] }}',
        ):
            await node.policy("admin", allow("*", "create", "update", "sudo", extra=constraint))
            error = await node.expect_error("update", path, token, {alias: "1"})
            assert isinstance(error, PolicyDenied), (path, alias, constraint)


@pytest.mark.parametrize(("original", "is_denied"), [(Text(), True), (Duration(), False)])
def test_empty_alias_is_constrained_only_if_it_clears_its_original(original, is_denied):
    fields = {"original": original, "alias": Text(alias_of=("original",))}
    assert bool(find_violation({"alias": ""}, {}, {"original": ()}, (), fields)) is is_denied


def test_alias_inherits_only_from_the_fields_of_its_path_and_a_full_denial_wins():
    alias = {"alias": Text(alias_of=("a", "b"))}
    denied = {"a": ("other",), "b": ()}
    assert find_violation({"alias": "v"}, {}, denied, (), {**alias, "a": Text(), "b": Text()})
    assert not find_violation({"alias": "v"}, {}, denied, (), {**alias, "a": Text()})


async def test_constraint_on_not_before_duration_rejects_only_roles_that_enable_backdating(node):
    await node.request("update", "sys/mounts/pki", type="pki")
    role = (await node.request("update", "pki/roles/r", allow_any_name=True)).data
    constraint = 'allowed_parameters = { "not_before_duration" = ["30s"], "*" = [] }'
    token = await create_token(node, "", allow("pki/*", "update", "patch", extra=constraint))
    permit = {"not_before_bound": "permit"}
    for operation in ("update", "patch"):
        for data in (
            role,
            *({"not_before_bound": bound} for bound in ("forbid", "duration")),
            *({**permit, "allow_backdating": value} for value in ("false", "", 0)),
        ):
            assert (await node.request(operation, "pki/roles/r", token, data)).data["allow_backdating"] is False
        for data in (permit, *({**permit, "allow_backdating": value} for value in (True, "true", None, "?"))):
            assert isinstance(await node.expect_error(operation, "pki/roles/r", token, data), PolicyDenied), data
