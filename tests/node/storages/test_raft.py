"""A folder of `storage "raft"` belongs to one node, whatever its configuration says later."""

import json

import pytest
from support.servers.server import free_port

from strongroom_cluster.forwarding.outcome import reject_request
from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.server.plan import load_server_plan
from strongroom_node.storages.membership import VOTER_FILE
from strongroom_node.storages.registry import StorageContext, find_storage


def opened(tmp_path, node_id):
    """The store of a node as its configuration opens it."""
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
async def test_the_data_of_a_node_is_not_opened_under_another_name(tmp_path):
    unused = opened(tmp_path, "typo")
    await unused.close()
    store = opened(tmp_path, "one")  # nobody has heard of the first name yet
    store.bootstrap()
    await store.enter(None)
    if not store.log.is_active:
        await store.log.wait_for_change(20)
    await store.close()

    reason = r"has the data of the node \"one\", and the configuration names this one \"two\": set node_id = \"one\""
    with pytest.raises(ConfigInvalid, match=reason):
        opened(tmp_path, "two")
    await opened(tmp_path, "one").close()

    # Data from before the note was kept, then a new name given by an operator who replaces the members.
    (tmp_path / "data" / VOTER_FILE).unlink()
    await opened(tmp_path, "one").close()
    (tmp_path / "data/peers.json").write_text(json.dumps([{"id": "two", "address": "127.0.0.1:8201"}]))
    await opened(tmp_path, "two").close()
    with pytest.raises(ConfigInvalid, match='set node_id = "two"'):
        opened(tmp_path, "one")
