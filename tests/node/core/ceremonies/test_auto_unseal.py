"""Auto-unseal: an unreachable seal only delays unsealing, and a permanent error fails the start."""

import asyncio

import pytest
from structlog.testing import capture_logs
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import STATIC, CeremonyHarness

from strongroom_node.core.ceremonies import auto_unseal
from strongroom_node.core.ceremonies.stored_keys import ROOT_KEY_PATH
from strongroom_storage.seal.errors import SealConfigInvalid, SealRefused, SealUnavailable, UnwrapFailed

UNREACHABLE = SealUnavailable("connection refused")


class ControlledSleep:
    """A replacement for `sleep` that the test releases, and that advances the harness's clock."""

    def __init__(self, harness):
        self.harness = harness
        self.seconds = []
        self._started = asyncio.Semaphore(0)
        self._released = asyncio.Semaphore(0)

    async def __call__(self, seconds):
        self.seconds.append(seconds)
        self._started.release()
        await self._released.acquire()
        self.harness.time += seconds

    async def wait_until_sleeping(self, count=1):
        for _ in range(count):
            await self._started.acquire()

    async def finish_and_wait_for_next(self):
        """Finish the current sleep, and wait for the next one."""
        self._released.release()
        await self.wait_until_sleeping()

    def finish(self):
        self._released.release()


@pytest.fixture
def kms():
    return FakeKMS()


@pytest.fixture
async def sealed(kms):
    """Yield a sealed harness whose root key the KMS wraps. `keys` has its recovery shares."""
    first = CeremonyHarness(seal=kms.seal())
    await first.store.start()
    response = await first.request("PUT", "init", {"recovery_shares": 1, "recovery_threshold": 1})
    await first.write(b"kept")
    await first.seal_manager.stop()
    harness = CeremonyHarness(seal=kms.seal(), store=first.store)
    harness.keys = response["recovery_keys"]
    yield harness
    await harness.seal_manager.stop()
    await harness.store.close()


async def until(condition):
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(0)


async def test_node_auto_unseals_at_startup(sealed):
    await sealed.seal_manager.start()
    assert sealed.read() == b"kept"
    assert "seal_unavailable" not in await sealed.status()
    assert sealed.seal_manager.seal_unreachable_seconds == 0


async def test_unreachable_seal_is_retried_with_exponential_backoff(sealed, kms):
    kms.failure = UNREACHABLE
    sleep = ControlledSleep(sealed)
    with capture_logs() as logs:
        await sealed.seal_manager.start(sleep)
        await sleep.wait_until_sleeping()
        for _ in range(6):
            await sleep.finish_and_wait_for_next()
        assert sleep.seconds == [1.0, 2.0, 4.0, 8.0, 16.0, 30.0, 30.0]
        kms.failure = None
        sleep.finish()
        await until(lambda: not sealed.seal_manager.is_sealed)
    assert sealed.read() == b"kept"
    warnings = [entry for entry in logs if entry["event"] == "seal unavailable"]
    assert [entry["retry_seconds"] for entry in warnings] == [1.0, 2.0, 4.0, 8.0, 16.0, 30.0, 30.0]
    assert {(entry["log_level"], entry["kind"], entry["reason"]) for entry in warnings} == {
        ("warning", "fakekms", "connection refused")
    }


async def test_seal_status_reports_why_auto_unseal_failed_and_the_retry_delay(sealed, kms):
    kms.failure = UNREACHABLE
    sleep = ControlledSleep(sealed)
    await sealed.seal_manager.start(sleep)
    await sleep.wait_until_sleeping()
    assert (await sealed.status())["seal_unavailable"] == {"reason": "connection refused", "retry_seconds": 1}
    kms.failure = SealRefused("permission denied")
    await sleep.finish_and_wait_for_next()
    sealed.time += 0.5
    assert (await sealed.status())["seal_unavailable"] == {"reason": "permission denied", "retry_seconds": 2}
    assert sealed.seal_manager.seal_unreachable_seconds == 1.5
    sealed.time += 60
    assert (await sealed.status())["seal_unavailable"]["retry_seconds"] == 0
    kms.failure = None
    sleep.finish()
    await until(lambda: not sealed.seal_manager.is_sealed)
    assert "seal_unavailable" not in await sealed.status()


async def test_hanging_seal_does_not_block_startup(sealed, kms, monkeypatch):
    monkeypatch.setattr(auto_unseal, "FIRST_ATTEMPT_TIMEOUT_SECONDS", 0.01)
    decrypt = kms.decrypt

    async def hang(_wrapped):
        await asyncio.Event().wait()

    kms.decrypt = hang
    sleep = ControlledSleep(sealed)
    await sealed.seal_manager.start(sleep)
    assert (await sealed.status())["seal_unavailable"] == {"reason": "no response yet", "retry_seconds": 1}
    kms.decrypt = decrypt
    sleep.finish()
    await until(lambda: not sealed.seal_manager.is_sealed)


async def test_hanging_seal_blocks_neither_manual_unseal_nor_shutdown(sealed, kms):
    kms.failure = UNREACHABLE
    sleep = ControlledSleep(sealed)
    await sealed.seal_manager.start(sleep)
    kms.failure = None
    decrypt, entered = kms.decrypt, asyncio.Event()

    async def hang(_wrapped):
        entered.set()
        await asyncio.Event().wait()

    kms.decrypt = hang
    sleep.finish()
    await entered.wait()
    kms.decrypt = decrypt
    assert (await sealed.unseal(*sealed.keys))["sealed"] is False  # the attempt in flight holds no lock
    async with asyncio.timeout(60):
        await sealed.seal_manager.stop()


@pytest.mark.integration
async def test_shutdown_waits_for_an_unseal_in_progress(sealed, monkeypatch):
    """Otherwise the core could finish its post-unseal setup after shutdown has released everything."""
    monkeypatch.setattr(auto_unseal, "FIRST_ATTEMPT_TIMEOUT_SECONDS", 1)  # long enough for the attempt to start
    entered, ready = asyncio.Event(), asyncio.Event()

    async def get_ready():
        entered.set()
        await ready.wait()

    sealed.seal_manager._on_unsealed = get_ready
    await sealed.seal_manager.start(ControlledSleep(sealed))
    await entered.wait()
    stop_task = asyncio.ensure_future(sealed.seal_manager.stop_auto_unseal())
    for _ in range(10):
        await asyncio.sleep(0)
    assert not stop_task.done()
    ready.set()
    await stop_task
    assert not sealed.seal_manager.is_sealed


async def test_wrong_key_or_seal_type_fails_the_start(sealed, unsealed):
    wrong_key = CeremonyHarness(seal=FakeKMS("stranger").seal(), store=sealed.store)
    with pytest.raises(UnwrapFailed, match='seal "fakekms" cannot unseal this storage: '):
        await wrong_key.seal_manager.start()
    await wrong_key.seal_manager.stop()
    other_kind = CeremonyHarness("static", STATIC, sealed.store)
    with pytest.raises(SealConfigInvalid, match='sealed with "fakekms"'):
        await other_kind.seal_manager.start()
    await other_kind.seal_manager.stop()


async def test_startup_fails_if_the_stored_root_key_cannot_decrypt_the_keyring(sealed, kms):
    foreign = CeremonyHarness(seal=kms.seal())
    await foreign.store.start()
    await foreign.request("PUT", "init", {})
    blob = foreign.store.barrier.get_plain(ROOT_KEY_PATH)
    await sealed.store.barrier.put_plain({ROOT_KEY_PATH: blob})
    with pytest.raises(UnwrapFailed, match="unseal this storage: the stored root key cannot decrypt the keyring"):
        await sealed.seal_manager.start()
    await foreign.seal_manager.stop()


async def test_unwrap_failure_after_startup_is_reported_and_retried(sealed, kms):
    """Startup can no longer fail, and the KMS may succeed later, for example after its key is restored."""
    kms.failure = UNREACHABLE
    sleep = ControlledSleep(sealed)
    await sealed.seal_manager.start(sleep)
    await sleep.wait_until_sleeping()
    kms.failure = UnwrapFailed("ciphertext is disallowed by policy")
    with capture_logs() as logs:
        await sleep.finish_and_wait_for_next()
    assert (await sealed.status())["seal_unavailable"]["reason"] == "ciphertext is disallowed by policy"
    assert [(entry["log_level"], entry["event"]) for entry in logs] == [
        ("error", "auto-unseal failed: the seal cannot unlock the barrier")
    ]
    kms.failure = None
    sleep.finish()
    await until(lambda: not sealed.seal_manager.is_sealed)


async def test_auto_unseal_does_not_undo_a_manual_seal(sealed, kms):
    kms.failure = UNREACHABLE
    sleep = ControlledSleep(sealed)
    await sealed.seal_manager.start(sleep)
    await sleep.wait_until_sleeping()
    kms.failure = None
    await sealed.unseal(*sealed.keys)
    await sealed.seal_manager.seal()
    sleep.finish()
    await until(lambda: not any(task.get_name() == "auto-unseal" for task in asyncio.all_tasks()))
    status = await sealed.status()
    assert status["sealed"] is True
    assert "seal_unavailable" not in status


async def test_late_kms_response_does_not_undo_a_manual_seal(sealed, kms):
    kms.failure = UNREACHABLE
    sleep = ControlledSleep(sealed)
    await sealed.seal_manager.start(sleep)
    await sleep.wait_until_sleeping()
    kms.failure = None
    decrypt, entered, may_respond = kms.decrypt, asyncio.Event(), asyncio.Event()

    async def decrypt_late(wrapped):
        entered.set()
        await may_respond.wait()
        return await decrypt(wrapped)

    kms.decrypt = decrypt_late
    sleep.finish()
    await entered.wait()
    kms.decrypt = decrypt
    await sealed.unseal(*sealed.keys)
    await sealed.seal_manager.seal()
    may_respond.set()
    await until(lambda: not any(task.get_name() == "auto-unseal" for task in asyncio.all_tasks()))
    assert sealed.seal_manager.is_sealed


@pytest.mark.guarantee(label="G14")
async def test_unsealed_node_is_unaffected_by_a_kms_outage(sealed, kms):
    await sealed.seal_manager.start()
    kms.failure = UNREACHABLE
    await sealed.write(b"more")
    assert sealed.read() == b"more"
    assert (await sealed.status())["sealed"] is False


async def test_failed_post_unseal_setup_is_retried(sealed, kms):
    kms.failure = UNREACHABLE
    sleep = ControlledSleep(sealed)
    await sealed.seal_manager.start(sleep)
    await sleep.wait_until_sleeping()
    kms.failure = None
    sealed.fail_next = SealUnavailable("something else of the store")
    await sleep.finish_and_wait_for_next()
    assert sealed.seal_manager.is_sealed
    sleep.finish()
    await until(lambda: not sealed.seal_manager.is_sealed)


async def test_store_that_is_initialized_after_startup_auto_unseals(kms, sealed):
    """This happens on a node that joins a cluster."""
    empty = CeremonyHarness(seal=kms.seal())
    await empty.store.start()
    await empty.seal_manager.start()
    assert empty.seal_manager.is_sealed
    for path in ("core/seal-config", "core/hsm/barrier-unseal-keys"):
        await empty.store.barrier.put_plain({path: sealed.store.barrier.get_plain(path)})
    empty.store.backend.get, original = (
        lambda key: sealed.store.backend.get(key) if key == b"core/keyring" else original(key),
        empty.store.backend.get,
    )
    await empty.seal_manager.auto_unsealer.start()
    assert not empty.seal_manager.is_sealed
    await empty.seal_manager.stop()
    await empty.store.close()


async def test_background_tasks_of_the_seals_run_until_shutdown(sealed, kms):
    old = FakeKMS("old")
    harness = CeremonyHarness(seal=kms.seal(), store=sealed.store, old=old.seal("other"))
    await harness.seal_manager.start()
    await until(lambda: (kms.runs, old.runs) == (1, 1))
    await harness.seal_manager.seal()
    await harness.seal_manager.stop()
    assert not [task for task in asyncio.all_tasks() if task.get_name() in ("seal", "seal health", "auto-unseal")]
