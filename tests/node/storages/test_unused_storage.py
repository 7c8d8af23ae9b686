"""A server does not start uninitialized on Vault's data, and a takeover fills a storage that was never initialized."""

import asyncio

import pytest
from support.servers.server import free_port
from support.takeover.command import create_command
from support.takeover.storage import SourceStorage

from strongroom_cluster.forwarding.outcome import reject_request
from strongroom_cluster.transfer import TransferRejected, require_empty_directory
from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.server.plan import load_server_plan
from strongroom_node.storages.registry import StorageContext, find_storage
from strongroom_storage.errors import StoreLocked

pytestmark = pytest.mark.integration


def open_storage(tmp_path, stanza):
    port, file = free_port(), tmp_path / "server.hcl"
    listener = f'listener "tcp" {{ address = "127.0.0.1:0" cluster_address = "127.0.0.1:{port}" tls_disable = true }}'
    file.write_text(f'storage {stanza}\n{listener}\ncluster_addr = "https://127.0.0.1:{port}"')
    config = load_server_plan(ServerOptions(config_paths=(str(file),)), {}).config
    context = StorageContext(config, tmp_path / "data", lambda _error: None, reject_request)
    return find_storage(config.storage.type).open(context).store


def start_and_stop(tmp_path, stanza):
    """Start a store, and return the index of its last entry."""

    async def run():
        store = open_storage(tmp_path, stanza)
        try:
            await store.start()
            return store.applied_index
        finally:
            await store.close()

    return asyncio.run(run())


def format_directory_stanza(kind, tmp_path):
    return f'"{kind}" {{ path = "{tmp_path}/data" }}'


def put_file(path, content=b"x", offset=0):
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("r+b" if path.exists() else "wb") as file:
        file.seek(offset)
        file.write(content)


@pytest.fixture
def take_over(tmp_path, monkeypatch):
    command = create_command(SourceStorage(), tmp_path, monkeypatch)
    return lambda stanza: command("-yes", new=stanza, seal='cluster_addr = "https://127.0.0.1:8201"')


@pytest.mark.parametrize(("kind", "name"), [("raft", "vault.db"), ("file", "core/_keyring")])
def test_vault_directory_is_rejected_unless_a_cluster_was_initialized_in_it(tmp_path, take_over, kind, name):
    stanza, file = format_directory_stanza(kind, tmp_path), tmp_path / "data" / name
    put_file(file)
    with pytest.raises(ConfigInvalid, match="operator takeover"):
        start_and_stop(tmp_path, stanza)
    assert len(list((tmp_path / "data").iterdir())) == 1
    assert "is not empty" in take_over(stanza)[2]

    (tmp_path / "data").rename(tmp_path / "vault")
    start_and_stop(tmp_path, stanza)
    put_file(file)
    with pytest.raises(ConfigInvalid, match="operator takeover"):
        start_and_stop(tmp_path, stanza)

    (tmp_path / "data" / name.partition("/")[0]).rename(tmp_path / "moved")
    code, _, err = take_over(stanza)
    assert code == 0, err
    put_file(file)
    assert start_and_stop(tmp_path, stanza) >= 1000


@pytest.mark.parametrize(
    ("name", "offset"),
    [
        ("ballot", 0),
        ("acknowledged", 600),
        ("journal/00000000000000000001.log", 15 << 20),
        ("journal/00000000000000000002.log", 0),
        ("store/data.mdb", 1 << 20),
        ("staged/upload", 0),
        ("notes.txt", 0),
    ],
)
def test_directory_with_any_trace_of_use_is_not_empty(tmp_path, name, offset):
    start_and_stop(tmp_path, format_directory_stanza("raft", tmp_path))
    require_empty_directory(tmp_path / "data")
    put_file(tmp_path / "data" / name, offset=offset)
    with pytest.raises(TransferRejected, match="is not empty"):
        require_empty_directory(tmp_path / "data")


async def test_directory_of_a_running_uninitialized_server_is_rejected(tmp_path):
    store = open_storage(tmp_path, format_directory_stanza("file", tmp_path))
    try:
        with pytest.raises(StoreLocked):
            require_empty_directory(tmp_path / "data")
    finally:
        await store.close()
