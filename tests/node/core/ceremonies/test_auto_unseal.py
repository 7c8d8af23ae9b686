"""A seal that is away delays the opening of the barrier, and nothing else; what can never work is said at once."""

import asyncio

import pytest
from structlog.testing import capture_logs
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import STATIC, CeremonyHarness

from strongroom_node.core.ceremonies import auto_unseal
from strongroom_node.core.ceremonies.root_key_store import ROOT_KEY_PATH
from strongroom_storage.seal.errors import SealConfigInvalid, SealRefused, SealUnavailable, UnwrapFailed

AWAY = SealUnavailable("connection refused")


class Waits:
    """A pause that a test holds and lets go, and that moves the harness's clock."""

    def __init__(self, harness):
        self.harness = harness
        self.seconds = []
        self._begun = asyncio.Semaphore(0)
        self._let_go = asyncio.Semaphore(0)

    async def __call__(self, seconds):
        self.seconds.append(seconds)
        self._begun.release()
        await self._let_go.acquire()
        self.harness.time += seconds

    async def begun(self, count=1):
        for _ in range(count):
            await self._begun.acquire()

    async def go_on(self):
        """Let one wait end, and wait for the next one."""
        self._let_go.release()
        await self.begun()

    def end(self):
        self._let_go.release()


@pytest.fixture
def service():
    return FakeKMS()


@pytest.fixture
async def sealed(service):
    """A store under the service's key, closed; `sealed.keys` are recovery shares."""
    first = CeremonyHarness(seal=service.seal())
    await first.store.start()
    made = await first.request("PUT", "init", {"recovery_shares": 1, "recovery_threshold": 1})
    await first.write(b"kept")
    await first.seal_manager.stop()
    harness = CeremonyHarness(seal=service.seal(), store=first.store)
    harness.keys = made["recovery_keys"]
    yield harness
    await harness.seal_manager.stop()
    await harness.store.close()


async def until(is_so):
    async with asyncio.timeout(60):
        while not is_so():
            await asyncio.sleep(0)


async def test_it_opens_at_the_start(sealed):
    await sealed.seal_manager.start()
    assert sealed.read() == b"kept"
    assert "seal_unavailable" not in await sealed.status()
    assert sealed.seal_manager.seal_unreachable_seconds == 0


async def test_a_seal_that_is_away_is_asked_again_ever_more_slowly(sealed, service):
    service.failure = AWAY
    waits = Waits(sealed)
    with capture_logs() as logs:
        await sealed.seal_manager.start(waits)
        await waits.begun()
        for _ in range(6):
            await waits.go_on()
        assert waits.seconds == [1.0, 2.0, 4.0, 8.0, 16.0, 30.0, 30.0]
        service.failure = None
        waits.end()
        await until(lambda: not sealed.seal_manager.is_sealed)
    assert sealed.read() == b"kept"
    told = [entry for entry in logs if entry["event"] == "seal unavailable"]
    assert [entry["retry_seconds"] for entry in told] == [1.0, 2.0, 4.0, 8.0, 16.0, 30.0, 30.0]
    assert {(entry["log_level"], entry["kind"], entry["reason"]) for entry in told} == {
        ("warning", "fakekms", "connection refused")
    }


async def test_the_status_tells_why_and_when(sealed, service):
    service.failure = AWAY
    waits = Waits(sealed)
    await sealed.seal_manager.start(waits)
    await waits.begun()
    assert (await sealed.status())["seal_unavailable"] == {"reason": "connection refused", "retry_seconds": 1}
    service.failure = SealRefused("permission denied")
    await waits.go_on()
    sealed.time += 0.5
    assert (await sealed.status())["seal_unavailable"] == {"reason": "permission denied", "retry_seconds": 2}
    assert sealed.seal_manager.seal_unreachable_seconds == 1.5
    sealed.time += 60
    assert (await sealed.status())["seal_unavailable"]["retry_seconds"] == 0
    service.failure = None
    waits.end()
    await until(lambda: not sealed.seal_manager.is_sealed)
    assert "seal_unavailable" not in await sealed.status()


async def test_a_seal_that_does_not_answer_does_not_hold_the_start(sealed, service, monkeypatch):
    monkeypatch.setattr(auto_unseal, "FIRST_ATTEMPT_TIMEOUT_SECONDS", 0.01)
    decrypt = service.decrypt

    async def hang(_wrapped):
        await asyncio.Event().wait()

    service.decrypt = hang
    waits = Waits(sealed)
    await sealed.seal_manager.start(waits)
    assert (await sealed.status())["seal_unavailable"] == {"reason": "no response yet", "retry_seconds": 1}
    service.decrypt = decrypt
    waits.end()
    await until(lambda: not sealed.seal_manager.is_sealed)


async def test_a_hanging_seal_does_not_hold_operators_or_the_end(sealed, service):
    service.failure = AWAY
    waits = Waits(sealed)
    await sealed.seal_manager.start(waits)
    service.failure = None
    decrypt, entered = service.decrypt, asyncio.Event()

    async def hang(_wrapped):
        entered.set()
        await asyncio.Event().wait()

    service.decrypt = hang
    waits.end()
    await entered.wait()
    service.decrypt = decrypt
    assert (await sealed.unseal(*sealed.keys))["sealed"] is False  # the attempt under way holds no lock
    async with asyncio.timeout(60):
        await sealed.seal_manager.stop()


@pytest.mark.integration
async def test_an_opening_under_way_is_over_when_the_end_begins(sealed, monkeypatch):
    """Else the core would get ready to serve after it has put everything away."""
    monkeypatch.setattr(auto_unseal, "FIRST_ATTEMPT_TIMEOUT_SECONDS", 1)  # enough to begin in
    entered, ready = asyncio.Event(), asyncio.Event()

    async def get_ready():
        entered.set()
        await ready.wait()

    sealed.seal_manager._on_unsealed = get_ready
    await sealed.seal_manager.start(Waits(sealed))
    await entered.wait()
    ending = asyncio.ensure_future(sealed.seal_manager.stop_auto_unseal())
    for _ in range(10):
        await asyncio.sleep(0)
    assert not ending.done()
    ready.set()
    await ending
    assert not sealed.seal_manager.is_sealed


async def test_what_can_never_work_ends_the_start(sealed, opened):
    stranger = CeremonyHarness(seal=FakeKMS("stranger").seal(), store=sealed.store)
    with pytest.raises(UnwrapFailed, match='seal "fakekms" does not open this store: '):
        await stranger.seal_manager.start()
    await stranger.seal_manager.stop()
    other_kind = CeremonyHarness("static", STATIC, sealed.store)
    with pytest.raises(SealConfigInvalid, match='sealed with "fakekms"'):
        await other_kind.seal_manager.start()
    await other_kind.seal_manager.stop()


async def test_a_root_key_of_another_keyring_ends_the_start(sealed, service):
    foreign = CeremonyHarness(seal=service.seal())
    await foreign.store.start()
    await foreign.request("PUT", "init", {})
    blob = foreign.store.barrier.get_plain(ROOT_KEY_PATH)
    await sealed.store.barrier.put_plain({ROOT_KEY_PATH: blob})
    with pytest.raises(UnwrapFailed, match="does not open this store: the stored root key does not open the keyring"):
        await sealed.seal_manager.start()
    await foreign.seal_manager.stop()


async def test_what_turns_out_wrong_later_is_shown_and_tried_again(sealed, service):
    """Nobody is there any more to end the start; and the service may change its mind, as with a restored key."""
    service.failure = AWAY
    waits = Waits(sealed)
    await sealed.seal_manager.start(waits)
    await waits.begun()
    service.failure = UnwrapFailed("ciphertext is disallowed by policy")
    with capture_logs() as logs:
        await waits.go_on()
    assert (await sealed.status())["seal_unavailable"]["reason"] == "ciphertext is disallowed by policy"
    assert [(entry["log_level"], entry["event"]) for entry in logs] == [
        ("error", "auto-unseal failed: the seal cannot unlock the barrier")
    ]
    service.failure = None
    waits.end()
    await until(lambda: not sealed.seal_manager.is_sealed)


async def test_what_an_operator_sealed_stays_sealed(sealed, service):
    service.failure = AWAY
    waits = Waits(sealed)
    await sealed.seal_manager.start(waits)
    await waits.begun()
    service.failure = None
    await sealed.unseal(*sealed.keys)
    await sealed.seal_manager.seal()
    waits.end()
    await until(lambda: not any(task.get_name() == "opening" for task in asyncio.all_tasks()))
    status = await sealed.status()
    assert status["sealed"] is True
    assert "seal_unavailable" not in status


async def test_an_attempt_that_answers_late_does_not_open_what_an_operator_sealed(sealed, service):
    service.failure = AWAY
    waits = Waits(sealed)
    await sealed.seal_manager.start(waits)
    await waits.begun()
    service.failure = None
    decrypt, entered, answer = service.decrypt, asyncio.Event(), asyncio.Event()

    async def late(wrapped):
        entered.set()
        await answer.wait()
        return await decrypt(wrapped)

    service.decrypt = late
    waits.end()
    await entered.wait()
    service.decrypt = decrypt
    await sealed.unseal(*sealed.keys)
    await sealed.seal_manager.seal()
    answer.set()
    await until(lambda: not any(task.get_name() == "opening" for task in asyncio.all_tasks()))
    assert sealed.seal_manager.is_sealed


async def test_an_open_node_does_not_notice_that_its_seal_goes_away(sealed, service):
    await sealed.seal_manager.start()
    service.failure = AWAY
    await sealed.write(b"more")
    assert sealed.read() == b"more"
    assert (await sealed.status())["sealed"] is False


async def test_a_core_that_does_not_get_ready_is_tried_again(sealed, service):
    service.failure = AWAY
    waits = Waits(sealed)
    await sealed.seal_manager.start(waits)
    await waits.begun()
    service.failure = None
    sealed.fail_next = SealUnavailable("something else of the store")
    await waits.go_on()
    assert sealed.seal_manager.is_sealed
    waits.end()
    await until(lambda: not sealed.seal_manager.is_sealed)


async def test_a_store_that_is_initialized_later_can_be_opened_then(service, sealed):
    """As on a node that joins a cluster."""
    empty = CeremonyHarness(seal=service.seal())
    await empty.store.start()
    await empty.seal_manager.start()
    assert empty.seal_manager.is_sealed
    for path in ("core/seal-config", "core/hsm/barrier-unseal-keys"):
        await empty.store.barrier.put_plain({path: sealed.store.barrier.get_plain(path)})
    empty.store.backend.get, original = (
        lambda key: sealed.store.backend.get(key) if key == b"core/keyring" else original(key),
        empty.store.backend.get,
    )
    await empty.seal_manager.opening.start()
    assert not empty.seal_manager.is_sealed
    await empty.seal_manager.stop()
    await empty.store.close()


async def test_seals_work_runs_as_long_as_the_node(sealed, service):
    old = FakeKMS("old")
    harness = CeremonyHarness(seal=service.seal(), store=sealed.store, old=old.seal("other"))
    await harness.seal_manager.start()
    await until(lambda: (service.runs, old.runs) == (1, 1))
    await harness.seal_manager.seal()
    await harness.seal_manager.stop()
    assert not [task for task in asyncio.all_tasks() if task.get_name() in ("seal", "seal watch", "opening")]
