"""The watch tells that a seal is away while nobody needs it, and has stored keys wrapped anew."""

import pytest
from structlog.testing import capture_logs
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import CeremonyHarness

from strongroom_node.core.ceremonies.root_key_store import RECOVERY_KEY_PATH, ROOT_KEY_PATH
from strongroom_node.core.ceremonies.seal_health import (
    HEALTHY_INTERVAL_SECONDS,
    UNHEALTHY_INTERVAL_SECONDS,
    SealHealthMonitor,
)
from strongroom_storage.errors import LogFailed, NotActive
from strongroom_storage.seal.errors import SealUnavailable
from strongroom_storage.seal.wrapped import read_wrapped_key


@pytest.fixture
def service():
    return FakeKMS()


@pytest.fixture
async def harness(service):
    made = CeremonyHarness(seal=service.seal())
    await made.store.start()
    keys = await made.request("PUT", "init", {"recovery_shares": 1, "recovery_threshold": 1})
    made.keys = keys["recovery_keys"]
    yield made
    await made.seal_manager.stop()
    await made.store.close()


def key_ids(harness):
    return {
        read_wrapped_key(harness.store.barrier.get_plain(path)).key_id for path in (ROOT_KEY_PATH, RECOVERY_KEY_PATH)
    }


async def test_absence_is_told_once_and_counted(service, harness):
    watch = harness.seal_manager.watch
    assert await watch.check_health() == HEALTHY_INTERVAL_SECONDS
    service.failure = SealUnavailable("connection refused")
    with capture_logs() as logs:
        assert await watch.check_health() == UNHEALTHY_INTERVAL_SECONDS
        harness.time += 60
        assert await watch.check_health() == UNHEALTHY_INTERVAL_SECONDS
        harness.time += 30
        assert harness.seal_manager.seal_unreachable_seconds == 90
        service.failure = None
        assert await watch.check_health() == HEALTHY_INTERVAL_SECONDS
    assert harness.seal_manager.seal_unreachable_seconds == 0
    assert [(entry["log_level"], entry["event"]) for entry in logs] == [
        ("warning", "seal is not healthy"),
        ("info", "seal is healthy again"),
    ]
    assert (logs[0]["reason"], logs[1]["after_seconds"]) == ("connection refused", 90)
    assert (await harness.status())["sealed"] is False


async def test_keys_under_a_rotated_key_are_wrapped_anew_in_one_commit(service, harness):
    assert key_ids(harness) == {"key:v1"}
    service.rotate()
    before = harness.store.applied_index
    assert await harness.seal_manager.watch.check_health() == HEALTHY_INTERVAL_SECONDS
    assert key_ids(harness) == {"key:v2"}
    assert harness.store.applied_index == before + 1
    await harness.seal_manager.watch.check_health()
    assert harness.store.applied_index == before + 1
    service.versions[0] = service.versions[1]  # the old version is gone
    await harness.seal_manager.stop()
    again = CeremonyHarness(seal=service.seal(), store=harness.store)
    await again.seal_manager.start()
    assert not again.seal_manager.is_sealed
    await again.seal_manager.seal()
    assert (await again.unseal(*harness.keys))["sealed"] is False
    await again.seal_manager.stop()


async def test_a_start_after_a_rotation_wraps_anew_too(service, harness):
    await harness.seal_manager.stop()
    service.rotate()
    again = CeremonyHarness(seal=service.seal(), store=harness.store)
    await again.seal_manager.start()
    await again.seal_manager.watch.check_health()
    assert key_ids(harness) == {"key:v2"}
    await again.seal_manager.stop()


async def test_a_standby_leaves_it_to_the_active_node(service, harness, monkeypatch):
    def refuse():
        raise NotActive("standby")

    service.rotate()
    monkeypatch.setattr(harness.store.group, "admit", refuse)
    assert await harness.seal_manager.watch.check_health() == HEALTHY_INTERVAL_SECONDS
    assert key_ids(harness) == {"key:v1"}
    monkeypatch.undo()
    await harness.seal_manager.maintain_seal()  # as when it becomes active
    assert key_ids(harness) == {"key:v2"}


async def test_what_cannot_be_done_now_is_tried_again_soon(service):
    async def tend():
        raise LogFailed("disk full")

    with capture_logs() as logs:
        assert await SealHealthMonitor(service.seal(), tend).check_health() == UNHEALTHY_INTERVAL_SECONDS
    assert [entry["event"] for entry in logs] == ["rewrapping the stored keys failed"]


async def test_a_sealed_node_is_not_tended(service, harness):
    service.rotate()
    await harness.seal_manager.seal()
    await harness.seal_manager.watch.check_health()
    assert key_ids(harness) == {"key:v1"}
