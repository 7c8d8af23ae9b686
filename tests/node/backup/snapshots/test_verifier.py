"""A node verifies uploaded and automatic snapshots in a separate process."""

import asyncio
import base64
import subprocess
from pathlib import Path

import pytest
import structlog
from support.harness.polling import wait_until
from support.harness.raft_node import Body, running_raft_node
from support.samples.snapshot import (
    MARKER,
    SEAL_KEY,
    SampleSnapshot,
    create_sample,
    create_static_seal,
    fill_node,
    save_snapshot,
)

from strongroom_node.sdk.errors import BadRequest, PolicyDenied, Unavailable
from strongroom_node.telemetry.consensus import collect_snapshot_metrics

pytestmark = pytest.mark.integration

VERIFY = "sys/storage/raft/snapshot-verify"
AUTO = "sys/storage/raft/snapshot-auto"
SCHEDULE = {"interval": "1h", "path_prefix": "daily", "storage_type": "local", "local_max_space": 10_000_000}


@pytest.fixture
def processes(monkeypatch):
    """Record each process that starts, with its options."""
    started = []

    class RecordedProcess(subprocess.Popen):
        def __init__(self, *arguments, **options):
            super().__init__(*arguments, **options)
            self.options = options
            started.append(self)

    monkeypatch.setattr(subprocess, "Popen", RecordedProcess)
    return started


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "n0", seal=create_static_seal()) as node:
        await fill_node(node)
        yield node
        assert not list(node.store.stages.directory.iterdir())


async def upload(node, archive, **options):
    return (await node.request("update", VERIFY, upload=Body(archive, **options))).data


async def test_uploaded_snapshot_is_verified_without_disclosing_keys_or_secret_names_or_values(
    node, tmp_path, processes, monkeypatch
):
    monkeypatch.setenv("SEAL_KEY", SEAL_KEY)
    sample = await create_sample(tmp_path / "other")  # the same seal, but another root key
    with structlog.testing.capture_logs() as logs:
        verdict = await upload(node, sample.archive, step=1000)
    assert (verdict["result"], verdict["secrets"], verdict["versions"]) == ("good", 4, 7)
    (process,) = processes
    assert process.returncode is not None
    exposed = repr((verdict, logs, process.args, process.options["env"]))
    secrets = (MARKER, SEAL_KEY, sample.root_key.hex(), base64.b64encode(sample.root_key).decode())
    assert not [secret for secret in secrets if secret in exposed]


async def test_verifier_reads_the_whole_body_even_if_its_result_is_known_early(node):
    body = Body(bytes(4 << 20))
    verdict = (await node.request("update", VERIFY, upload=body)).data
    assert (verdict["result"], verdict["reason"], body.read) == ("bad", "corrupt", 64)


async def test_shamir_node_verifies_its_own_snapshots_and_reports_another_clusters_as_not_verified(tmp_path):
    async with running_raft_node(tmp_path / "a") as first, running_raft_node(tmp_path / "b") as second:
        archive = await save_snapshot(first)
        assert (await upload(first, archive))["result"] == "good"
        verdict = await upload(second, archive)
        assert (verdict["result"], verdict["reason"]) == ("not_verified", "key_required")


async def test_concurrent_verification_is_rejected_and_a_killed_verifier_is_inconclusive(node, processes):
    gate = asyncio.Event()
    first = asyncio.create_task(upload(node, await save_snapshot(node), gate=gate))
    await wait_until(lambda: processes)
    assert isinstance(await node.expect_error("update", VERIFY, upload=Body(b"x")), Unavailable)
    processes[0].kill()
    gate.set()
    verdict = await first
    assert (verdict["result"], verdict["reason"]) == ("not_verified", "interrupted")


async def test_cancelled_request_terminates_the_verifier_process(node, processes):
    request = asyncio.create_task(upload(node, b"x", gate=asyncio.Event()))
    await wait_until(lambda: processes)
    request.cancel()
    await asyncio.wait([request])
    assert processes[0].returncode is not None


async def test_verify_endpoint_requires_permission_and_a_request_body(node, processes):
    token = (await node.request("update", "auth/token/create", policies=["default"])).auth.client_token
    assert isinstance(await node.expect_error("update", VERIFY, upload=Body(b"x"), token=token), PolicyDenied)
    assert isinstance(await node.expect_error("update", VERIFY), BadRequest)
    assert not processes


async def test_automated_snapshot_verification_is_reported_in_the_status_and_metrics(node, monkeypatch):
    auto = node.cluster.snapshot_services.auto_snapshots

    async def read_status():
        return (await node.request("read", f"{AUTO}/status/daily")).data

    def is_overdue():
        readings = {reading.name: reading.value for reading in collect_snapshot_metrics(auto)}
        return readings["autosnapshots.last.success.time"] > readings["autosnapshots.last.verified.time"]

    await node.request("update", f"{AUTO}/config/daily", **SCHEDULE)
    await wait_until(lambda: auto.get_status("daily").verified_at)
    status = await read_status()
    assert (status["verified_result"], status["verified_error"], is_overdue()) == ("good", "", False)
    assert status["verified_time"] >= status["last_snapshot_end"]

    await node.core.duties.stop()
    auto._now = lambda: node.core.now() + 3600
    await auto.take_snapshot("daily")
    status = await read_status()
    assert (status["verified_result"], status["verified_time"]) == ("", "")
    file = Path(status["last_snapshot_url"].removeprefix("file://"))
    sample = SampleSnapshot(file.read_bytes(), node.store.barrier.keys.root_key())
    corrupt = sample.rewrite(lambda editor: editor.delete("/versions/"))
    file.write_bytes(corrupt)
    await auto.verify_snapshot("daily")
    status = await read_status()
    assert (status["verified_result"], status["verified_error"]) == ("bad", "1 of 7 KV versions have no data")
    assert (status["consecutive_errors"], is_overdue(), file.read_bytes()) == (0, True, corrupt)

    monkeypatch.setattr("strongroom_node.backup.snapshots.verifier.FREE_BYTES_MIN", 1 << 60)
    await auto.verify_snapshot("daily")
    status = await read_status()
    assert (status["verified_result"], status["verified_error"][:21]) == ("not_verified", "not enough disk space")
    file.unlink()
    await auto.verify_snapshot("daily")
    assert "another node may have saved it" in (await read_status())["verified_error"]
