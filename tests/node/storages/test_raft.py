"""The directory of `storage "raft"` belongs to one node ID, whatever the configuration says later."""

import json

import pytest
from support.servers.server import free_port

from strongroom_cluster.forwarding.outcome import reject_request
from strongroom_cluster.membership import Members
from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.server.plan import load_server_plan
from strongroom_node.storages.raft_settings import DATA_OWNER_FILE
from strongroom_node.storages.registry import StorageContext, find_storage


def open_node_store(tmp_path, node_id):
    """Open a node's store from a configuration with the given node ID."""
    port, file = free_port(), tmp_path / "server.hcl"
    file.write_text(
        f"""
        storage "raft" {{ path = "{tmp_path}/data" node_id = "{node_id}" }}
        listener "tcp" {{ address = "127.0.0.1:0" cluster_address = "127.0.0.1:{port}" tls_disable = true }}
        cluster_addr = "https://127.0.0.1:{port}"
        """
    )
    config = load_server_plan(ServerOptions(config_paths=(str(file),)), {}).config
    return (
        find_storage("raft").open(StorageContext(config, tmp_path / "data", lambda _error: None, reject_request)).store
    )


@pytest.mark.integration
async def test_data_directory_is_not_opened_with_another_node_id(tmp_path):
    unused = open_node_store(tmp_path, "typo")
    await unused.close()
    store = open_node_store(tmp_path, "one")  # the first ID was never a member, so it can change
    store.bootstrap()
    await store.start_raft(None)
    if not store.log.is_active:
        await store.log.wait_for_change(20)
    await store.close()

    reason = r"contains the data of node \"one\", but the configured node ID is \"two\": set node_id = \"one\""
    with pytest.raises(ConfigInvalid, match=reason):
        open_node_store(tmp_path, "two")
    await open_node_store(tmp_path, "one").close()

    # Data from before the ID file existed opens, and so does a new ID that `peers.json` assigns.
    (tmp_path / "data" / DATA_OWNER_FILE).unlink()
    await open_node_store(tmp_path, "one").close()
    (tmp_path / "data/peers.json").write_text(json.dumps([{"id": "two", "address": "127.0.0.1:8201"}]))
    await open_node_store(tmp_path, "two").close()
    with pytest.raises(ConfigInvalid, match='set node_id = "two"'):
        open_node_store(tmp_path, "one")


@pytest.mark.integration
async def test_peers_file_renames_a_member_of_a_cluster_only_when_its_recovery_starts(tmp_path):
    store = open_node_store(tmp_path, "one")
    store.log.core.bootstrap(Members({"one": "127.0.0.1:1", "other": "127.0.0.1:2"}))
    await store.close()
    (tmp_path / "data/peers.json").write_text(json.dumps([{"id": "two", "address": "127.0.0.1:1"}]))
    store = open_node_store(tmp_path, "two")
    assert (tmp_path / "data" / DATA_OWNER_FILE).read_text() == "one"
    await store.start_raft(None)
    await store.close()
    assert (tmp_path / "data" / DATA_OWNER_FILE).read_text() == "two"
