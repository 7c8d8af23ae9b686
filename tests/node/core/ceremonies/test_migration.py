"""Moving a store from one seal to another: who authorizes, what changes, and that a crash loses nothing."""

import asyncio
import shutil

import pytest
from hypothesis import given
from hypothesis import strategies as st
from structlog.testing import capture_logs
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import CeremonyHarness, forged_beside

from strongroom_cluster.store import open_store
from strongroom_node.core.ceremonies.root_key_store import RECOVERY_CONFIG_PATH, RECOVERY_KEY_PATH
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.seals.registry import create_seal
from strongroom_storage.errors import LogFailed, NotActive
from strongroom_storage.seal.errors import SealError, SealRefused, SealUnavailable

PENDING = "migrate option not provided and seal migration is pending"


class Place:
    """A store, the seal it is under, the one it shall move to, and the shares that people hold."""

    def __init__(self, source, target, folder=None):
        self.services = {"kms": FakeKMS("kms"), "other": FakeKMS("other"), "second": FakeKMS("second")}
        self.source, self.target = source, target
        self.store = open_store(folder)
        self.keys = []

    def seal(self, name):
        """`kms` and `second` are of one kind."""
        kind = "fakekms" if name in ("kms", "second") else name
        return create_seal() if name == "shamir" else self.services[name].seal(kind)

    def harness(self, name, old=""):
        """A node configured with a seal, and perhaps with a disabled one."""
        return CeremonyHarness(
            seal=self.seal(name), old=self.seal(old) if old and old != "shamir" else None, store=self.store
        )

    def migrating(self):
        return self.harness(self.target, self.source)

    async def found(self):
        await self.store.start()
        harness = self.harness(self.source)
        if self.source == "shamir":
            self.keys = (await harness.init(3, 2))["keys"]
            await harness.unseal(*self.keys[:2])
        else:
            made = await harness.request("PUT", "init", {"recovery_shares": 3, "recovery_threshold": 2})
            self.keys = made["recovery_keys"]
        await harness.write(b"kept")
        await harness.seal_manager.stop()
        return self

    async def opens(self, name, old="", *, migrate=False):
        """Whether a node with this configuration opens: by itself, or with the people's shares."""
        harness = self.harness(name, old)
        try:
            await harness.seal_manager.start()
            if harness.seal_manager.is_sealed:
                if (await harness.status())["migration"] and not migrate:
                    return False
                await harness.unseal(*self.keys[1:], migrate=migrate)
            return harness.read() == b"kept"
        finally:
            await harness.seal_manager.stop()

    async def close(self):
        await self.store.close()


MOVES = [("shamir", "kms"), ("kms", "shamir"), ("kms", "other"), ("kms", "second")]


@pytest.fixture(params=MOVES, ids="-to-".join)
async def place(request):
    made = await Place(*request.param).found()
    yield made
    await made.close()


@pytest.fixture
async def harness(place):
    made = place.migrating()
    await made.seal_manager.start()
    yield made
    await made.seal_manager.stop()


async def test_the_old_shares_move_the_store(place, harness):
    before = await harness.status()
    assert (before["migration"], before["sealed"], before["t"], before["n"]) == (True, True, 2, 3)
    assert before["recovery_seal"] is (place.target != "shamir")
    index = place.store.applied_index
    first = await harness.unseal(place.keys[0], migrate=True)
    assert (first["progress"], first["migration"], first["sealed"]) == (1, True, True)
    with capture_logs() as logs:
        after = await harness.unseal(place.keys[2], migrate=True)
    assert (after["migration"], after["sealed"], after["t"], after["n"]) == (False, False, 2, 3)
    assert "seal migrated" in [entry["event"] for entry in logs]
    assert harness.read() == b"kept"
    assert place.store.applied_index == index + 1  # one commit
    assert harness.events == ["unsealed"]


async def test_afterwards_only_the_new_seal_counts(place, harness):
    await harness.unseal(*place.keys[:2], migrate=True)
    await harness.seal_manager.stop()
    assert await place.opens(place.target)
    assert await place.opens(place.target, place.source)  # the disabled stanza may stay for a while
    if place.target == "shamir":
        assert not await place.opens(place.source)  # that would be a migration back
    else:
        with pytest.raises(SealError, match=r"sealed with|does not open"):
            await place.opens(place.source)
    barrier = place.store.barrier
    for path in (RECOVERY_KEY_PATH, RECOVERY_CONFIG_PATH):
        assert (barrier.get_plain(path) is None) is (place.target == "shamir")


async def test_afterwards_the_ceremonies_work(place, harness):
    await harness.unseal(*place.keys[:2], migrate=True)
    attempt = await harness.request("PUT", "generate-root/attempt", {})
    for key in place.keys[1:]:
        made = await harness.request("PUT", "generate-root/update", {"key": key, "nonce": attempt["nonce"]})
    assert made["encoded_token"]
    path = "rekey" if place.target == "shamir" else "rekey-recovery-key"
    rekey = await harness.request("PUT", f"{path}/init", {"secret_shares": 1, "secret_threshold": 1})
    for key in place.keys[:2]:
        made = await harness.request("PUT", f"{path}/update", {"key": key, "nonce": rekey["nonce"]})
    place.keys = [None, *made["keys"]]
    if place.target != "shamir":
        rekey = await harness.request("PUT", "rekey/init", {"secret_shares": 1, "secret_threshold": 1})
        assert (await harness.request("PUT", "rekey/update", {"key": made["keys"][0], "nonce": rekey["nonce"]}))[
            "complete"
        ]
        place.services[place.target].rotate()
        await harness.seal_manager.watch.check_health()
        place.services[place.target].versions[0] = None  # all is under the new version
    await harness.seal_manager.seal()
    assert (await harness.unseal(*place.keys[1:]))["sealed"] is False
    await harness.seal_manager.stop()
    assert await place.opens(place.target)


async def test_without_the_word_nothing_is_taken(place, harness):
    with pytest.raises(BadRequest, match=PENDING):
        await harness.unseal(place.keys[0])
    assert (await harness.status())["progress"] == 0
    await harness.unseal(place.keys[0], migrate=True)
    with pytest.raises(BadRequest, match=PENDING):
        await harness.unseal(place.keys[1])
    assert (await harness.status())["progress"] == 1
    await harness.seal_manager.stop()
    assert await place.opens(place.source)


async def test_wrong_shares_move_nothing(place, harness):
    with pytest.raises(BadRequest, match="unable to retrieve stored keys"):
        await harness.unseal(place.keys[0], forged_beside(place.keys[0]), migrate=True)
    status = await harness.status()
    assert (status["migration"], status["sealed"], status["progress"]) == (True, True, 0)
    await harness.seal_manager.stop()
    assert await place.opens(place.source)


async def test_where_nothing_is_to_be_moved_the_word_is_refused(place):
    harness = place.harness(place.source)
    with pytest.raises(BadRequest, match="can't perform a seal migration, no migration seal found"):
        await harness.unseal(place.keys[0], migrate=True)
    await harness.seal_manager.stop()


@pytest.mark.parametrize("failure", [SealUnavailable("connection refused"), SealRefused("permission denied")])
async def test_a_seal_that_fails_moves_nothing(place, harness, failure):
    """Whichever of the two it is, and the new one also if it only wraps."""
    involved = [name for name in (place.source, place.target) if name != "shamir"]
    for name in involved:
        service = place.services[name]
        service.failure = failure
        with pytest.raises(Unavailable, match=str(failure)):
            await harness.unseal(*place.keys[:2], migrate=True)
        service.failure = None
        assert (await harness.status())["migration"] is True
    if place.target != "shamir":
        target = place.services[place.target]

        async def refuse(_wrapped):
            raise failure

        target.decrypt, decrypt = refuse, target.decrypt
        with pytest.raises(Unavailable, match=str(failure)):
            await harness.unseal(*place.keys[:2], migrate=True)
        target.decrypt = decrypt
    await harness.seal_manager.stop()
    assert await place.opens(place.source)


async def test_a_log_that_fails_moves_nothing(place, harness, monkeypatch):
    def refuse():
        raise LogFailed("disk full")

    monkeypatch.setattr(place.store.group, "admit", refuse)
    with pytest.raises(LogFailed):
        await harness.unseal(*place.keys[:2], migrate=True)
    assert harness.seal_manager.is_sealed
    monkeypatch.undo()
    await harness.seal_manager.stop()
    assert await place.opens(place.source)


async def test_a_core_that_cannot_start_finds_the_store_moved(place, harness):
    harness.fail_next = RuntimeError("broken mount table")
    with pytest.raises(RuntimeError):
        await harness.unseal(*place.keys[:2], migrate=True)
    await harness.seal_manager.stop()
    assert await place.opens(place.target)


@pytest.mark.integration
@pytest.mark.parametrize("move", MOVES, ids="-to-".join)
async def test_a_crash_at_any_moment_leaves_a_store_that_opens(move, tmp_path):
    """A store on disk is copied as a kill would leave it: before the one commit, and as soon as it is acknowledged."""
    place = await Place(*move, tmp_path / "live").found()
    crashes = []

    def crash():
        crashes.append(tmp_path / f"crash-{len(crashes)}")
        shutil.copytree(tmp_path / "live", crashes[-1])

    def submitted(operations):
        crash()
        ticket = submit(operations)
        crash()
        ticket.add_done_callback(crash)
        return ticket

    submit, place.store.group.submit = place.store.group.submit, submitted
    harness = place.migrating()
    await harness.seal_manager.start()
    await harness.unseal(*place.keys[:2], migrate=True)
    del place.store.group.submit
    await harness.seal_manager.stop()
    await place.close()
    assert len(crashes) == 3
    found = []
    for folder in crashes:
        place.store = open_store(folder)
        await place.store.start()
        is_moved = await place.opens(place.target, place.source, migrate=False)
        found.append(is_moved)
        assert is_moved or await place.opens(place.source)
        assert is_moved or await place.opens(place.target, place.source, migrate=True)
        assert await place.opens(place.target)
        await place.close()
    assert found == [False, False, True]


@pytest.mark.integration
@given(st.lists(st.sampled_from(["shamir", "kms", "other", "second"]), min_size=1, max_size=6))
async def test_any_chain_of_moves_keeps_shares_and_secrets(names):
    place = await Place("shamir", "shamir").found()
    for name in names:
        place.source, place.target = place.target, name
        if place.source == place.target:
            continue
        harness = place.migrating()
        await harness.seal_manager.start()
        await harness.unseal(*place.keys[1:], migrate=True)
        assert harness.read() == b"kept"
        await harness.seal_manager.stop()
        assert await place.opens(name)
    await place.close()


# Stores without recovery keys, and clusters


async def test_without_recovery_keys_nobody_can_authorize():
    place = Place("kms", "shamir")
    await place.store.start()
    first = place.harness("kms")
    await first.request("PUT", "init", {})
    await first.seal_manager.stop()
    harness = place.migrating()
    await harness.seal_manager.start()
    with pytest.raises(BadRequest, match="no recovery key found"):
        await harness.unseal("11" * 32, migrate=True)
    await harness.seal_manager.stop()
    await place.close()


async def test_a_node_that_may_not_write_opens_and_moves_the_store_when_it_may(place, harness, monkeypatch):
    def refuse():
        raise NotActive("standby")

    monkeypatch.setattr(place.store.group, "admit", refuse)
    status = await harness.unseal(*place.keys[:2], migrate=True)
    assert (status["sealed"], status["migration"]) == (False, True)
    await harness.seal_manager.maintain_seal()
    assert (await harness.status())["migration"] is True
    monkeypatch.undo()
    await harness.seal_manager.maintain_seal()  # as when it becomes active
    assert (await harness.status())["migration"] is False
    await harness.seal_manager.stop()
    assert await place.opens(place.target)


async def test_what_a_standby_prepared_is_dropped_if_another_node_was_faster(place, harness, monkeypatch):
    def refuse():
        raise NotActive("standby")

    monkeypatch.setattr(place.store.group, "admit", refuse)
    await harness.unseal(*place.keys[:2], migrate=True)
    monkeypatch.undo()
    faster = place.migrating()
    await faster.seal_manager.start()
    place.store.barrier.seal()
    await faster.unseal(*place.keys[:2], migrate=True)
    index = place.store.applied_index
    await harness.seal_manager.maintain_seal()
    assert place.store.applied_index == index
    await faster.seal_manager.stop()
    await harness.seal_manager.stop()
    assert await place.opens(place.target)


async def test_another_node_finds_the_store_moved(place, harness):
    """It has the new configuration and was sealed all the time."""
    await harness.unseal(*place.keys[:2], migrate=True)
    await harness.seal_manager.stop()
    other = place.migrating()
    await other.seal_manager.start()
    status = await other.status()
    assert (status["migration"], status["sealed"]) == (False, place.target == "shamir")
    if place.target == "shamir":  # the word does no harm where the move is done
        assert (await other.unseal(*place.keys[:2], migrate=True))["sealed"] is False
    assert other.read() == b"kept"
    await other.seal_manager.stop()


async def test_a_waiting_node_looks_whether_another_has_moved_the_store(place):
    looked = []
    waiting = place.migrating()

    async def pause(seconds):
        looked.append(seconds)
        if len(looked) == 3:
            other = place.migrating()
            await other.unseal(*place.keys[:2], migrate=True)
            await other.seal_manager.stop()

    await waiting.seal_manager.start(pause)
    await waiting.seal_manager.opening._background.join()
    assert looked == [10.0, 10.0, 10.0]
    assert waiting.seal_manager.is_sealed is (place.target == "shamir")
    await waiting.seal_manager.stop()


async def test_a_new_store_is_made_under_the_seal_that_is_not_disabled():
    place = Place("kms", "second")
    await place.store.start()
    harness = place.migrating()
    assert (await harness.status())["migration"] is False
    made = await harness.request("PUT", "init", {"recovery_shares": 3, "recovery_threshold": 2})
    place.keys = made["recovery_keys"]
    await harness.write(b"kept")
    await harness.seal_manager.seal()
    assert (await harness.unseal(*place.keys[:2]))["sealed"] is False
    await harness.seal_manager.stop()
    assert await place.opens("second")
    await place.close()


async def test_an_answer_about_a_key_that_was_replaced_meanwhile_counts_for_nothing():
    """Within one kind: the new seal does not open the old key, and says so when that is not the stored one any more."""
    place = await Place("kms", "second").found()
    harness = place.migrating()
    await harness.seal_manager.start(lambda _seconds: asyncio.Event().wait())
    assert (await harness.status())["migration"] is True
    second = place.services["second"]
    decrypt, entered, answer = second.decrypt, asyncio.Event(), asyncio.Event()

    async def late(wrapped):
        entered.set()
        await answer.wait()
        return await decrypt(wrapped)

    second.decrypt = late
    async with asyncio.TaskGroup() as group:
        asking = group.create_task(harness.seal_manager.key_store.resolve_active_seal())
        await entered.wait()
        second.decrypt = decrypt
        await harness.unseal(*place.keys[:2], migrate=True)
        answer.set()
    assert asking.result() is harness.seal
    assert (await harness.status())["migration"] is False
    await harness.seal_manager.stop()
    await place.close()


async def test_nothing_secret_is_kept_or_printed(place, harness):
    await harness.unseal(place.keys[0], migrate=True)
    text = repr(vars(harness.seal_manager)) + repr(vars(harness.seal_manager._migration))
    assert not any(key[:16] in text for key in place.keys)
