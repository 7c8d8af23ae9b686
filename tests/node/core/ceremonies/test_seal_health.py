"""The seal health check reports an unreachable seal before it is needed, and rewraps the stored keys."""

import asyncio

import pytest
from structlog.testing import capture_logs
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import CeremonyHarness

from strongroom_node.core.ceremonies.seal_health import SealHealthMonitor
from strongroom_node.core.ceremonies.stored_keys import RECOVERY_KEY_PATH, ROOT_KEY_PATH
from strongroom_storage.errors import LogFailed, NotActive
from strongroom_storage.seal.errors import SealUnavailable
from strongroom_storage.seal.wrapped import read_wrapped_key


@pytest.fixture
def kms():
    return FakeKMS()


@pytest.fixture
async def harness(kms):
    ceremony = CeremonyHarness(seal=kms.seal())
    await ceremony.store.start()
    response = await ceremony.request("PUT", "init", {"recovery_shares": 1, "recovery_threshold": 1})
    ceremony.keys = response["recovery_keys"]
    yield ceremony
    await ceremony.seal_manager.stop()
    await ceremony.store.close()


def read_key_ids(harness):
    return {
        read_wrapped_key(harness.store.barrier.get_plain(path)).key_id for path in (ROOT_KEY_PATH, RECOVERY_KEY_PATH)
    }


async def test_outage_is_logged_once_and_its_duration_is_tracked(kms, harness):
    watch = harness.seal_manager.health_monitor
    await watch.check_health()
    kms.failure = SealUnavailable("connection refused")
    with capture_logs() as logs:
        await watch.check_health()
        harness.time += 60
        await watch.check_health()
        harness.time += 30
        assert harness.seal_manager.seal_unreachable_seconds == 90
        kms.failure = None
        await watch.check_health()
    assert harness.seal_manager.seal_unreachable_seconds == 0
    assert [(entry["log_level"], entry["event"]) for entry in logs] == [
        ("warning", "seal is not healthy"),
        ("info", "seal is healthy again"),
    ]
    assert (logs[0]["reason"], logs[1]["after_seconds"]) == ("connection refused", 90)
    assert (await harness.status())["sealed"] is False


async def test_stored_keys_are_rewrapped_in_one_commit_after_a_kms_rotation(kms, harness):
    assert read_key_ids(harness) == {"key:v1"}
    kms.rotate()
    before = harness.store.applied_index
    await harness.seal_manager.health_monitor.check_health()
    assert read_key_ids(harness) == {"key:v2"}
    assert harness.store.applied_index == before + 1
    await harness.seal_manager.health_monitor.check_health()
    assert harness.store.applied_index == before + 1
    kms.versions[0] = kms.versions[1]  # the old key version is destroyed
    await harness.seal_manager.stop()
    restarted = CeremonyHarness(seal=kms.seal(), store=harness.store)
    await restarted.seal_manager.start()
    assert not restarted.seal_manager.is_sealed
    await restarted.seal_manager.seal()
    assert (await restarted.unseal(*harness.keys))["sealed"] is False
    await restarted.seal_manager.stop()


async def test_stored_keys_are_rewrapped_after_a_restart(kms, harness):
    await harness.seal_manager.stop()
    kms.rotate()
    restarted = CeremonyHarness(seal=kms.seal(), store=harness.store)
    await restarted.seal_manager.start()
    await restarted.seal_manager.health_monitor.check_health()
    assert read_key_ids(harness) == {"key:v2"}
    await restarted.seal_manager.stop()


async def test_standby_leaves_rewrapping_to_the_active_node(kms, harness, monkeypatch):
    def reject():
        raise NotActive("standby")

    kms.rotate()
    monkeypatch.setattr(harness.store.group_commit, "admit", reject)
    with capture_logs() as logs:
        await harness.seal_manager.health_monitor.check_health()
    assert logs == []
    assert read_key_ids(harness) == {"key:v1"}
    monkeypatch.undo()
    await harness.seal_manager.maintain_seal()  # as when it becomes active
    assert read_key_ids(harness) == {"key:v2"}


async def test_failed_rewrap_is_logged(kms):
    async def rewrap():
        raise LogFailed("disk full")

    with capture_logs() as logs:
        await SealHealthMonitor(kms.seal(), rewrap).check_health()
    assert [entry["event"] for entry in logs] == ["rewrapping the stored keys failed"]


async def test_sealed_node_does_not_rewrap(kms, harness):
    kms.rotate()
    await harness.seal_manager.seal()
    await harness.seal_manager.health_monitor.check_health()
    assert read_key_ids(harness) == {"key:v1"}


@pytest.mark.parametrize("failing", ["nothing", "seal", "rewrap"])
async def test_seal_is_checked_every_minute(kms, failing):
    async def rewrap():
        if failing == "rewrap":
            raise LogFailed("disk full")

    async def sleep(seconds):
        raise TimeoutError(seconds)

    kms.failure = SealUnavailable("denied") if failing == "seal" else None
    with pytest.raises(TimeoutError, match=r"^60\.0$"):
        await SealHealthMonitor(kms.seal(), rewrap).run(sleep)


@pytest.mark.parametrize(("failure_count", "probe_counts"), [(0, [1, 2]), (1, [2, 3]), (2, [2, 3]), (3, [2, 3])])
async def test_failed_check_is_repeated_at_once_unless_the_seal_is_already_unhealthy(kms, failure_count, probe_counts):
    probes = []

    async def probe(member):
        probes.append(member)
        if len(probes) <= failure_count:
            raise SealUnavailable("timeout")

    monitor = SealHealthMonitor(kms.seal(), lambda: asyncio.sleep(0), probe_copy=probe)
    for probe_count in probe_counts:
        await monitor.check_health()
        assert (len(probes), bool(monitor.unhealthy_since)) == (probe_count, failure_count >= probe_count)
