"""A replayed replica check fills no disk, and a cluster whose disks it has filled on 0.6.0 recovers by an upgrade."""

import itertools
import shutil
import signal
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest
from support.harness.clusters.cluster import PATIENT, Cluster
from support.harness.faults.corruption import edit_marker, find_file
from support.harness.faults.tiny_disk import tiny_disks
from support.servers.released import RELEASE_COMMITS, ReleaseMissing, unpack
from support.servers.server import BINARY

from strongroom_cluster.database.local_copy import open_backend
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.recovery import StoreDirectory
from strongroom_storage.backends.lmdb_verify import verify_file

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

DISK_MEBIBYTES = 100
TOKEN_COUNT = 3000  # a pinned state makes each add 40 KiB or more


@contextmanager
def running_on_small_disks(folder, binary):
    cluster = Cluster(folder, binary=binary, environment=PATIENT)
    with tiny_disks(*(node.data for node in cluster), mebibytes=DISK_MEBIBYTES) as disks, closing(cluster):
        cluster.bootstrap()
        cluster.verify_replicas()
        yield cluster, disks


def create_tokens(cluster):
    leader = cluster.leader()
    return [cluster.root(leader, "POST", "auth/token/create").body["auth"]["accessor"] for _ in range(TOKEN_COUNT)]


def cut_power_and_start(cluster):
    for node in cluster:
        cluster.kill(node)
        edit_marker(node.data, boot="another")
    for node in cluster:
        cluster.start(node)


def write(cluster, node):
    return node.request("PUT", "cubbyhole/probe", {"value": "1"}, cluster.token).status


def assert_recovered(cluster, accessors):
    for node in cluster:
        cluster.wait(lambda node=node: write(cluster, node) == 204, f"{node.name} accepts writes")
    cluster.verify_replicas()
    assert set(cluster.root(cluster.leader(), "LIST", "auth/token/accessors").data["keys"]) >= set(accessors)
    sizes = [find_file(node.data, "store").stat().st_size >> 20 for node in cluster]
    print("store sizes in MiB:", sizes)
    assert max(sizes) < 20


@pytest.mark.parametrize("event", ["power failure", "standby catches up"])
def test_replay_of_a_check_leaves_the_stores_small(tmp_path, event):
    with running_on_small_disks(tmp_path, BINARY) as (cluster, _):
        if event == "power failure":
            accessors = create_tokens(cluster)
            cut_power_and_start(cluster)
        else:
            standby = cluster.standbys()[0]
            cluster.stop(standby)
            cluster.root(cluster.leader(), "POST", "sys/storage/raft/verify")
            accessors = create_tokens(cluster)
            cluster.start(standby)
        assert_recovered(cluster, accessors)


@pytest.mark.parametrize("stop", ["stop", "kill"])
def test_upgrade_recovers_a_cluster_whose_disks_a_replay_has_filled(tmp_path, tmp_path_factory, stop):
    try:
        released = unpack(tmp_path_factory.mktemp("release"), RELEASE_COMMITS["0.6.0"])
    except ReleaseMissing as error:
        pytest.skip(str(error))
    with running_on_small_disks(tmp_path, released) as (cluster, disks):
        accessors = create_tokens(cluster)
        cut_power_and_start(cluster)
        cluster.wait(lambda: all(disk.free_bytes < 64 << 10 for disk in disks), "the replay fills the disks")
        assert write(cluster, cluster["n0"]) == 503
        cluster.binary = BINARY
        for node, disk in zip(cluster, disks, strict=True):
            getattr(cluster, stop)(node)
            assert disk.free_bytes < 64 << 10
            cluster.start(node)
        assert_recovered(cluster, accessors)
        cluster.binary = released
        cluster.stop(cluster["n0"])
        cluster.start(cluster["n0"])
        assert_recovered(cluster, accessors)


# Opens a store as a start does, and kills itself before the given step that can change a file.
KILLED_START = """
import os, signal, sys
from pathlib import Path
from strongroom_cluster.database.local_copy import open_backend
from strongroom_cluster.recovery import StoreDirectory

STEPS = {"fsync", "posix_fallocate", "mkdir", "rmdir", "unlink", "replace", "rename", "punch_hole", "putmulti", "sync"}
remaining = int(sys.argv[2])

def count_step(frame, event, function):
    global remaining
    if (event == "c_call" and function.__name__ in STEPS) or (event == "call" and frame.f_code.co_name in STEPS):
        remaining -= 1
        if remaining < 0:
            os.kill(os.getpid(), signal.SIGKILL)

directory = StoreDirectory(Path(sys.argv[1]))
sys.setprofile(count_step)
open_backend(directory)
"""


@contextmanager
def open_machine(path):
    directory = StoreDirectory(path)
    with closing(open_backend(directory)) as backend:
        yield StateMachine(backend)
    directory.unlock()


def test_compaction_on_a_full_disk_survives_a_kill_at_every_step(tmp_path):
    """This is a database's local copy. Raft and `file` storage call the same function."""
    with open_machine(tmp_path / "original") as machine, closing(machine.backend.open_read_view()):
        for index in range(1, 801):
            machine.advance(index, 1, [(b"key-%d" % (index * 7919 % 1000), bytes(200))])
    expected = verify_file(find_file(tmp_path / "original", "store"))
    with tiny_disks(tmp_path / "disk", mebibytes=32) as (disk,):
        path = disk.folder / "data"
        for step in itertools.count():
            shutil.copytree(tmp_path / "original", path)
            disk.fill()
            status = subprocess.run([sys.executable, "-c", KILLED_START, path, str(step)], check=False).returncode
            assert verify_file(find_file(path, "store")) == expected
            with open_machine(path) as machine:
                assert machine.backend.size_bytes() < 1 << 20
            assert verify_file(find_file(path, "store")) == expected
            if status != -signal.SIGKILL:
                break
            shutil.rmtree(path)
            disk.empty()
    print("steps:", step)
    assert (status, step > 20) == (0, True)
