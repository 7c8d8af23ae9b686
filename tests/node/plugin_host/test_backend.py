"""An external backend behind the pipeline. Each test starts a process, so it checks a group of related rules."""

import asyncio
import json
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs
from support.fakes.plugin import install_fake_plugin
from support.harness.inline_auth import build_inline_headers
from support.harness.node import running_node
from support.harness.plugins import list_plugin_processes
from support.harness.polling import wait_until

from strongroom_node.http.error_response import build_exception_response
from strongroom_node.plugin_host import instance, process, rpc
from strongroom_node.plugin_host.backend import paths
from strongroom_node.plugin_host.backend.declaration import build_external_engine_type
from strongroom_node.plugin_host.backend.messages import (
    NANOSECONDS_PER_SECOND,
    EntryMessage,
    LeaseOptions,
    PluginAlias,
    PluginAuth,
    PluginResponse,
    PluginSecret,
    PluginWrapInfo,
    ProtoError,
    RequestReply,
    StorageEntry,
    StringList,
)
from strongroom_node.plugin_host.binary import HostSettings
from strongroom_node.plugin_host.errors import PluginFailed, PluginUnavailable
from strongroom_node.sdk.errors import BadRequest, ClusterOnHold, NotFound, PermissionDenied, Unavailable
from strongroom_node.sdk.parsing.protobuf_messages import encode_message
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.errors import WriteFenced

pytestmark = pytest.mark.integration

YEAR = LeaseOptions(ttl=365 * 86400 * NANOSECONDS_PER_SECOND, renewable=True)


@pytest.fixture
async def node(tmp_path):
    async with running_node(plugin_settings=HostSettings(str(tmp_path))) as node:
        host = node.core.components.node.plugin_host
        for kind in ("secret", "auth"):
            binary = install_fake_plugin(tmp_path, kind=kind, env=("OWN=1",))
            fake = build_external_engine_type(
                "fake", is_auth=kind == "auth", host=host, find_binary=lambda _, b=binary: b
            )
            node.core.namespaces.register(lambda _, fake=fake: fake)
        config = {"max_lease_ttl": "1h", "passthrough_request_headers": ["x-passed", "X-Vault-Token"]}
        await node.request("update", "sys/mounts/fake", type="fake", config=config)
        yield node
    await wait_until(lambda: not list_plugin_processes(tmp_path))


def encode_reply(**fields):
    return encode_message(RequestReply(PluginResponse(**fields))).hex()


async def test_plugin_gets_only_authorized_requests_and_no_secret_of_the_node(node, monkeypatch):
    monkeypatch.setenv("VAULT_SEAL_KEY", "hunter2")
    await node.policy("p", 'path "fake/*" { capabilities = ["create", "read"] }')
    token = await node.token("p")
    headers = {"x-passed": "yes", "X-Other": "no", "X-Vault-Token": token}
    described = (await node.request("read", "fake/describe", token, headers=headers)).data
    assert described["request"]["headers"] == {"X-Passed": {"values": ["yes"]}}
    assert described["environment"]["OWN"] == "1"
    assert token not in json.dumps(described)
    assert "hunter2" not in json.dumps(described)

    await node.request("update", "fake/items/a", token, value=1)
    for operation, path, caller in [("update", "items/a", token), ("read", "admin/a", token), ("read", "login/", "")]:
        assert isinstance(await node.expect_error(operation, f"fake/{path}", caller), PermissionDenied)
    assert (await node.request("read", "fake/login", "")).data["request"]["is_unauthenticated"]

    authorized_earlier = Request(Operation.READ, "fake/items/a", relative="items/a", declaration=paths.UNAUTHENTICATED)
    with pytest.raises(Unavailable, match="replaced after this request was authorized"):
        await node.core.components.router.find("fake/").engine.handle_request(authorized_earlier)

    await node.request("update", "sys/mounts/other", type="fake")
    prefix = node.core.components.mounts.get("fake/").uuid
    await node.expect_error("update", "other/items/a", key=f"../{prefix}/a", value=2)
    assert isinstance(await node.expect_error("read", "other/items/a"), NotFound)
    assert (await node.request("read", "fake/items/a")).data == {"value": 1}

    await node.request("update", "sys/namespaces/team")
    await node.request("update", "sys/quotas/namespace/team", max_bytes=20_000)
    await node.request("update", "team/sys/mounts/fake", type="fake")
    await node.request("update", "team/fake/items/a", value=1)
    assert "quota exceeded" in str(await node.expect_error("update", "team/fake/items/b", value="x" * 20_000))


async def test_plugin_gets_no_credential_header_although_its_mount_passes_them_through(node):
    credentials = {
        "x-vault-mfa": "totp:123456",
        "X-Vault-Token": "another token",
        "X-Vault-DR-Operation-Token": "secret",
        "X-Vault-Unlock-Key": "secret",
        "X-Vault-Inline-Auth-Parameter-Password": "secret",
        "Cookie": "session=secret",
        "Proxy-Authorization": "Basic secret",
    }
    passed_names = [*credentials, "Authorization"]
    response = await node.request("update", "sys/mounts/fake/tune", passthrough_request_headers=passed_names)
    assert response.warnings == [f"passthrough_request_headers has no effect on credentials: {', '.join(credentials)}."]
    for value, expected in [("bearer secret", {}), ("Negotiate a", {"Authorization": {"values": ["Negotiate a"]}})]:
        response = await node.request("read", "fake/describe", headers=credentials | {"Authorization": value})
        assert response.data["request"]["headers"] == expected


async def test_only_an_authorized_caller_learns_why_a_plugin_cannot_start(node, tmp_path):
    (tmp_path / "fake").write_text("modified")
    await node.policy("p", 'path "fake/*" { capabilities = ["read", "update"] }')
    for operation in ("read", "update"):
        for token in ("", "invalid", await node.token("default")):
            error = await node.expect_error(operation, "fake/login", token)
            assert isinstance(error, PermissionDenied)
            assert repr(error) == repr(await node.expect_error(operation, "missing/login", token))
        error = await node.expect_error(operation, "fake/login", await node.token("p"))
        assert isinstance(error, PluginUnavailable)
        assert "checksums did not match" in str(error)


async def test_rotation_and_unknown_callbacks_get_the_responses_of_vaults_community_edition(node):
    async def call(method):
        return (await node.request("read", "fake/call", method=f"/pb.SystemView/{method}")).data

    assert await call("DeregisterRotationJob") == {"status": "OK"}
    assert await call("Other") == {"status": "UNIMPLEMENTED", "message": "unknown method /pb.SystemView/Other"}
    for method in ("RegisterRotationJob", "GenerateIdentityToken"):
        result = await call(method)
        assert result["status"] == "INTERNAL"
        assert result["message"].endswith("not supported in Vault community edition")


async def test_plugin_lease_is_capped_by_the_mount_ttl_and_a_secret_without_a_lease_is_revoked(node):
    reply = encode_reply(secret=PluginSecret(YEAR, '{"user": "a"}'), data='{"password": "p"}')
    secret = (await node.request("read", "fake/creds", reply=reply)).secret
    assert secret.ttl == 3600
    await node.request("update", "sys/leases/revoke", lease_id=secret.lease_id, sync=True)
    revocation = (await node.request("read", "fake/items/revoke")).data
    assert (revocation["path"], json.loads(revocation["data"])) == ("creds", {"password": "p"})
    assert json.loads(revocation["secret"]["internal_data"]) == {"user": "a"}

    for path, token in [("last-use", await node.token("root", num_uses=1)), ("login", "root")]:
        await node.expect_error("read", f"fake/{path}", token, reply=reply)
        assert (await node.request("read", "fake/items/revoke")).data["path"] == path

    for operation, path, fields, revoked_data in [
        ("read", "array", {"data": "[1]"}, "{}"),
        ("read", "status", {"data": '{"http_status_code": 1}'}, '{"http_status_code": 1}'),
        ("read", "error", {"data": '{"error": "failed"}'}, '{"error": "failed"}'),
        ("read", "token", {"auth": PluginAuth()}, "{}"),
        ("list", "keys/", {"data": '{"keys": 7}'}, '{"keys": 7}'),
    ]:
        await node.expect_error(operation, f"fake/{path}", reply=encode_reply(secret=PluginSecret(YEAR), **fields))
        revocation = (await node.request("read", "fake/items/revoke")).data
        assert (revocation["path"], revocation["data"]) == (path, revoked_data)
    with capture_logs() as records:
        await node.expect_error("read", "fake/creds", reply=encode_reply(secret=PluginSecret(YEAR, "[1]")))
    assert "cannot revoke the secret that a plugin created for a failed request" in str(records)

    login = encode_reply(auth=PluginAuth(YEAR, policies=["admin"]))
    assert "only a login path of an auth method" in str(await node.expect_error("read", "fake/login", "", reply=login))
    await node.core.periodic.run_hooks()
    assert (await node.request("read", "fake/items/rollback")).data["path"] == ""


async def test_plugin_login_has_the_same_limits_as_a_built_in_auth_method(node):
    await node.request("update", "sys/auth/fake", type="fake", config={"max_lease_ttl": "1h"})
    reply = encode_reply(auth=PluginAuth(YEAR, policies=["Root"]))
    assert "cannot create root tokens" in str(await node.expect_error("update", "auth/fake/login", "", reply=reply))

    reply = encode_reply(
        auth=PluginAuth(YEAR, '{"a": 1}', policies=["p"], entity_id="other", alias=PluginAlias(name="a"))
    )
    assert isinstance(await node.expect_error("update", "auth/fake/other", reply=reply), PluginFailed)
    auth = (await node.request("update", "auth/fake/login", "", reply=reply)).auth
    assert (auth.lease_duration, auth.policies) == (3600, ["default", "p"])
    assert auth.entity_id not in {"", "other"}
    await node.request("update", "auth/token/renew-self", auth.client_token)
    renewal = (await node.request("read", "auth/fake/items/renew")).data["auth"]
    assert (json.loads(renewal["internal_data"]), renewal["alias"]["name"]) == ({"a": 1}, "a")

    auth = (await node.request("update", "auth/fake/login", "", reply=encode_reply(auth=PluginAuth()))).auth
    assert isinstance(await node.expect_error("update", "auth/token/renew-self", auth.client_token), BadRequest)


async def test_inline_login_reaches_a_plugin_and_gets_neither_a_lease_nor_a_token(node):
    await node.request("update", "sys/auth/fake", type="fake")
    await node.policy("p", 'path "fake/*" { capabilities = ["read"] }')
    login = encode_reply(auth=PluginAuth(YEAR, policies=["p"]))
    headers = build_inline_headers("auth/fake/login", reply=login)

    async def send(operation, path, **data):
        return await node.core.dispatcher.handle(Request(operation, path, data, headers=headers))

    assert (await send(Operation.READ, "fake/describe")).data["request"]["display_name"] == "fake"
    with pytest.raises(BadRequest, match="cannot generate leases"):
        await send(Operation.READ, "fake/creds", reply=encode_reply(secret=PluginSecret(YEAR)))
    assert (await node.request("read", "fake/items/revoke")).data["path"] == "creds"
    with pytest.raises(BadRequest, match="cannot generate tokens"):
        await send(Operation.UPDATE, "auth/fake/login", reply=login)
    headers = build_inline_headers("auth/fake/other", reply=login)
    with pytest.raises(PermissionDenied):
        await send(Operation.READ, "fake/describe")


async def test_raw_body_is_wrapped_and_the_shorter_wrapping_ttl_applies(node):
    raw = {"http_status_code": 200, "http_content_type": "text/plain", "http_raw_body": "a secret"}
    for requested_ttl, plugin_ttl, ttl in [(60, 0, 60), (0, 30, 30), (60, 30, 30), (20, 30, 20)]:
        reply = encode_reply(data=json.dumps(raw), wrap_info=PluginWrapInfo(plugin_ttl * NANOSECONDS_PER_SECOND))
        request = Request(Operation.READ, "fake/key", token="root", data={"reply": reply}, wrap_ttl=requested_ttl)
        response = await node.core.dispatcher.handle(request)
        assert (response.raw, response.data) == (None, None)
        assert response.wrap_info.ttl == ttl
    unwrapped = await node.request("update", "sys/wrapping/unwrap", response.wrap_info.token)
    assert json.loads(unwrapped.raw.body)["data"] == raw


async def test_invalid_reply_or_hanging_handler_fails_only_its_own_request(node, monkeypatch):
    pid = (await node.request("read", "fake/describe")).data["pid"]
    monkeypatch.setattr(rpc, "MESSAGE_BYTES_MAX", 10_000)
    for operation, reply, reason in [
        ("read", "ff", "not a valid message"),
        ("read", encode_reply(data="[1]"), "not a JSON object"),
        ("read", encode_reply(data=json.dumps({"a": "x" * 10_000})), "larger than"),
        ("list", encode_reply(data='{"keys": 7}'), "not a list of strings"),
    ]:
        with pytest.raises(PluginFailed, match=f'plugin "fake" failed: .*{reason}'):
            await node.request(operation, "fake/x", reply=reply)
    with monkeypatch.context() as patch:
        patch.setattr(instance, "CALL_TIMEOUT_SECONDS", 0.05)
        with pytest.raises(PluginFailed, match="did not respond within"):
            await node.request("read", "fake/hang")
        patch.setattr(process, "CALLS_MAX", 0)
        with pytest.raises(PluginUnavailable, match="already in flight"):
            await node.request("read", "fake/describe")
    await node.request("update", "sys/mounts/broken", type="fake", options={"setup_error": "no licence"})
    with capture_logs() as records:
        errors = [await node.expect_error("read", "broken/describe", token="") for _ in range(2)]
    assert {str(error) for error in errors} == {
        'plugin "fake" is unavailable: backend setup failed; see the server\'s log'
    }
    assert "no licence" in str(records)
    assert (await node.request("read", "fake/describe")).data["pid"] == pid


async def test_request_that_crashes_the_plugin_is_not_retried(node):
    request = Request(Operation.READ, "fake/exit", token="root")
    with pytest.raises(PluginFailed, match="the connection was lost"):
        await node.core.dispatcher.handle(request)
    assert len((await node.request("list", "fake/items/exits")).data["keys"]) == 1
    request = Request(Operation.READ, "fake/describe", token="root")
    await node.core.dispatcher.handle(request)
    assert request.has_effect  # so the forwarder does not forward it again


async def test_failed_call_does_not_hang_if_the_health_check_is_cancelled_before_starting(node, monkeypatch):
    await node.request("read", "fake/describe")
    start_health_check = process.PluginProcess._start_health_check

    def start_and_cancel(self, channel):
        health_check = start_health_check(self, channel)
        (task,) = (task for task in asyncio.all_tasks() if task.get_name() == "health")
        task.cancel()
        return health_check

    async def lose_connection(*_arguments):
        raise PluginFailed("fake", "the connection was lost")

    with monkeypatch.context() as patch:
        patch.setattr(process.PluginProcess, "_start_health_check", start_and_cancel)
        patch.setattr(rpc.PluginChannel, "call", lose_connection)
        with pytest.raises(PluginFailed, match="the connection was lost"):
            await node.core.dispatcher.handle(Request(Operation.READ, "fake/describe", token="root"))


async def test_plugin_cannot_write_to_storage_after_a_leadership_change_or_once_its_mount_is_disabled(
    node, monkeypatch
):
    await node.request("read", "fake/describe")
    components = node.core.components
    engine = components.router.find("fake/").engine
    put = engine._backend.callbacks.build_grpc_methods()["/pb.Storage/Put"][1]
    entry = EntryMessage(StorageEntry("a", b"{}"))
    await put(entry)
    for target, name, value in [
        (type(node.core.store.log), "store_generation", 99),
        (type(node.core.store.log), "is_active", False),
        (node.core.cluster, "forwarder", SimpleNamespace(active_term=2)),
        (node.core.store.barrier.fence, "prefixes", ()),
        (components.mounts, "get_by_accessor", lambda _: None),
    ]:
        with monkeypatch.context() as patch:
            patch.setattr(target, name, value)
            with pytest.raises(Unavailable, match="replaced or disabled"):
                await put(entry)


async def test_sealing_stops_a_plugin_with_a_call_in_flight(node, tmp_path):
    await node.request("read", "fake/describe")
    callbacks = node.core.components.router.find("fake/").engine._backend.callbacks
    hanging = asyncio.create_task(node.expect_error("read", "fake/hang"))
    await wait_until(lambda: callbacks.request_contexts)
    await node.core.seal_manager.seal()
    await wait_until(lambda: not list_plugin_processes(tmp_path))
    assert isinstance(await hanging, PluginFailed)


async def test_plugin_on_trial_serves_reads_and_its_own_leases_but_no_writes(node):
    creds = {"reply": encode_reply(secret=PluginSecret(YEAR, "{}"), data="{}")}
    carried = (await node.request("read", "fake/creds", **creds)).secret.lease_id
    await node.request("update", "fake/items/a", value=1)
    hold = node.core.components.takeover_hold
    await hold.start({}, node.now())
    await hold.start_trial(node.core.components.mounts.get("fake/"), "fake/")
    assert (await node.request("list", "fake/items")).data["keys"] == ["a"]
    for operation in ("update", "delete"):
        assert isinstance(await node.expect_error(operation, "fake/items/a"), ClusterOnHold)
    own = (await node.request("read", "fake/creds", **creds)).secret.lease_id
    assert await node.request("update", "sys/leases/revoke", lease_id=own) is None
    assert (await node.request("update", "sys/leases/revoke", lease_id=carried)).status == 202


async def test_no_plugin_starts_on_a_secondary_site_or_before_a_migrated_cluster_is_activated(
    node, tmp_path, monkeypatch
):
    engine = node.core.components.router.find("fake/").engine
    with monkeypatch.context() as patch:
        patch.setattr(node.core.store.barrier.fence, "prefixes", ())
        with pytest.raises(WriteFenced):
            await engine.load_openapi()
    await node.core.components.takeover_hold.start({}, node.now())
    assert isinstance(await node.expect_error("list", "fake/items"), ClusterOnHold)
    await node.core.periodic.run_hooks()
    assert b'"/sys/mounts"' in (await node.request("read", "sys/internal/specs/openapi")).raw.body
    assert not list_plugin_processes(tmp_path)


async def test_error_response_has_the_allowed_headers_and_a_long_key_is_stored(node):
    await node.request("update", "sys/mounts/fake/tune", allowed_response_headers=["www-authenticate", "X-Split"])
    values = {"Www-Authenticate": "Negotiate", "Set-Cookie": "a", "X-Split": "a\r\nb: c"}
    message = PluginResponse(headers={name: StringList([value]) for name, value in values.items()})
    reply = encode_message(RequestReply(message, ProtoError(type=3, text="authentication required", code=401))).hex()
    response = build_exception_response(await node.expect_error("read", "fake/login", "", reply=reply))
    assert (response.status, response.headers) == (401, {"Www-Authenticate": "Negotiate"})

    await node.request("update", f"fake/items/{'a' * 600}", value=1)
    assert (await node.request("read", f"fake/items/{'a' * 600}")).data == {"value": 1}


async def test_batch_above_the_concurrency_limit_waits_and_completes(node, monkeypatch):
    await node.request("read", "fake/describe")
    call = rpc.PluginChannel.call
    gate = asyncio.Event()
    started = []

    async def call_after_gate(*arguments):
        started.append(True)
        await gate.wait()
        return await call(*arguments)

    monkeypatch.setattr(rpc.PluginChannel, "call", call_after_gate)
    count = process.CONCURRENT_CALLS_MAX + 10
    responses = asyncio.gather(*(node.request("read", "fake/describe") for _ in range(count)))
    for _ in range(count):  # each iteration admits at least one request
        await asyncio.sleep(0)
    assert len(started) == process.CONCURRENT_CALLS_MAX
    gate.set()
    assert all(response.data for response in await responses)
