"""An auth method whose external system fails is a problem, which no login's input can cause."""

import asyncio
import json
from base64 import b64encode, urlsafe_b64encode
from types import SimpleNamespace

import pytest
from msgspec import msgpack
from support.fakes.radius import SECRET, running_fake_radius
from support.fakes.scripted_http import ScriptedServer, respond
from support.harness.namespaces import create_namespaces, create_token
from support.harness.node import running_node
from support.harness.polling import wait_until
from support.harness.problems import read_problems
from support.harness.raft_node import running_raft_node
from support.servers.server import free_port
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, PEOPLE, running_slapd

from strongroom_node.auth.radius import probe as radius_probe
from strongroom_node.ha.node_status import NodeStatus
from strongroom_node.problems.failed_logins import MOUNTS_MAX, TTL_SECONDS, FailedLogins
from strongroom_node.problems.recurring import QuotedError, RecentErrors, decode_errors
from strongroom_node.runtime.host import HostServices
from strongroom_node.runtime.problems import connections
from strongroom_node.sdk import web
from strongroom_node.sdk.errors import CredentialsInvalid
from strongroom_node.telemetry.metrics import Metrics


def build_token(**claims):
    parts = ({"alg": "RS256", "kid": "k"}, {"exp": 4_000_000_000, **claims}, "signature")
    return ".".join(urlsafe_b64encode(json.dumps(part).encode(), padded=False).decode() for part in parts)


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(connections, "SAMPLE_TIMEOUT_SECONDS", 120)
    monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{free_port()}")  # a closed port in place of the clouds
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    async with running_node(host=HostServices(metrics=Metrics(now=lambda: running.time))) as running:
        await create_namespaces(running, "team")
        yield running


@pytest.fixture
async def api():
    async with ScriptedServer() as server:
        yield server


async def list_down(node, seconds=10):
    node.time += seconds
    return [(each["mount"], each["summary"]) for each in await read_problems(node.core, "connection_down")]


async def enable(node, method, namespace="", config_path="config", **config):
    await node.request("update", f"{namespace}sys/auth/a", type=method)
    await node.request("update", f"{namespace}auth/a/{config_path}", **config)


async def fail_ldap(node, namespace=""):
    await enable(node, "ldap", namespace, url=f"ldap://127.0.0.1:{free_port()}", userdn="dc=example")
    await node.expect_error("update", f"{namespace}auth/a/login/ann", "", password="pw")


async def enable_github(node, api):
    await enable(node, "github", organization="shop", organization_id=1, base_url=f"{api.address}/v1/")


@pytest.mark.parametrize("namespace", ["", "team/"])
async def test_one_failed_login_reports_the_unreachable_directory(node, namespace):
    await fail_ldap(node, namespace)
    ((mount, summary),) = await list_down(node)
    assert (mount, summary.rpartition(": ")[2]) == (f"{namespace}auth/a/", "connection refused")
    assert await list_down(node, 3600) == [(mount, summary)]
    await node.request("delete", f"{namespace}sys/auth/a")
    assert await list_down(node) == []


@pytest.mark.parametrize(
    ("path", "mount", "has_error"),
    [("sys/monitor", "team/auth/a/", True), ("sys/mounts", "team/", False), ("team2/*", "", False)],
)
async def test_reader_sees_as_much_of_a_tenants_system_as_its_policy_allows(node, path, mount, has_error):
    await fail_ldap(node, "team/")
    await list_down(node)
    rules = "".join(f'path "{each}" {{ capabilities = ["read"] }}\n' for each in ("sys/problems", path))
    problems = (await node.request("read", "sys/problems", await create_token(node, "", rules))).data["problems"]
    (entry,) = (each for each in problems if each["code"] == "connection_down")
    assert (entry["mount"], "ldap://" in str(entry), "team" in str(entry)) == (mount, has_error, bool(mount))


AWS_LOGIN = {
    "iam_http_request_method": "POST",
    "iam_request_url": b64encode(b"https://sts.amazonaws.com/").decode(),
    "iam_request_body": b64encode(b"Action=GetCallerIdentity&Version=2011-06-15").decode(),
    "iam_request_headers": {
        "Authorization": "AWS4-HMAC-SHA256 Credential=AKIAEXAMPLE/20270101/us-east-1/sts/aws4_request,"
        f" SignedHeaders=host, Signature={'0' * 64}"
    },
}
ACCOUNT = {"namespace": "prod", "serviceaccount": {"name": "web", "uid": "1"}}
METHODS = {
    "aws": (
        {"config_path": "config/client", "max_retries": 0},
        {"bound_iam_principal_arn": "arn:aws:iam::123456789012:role/a", "resolve_aws_unique_ids": False},
        AWS_LOGIN,
    ),
    "azure": (
        {"tenant_id": "shop", "resource": "https://management.azure.com/"},
        {"bound_group_ids": "1"},
        {"jwt": build_token()},
    ),
    "gcp": (
        {"gce_alias": "role_id"},
        {"type": "gce", "bound_projects": "shop"},
        {"jwt": build_token(aud="vault/r", sub="1")},
    ),
    "github": ({"organization": "shop", "organization_id": 1}, None, {"token": "t"}),
    "kubernetes": (
        {"kubernetes_host": "https://kubernetes.invalid", "disable_local_ca_jwt": True},
        {"bound_service_account_names": "web", "bound_service_account_namespaces": "prod"},
        {"jwt": build_token(sub="system:serviceaccount:prod:web", **{"kubernetes.io": ACCOUNT})},
    ),
    "okta": ({"org_name": "shop"}, None, {"password": "pw"}),
}
"""The configuration, the role and the login of each method that needs no server to be configured."""


@pytest.mark.integration
@pytest.mark.parametrize("method", METHODS)
async def test_failed_login_reports_the_unreachable_api(node, method):
    config, role, login = METHODS[method]
    await enable(node, method, **config)
    if role is not None:
        await node.request("update", "auth/a/role/r", **role)
        login = login | {"role": "r"}
    assert await list_down(node) == []
    error = await node.expect_error("update", "auth/a/login" + "/ann" * (method == "okta"), "", **login)
    assert [(mount, "connection refused" in text) for mount, text in await list_down(node)] == [("auth/a/", True)], (
        error
    )


@pytest.mark.parametrize("status", [503, 404])
async def test_provider_is_reported_until_it_serves_its_keys_again(node, api, status):
    keys = respond(
        200, {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}
    )
    api.script("keys", keys)
    await enable(node, "jwt", jwks_url=f"{api.address}/v1/keys")
    await node.request("update", "auth/a/role/r", role_type="jwt", user_claim="sub", bound_subject="ann")
    api.script("keys", respond(status))
    await node.expect_error("update", "auth/a/login", "", role="r", jwt=build_token())
    assert [text.endswith(f"status {status}") for _, text in await list_down(node)] == [True]
    api.script("keys", keys)
    if status == 404:  # a rejection is retried only rarely, so that an account is not locked
        assert await list_down(node, connections.REJECTED_INTERVAL_SECONDS - 20)
    assert await list_down(node, 20) == []


@pytest.mark.parametrize("probe_status", [200, 401, 429])
async def test_error_that_only_a_login_gets_is_no_problem(node, api, probe_status):
    await enable_github(node, api)
    api.script("", respond(probe_status))
    api.script("user", respond(500))
    for _ in range(4):
        await node.expect_error("update", "auth/a/login", "", token="t")
        assert await list_down(node, 25) == []
    assert [request.get_header("Authorization") for request in api.sent_to("")] == [None] * 4


async def test_rejected_credential_causes_no_probe_and_a_flood_only_few(node, api):
    await enable_github(node, api)
    api.script("user", respond(401), respond(500))
    for probe_count, seconds in ((0, 10), (1, 1), (1, 1), (2, 5)):
        await node.expect_error("update", "auth/a/login", "", token="t")
        await list_down(node, seconds)
        assert len(api.sent_to("")) == probe_count
    await list_down(node, 10)
    assert len(api.sent_to("")) == 2


async def test_hung_system_is_reported_after_a_client_gives_up(node, api, monkeypatch):
    monkeypatch.setattr(connections, "PROBE_TIMEOUT_SECONDS", 0.01)
    await enable_github(node, api)
    for path in ("", "user"):
        api.script(path, lambda _request: asyncio.Event().wait())
    login = asyncio.create_task(node.request("update", "auth/a/login", "", token="t"))
    await wait_until(lambda: api.requests)
    login.cancel()
    await asyncio.wait([login])
    assert [text.endswith("timed out") for _, text in await list_down(node)] == [True]


async def test_logins_that_exhaust_the_outbound_requests_do_not_fail_the_probe(node, api, monkeypatch):
    monkeypatch.setattr(web, "CONCURRENT_REQUESTS_MAX", 1)
    await enable_github(node, api)
    api.script("user", lambda _request: asyncio.Event().wait())
    login = asyncio.create_task(node.request("update", "auth/a/login", "", token="t"))
    await wait_until(lambda: api.requests)
    assert "too many requests" in str(await node.expect_error("update", "auth/a/login", "", token="t"))
    assert (await list_down(node), len(api.sent_to(""))) == ([], 1)
    login.cancel()
    await asyncio.wait([login])


async def test_probes_of_tenants_are_limited_and_delay_none_of_the_root_namespace(node, monkeypatch):
    monkeypatch.setattr(connections, "PROBES_IN_FLIGHT_MAX", 0)
    for namespace in ("", "team/"):
        await fail_ldap(node, namespace)
    assert [mount for mount, _ in await list_down(node)] == ["auth/a/"]


async def test_failed_login_on_a_standby_makes_the_active_node_probe(node, api, monkeypatch):
    await enable_github(node, api)
    api.script("", respond(502))
    status = NodeStatus(failed_logins={"auth/a/": 1.0, "auth/gone/": 1.0, "team/sys/": 1.0})
    monkeypatch.setattr(connections, "find_standby_statuses", lambda _core: {"two": status})
    assert [mount for mount, _ in await list_down(node)] == ["auth/a/"]


async def test_radius_server_is_reported_only_if_it_ignores_the_probe_too(node, monkeypatch):
    async with running_fake_radius() as server:
        await enable(node, "radius", host="127.0.0.1", port=server.port, secret=SECRET)
        assert isinstance(await node.expect_error("update", "auth/a/login/ann", "", password="x"), CredentialsInvalid)
        node.core.host.metrics.record_failed_login("auth/a/")
        assert await list_down(node) == []
        assert server.requests[-1][1] == [radius_probe.PROBE_USERNAME.encode()]
        monkeypatch.setattr(radius_probe, "_TIMEOUT_SECONDS", 0.01)
        server.respond = lambda _request: []
        node.core.host.metrics.record_failed_login("auth/a/")
        assert [mount for mount, _ in await list_down(node)] == ["auth/a/"]


async def test_successful_login_ends_the_problem_although_the_server_ignores_the_probe(node, monkeypatch):
    monkeypatch.setattr(radius_probe, "_TIMEOUT_SECONDS", 0.01)
    async with running_fake_radius() as server:
        await enable(node, "radius", host="127.0.0.1", port=server.port, secret=SECRET)
        respond_to_user = server.respond
        server.respond = lambda _request: []
        node.core.host.metrics.record_failed_login("auth/a/")
        assert await list_down(node)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(server, "respond", respond_to_user)
            await node.request("update", "auth/a/login/ann", "", password="ann-pw")
        assert await list_down(node) == []
        assert await list_down(node, 3600) == []


@pytest.mark.parametrize("bystander", ["auth/ldap/", "team/auth/ldap/"])
def test_failed_logins_of_one_tenant_displace_none_of_another_or_of_the_root_namespace(bystander):
    failures = FailedLogins(lambda: 0)
    for path in (bystander, *(f"team2/child{number}/auth/a/" for number in range(2 * MOUNTS_MAX))):
        failures.record(path)
    assert bystander in failures.list_recent()


def test_failed_logins_are_bounded_and_expire():
    clock = SimpleNamespace(now=0)
    failures = FailedLogins(lambda: clock.now)
    for path in ("kept", *map(str, range(MOUNTS_MAX - 1)), "kept", "new"):
        failures.record(f"auth/{path}/")
    assert (len(failures.list_recent()), "auth/kept/" in failures.list_recent()) == (MOUNTS_MAX, True)
    clock.now = TTL_SECONDS
    assert failures.list_recent() == {}


@pytest.mark.integration
async def test_echo_keeps_the_errors_of_tenants_from_an_older_active_node(tmp_path):
    async with running_raft_node(tmp_path) as node:
        clock = SimpleNamespace(now=0)
        errors = node.cluster._recent_errors = RecentErrors(lambda: clock.now)
        for clock.now in (0, 6, 12):
            errors.record(QuotedError("bad", "kv/", namespace="team/"))
        node.cluster._failed_logins.record("auth/a/")
        status = msgpack.decode(node.cluster.build_echo(), type=NodeStatus)
        assert (status.recurring_errors, list(status.failed_logins)) == (None, ["auth/a/"])
        assert [each.error.namespace for each in decode_errors(status.tenant_errors)] == ["team/"]


@pytest.mark.slow
async def test_real_directory_that_rejects_the_search_account_is_reported_but_not_a_wrong_password(node):
    with running_slapd() as directory:
        await enable(node, "ldap", url=directory.url, userdn=PEOPLE, binddn=ADMIN, bindpass="expired")
        await node.expect_error("update", "auth/a/login/ann", "", password="ann-pw")
        assert [text.endswith("check binddn and bindpass") for _, text in await list_down(node)] == [True]
        await node.request("update", "auth/a/config", bindpass=ADMIN_PASSWORD)
        await node.request("update", "auth/a/login/ann", "", password="ann-pw")
        await node.expect_error("update", "auth/a/login/ann", "", password="wrong")
        assert await list_down(node) == []
