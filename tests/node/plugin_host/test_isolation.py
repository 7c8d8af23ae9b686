"""What a stale or misbehaving plugin cannot do. Its process is replaced with an object, so none is started."""

import asyncio
from types import SimpleNamespace

import pytest
from support.fakes.plugin import install_script
from support.harness.node import running_node

from strongroom_node.plugin_host import host as host_module
from strongroom_node.plugin_host import rpc
from strongroom_node.plugin_host.backend import messages, paths
from strongroom_node.plugin_host.backend.declaration import build_external_engine_type
from strongroom_node.plugin_host.binary import HostSettings
from strongroom_node.plugin_host.errors import PluginUnavailable
from strongroom_node.plugin_host.messages import NumberMessage, TextMessage
from strongroom_node.sdk.errors import ClusterOnHold, Unavailable
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.errors import NotActive

LEASE = messages.LeaseOptions(ttl=3600 * messages.NANOSECONDS_PER_SECOND, renewable=True)
CALLBACK_ARGUMENTS = {
    "Storage/Get": TextMessage("key"),
    "Storage/List": TextMessage(""),
    "Storage/Put": messages.EntryMessage(messages.StorageEntry("key", b"value")),
    "Storage/Delete": TextMessage("key"),
    "Events/SendEvent": messages.SendEventArgs("fake/changed"),
    "SystemView/EntityInfo": TextMessage("id"),
    "SystemView/GeneratePasswordFromPolicy": TextMessage("policy"),
    "SystemView/ResponseWrapData": messages.WrapDataArgs("{}", 60 * messages.NANOSECONDS_PER_SECOND),
}


@pytest.fixture
def plugin(monkeypatch):
    """Return the plugin's state: the `response` to every request, its `operations` so far, and its `processes`."""
    state = SimpleNamespace(response=None, setup_error="", operations=[], processes=[], term=1)

    class FakeProcess:
        is_multiplexed = has_crashed = False

        def __init__(self, binary, on_exit):
            self.binary, self._on_exit, self.is_running = binary, on_exit, True
            state.processes.append(self)

        def spawn(self, *_arguments): ...

        def close_callbacks(self, _broker_id): ...

        async def connect(self): ...

        async def stop(self):
            if self.is_running:
                self.is_running = False
                self._on_exit(self)

        async def serve_callbacks(self, callbacks):
            self.callbacks = callbacks
            return 1

        async def call(self, method, message, reply_type, *_options):
            if method.endswith("/HandleRequest"):
                state.operations.append(message.request.operation)
            replies = {
                "Setup": TextMessage(state.setup_error),
                "Type": NumberMessage(2 if self.binary.kind == "auth" else 1),
                "SpecialPaths": messages.SpecialPathsReply(messages.SpecialPaths(["admin"], ["login"])),
                "HandleRequest": messages.RequestReply(state.response),
            }
            return replies.get(method.rpartition("/")[2]) or reply_type()

    monkeypatch.setattr(host_module, "PluginProcess", FakeProcess)
    return state


@pytest.fixture
def binaries(tmp_path):
    return {kind: install_script(tmp_path, "unused", kind=kind) for kind in ("secret", "auth")}


@pytest.fixture
def host(plugin, tmp_path):
    return host_module.PluginHost(
        HostSettings(str(tmp_path)),
        get_term=lambda: plugin.term,
        describe_cluster=lambda: ("name", "id"),
        run_blocking=asyncio.to_thread,
    )


@pytest.fixture
async def node(host, binaries):
    async with running_node() as node:
        for kind, table in (("secret", "mounts"), ("auth", "auth")):
            engine_type = build_external_engine_type(
                "fake", is_auth=kind == "auth", host=host, find_binary=lambda _, kind=kind: binaries[kind]
            )
            node.core.components.plugins.register(engine_type)
            await node.request("update", f"sys/{table}/fake", type="fake")
        yield node


@pytest.mark.parametrize("cause", ["new term", "crash", "closed", "unmounted"])
async def test_stale_backend_can_call_nothing_that_reads_or_changes_data(node, plugin, host, monkeypatch, cause):
    await node.request("update", "fake/a")
    [backend] = plugin.processes
    if cause == "new term":
        plugin.term += 1
    elif cause == "crash":
        backend.is_running = False
    elif cause == "closed":
        monkeypatch.setattr(backend, "stop", lambda: asyncio.sleep(0))  # another mount may share the process
        await host.reload(lambda _instance: True)
    else:
        system = node.core.components.router.find("fake/").engine.system
        monkeypatch.setattr(type(system), "is_mounted", lambda _system: False)
    for method, argument in CALLBACK_ARGUMENTS.items():
        with pytest.raises(Unavailable, match="replaced or disabled"):
            await backend.callbacks[f"/pb.{method}"][1](argument)


async def test_instance_of_an_earlier_term_gets_no_call(plugin, host, binaries):
    instance = await host.open(binaries["secret"], "owner")
    plugin.term += 1
    with pytest.raises(PluginUnavailable, match="exited or was reloaded"):
        await instance.call("/pb.Backend/Type", TextMessage(), NumberMessage)


@pytest.mark.parametrize("cause", ["new term", "seal", "reload", "limit"])
async def test_no_process_remains_if_the_node_changes_while_it_starts(plugin, host, binaries, monkeypatch, cause):
    is_verifying, may_continue = asyncio.Event(), asyncio.Event()

    async def pause_verification(verify):
        is_verifying.set()
        await may_continue.wait()
        return verify()

    monkeypatch.setattr(host, "_run_blocking", pause_verification)
    opening = asyncio.create_task(host.open(binaries["secret"], "owner"))
    await is_verifying.wait()
    if cause == "new term":
        plugin.term += 1
    elif cause == "limit":
        monkeypatch.setattr(host_module, "PROCESSES_MAX", 0)
    else:
        await (host.stop_processes() if cause == "seal" else host.reload(lambda _instance: True))
    may_continue.set()
    with pytest.raises(PluginUnavailable):
        await opening
    assert not any(started.is_running for started in plugin.processes)


async def test_node_that_is_not_active_starts_no_process(plugin, host, binaries):
    plugin.term = None
    with pytest.raises(NotActive):
        await host.open(binaries["secret"], "owner")
    assert not plugin.processes


async def test_failed_setup_is_not_repeated_for_each_request(node, plugin, monkeypatch):
    monkeypatch.setattr("strongroom_node.plugin_host.backend.engine.SETUP_RETRY_DELAY_SECONDS", 3600)
    plugin.setup_error = "invalid password marked"
    for _ in range(2):
        error = await node.expect_error("update", "fake/a")
        assert str(error).endswith("backend setup failed; see the server's log")
    assert len(plugin.processes) == 1


async def test_secrets_engine_does_not_serve_as_an_auth_method(node, binaries):
    binaries["auth"] = binaries["secret"]
    assert isinstance(await node.expect_error("update", "auth/fake/a"), PluginUnavailable)


async def test_request_that_was_authorized_for_another_declaration_does_not_reach_the_plugin(node, plugin):
    request = Request(Operation.READ, "fake/admin", relative="admin", declaration=paths.CATCH_ALL)
    with pytest.raises(Unavailable, match="replaced after this request was authorized"):
        await node.core.components.router.find("fake/").engine.handle_request(request)
    assert not plugin.operations


@pytest.mark.parametrize("path", ["fake/login", "auth/fake/other"])
async def test_only_a_login_path_of_an_auth_method_issues_a_token(node, plugin, path):
    plugin.response = messages.PluginResponse(auth=messages.PluginAuth(LEASE, policies=["admin"]))
    assert "only a login path of an auth method" in str(await node.expect_error("update", path))


async def test_unauthenticated_path_issues_no_lease(node, plugin):
    plugin.response = messages.PluginResponse(secret=messages.PluginSecret(LEASE))
    assert "may not return a lease" in str(await node.expect_error("update", "fake/login"))
    assert plugin.operations == ["update", "revoke"]


@pytest.mark.parametrize("response", [None, messages.PluginResponse()])
async def test_nothing_is_renewed_unless_the_plugin_confirms_it(node, plugin, response):
    plugin.response = messages.PluginResponse(secret=messages.PluginSecret(LEASE))
    lease_id = (await node.request("read", "fake/creds")).secret.lease_id
    plugin.response = messages.PluginResponse(auth=messages.PluginAuth(LEASE))
    token = (await node.request("update", "auth/fake/login", "")).auth.client_token
    plugin.response = response
    assert "not renewable" in str(await node.expect_error("update", "sys/leases/renew", lease_id=lease_id))
    assert "did not renew" in str(await node.expect_error("update", "auth/token/renew-self", token))


async def test_running_plugin_gets_no_periodic_work_during_the_takeover_hold(node, plugin):
    await node.request("update", "fake/a")
    await node.core.components.takeover_hold.start({}, node.now())
    with pytest.raises(ClusterOnHold):
        await node.core.components.router.find("fake/").engine.run_periodic_work()
    assert plugin.operations == ["update"]


async def test_oversized_message_is_rejected_before_it_is_read():
    sizes = []

    async def read(size):
        sizes.append(size)

    await rpc._read_limited(read, rpc.MESSAGE_BYTES_MAX)
    with pytest.raises(rpc._MessageTooLarge):
        await rpc._read_limited(read, rpc.MESSAGE_BYTES_MAX + 1)
    assert sizes == [rpc.MESSAGE_BYTES_MAX]
