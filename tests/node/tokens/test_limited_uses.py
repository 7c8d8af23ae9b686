"""A request that is rejected before it runs consumes nothing, so its retry succeeds.

These failures do consume a use, because returning it could let a credential work more often than its limit:

- The response is withheld (its audit record or the response budget fails) or lost. The request has run.
- Leadership is lost while the use is being committed. The outcome is unknown.
- The request fails while it runs: a full log, a namespace's storage limit or an external system rejects a later step.
  The use must be committed first, or concurrent requests would all run.
- The second of two requests in one call is rejected: the one after an inline login, or the approved one within an
  unwrap. The first has run, and only it reveals the caller whose quota applies. The approval itself remains.
- Audit starts to fail while a step-up passcode is validated. The record needs the result of that validation.
"""

import asyncio
import json
import time
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import aiohttp
import pytest
from support.fakes.authenticator import Authenticator
from support.harness.audit import read_audit_entries, run_audited_node, wait_for_entries
from support.harness.clusters.server_node import running_server_node
from support.harness.hold import activate, start_hold
from support.harness.inline_auth import build_inline_headers
from support.harness.polling import wait_until
from support.harness.usage import rule
from support.servers.server import free_port

from strongroom_cluster import group_commit
from strongroom_node.audit.broker import AuditFailed
from strongroom_node.config.options import ServerOptions
from strongroom_node.ha import forwarder
from strongroom_node.sdk.errors import (
    ClusterOnHold,
    InvalidToken,
    NotFound,
    PermissionDenied,
    PolicyDenied,
    TooManyRequests,
)
from strongroom_node.sdk.internal.overload import Overloaded
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.errors import LogBusy, NotActive

UNWRAP, SECRET, QUOTA = "sys/wrapping/unwrap", "secret/data/x", "sys/quotas/rate-limit/q"
CONTENT = {"k": "v"}
STEP_UP = 'mfa_methods = ["phone"]'
CONTROL_GROUP = 'control_group { factor "a" { identity { group_names = ["ops"] approvals = 1 } } }'


class Cluster:
    """An active node and a standby in this process. The standby has no vote, so no fault causes an election."""

    def __init__(self, session, active, standby):
        self.session, self.active, self.standby = session, active, standby
        self.root_token = self.unseal_key = self.method_id = ""

    async def send(self, method, path, token, body=None, headers=(), *, node):
        headers = {"X-Vault-Token": token, **dict(headers)}
        async with self.session.request(method, f"{node.address}/v1/{path}", json=body, headers=headers) as response:
            return response.status, json.loads(await response.read() or "{}")

    async def call(self, method, path, token, body=None, headers=(), *, node=None):
        status, document = await self.send(method, path, token, body, headers, node=node or self.active)
        assert status < 300, (path, document)
        return document

    async def write(self, path, /, **body):
        return await self.call("POST", path, self.root_token, body)

    async def unseal(self, node):
        await self.call("POST", "sys/unseal", "", {"key": self.unseal_key}, node=node)
        await wait_until(lambda: self.active.core.is_active and not node.core.seal_manager.is_sealed)

    async def set_up(self):
        result = await self.write("sys/init", secret_shares=1, secret_threshold=1)
        self.root_token, self.unseal_key = result["root_token"], result["keys"][0]
        await self.unseal(self.active)
        join_body = {"leader_api_addr": self.active.address, "non_voter": True}
        await self.call("POST", "sys/storage/raft/join", "", join_body, node=self.standby)
        await self.unseal(self.standby)
        await self.write("sys/audit/file", type="file", options={"file_path": "discard"})
        for path, kind in {"secret": "kv-v2", "totp": "totp", "ssh": "ssh"}.items():
            await self.write(f"sys/mounts/{path}", type=kind)
        for kind in ("approle", "userpass"):
            await self.write(f"sys/auth/{kind}", type=kind)
        await self.write(SECRET, data=CONTENT)
        method = await self.write("identity/mfa/method/totp", issuer="x", method_name="phone", period="1h")
        self.method_id = method["data"]["method_id"]

    async def add_user(self, name, policy):
        await self.write(f"sys/policies/acl/{name}", policy=policy)
        await self.write(f"auth/userpass/users/{name}", password="pw", token_policies=[name])
        return (await self.write(f"auth/userpass/login/{name}", password="pw"))["auth"]

    async def enroll(self, auth):
        """Enroll a user in the TOTP method, and return the current passcode."""
        fields = {"method_id": self.method_id, "entity_id": auth["entity_id"]}
        secret = await self.write("identity/mfa/method/totp/admin-generate", **fields)
        return Authenticator(secret["data"]["url"], time.time).passcode()


def write_config(directory, name):
    api_address, cluster_address = (f"127.0.0.1:{free_port()}" for _ in range(2))
    file = directory / f"{name}.hcl"
    file.write_text(f"""
        storage "raft" {{ path = "{directory / name}" node_id = "{name}" }}
        listener "tcp" {{ address = "{api_address}" cluster_address = "{cluster_address}" tls_disable = true }}
        api_addr = "http://{api_address}"
        cluster_addr = "https://{cluster_address}"
        disable_mlock = true
        workers = 0
    """)
    return ServerOptions(config_paths=(str(file),))


@pytest.fixture
async def cluster(tmp_path):
    async with AsyncExitStack() as stack:
        nodes = [await stack.enter_async_context(running_server_node(write_config(tmp_path, name))) for name in "ab"]
        session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(force_close=True))
        cluster = Cluster(await stack.enter_async_context(session), *nodes)
        await cluster.set_up()
        yield cluster


# --- things with one use: each function returns the arguments of the request that consumes it


async def create_wrapping_token(cluster, method="POST", path=UNWRAP, *, is_in_body=False):
    response = await cluster.call("GET", SECRET, cluster.root_token, headers={"X-Vault-Wrap-TTL": "1h"})
    token = response["wrap_info"]["token"]
    return (method, path, cluster.root_token, {"token": token}) if is_in_body else (method, path, token)


async def create_share_link(cluster):
    return "POST", UNWRAP, (await cluster.write("sys/wrapping/share", path=SECRET, data=CONTENT))["wrap_info"]["token"]


async def create_token(cluster, method, body=None):
    return method, SECRET, (await cluster.write("auth/token/create", num_uses=1))["auth"]["client_token"], body


async def create_secret_id(cluster, *, is_inline=False):
    await cluster.write("auth/approle/role/app", role_id="app", secret_id_num_uses=1)
    response = await cluster.write("auth/approle/role/app/secret-id")
    fields = {"role_id": "app", "secret_id": response["data"]["secret_id"]}
    if is_inline:
        return "GET", "auth/token/lookup-self", "", None, build_inline_headers("auth/approle/login", **fields)
    return "POST", "auth/approle/login", "", fields


async def create_step_up_passcode(cluster):
    auth = await cluster.add_user("ann", rule(SECRET, "read", extra=STEP_UP))
    return "GET", SECRET, auth["client_token"], None, {"X-Vault-MFA": f"phone:{await cluster.enroll(auth)}"}


async def create_login_passcode(cluster, name, *, is_two_phase):
    auth = await cluster.add_user(name, rule(SECRET, "read"))
    passcode = await cluster.enroll(auth)
    targets = {"mfa_method_ids": [cluster.method_id], "identity_entity_ids": [auth["entity_id"]]}
    await cluster.write(f"identity/mfa/login-enforcement/{name}", **targets)
    login = "POST", f"auth/userpass/login/{name}", "", {"password": "pw"}
    if not is_two_phase:
        return *login, {"X-Vault-MFA": f"{cluster.method_id}:{passcode}"}
    login_id = (await cluster.call(*login))["auth"]["mfa_requirement"]["mfa_request_id"]
    return "POST", "sys/mfa/validate", "", {"mfa_request_id": login_id, "mfa_payload": {cluster.method_id: [passcode]}}


async def create_totp_code(cluster):
    key = await cluster.write("totp/keys/k", generate=True, issuer="x", account_name="a", period="1h", qr_size=0)
    return "POST", "totp/code/k", cluster.root_token, {"code": Authenticator(key["data"]["url"], time.time).passcode()}


async def create_ssh_password(cluster):
    await cluster.write("ssh/roles/r", key_type="otp", default_user="ann", cidr_list="127.0.0.0/8")
    return "POST", "ssh/verify", "", {"otp": (await cluster.write("ssh/creds/r", ip="127.0.0.1"))["data"]["key"]}


async def create_approval(cluster):
    requester = await cluster.add_user("dan", rule(SECRET, "read", extra=CONTROL_GROUP))
    approver = await cluster.add_user("eve", rule("sys/control-group/authorize", "update"))
    await cluster.write("identity/group/name/ops", member_entity_ids=[approver["entity_id"]])
    pending = (await cluster.call("GET", SECRET, requester["client_token"]))["wrap_info"]
    await cluster.call(
        "POST", "sys/control-group/authorize", approver["client_token"], {"accessor": pending["accessor"]}
    )
    return "POST", UNWRAP, pending["token"]


SINGLE_USES = {
    "wrapping token": create_wrapping_token,
    "wrapping token in the body": partial(create_wrapping_token, is_in_body=True),
    "wrapping token in a rewrap": partial(create_wrapping_token, path="sys/wrapping/rewrap", is_in_body=True),
    "wrapping token in a cubbyhole read": partial(create_wrapping_token, method="GET", path="cubbyhole/response"),
    "share link": create_share_link,
    "token in a read": partial(create_token, method="GET"),
    "token in a write": partial(create_token, method="POST", body={"data": CONTENT}),
    "secret ID": create_secret_id,
    "secret ID in an inline login": partial(create_secret_id, is_inline=True),
    "step-up passcode": create_step_up_passcode,
    "login passcode": partial(create_login_passcode, name="bob", is_two_phase=False),
    "pending login and its passcode": partial(create_login_passcode, name="carol", is_two_phase=True),
    "TOTP code": create_totp_code,
    "SSH password": create_ssh_password,
    "approval": create_approval,
}


# --- rejections by the active node: each yields its status, and the caller undoes `patch`


def override(patch, target, name, value):
    """Pin one object's attribute or property, whatever background work assigns to it."""
    pinned = property(lambda _self: value, lambda _self, _value: None)
    patch.setattr(target, "__class__", type("Faulty", (type(target),), {"__slots__": (), name: pinned}))


@asynccontextmanager
async def exhaust_quota(cluster, _patch):
    await cluster.write(QUOTA, rate=1, interval="1h")
    await cluster.call("GET", SECRET, cluster.root_token)
    yield 429
    await cluster.active.core.components.quotas.delete("q")


@asynccontextmanager
async def overload_admission(cluster, patch):
    def time_out(turn, *arguments, **options):
        turn.set_result("timeout")
        return add(turn, *arguments, **options)

    admission = cluster.active.core.dispatcher._admission
    add = admission._queue.add
    override(patch, admission, "_credits", 0)
    override(patch, admission._queue, "add", time_out)
    yield 503


@asynccontextmanager
async def overload_log(_cluster, patch):
    patch.setattr(group_commit, "QUEUE_WRITES_MAX", 0)
    yield 503


@asynccontextmanager
async def seal(cluster, patch):
    await cluster.active.core.seal_manager.seal()
    patch.setattr(forwarder, "LEADER_TIMEOUT_SECONDS", 0)
    yield 503
    patch.undo()
    await cluster.unseal(cluster.active)


@asynccontextmanager
async def fill_disk(cluster, patch):
    override(patch, cluster.active.core.dispatcher._log, "is_full", True)
    yield 503


@asynccontextmanager
async def hang_disk(cluster, patch):
    override(patch, cluster.active.core.audit_manager.writer._disk_health, "is_hung", True)
    yield 503


@asynccontextmanager
async def fail_audit_device(cluster, patch):
    override(patch, cluster.active.core.audit_manager.spool, "is_full", True)
    yield 500


@asynccontextmanager
async def lose_leader(cluster, patch):
    override(patch, cluster.active.core.dispatcher._log.core, "may_propose", False)
    patch.setattr(forwarder, "LEADER_TIMEOUT_SECONDS", 0)
    yield 503


@pytest.mark.slow
@pytest.mark.integration
@pytest.mark.parametrize("receiver", ["active", "standby"])
@pytest.mark.parametrize(
    "rejection",
    [exhaust_quota, overload_admission, overload_log, seal, fill_disk, hang_disk, fail_audit_device, lose_leader],
)
async def test_retry_after_a_rejection_succeeds_exactly_once(cluster, rejection, receiver):
    """All single uses share one cluster, whose start costs more than their requests."""
    node = getattr(cluster, receiver)
    requests = {name: await create(cluster) for name, create in SINGLE_USES.items()}

    async def list_unexpected(*statuses):
        results = await asyncio.gather(*(cluster.send(*request, node=node) for request in requests.values()))
        return {name: result for name, result in zip(requests, results, strict=True) if result[0] not in statuses}

    async def wait_until_serving():
        await wait_until(lambda: cluster.active.core.is_active)
        async with asyncio.timeout(120):
            for method in ("POST", "GET"):
                while (await cluster.send(method, "cubbyhole/x", cluster.root_token, CONTENT, node=node))[0] >= 300:
                    await asyncio.sleep(0.02)

    await wait_until_serving()
    with pytest.MonkeyPatch.context() as patch:
        async with rejection(cluster, patch) as status:
            assert await list_unexpected(status) == {}
    await wait_until_serving()
    assert await list_unexpected(200) == {}
    assert await list_unexpected(400, 403) == {}


# --- the order of the steps, on one node


@pytest.fixture
async def node(tmp_path):
    async with run_audited_node(tmp_path) as node:
        await node.request("update", SECRET, data=CONTENT)
        await node.policy("reader", rule(SECRET, "read"))
        yield node


def count_uses(node, token):
    return node.core.components.tokens.lookup(token).num_uses


def fail_with(error):
    def fail(*_arguments):
        raise error

    return fail


async def create_step_up_caller(node, path, num_uses):
    """Return a token that needs MFA to read a path, and the headers with a passcode."""
    await node.policy("guarded", rule(path, "read", "update", extra=STEP_UP))
    await node.request("update", "auth/token/roles/people", allowed_entity_aliases=["ann"])
    fields = {"entity_alias": "ann", "policies": ["guarded"], "num_uses": num_uses}
    auth = (await node.request("update", "auth/token/create/people", **fields)).auth
    method = await node.request("update", "identity/mfa/method/totp", issuer="x", method_name="phone")
    fields = {"method_id": method.data["method_id"], "entity_id": auth.entity_id}
    secret = await node.request("update", "identity/mfa/method/totp/admin-generate", **fields)
    return auth.client_token, {"X-Vault-MFA": f"phone:{Authenticator(secret.data['url'], node.now).passcode()}"}


@pytest.mark.parametrize("prefix", ["", "a/"])
async def test_concurrent_unwraps_under_a_rate_limit_all_succeed_after_retries(node, prefix):
    await node.request("update", "sys/namespaces/a")
    responses = [await node.request("update", f"{prefix}sys/wrapping/wrap", wrap=60, k="v") for _ in range(10)]
    tokens = [response.wrap_info.token for response in responses]
    await node.request("update", QUOTA, rate=5)
    for expected_count in (5, 0):
        unwraps = (node.request("update", prefix + UNWRAP, token) for token in tokens)
        results = await asyncio.gather(*unwraps, return_exceptions=True)
        tokens = [token for token, result in zip(tokens, results, strict=True) if isinstance(result, Exception)]
        assert len(tokens) == expected_count
        node.time += 2


@pytest.mark.parametrize("num_uses", [1, 3])
async def test_concurrent_requests_never_exceed_the_use_count(node, num_uses):
    token = await node.token("reader", num_uses=num_uses)
    results = await asyncio.gather(*(node.request("read", SECRET, token) for _ in range(10)), return_exceptions=True)
    assert sum(not isinstance(result, Exception) for result in results) == num_uses
    assert sum(isinstance(result, PermissionDenied) for result in results) == 10 - num_uses


async def test_denied_request_consumes_a_use_even_above_a_quota(node):
    token = await node.token("reader", num_uses=2)
    await node.request("update", QUOTA, rate=1)
    await node.request("read", SECRET)
    errors = [type(await node.expect_error("delete", SECRET, token)) for _ in range(3)]
    assert errors == [PolicyDenied, PolicyDenied, InvalidToken]


async def test_overload_while_policies_compile_consumes_no_use(node, monkeypatch):
    token = await node.token("reader", num_uses=2)
    override(monkeypatch, node.core.components.authorizers, "decide_simple_request", fail_with(Overloaded("busy")))
    assert isinstance(await node.expect_error("read", SECRET, token), Overloaded)
    assert count_uses(node, token) == 2


@pytest.mark.parametrize("num_uses", [0, 1])
async def test_step_up_request_survives_rejections_and_counts_once_against_a_quota(node, num_uses):
    token, headers = await create_step_up_caller(node, SECRET, num_uses)
    with pytest.MonkeyPatch.context() as patch:
        override(patch, node.core.audit_manager.spool, "is_full", True)
        assert isinstance(await node.expect_error("read", SECRET, token, headers=headers), AuditFailed)
    await node.request("update", QUOTA, rate=1)
    await node.request("read", SECRET)
    assert isinstance(await node.expect_error("read", SECRET, token, headers=headers), TooManyRequests)
    node.time += 2
    await node.request("read", SECRET, token, headers=headers)


@pytest.mark.parametrize("needs_mfa", [False, True])
async def test_request_that_the_hold_rejects_consumes_nothing(node, needs_mfa):
    path = "db/rotate-root/missing"
    await node.request("update", "sys/mounts/db", type="database")
    token, headers = await create_step_up_caller(node, path, 1)
    if not needs_mfa:
        await node.policy("guarded", rule(path, "update"))
    await start_hold(node)
    assert isinstance(await node.expect_error("update", path, token, headers=headers), ClusterOnHold)
    await activate(node)
    assert "missing" in str(await node.expect_error("update", path, token, headers=headers))


async def test_use_is_counted_and_audited_only_by_a_node_that_can_consume_it(node, tmp_path):
    token = await node.token("reader", num_uses=3)
    await node.request("update", QUOTA, rate=1, path="secret/")
    with pytest.MonkeyPatch.context() as patch:
        override(patch, node.core.components.tokens.view, "transaction", fail_with(NotActive()))
        with pytest.raises(NotActive):
            await node.request("read", SECRET, token)
    await node.request("read", SECRET, token)
    await wait_for_entries(node, tmp_path)
    callers = [entry["auth"] for entry in read_audit_entries(tmp_path / "audit.log") if "auth" in entry]
    assert [caller["remaining_uses"] for caller in callers if caller.get("policies") == ["reader"]] == [2, 2]


async def test_unwrap_returns_the_secret_if_the_spent_token_cannot_be_revoked(node, monkeypatch):
    token = (await node.request("read", SECRET, wrap=60)).wrap_info.token
    override(monkeypatch, node.core.components.tokens, "revoke", fail_with(LogBusy()))
    response = await node.request("update", UNWRAP, token)
    assert json.loads(response.raw.body)["data"]["data"] == CONTENT
    assert "not valid" in str(await node.expect_error("update", UNWRAP, token))


async def test_step_up_request_counts_against_no_quota_on_a_standby(node):
    token, headers = await create_step_up_caller(node, SECRET, 0)
    await node.request("update", QUOTA, rate=1)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(node.core.namespaces.root.pipeline, "_require_active", fail_with(NotActive()))
        with pytest.raises(NotActive):
            await node.request("read", SECRET, token, headers=headers)
    await node.request("read", SECRET, token, headers=headers)
    assert isinstance(await node.expect_error("read", SECRET), TooManyRequests)


@pytest.mark.parametrize(("path", "text"), [("missing/x", "no handler"), ("sys/missing", "unsupported path")])
async def test_step_up_request_for_an_unknown_path_or_without_a_passcode_consumes_a_use(node, path, text):
    token, headers = await create_step_up_caller(node, path, 3)
    assert isinstance(await node.expect_error("read", path, token), PermissionDenied)
    assert text in str(await node.expect_error("read", path, token, headers=headers))
    assert count_uses(node, token) == 1


async def test_rebuilt_response_and_path_without_a_policy_consume_no_use(node):
    await node.policy("deleter", rule(SECRET, "delete"))
    token = await node.token("deleter", num_uses=3)
    with pytest.raises(NotFound):  # the engine does not know the key
        await node.core.dispatcher.handle(Request(Operation.DELETE, SECRET, token=token, written=("key",)))
    await node.request("read", "sys/internal/ui/mounts", token)
    assert count_uses(node, token) == 3
