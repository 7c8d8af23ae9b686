"""A rekey on a shared database seals no running node, even if the active node has no recent echo from it."""

import io
from contextlib import AsyncExitStack
from uuid import uuid4

import pytest
from support.harness.clusters.cluster import SHAMIR, Cluster
from support.harness.clusters.database_cluster import format_stanza
from support.harness.polling import wait_until

from strongroom_cluster.forwarding.sender import ForwardSender
from strongroom_node.config.options import ServerOptions
from strongroom_node.core.ceremonies.bodies import InitBody, UnsealBody
from strongroom_node.runtime.cluster import database, member
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.server.node import ServerNode
from strongroom_node.server.plan import build_log_settings, load_server_plan
from strongroom_node.telemetry.log import ServerLog

pytestmark = pytest.mark.integration


class Site:
    """The cores of three nodes in this process, with a Shamir seal."""

    def __init__(self, cores, share, token):
        self.active, *self.standbys = cores
        self.share = share
        self.token = token

    async def write(self, path, **data):
        return await self.active.dispatcher.handle(Request(Operation.UPDATE, path, data, id="r", token=self.token))

    async def rekey(self):
        started = await self.write("sys/rekey/init", secret_shares=1, secret_threshold=1)
        await self.write("sys/rekey/update", key=self.share, nonce=started.data["nonce"])
        await self.wait_for_standbys()

    async def wait_for_standbys(self):
        index = self.active.store.applied_index
        await wait_until(lambda: all(core.store.applied_index >= index for core in self.standbys))

    @property
    def have_standbys_the_root_key(self):
        root_key = self.active.store.barrier.keys.root_key()
        return all(core.store.barrier.keys.is_root_key(root_key) for core in self.standbys)


async def start_core(stack, directory, url, table):
    cluster = Cluster(directory, 1, SHAMIR, storage=format_stanza(url, table, path=str(directory / "copy")))
    path = directory.with_suffix(".hcl")
    path.write_text(cluster.configuration(cluster["n0"]) + "workers = 0\n")
    options = ServerOptions(config_paths=(str(path),))
    plan = load_server_plan(options, {})
    log = ServerLog(build_log_settings(plan.config), io.StringIO())
    stack.callback(log.close)
    node = ServerNode(options, plan, log, "", None)
    stack.push_async_callback(node.stop)
    await node.start()
    return node.core


@pytest.fixture
async def site(tmp_path, postgres, monkeypatch):
    for module in (database, member):
        monkeypatch.setattr(module, "ECHO_INTERVAL_SECONDS", 0.05)
    monkeypatch.setattr("strongroom_node.ha.root_key_distribution.PEER_TIMEOUT_SECONDS", 60)  # for a busy machine
    monkeypatch.setattr(ForwardSender.__init__, "__defaults__", (60,))  # its connect timeout
    table = f"vault_{uuid4().hex}"
    async with AsyncExitStack() as stack:
        cores = [await start_core(stack, tmp_path / name, postgres.url, table) for name in ("n0", "n1", "n2")]
        keys = await cores[0].seal_manager.initialize(InitBody(secret_shares=1, secret_threshold=1))
        (share,) = keys["keys_base64"]
        for core in cores:
            await wait_until(lambda core=core: core.seal_manager.is_initialized)
            await core.seal_manager.unseal(UnsealBody(key=share))
        await wait_until(lambda: all(len(core.cluster.log.addresses) == 3 for core in cores))
        yield Site(sorted(cores, key=lambda core: not core.is_active), share, keys["root_token"])


async def do_nothing(*_arguments):
    return None


async def test_rekey_between_a_role_change_and_the_next_echoes_reaches_every_node(site, monkeypatch):
    cluster = site.active.cluster
    monkeypatch.setattr(cluster, "handle_echo", do_nothing)
    site.active.on_role_changed()  # as a switchover does; the active node then starts without echo times
    await wait_until(lambda: len(cluster.log.addresses) == 1 and site.active.active_duties.is_running)
    await site.rekey()
    assert site.have_standbys_the_root_key


async def rekey_without_standbys(site, patch):
    """Rekey before the active node has a record of the standbys, as just after their first unseal."""
    cluster = site.active.cluster
    patch.setattr(cluster, "handle_echo", do_nothing)
    for core in site.standbys:
        await cluster.node_records.delete_record(core.cluster.node_id)
    await wait_until(lambda: len(cluster.log.addresses) == 1)
    await site.rekey()
    assert all(core.store.barrier.keys.is_root_key_stale for core in site.standbys)


async def test_nodes_that_missed_a_rekey_obtain_the_root_key_afterwards(site, monkeypatch):
    monkeypatch.setattr(site.active.cluster.ca_store, "maintain", do_nothing)  # the old CA stays trusted
    with pytest.MonkeyPatch.context() as patch:
        await rekey_without_standbys(site, patch)
    await wait_until(lambda: site.have_standbys_the_root_key)


async def test_node_loads_a_role_change_that_it_applied_without_the_root_key(site, monkeypatch):
    await site.write("sys/replication/dr/primary/enable")
    await rekey_without_standbys(site, monkeypatch)
    await site.write("sys/replication/dr/primary/demote")
    await site.wait_for_standbys()
    for core in site.standbys:
        assert not core.replication.store.state.is_secondary
        core.store.barrier.keys.import_root_key(site.active.store.barrier.keys.export_root_key())
        assert core.replication.store.state.is_secondary
