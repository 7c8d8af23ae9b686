"""A signal, a crash or a full disk in the last step leaves a storage that the next takeover accepts."""

import asyncio
import shutil
import signal
import subprocess
import sys
from uuid import uuid4

import pytest
from support.harness.clusters.database_cluster import format_stanza
from support.harness.faults.tiny_disk import tiny_disks
from support.servers.server import BINARY, clean_environment, free_port
from support.takeover.command import assert_unseals

from strongroom_cluster import transfer
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.store import open_store
from strongroom_node.cli.progress import ProgressLine
from strongroom_storage.errors import StoreCorrupt

pytestmark = pytest.mark.integration

KILLED_AFTER_THE_LAST_RECORD = """
import os, signal, sys
from strongroom_cluster import transfer
from strongroom_cluster.database.snapshots import DatabaseSnapshots
from strongroom_node.cli.main import main
transfer.FileJournal = DatabaseSnapshots.commit = lambda *_, **__: os.kill(os.getpid(), signal.SIGKILL)
main()
"""


@pytest.fixture(autouse=True)
def _handle_sigint():
    """A shell starts its background jobs with SIGINT ignored, and the command keeps that setting."""
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, previous)


def interrupt_writing(patch, number):
    def show_count(_self, phase, *_counts):
        if phase == "Writing":  # before the storage is opened; the command stops at the first record
            signal.raise_signal(number)

    patch.setattr(ProgressLine, "show_count", show_count)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_signal_while_writing_leaves_the_directory_empty(command, tmp_path, monkeypatch, number):
    interrupt_writing(monkeypatch, number)
    assert command("-yes")[::2] == (1, "The takeover was interrupted. Nothing was written.\n")
    assert [path.name for path in (tmp_path / "data").iterdir()] == ["lock"]


def test_signal_during_the_commit_is_ignored(command, storage, tmp_path, monkeypatch):
    monkeypatch.setattr(
        StoreDirectory,
        "unlock",
        lambda self, unlock=StoreDirectory.unlock: (signal.raise_signal(signal.SIGTERM), unlock(self)),
    )
    assert command("-yes")[0] == 0
    monkeypatch.undo()
    asyncio.run(assert_unseals(storage, tmp_path))


def test_failure_of_the_last_write_leaves_the_directory_empty(command, tmp_path, monkeypatch):
    def write_and_fail(self, *, is_clean, write=StoreDirectory.write_state_marker):
        write(self, is_clean=is_clean)
        raise OSError("the directory cannot be synced")

    monkeypatch.setattr(StoreDirectory, "write_state_marker", write_and_fail)
    assert command("-yes")[0] == 1
    assert [path.name for path in (tmp_path / "data").iterdir()] == ["lock"]


def test_directory_left_by_a_crash_is_rejected_by_a_server_and_reusable_for_a_takeover(
    command, storage, tmp_path, monkeypatch
):
    crashes = []

    def copy_and_sync(path, sync=transfer.sync_directory):
        if path == tmp_path / "data":  # before the first file, and after the last
            crashes.append(shutil.copytree(path, tmp_path / f"crash-{len(crashes)}"))
        sync(path)

    with monkeypatch.context() as patch:
        patch.setattr(transfer, "sync_directory", copy_and_sync)
        assert command("-yes")[0] == 0
    assert len(crashes) == 2
    for crash in crashes:
        shutil.rmtree(tmp_path / "data")
        crash.rename(tmp_path / "data")
        with pytest.raises(StoreCorrupt, match="was interrupted"):
            open_store(tmp_path / "data")
        assert command("-yes")[0] == 0
    (tmp_path / "data/unfinished-import").mkdir()  # a crash after the commit
    assert "is not empty" in command("-yes")[2]
    asyncio.run(assert_unseals(storage, tmp_path))
    assert not (tmp_path / "data/unfinished-import").exists()


@pytest.mark.slow
@pytest.mark.parametrize("full", ["data", "tmp"])
def test_full_disk_leaves_the_storage_empty(command, storage, tmp_path, full):
    mount = storage.mount("large/", "kv")
    for number in range(10):
        mount.put(str(number), {"value": "x" * 900_000})
    with tiny_disks(tmp_path / full, mebibytes=12 if full == "data" else 70) as (disk,):
        assert full == "tmp" or "NOT ENOUGH" in command()[1]
        code, _, err = command("-yes")
        assert (code, "space left" in err or "set TMPDIR" in err) == (1, True), err
        assert {path.name for path in tmp_path.glob("data/*")} <= {"lock"}
        disk.resize(200)
        assert command("-yes")[0] == 0
        asyncio.run(assert_unseals(storage, tmp_path))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["raft", "postgres", "mariadb"])
def test_takeover_can_be_rerun_after_it_was_terminated_or_killed(
    command, storage, tmp_path, monkeypatch, request, kind
):
    addresses = f'api_addr = "http://127.0.0.1:1"\ncluster_addr = "https://127.0.0.1:{free_port()}"'
    new = f'"raft" {{\npath = "{tmp_path}/data"\nnode_id = "one"\n}}'
    if kind != "raft":
        new = format_stanza(request.getfixturevalue(kind).url, f"takeover_{uuid4().hex}")
    new += f"\n{addresses}"
    with monkeypatch.context() as patch:
        interrupt_writing(patch, signal.SIGTERM)
        assert command("-yes", new=new)[::2] == (1, "The takeover was interrupted. Nothing was written.\n")
    (tmp_path / "killed").mkdir()
    options = {
        "env": clean_environment(tmp_path, {"TMPDIR": f"{tmp_path}/killed"}),
        "capture_output": True,
        "text": True,
    }
    config = f"-config={tmp_path}/new.hcl"
    words = ["operator", "takeover", "-yes", config, f"-from-snapshot={tmp_path}/old"]
    program = [sys.executable, "-c", KILLED_AFTER_THE_LAST_RECORD]
    killed = subprocess.run([*program, *words], input="\n".join(storage.shares), check=False, **options)
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    if kind == "raft":
        server = subprocess.run([BINARY, "server", config], check=False, timeout=120, **options)
        assert "was interrupted: run that command again" in server.stdout + server.stderr
    code, _, err = command("-yes", new=new)
    assert code == 0, err
    assert command("-yes", new=new)[0] == 1
