"""The authorizer is the only module that evaluates a caller's ACL, and it agrees with the request pipeline."""

import json
import pathlib
import random
import re
from collections import Counter

import pytest
from support.harness.namespaces import create_namespaces
from support.harness.node import store_policy

import strongroom_node
from strongroom_node.auth import registry as auth_registry
from strongroom_node.core.authorizer import Parameters
from strongroom_node.core.pipeline import Pipeline
from strongroom_node.policy.store import PolicyNotCompiled
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, PolicyDenied
from strongroom_node.sdk.fields import Name
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import LISTS, Operation, Request
from strongroom_node.sdk.response import Response

SOURCE = pathlib.Path(strongroom_node.__file__).parent
EVALUATORS = (
    *("policy/", "namespaces/acl.py", "namespaces/guests.py", "core/acl_resolver.py", "core/authorizer.py"),
    "handback/converters/policies/listing.py",  # compares rules with Vault's, offline and without a caller
    "takeover/policy_comparison/decisions.py",  # compares policies offline for a report, and has no caller
)
ACL_USE = re.compile(
    r"acl\w*\.check\(|\.(get_acl|load_acl|capabilities|with_canonical_names|canonicalize_acl|find_permission"
    r"|find_conditions|find_conditional_permissions)\(|\bSecretFilter\("
)

CAPABILITIES = ("create", "read", "update", "patch", "delete", "list", "scan", "sudo")
CONTROL_GROUP = 'control_group { factor "f" { identity { group_names = ["g"]\n approvals = 1 } } }'
RESTRICTIONS = (
    CONTROL_GROUP,
    'mfa_methods = ["otp"]',
    'denied_parameters = { "ttl" = [] }',
    'required_parameters = ["ttl"]',
    'max_wrapping_ttl = "1m"',
)
STRICTNESS = ("allowed", "conditional", "denied")


def format_rule(pattern, capabilities=CAPABILITIES, restriction=""):
    return f'path "{pattern}" {{ capabilities = {json.dumps(list(capabilities))}\n {restriction} }}\n'


def test_no_other_module_evaluates_an_acl():
    uses = [
        f"{name}: {match[0]}"
        for path in SOURCE.rglob("*.py")
        if not (name := path.relative_to(SOURCE).as_posix()).startswith(EVALUATORS)
        for match in ACL_USE.finditer(path.read_text())
    ]
    assert uses == [], "call `components.authorizers` instead"


def list_routes(components):
    """Return each declaration whose name has several spellings, or that has equivalent requests."""
    return [
        (route.mount.path, path)
        for route in components.router.iter_routes()
        for path in route.table.paths
        if path.needs_policy and (id(path) in route.canonicalizable_paths or path.equivalents) and not path.upload
    ]


def spell(generator, template):
    path = re.sub(r"\{[^}]+\}", lambda _: generator.choice(["boss", "Boss", "BOSS"]), template)
    return path + "/" if generator.random() < 0.15 and not path.endswith("/") else path


def generate_pattern(generator, mount, declaration):
    templates = [declaration.pattern, *(equivalent.path for equivalent in declaration.equivalents)]
    path = spell(generator, mount + generator.choice(templates))
    parent = path.removesuffix("/").rpartition("/")[0]
    return generator.choice([path, path, path + "*", path.removesuffix("/") + "/*", parent + "/*", parent + "/+"])


def generate_rule(generator, pattern):
    kind = generator.choice(["deny", "drop", "restrict", "restrict"])
    if kind == "restrict":
        return format_rule(pattern, restriction=generator.choice(RESTRICTIONS))
    return format_rule(pattern, ["deny"] if kind == "deny" else generator.sample(CAPABILITIES, 5))


async def send_to_pipeline(node, request):
    """Return how the pipeline treats a request. Its engine is never called."""
    try:
        await node.core.dispatcher.handle(request)
    except PolicyDenied, BadRequest:
        return "denied"
    except PermissionDenied as error:
        return "conditional" if "MFA" in str(error) else str(error)
    return "allowed" if request.approval is None else "conditional"


@pytest.mark.parametrize(("home", "namespace"), [("", ""), ("team/", "team/"), ("", "team/")])
async def test_authorizer_agrees_with_a_real_request_and_a_deny_never_allows_more(node, monkeypatch, home, namespace):
    (namespace_id,) = await create_namespaces(node, "team")
    for name in ("database", "pki", "ssh", "transit"):
        await node.request("update", f"{namespace}sys/mounts/{name}", type=name)
    for name in auth_registry.BUILTIN:
        await node.request("update", f"{namespace}sys/auth/{name}", type=name)
    components = node.core.namespaces.open(namespace_id).components if namespace else node.core.components
    created = await node.request("update", f"{home}auth/token/create", policies=["p"], no_default_policy=True)
    token = created.auth.client_token
    call_engine = Pipeline._call_engine

    async def call_engine_for_root(pipeline, request, route):
        return await call_engine(pipeline, request, route) if request.token == "root" else None

    monkeypatch.setattr(Pipeline, "_call_engine", call_engine_for_root)
    generator, outcomes, routes = random.Random(1), Counter(), list_routes(components)
    prefix = namespace.removeprefix(home)
    assert len(routes) > 70

    async def decide(policy, operation, path, data, wrap_ttl):
        await store_policy(components if home else node.core.components, "p", policy)
        request = Request(operation, namespace + path, dict(data), "r", token, "127.0.0.1", wrap_ttl=wrap_ttl)
        outcome = await send_to_pipeline(node, request)
        _, authorizer = components.authorizers.open_stream(token, "127.0.0.1")
        decision = authorizer.decide(request.operation, path, data, wrap_ttl)
        predicted = "allowed" if decision.allowed else "conditional" if decision.is_conditional else "denied"
        assert predicted == outcome, (policy, operation, path, data, wrap_ttl)
        outcomes[outcome] += 1
        return STRICTNESS.index(outcome)

    for mount, declaration in routes * 2:
        patterns = [prefix + generate_pattern(generator, mount, declaration) for _ in range(3)]
        policy = format_rule("*") + "".join(generate_rule(generator, pattern) for pattern in patterns[1:])
        operation = generator.choice([one for one in declaration.handlers if one is not Operation.CREATE])
        path = spell(generator, mount + declaration.pattern)
        path = path.removesuffix("/") + "/" if operation in LISTS else path
        arguments = operation, path, generator.choice([{}, {"ttl": "1h"}]), generator.choice([0.0, 0.0, 30.0])
        strictness = await decide(policy, *arguments)
        assert await decide(policy + format_rule(patterns[0], ["deny"]), *arguments) >= strictness, (policy, patterns)
    assert min(outcomes[outcome] for outcome in STRICTNESS) > 10, outcomes


async def load_authorizer(node, policy):
    await node.policy("p", policy)
    authorizers = node.core.components.authorizers
    return await authorizers.load_for_token(*authorizers.authenticate(await node.token("p"), "127.0.0.1"))


async def test_any_constraint_denies_a_request_with_unknown_parameters(node):
    authorizer = await load_authorizer(node, format_rule("secret/*", restriction='denied_parameters = { "x" = [] }'))
    assert authorizer.decide(Operation.UPDATE, "secret/data/a").allowed
    assert not authorizer.decide(Operation.UPDATE, "secret/data/a", Parameters.UNKNOWN).is_granted
    assert authorizer.decide(Operation.LIST, "secret/metadata/", Parameters.UNKNOWN).allowed


async def test_path_with_an_empty_segment_is_denied(node):
    authorizer = await load_authorizer(node, format_rule("*"))
    assert authorizer.decide(Operation.READ, "sys/mounts/secret").allowed
    for path in ("sys/mounts//secret", "/sys/mounts/secret"):
        assert not authorizer.decide(Operation.READ, path).is_granted


async def test_stream_is_denied_from_another_address_and_after_its_entity_is_disabled(node):
    authorizers = node.core.components.authorizers
    role = {"token_bound_cidrs": "10.0.0.0/8", "allowed_entity_aliases": "ann", "allowed_policies": "p"}
    await node.request("update", "auth/token/roles/r", **role)
    auth = (await node.request("update", "auth/token/create/r", entity_alias="ann")).auth
    assert authorizers.open_stream(auth.client_token, "10.0.0.1")[0].entity_id == auth.entity_id
    with pytest.raises(PermissionDenied):
        authorizers.open_stream(auth.client_token, "11.0.0.1")
    await node.request("update", f"identity/entity/id/{auth.entity_id}", disabled=True)
    with pytest.raises(PermissionDenied):
        authorizers.open_stream(auth.client_token, "10.0.0.1")


@pytest.mark.parametrize(
    ("path", "is_allowed"),
    [("use/guest", True), ("use/admin", False), ("use/Admin", False), ("protected", False)],
)
async def test_is_allowed_at_applies_the_other_paths_spellings_and_sudo(node, path, is_allowed):
    async def check(engine, request):
        return Response(data={"is_allowed": await engine.system.is_allowed_at(request, path)})

    paths = (
        Path("check", read=check),
        Path("use/{name}", fields={"name": Name("Name.")}, read=check),
        Path("protected", read=check, sudo=True),
    )
    node.core.namespaces.register(lambda _runtime: EngineType(name="x", summary="X.", create=Engine, paths=paths))
    await node.request("update", "sys/mounts/x", type="x")
    await node.policy("p", format_rule("x/*", ["read"]) + format_rule("x/use/admin", ["deny"]))
    assert (await node.request("read", "x/check", await node.token("p"))).data == {"is_allowed": is_allowed}


@pytest.mark.parametrize(("capabilities", "is_allowed"), [(["read"], False), (["read", "sudo"], True)])
async def test_is_allowed_at_requires_sudo_on_the_other_path_if_the_request_needed_it(node, capabilities, is_allowed):
    async def read(engine, request):
        """Never runs: only its declaration is used."""

    await node.policy("p", format_rule("secret/*", capabilities))
    authorizers = node.core.components.authorizers
    request = Request(Operation.READ, "x/check")
    request.declaration = Path("check", read=read, sudo=True)
    request.auth, _ = authorizers.authenticate(await node.token("p"), "127.0.0.1")
    assert await authorizers.is_allowed_at(request, "secret/data/a") is is_allowed


async def test_request_without_a_token_has_no_authorizer(node):
    authorizers = node.core.components.authorizers
    request = Request(Operation.READ, "secret/data/a")
    with pytest.raises(PermissionDenied):
        await authorizers.load(request)
    with pytest.raises(PermissionDenied):
        authorizers.get(request)
    assert not await authorizers.is_allowed_at(request, "secret/data/b")


async def test_stream_does_not_compile_canonical_rules_on_the_event_loop(node, monkeypatch):
    await node.policy("p", format_rule("identity/entity/name/Boss"))
    _, authorizer = node.core.components.authorizers.open_stream(await node.token("p"), "127.0.0.1")
    monkeypatch.setattr("strongroom_node.policy.acl.INLINE_COMPILE_BYTES_MAX", 0)
    with pytest.raises(PolicyNotCompiled):
        authorizer.decide(Operation.READ, "identity/entity/name/boss")
    await authorizer.compile_rules(Operation.READ, "identity/entity/name/boss")
    assert authorizer.decide(Operation.READ, "identity/entity/name/boss").allowed
