"""A replayed replica check fills no disk, and a cluster whose disks it has filled on 0.6.0 recovers by an upgrade."""

import itertools
import shutil
import signal
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest
from support.harness.clusters.cluster import PATIENT, Cluster, running_cluster
from support.harness.clusters.database_cluster import running_database_cluster
from support.harness.clusters.sites import running_sites
from support.harness.faults.corruption import edit_marker, find_file
from support.harness.faults.tiny_disk import tiny_disks
from support.servers.released import RELEASE_COMMITS, ReleaseMissing, unpack
from support.servers.server import BINARY

from strongroom_cluster.database.local_copy import open_backend
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.recovery import StoreDirectory
from strongroom_storage.backends.lmdb_verify import verify_file

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

VERIFY = "sys/storage/raft/verify"
DISK_MEBIBYTES = 100
TOKEN_COUNT = 3000  # a pinned state makes each add 40 KiB or more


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
    assert_stores_are_small(cluster)


def assert_stores_are_small(cluster):
    sizes = [file.stat().st_size >> 20 for node in cluster for file in node.data.rglob("store/data.mdb")]
    print("store sizes in MiB:", sizes)
    assert max(sizes) < 20


def test_replay_after_a_power_failure_leaves_the_stores_small(tmp_path):
    with running_cluster(tmp_path, environment=PATIENT) as cluster:
        cluster.verify_replicas()
        accessors = create_tokens(cluster)
        cut_power_and_start(cluster)
        assert_recovered(cluster, accessors)


@pytest.mark.parametrize("storage", ["raft", "postgres"])
def test_standby_that_catches_up_with_a_check_keeps_its_store_small(tmp_path, request, storage):
    if storage == "raft":
        context = running_cluster(tmp_path, environment=PATIENT)
    else:
        context = running_database_cluster(tmp_path, request.getfixturevalue(storage).url, table="replay")
    with context as cluster:
        cluster.verify_replicas()
        leader = cluster.leader()
        standby = cluster.standbys()[0]
        cluster.pause(standby)
        after_index = cluster.root(leader, "POST", VERIFY).data["after_index"]
        cluster.wait(lambda: cluster.root(leader, "GET", VERIFY).data["index"] > after_index, "the check is over")
        accessors = create_tokens(cluster)
        cluster.resume(standby)
        assert_recovered(cluster, accessors)


def test_replay_on_a_secondary_site_leaves_the_stores_small(tmp_path):
    east = Cluster(tmp_path / "east", 1, environment=PATIENT)
    west = Cluster(tmp_path / "west", 2, environment=PATIENT)
    with running_sites(east, west) as sites:
        sites.link()
        west.verify_replicas(sites.token)
        create_tokens(east)
        sites.wait_until_current(east, west)
        cut_power_and_start(west)
        west.verify_replicas(sites.token)
        assert_stores_are_small(west)


@pytest.mark.parametrize("stop", ["stop", "kill"])
def test_upgrade_recovers_a_cluster_whose_disks_a_replay_has_filled(tmp_path, tmp_path_factory, stop):
    try:
        released = unpack(tmp_path_factory.mktemp("release"), RELEASE_COMMITS["0.6.0"])
    except ReleaseMissing as error:
        pytest.skip(str(error))
    cluster = Cluster(tmp_path, binary=released, environment=PATIENT)
    with tiny_disks(*(node.data for node in cluster), mebibytes=DISK_MEBIBYTES) as disks, closing(cluster):
        cluster.bootstrap()
        cluster.verify_replicas()
        accessors = create_tokens(cluster)
        cut_power_and_start(cluster)
        cluster.wait(lambda: all(disk.free_bytes < 64 << 10 for disk in disks), "the replay fills the disks")
        assert write(cluster, cluster["n0"]) == 503
        cluster.binary = BINARY
        for node, disk in zip(cluster, disks, strict=True):
            getattr(cluster, stop)(node)
            assert disk.free_bytes < 64 << 10
        for node in cluster:
            cluster.start(node)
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
