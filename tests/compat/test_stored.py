"""Records that the first release wrote are read as it read them, and by the class that they belong to."""

import json
import subprocess
import sys
from base64 import b64decode
from pathlib import Path

import msgspec
import pytest
from support.harness.node import running_node
from support.samples.stored import has_all, replace_changed_defaults
from support.servers.released import ReleaseMissing, unpack

from strongroom_cluster.autopilot import AutopilotConfig
from strongroom_node.audit.anchors import Anchor
from strongroom_node.audit.table import AuditDevice
from strongroom_node.backup.snapshots.schedule import ScheduleStatus, SnapshotSchedule
from strongroom_node.core.ceremonies.bodies import UnsealBody
from strongroom_node.ha.cluster_ca import StoredCA
from strongroom_node.ha.node_records import NodeRecord
from strongroom_storage.errors import FrameInvalid

STORED = json.loads(Path(__file__).parents[1].joinpath("vectors/stored.json").read_text())
RECORDS = {path: b64decode(value) for path, value in STORED["records"].items()}

OF_A_CLUSTER = {
    "core/raft/nodes/n1": (NodeRecord, {"api_address": "https://n1:8200", "cluster_address": "n1:8201"}),
    "core/raft/authorities": (tuple[StoredCA, ...], None),
    "core/raft/autopilot": (AutopilotConfig, {"min_quorum": 3}),
    "core/raft/snapshot-auto/daily": (SnapshotSchedule, {"interval": 86400, "storage_type": "local"}),
    "core/raft/snapshot-status/daily": (ScheduleStatus, {"errors": 1, "error": "full"}),
    "core/audit/devices": (dict[str, AuditDevice], None),
    "core/audit/chains/c/2023-11-14": (Anchor, {"node": "n1", "device": "file/", "number": 7, "hash": "h"}),
}


@pytest.fixture
async def old():
    """A node whose store has the records, and nothing else above the barrier's own."""
    async with running_node() as node:
        whole = node.core.components.barrier.root_view
        with whole.transaction() as tx:
            for path in whole.walk():
                try:
                    whole.get(path)
                except FrameInvalid:  # what opens the barrier itself
                    continue
                tx.delete(path)
            for path, value in RECORDS.items():
                if path not in OF_A_CLUSTER:
                    tx.put(path, value)
        await tx.commit()
        await node.request("update", "sys/seal")
        await node.core.seal_manager.unseal(UnsealBody(key=node.share))
        yield node


async def test_records_of_the_first_release_return_the_recorded_responses(old):
    differs = {}
    for path, expected in STORED["answers"].items():
        operation = "update" if "given" in expected else "read"
        answer = await old.request(operation, path.strip(), **expected.get("given", {}))
        found = json.loads(msgspec.json.encode(answer.data) if answer.raw is None else answer.raw.body)
        if not has_all(found, replace_changed_defaults(expected.get("data", expected.get("raw")))):
            differs[path] = (expected, found)
    assert differs == {}


@pytest.mark.integration
async def test_credentials_of_the_first_release_log_in(old):
    for path, given in {
        "auth/userpass/login/ann": {"password": "pw-ann-1"},
        "auth/approle/login": {"role_id": "web-role-id", "secret_id": "web-secret-id"},
    }.items():
        assert (await old.request("update", path, "", **given)).auth.policies == ["default", "team"]
    assert (await old.request("read", "auth/token/lookup-self", "of-ann")).data["meta"] == {"a": "b"}


@pytest.mark.parametrize("path", OF_A_CLUSTER)
def test_cluster_records_of_the_first_release_decode(path):
    kind, expected = OF_A_CLUSTER[path]
    found = msgspec.msgpack.decode(RECORDS[path], type=kind)
    assert found
    assert expected is None or has_all(msgspec.to_builtins(found), expected)


async def test_leases_of_the_first_release_have_owners(old):
    owners = (await old.request("list", "sys/leases/owners")).data["key_info"]
    assert "unknown" not in owners
    assert sum(owner["leases"] for owner in owners.values()) == sum(path.startswith("lease/id/") for path in RECORDS)


@pytest.mark.integration
def test_script_that_records_the_storage_fixtures_still_runs_with_the_first_release(tmp_path):
    try:
        unpack(tmp_path)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    recorder = Path(__file__).parents[1] / "vectors/make_stored.py"
    recording = json.loads(subprocess.run([sys.executable, recorder], stdout=subprocess.PIPE, check=True).stdout)
    assert len(recording["records"]) == len(RECORDS)
    assert len(recording["answers"]) == len(STORED["answers"])
