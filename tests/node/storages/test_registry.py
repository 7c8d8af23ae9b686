"""Every storage opens by its stanza, and another one takes a module and a line."""

import io
import sys
from types import SimpleNamespace

import pytest
from support.harness.clusters.database_cluster import format_stanza

from strongroom_cluster.forwarding.outcome import ForwardRejected
from strongroom_cluster.store import open_store
from strongroom_node.config.options import ServerOptions
from strongroom_node.core.ceremonies.bodies import InitBody, UnsealBody
from strongroom_node.runtime.cluster.interface import StandaloneBackend
from strongroom_node.server.node import ServerNode
from strongroom_node.server.plan import build_log_settings, load_server_plan
from strongroom_node.storages import registry
from strongroom_node.storages.registry import OpenedStorage, StorageContext, StorageType, find_storage
from strongroom_node.telemetry.log import ServerLog

LISTENER = 'listener "tcp" { address = "127.0.0.1:0" cluster_address = "127.0.0.1:0" tls_disable = true }\n'
COMMON = LISTENER + 'disable_mlock = true\ncluster_addr = "https://127.0.0.1:8201"\nworkers = 0\n'


def planned(tmp_path, storage):
    file = tmp_path / "server.hcl"
    file.write_text(COMMON + storage)
    return load_server_plan(ServerOptions(config_paths=(str(file),)), {})


async def refuse(_forwarded):
    raise ForwardRejected("not here")


@pytest.mark.parametrize("kind", registry.BUILTIN)
async def test_a_storage_opens_by_its_stanza(tmp_path, kind, postgres, mariadb):
    folder = None if kind == "inmem" else tmp_path / "data"
    place = "" if folder is None else f'path = "{folder}"'
    stanza = f'"{kind}" {{ {place} }}'
    if server := {"postgresql": postgres, "mysql": mariadb}.get(kind):
        stanza = format_stanza(server.url, "by_its_stanza", path=str(folder))
    config = planned(tmp_path, f"storage {stanza}").config
    store = find_storage(kind).open(StorageContext(config, folder, lambda _error: None, refuse)).store
    await store.start()
    assert store.barrier.is_sealed
    assert not store.barrier.keyring.is_initialized
    assert (store.shared_backend is None) == (folder is None)
    await store.close()


async def test_another_storage_is_a_module_and_a_line(tmp_path, monkeypatch):
    opened = []

    def open_own(given):
        opened.append(given.config.storage.settings["table"])
        return OpenedStorage(open_store(given.folder, on_failure=given.on_failure), StandaloneBackend)

    monkeypatch.setitem(sys.modules, "own_storage", SimpleNamespace(STORAGE=StorageType("A test's own.", open_own)))
    monkeypatch.setitem(registry.BUILTIN, "own", "own_storage")
    plan = planned(tmp_path, 'storage "own" { table = "secrets" }')
    log = ServerLog(build_log_settings(plan.config), io.StringIO())
    node = ServerNode(ServerOptions(), plan, log, "")
    try:
        await node.start()
        made = await node.core.seal_manager.initialize(InitBody(secret_shares=1, secret_threshold=1))
        await node.core.seal_manager.unseal(UnsealBody(key=made["keys"][0]))
        assert node.core.health()["standby"] is False
        assert node.core.leader()["ha_enabled"] is False
    finally:
        await node.stop()
        log.close()
    assert opened == ["secrets"]
