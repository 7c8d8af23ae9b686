"""Each kind of restriction on each equivalent of each route stops that route, also for a token of a parent namespace.

Declared equivalents come from the routes. A route whose handler checks them needs a case in `handler_checks.py`.
"""

import re
from contextlib import closing

import pytest
from support.fakes.sync_clouds import running_stores
from support.harness.namespaces import EVERYTHING, create_namespaces
from support.harness.node import running_node
from support.harness.routes import is_checked_by_handler, list_declarations, list_operations
from support.pytest_plugins.request_observer import record_requests
from support.samples.rules import CONTROL_GROUP, allow, deny
from support.suites.declarations.handler_checks import AREAS, DATA, WITHOUT_CASE, Case, Site

from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.manager import DeviceRestrictions
from strongroom_node.runtime.host import HostServices
from strongroom_node.sdk.errors import PermissionDenied, PolicyDenied, RequestError
from strongroom_node.sdk.request import Operation
from strongroom_node.sdk.treatment import NamespaceFrom

pytestmark = pytest.mark.integration

CAPABILITIES = ("create", "read", "update", "patch", "delete", "list", "scan", "sudo")
RESTRICTIONS = {
    "deny": deny,
    "no capability": lambda path: allow(path, "sudo"),
    "control group": lambda path: allow(path, *CAPABILITIES, extra=CONTROL_GROUP),
    "MFA": lambda path: allow(path, *CAPABILITIES, extra='mfa_methods = ["otp"]'),
}
PLACEMENTS = pytest.mark.parametrize(
    ("home", "prefix"), [("", ""), ("team/", "team/"), ("", "team/")], ids=["root", "namespace", "guest"]
)


class Caller:
    """A token of the namespace `home` that may do everything, except for one restriction in the namespace `prefix`."""

    def __init__(self, node, home, prefix, token):
        self._node = node
        self._home = home
        self._prefix = prefix
        self._token = token

    @classmethod
    async def create(cls, node, home, prefix):
        response = await node.request("update", f"{home}auth/token/create", policies=["probe"], no_default_policy=True)
        return cls(node, home, prefix, response.auth.client_token)

    async def restrict(self, kind="", path=""):
        declaration = self._node.core.components.router.find_built_in_declaration(path, Operation.UPDATE)
        if declaration is None or declaration.namespace_from is not NamespaceFrom.CALLER:
            path = self._prefix.removeprefix(self._home) + path
        rules = EVERYTHING + (RESTRICTIONS[kind](path) if kind else "")
        await self._node.request("update", f"{self._home}sys/policies/acl/probe", policy=rules)

    async def send(self, operation, path, body):
        """Return the observed request, and its error or None."""
        with record_requests() as requests:
            try:
                await self._node.request(operation, self._prefix + path, self._token, body)
            except RequestError as error:
                return requests[-1], error
        return requests[-1], None


@pytest.fixture
async def node(tmp_path):
    host = HostServices(audit_restrictions=DeviceRestrictions(directories=AllowedDirectories((tmp_path,))))
    async with running_node(host=host, undo_window=3600) as running:
        await create_namespaces(running, "team")
        yield running


@pytest.fixture
def create_site(node, tmp_path, monkeypatch):
    async def create(prefix):
        site = Site(node, prefix, tmp_path)
        await site.write("sys/mounts/kv", type="kv-v2")
        await site.write(DATA, data={"k": "v"})
        return site

    with running_stores(None, ["azure-kv"]) as (proxy, _):  # fails if a paused sync contacts AWS
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        proxy.install(monkeypatch)
        yield create


def fill(template):
    return re.sub(r"\{[^}]+\}", "x", template)


def is_deferred(observed):
    return observed.response is not None and "X-Strongroom-Approval" in observed.response.headers


@PLACEMENTS
async def test_restriction_on_a_declared_equivalent_stops_its_route(node, home, prefix):
    declarations = [(route, path) for route, path in await list_declarations(node, prefix) if path.equivalents]
    caller = await Caller.create(node, home, prefix)
    assert len(declarations) > 25
    bypasses = []
    for route, declaration in declarations:
        path = route.mount.path + fill(declaration.pattern)
        for operation, template, applies_to in declaration.equivalents:
            assert operation in route.match(fill(template), operation)[0].handlers, f"{template} has no {operation}"
            assert (applies_to or operation) in declaration.handlers
            body = {name: "x" for name in re.findall(r"\{(\w+)\}", template) if name not in declaration.captures}
            for kind in RESTRICTIONS:
                await caller.restrict(kind, route.mount.path + fill(template))
                observed, error = await caller.send((applies_to or operation).value, path, body)
                if observed.handler_keys is not None or (kind == "deny" and not isinstance(error, PolicyDenied)):
                    bypasses.append(f"{path}: {kind} on {template}")
    assert bypasses == []


async def find_bypasses(caller: Caller, case: Case):
    """Send a case's request under each restriction, and then without one, when it must succeed."""
    operation, path = case.request.split()
    restrictions = [(kind, each) for each in case.needs for kind in RESTRICTIONS]
    bypasses = []
    for kind, equivalent in (*restrictions, *(("deny", each) for each in case.denials)):
        await caller.restrict(kind, equivalent)
        observed, error = await caller.send(operation, path, case.body)
        is_shown = error is None and not is_deferred(observed) and case.marker in await describe_response(observed)
        if is_shown or (observed.handler_keys and not case.marker):
            bypasses.append(f"{case.request}: {kind} on {equivalent}")
    await caller.restrict()
    observed, error = await caller.send(operation, path, case.body)
    if error is not None or case.marker not in await describe_response(observed):
        bypasses.append(f"{case.request} fails without a restriction: {error or observed.response}")
    return bypasses


async def describe_response(observed):
    if observed.response and observed.response.stream:
        with closing(observed.response.stream.pieces) as pieces:
            return b"".join([chunk async for chunk in pieces]).decode()
    return str(observed.response and observed.response.data)


@PLACEMENTS
async def test_restriction_on_an_equivalent_that_a_handler_checks_stops_its_route(node, create_site, home, prefix):
    site = await create_site(prefix)
    caller = await Caller.create(node, home, prefix)
    bypasses = []
    for prepare in AREAS:
        for case in await prepare(site):
            bypasses += await find_bypasses(Caller(node, prefix, prefix, case.token) if case.token else caller, case)
    assert not bypasses, "\n".join(bypasses)


async def test_every_operation_that_a_handler_checks_has_a_case_or_a_reason(node, create_site):
    site = await create_site("")
    covered = set()
    for prepare in AREAS:
        for case in await prepare(site):
            assert case.needs or case.denials
            operation, path = case.request.split()
            route = node.core.components.router.find(path)
            declaration = route.match(path.removeprefix(route.mount.path), Operation(operation))[0]
            covered.add(f"{operation} {route.mount.path}{declaration.pattern}")
    async with running_node() as fresh:
        uncovered = {
            f"{operation.value} {route.mount.path}{declaration.pattern}"
            for route, declaration in await list_declarations(fresh)
            if is_checked_by_handler(declaration)
            for operation in list_operations(declaration)
        } - covered
    excused = {
        reason: {name for name in uncovered if re.fullmatch(pattern, name)} for reason, pattern in WITHOUT_CASE.items()
    }
    assert sorted(uncovered.difference(*excused.values())) == [], "add a case to handler_checks.py"
    assert all(excused.values()), "a reason is obsolete"


@PLACEMENTS
async def test_sys_explain_agrees_with_a_deny_on_a_route_that_is_decided_at_home_or_by_its_handler(node, home, prefix):
    caller = await Caller.create(node, home, prefix)
    differences = []
    for route, declaration in await list_declarations(node, prefix):
        path = route.mount.path + fill(declaration.pattern)
        is_decided_at_home = declaration.namespace_from is NamespaceFrom.CALLER and not declaration.takes_wrapping_token
        if (is_decided_at_home or (declaration.any_token and declaration.reaches)) and path != "sys/explain":
            await caller.restrict("deny", path)
            for operation in list_operations(declaration):
                _, error = await caller.send(operation.value, path, {})
                explained, _ = await caller.send("update", "sys/explain", {"path": path, "operation": operation.value})
                if explained.response.data["allowed"] or not isinstance(error, PermissionDenied):
                    differences.append((path, error))
    assert differences == []
