"""Seal migration: its authorization, its effects and its crash safety."""

import asyncio
import shutil

import pytest
from hypothesis import given
from hypothesis import strategies as st
from structlog.testing import capture_logs
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import CeremonyHarness, forge_share

from strongroom_cluster.store import open_store
from strongroom_node.core.ceremonies.stored_keys import RECOVERY_CONFIG_PATH, RECOVERY_KEY_PATH
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.seals.registry import create_seal
from strongroom_storage.errors import LogFailed, NotActive
from strongroom_storage.seal.errors import SealError, SealRefused, SealUnavailable

PENDING = "migrate option not provided and seal migration is pending"


class MigrationSetup:
    """A store, its source and target seals, and the key holders' shares."""

    def __init__(self, source, target, directory=None):
        self.services = {"kms": FakeKMS("kms"), "other": FakeKMS("other"), "second": FakeKMS("second")}
        self.source, self.target = source, target
        self.store = open_store(directory)
        self.keys = []

    def seal(self, name):
        """Create the named seal. `kms` and `second` are different keys of the same seal type."""
        kind = "fakekms" if name in ("kms", "second") else name
        return create_seal() if name == "shamir" else self.services[name].seal(kind)

    def harness(self, name, old=""):
        """Create a node that is configured with a seal, and optionally with a disabled one."""
        return CeremonyHarness(
            seal=self.seal(name), old=self.seal(old) if old and old != "shamir" else None, store=self.store
        )

    def create_migrating_harness(self):
        return self.harness(self.target, self.source)

    async def initialize(self):
        await self.store.start()
        harness = self.harness(self.source)
        if self.source == "shamir":
            self.keys = (await harness.init(3, 2))["keys"]
            await harness.unseal(*self.keys[:2])
        else:
            response = await harness.request("PUT", "init", {"recovery_shares": 3, "recovery_threshold": 2})
            self.keys = response["recovery_keys"]
        await harness.write(b"kept")
        await harness.seal_manager.stop()
        return self

    async def unseals(self, name, old="", *, migrate=False):
        """Return whether a node with this configuration unseals, automatically or with the shares."""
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


MIGRATIONS = [("shamir", "kms"), ("kms", "shamir"), ("kms", "other"), ("kms", "second")]


@pytest.fixture(params=MIGRATIONS, ids="-to-".join)
async def setup(request):
    migration_setup = await MigrationSetup(*request.param).initialize()
    yield migration_setup
    await migration_setup.close()


@pytest.fixture
async def harness(setup):
    ceremony = setup.create_migrating_harness()
    await ceremony.seal_manager.start()
    yield ceremony
    await ceremony.seal_manager.stop()


async def test_old_shares_migrate_the_seal_in_one_commit(setup, harness):
    before = await harness.status()
    assert (before["migration"], before["sealed"], before["t"], before["n"]) == (True, True, 2, 3)
    assert before["recovery_seal"] is (setup.target != "shamir")
    index = setup.store.applied_index
    first = await harness.unseal(setup.keys[0], migrate=True)
    assert (first["progress"], first["migration"], first["sealed"]) == (1, True, True)
    with capture_logs() as logs:
        after = await harness.unseal(setup.keys[2], migrate=True)
    assert (after["migration"], after["sealed"], after["t"], after["n"]) == (False, False, 2, 3)
    assert "seal migrated" in [entry["event"] for entry in logs]
    assert harness.read() == b"kept"
    assert setup.store.applied_index == index + 1  # one commit
    assert harness.events == ["unsealed"]


async def test_only_the_new_seal_unseals_after_migration(setup, harness):
    await harness.unseal(*setup.keys[:2], migrate=True)
    await harness.seal_manager.stop()
    assert await setup.unseals(setup.target)
    assert await setup.unseals(setup.target, setup.source)  # the disabled stanza may remain in the configuration
    if setup.target == "shamir":
        assert not await setup.unseals(setup.source)  # that would be a reverse migration
    else:
        with pytest.raises(SealError, match=r"sealed with|cannot unseal this storage"):
            await setup.unseals(setup.source)
    barrier = setup.store.barrier
    for path in (RECOVERY_KEY_PATH, RECOVERY_CONFIG_PATH):
        assert (barrier.get_plain(path) is None) is (setup.target == "shamir")


async def test_root_generation_and_rekey_work_after_migration(setup, harness):
    await harness.unseal(*setup.keys[:2], migrate=True)
    attempt = await harness.request("PUT", "generate-root/attempt", {})
    for key in setup.keys[1:]:
        response = await harness.request("PUT", "generate-root/update", {"key": key, "nonce": attempt["nonce"]})
    assert response["encoded_token"]
    path = "rekey" if setup.target == "shamir" else "rekey-recovery-key"
    rekey = await harness.request("PUT", f"{path}/init", {"secret_shares": 1, "secret_threshold": 1})
    for key in setup.keys[:2]:
        response = await harness.request("PUT", f"{path}/update", {"key": key, "nonce": rekey["nonce"]})
    setup.keys = [None, *response["keys"]]
    if setup.target != "shamir":
        rekey = await harness.request("PUT", "rekey/init", {"secret_shares": 1, "secret_threshold": 1})
        assert (await harness.request("PUT", "rekey/update", {"key": response["keys"][0], "nonce": rekey["nonce"]}))[
            "complete"
        ]
        setup.services[setup.target].rotate()
        await harness.seal_manager.health_monitor.check_health()
        setup.services[setup.target].versions[0] = None  # everything is wrapped with the new key version
    await harness.seal_manager.seal()
    assert (await harness.unseal(*setup.keys[1:]))["sealed"] is False
    await harness.seal_manager.stop()
    assert await setup.unseals(setup.target)


@pytest.mark.guarantee(label="G17")
async def test_share_without_the_migrate_flag_is_rejected(setup, harness):
    with pytest.raises(BadRequest, match=PENDING):
        await harness.unseal(setup.keys[0])
    assert (await harness.status())["progress"] == 0
    await harness.unseal(setup.keys[0], migrate=True)
    with pytest.raises(BadRequest, match=PENDING):
        await harness.unseal(setup.keys[1])
    assert (await harness.status())["progress"] == 1
    await harness.seal_manager.stop()
    assert await setup.unseals(setup.source)


async def test_wrong_shares_do_not_migrate(setup, harness):
    with pytest.raises(BadRequest, match="unable to retrieve stored keys"):
        await harness.unseal(setup.keys[0], forge_share(setup.keys[0]), migrate=True)
    status = await harness.status()
    assert (status["migration"], status["sealed"], status["progress"]) == (True, True, 0)
    await harness.seal_manager.stop()
    assert await setup.unseals(setup.source)


async def test_migrate_flag_is_rejected_without_a_pending_migration(setup):
    harness = setup.harness(setup.source)
    with pytest.raises(BadRequest, match="can't perform a seal migration, no migration seal found"):
        await harness.unseal(setup.keys[0], migrate=True)
    await harness.seal_manager.stop()


@pytest.mark.parametrize("failure", [SealUnavailable("connection refused"), SealRefused("permission denied")])
async def test_failing_seal_aborts_the_migration(setup, harness, failure):
    """Either seal may fail, including a new seal that can wrap but not unwrap."""
    involved = [name for name in (setup.source, setup.target) if name != "shamir"]
    for name in involved:
        service = setup.services[name]
        service.failure = failure
        with pytest.raises(Unavailable, match=str(failure)):
            await harness.unseal(*setup.keys[:2], migrate=True)
        service.failure = None
        assert (await harness.status())["migration"] is True
    if setup.target != "shamir":
        target = setup.services[setup.target]

        async def reject(_wrapped):
            raise failure

        target.decrypt, decrypt = reject, target.decrypt
        with pytest.raises(Unavailable, match=str(failure)):
            await harness.unseal(*setup.keys[:2], migrate=True)
        target.decrypt = decrypt
    await harness.seal_manager.stop()
    assert await setup.unseals(setup.source)


async def test_failed_commit_aborts_the_migration(setup, harness, monkeypatch):
    def reject():
        raise LogFailed("disk full")

    monkeypatch.setattr(setup.store.group_commit, "admit", reject)
    with pytest.raises(LogFailed):
        await harness.unseal(*setup.keys[:2], migrate=True)
    assert harness.seal_manager.is_sealed
    monkeypatch.undo()
    await harness.seal_manager.stop()
    assert await setup.unseals(setup.source)


async def test_migration_persists_if_post_unseal_setup_fails(setup, harness):
    harness.fail_next = RuntimeError("broken mount table")
    with pytest.raises(RuntimeError):
        await harness.unseal(*setup.keys[:2], migrate=True)
    await harness.seal_manager.stop()
    assert await setup.unseals(setup.target)


@pytest.mark.integration
@pytest.mark.parametrize("migration", MIGRATIONS, ids="-to-".join)
async def test_crash_at_any_point_leaves_a_store_that_unseals(migration, tmp_path):
    """The store is copied as a kill would leave it: before the single commit, and as soon as it is acknowledged."""
    setup = await MigrationSetup(*migration, tmp_path / "live").initialize()
    crashes = []

    def crash():
        crashes.append(tmp_path / f"crash-{len(crashes)}")
        shutil.copytree(tmp_path / "live", crashes[-1])

    def submit_with_crashes(operations):
        crash()
        future = submit(operations)
        crash()
        future.add_done_callback(crash)
        return future

    submit, setup.store.group_commit.submit = setup.store.group_commit.submit, submit_with_crashes
    harness = setup.create_migrating_harness()
    await harness.seal_manager.start()
    await harness.unseal(*setup.keys[:2], migrate=True)
    del setup.store.group_commit.submit
    await harness.seal_manager.stop()
    await setup.close()
    assert len(crashes) == 3
    migrated_flags = []
    for directory in crashes:
        setup.store = open_store(directory)
        await setup.store.start()
        is_migrated = await setup.unseals(setup.target, setup.source, migrate=False)
        migrated_flags.append(is_migrated)
        assert is_migrated or await setup.unseals(setup.source)
        assert is_migrated or await setup.unseals(setup.target, setup.source, migrate=True)
        assert await setup.unseals(setup.target)
        await setup.close()
    assert migrated_flags == [False, False, True]


@pytest.mark.integration
@given(st.lists(st.sampled_from(["shamir", "kms", "other", "second"]), min_size=1, max_size=6))
async def test_any_sequence_of_migrations_preserves_shares_and_secrets(names):
    setup = await MigrationSetup("shamir", "shamir").initialize()
    for name in names:
        setup.source, setup.target = setup.target, name
        if setup.source == setup.target:
            continue
        harness = setup.create_migrating_harness()
        await harness.seal_manager.start()
        await harness.unseal(*setup.keys[1:], migrate=True)
        assert harness.read() == b"kept"
        await harness.seal_manager.stop()
        assert await setup.unseals(name)
    await setup.close()


# Stores without recovery keys, and clusters


async def test_migration_is_rejected_without_recovery_keys():
    setup = MigrationSetup("kms", "shamir")
    await setup.store.start()
    first = setup.harness("kms")
    await first.request("PUT", "init", {})
    await first.seal_manager.stop()
    harness = setup.create_migrating_harness()
    await harness.seal_manager.start()
    with pytest.raises(BadRequest, match="no recovery key found"):
        await harness.unseal("11" * 32, migrate=True)
    await harness.seal_manager.stop()
    await setup.close()


async def test_standby_unseals_and_migrates_once_it_is_active(setup, harness, monkeypatch):
    def reject():
        raise NotActive("standby")

    monkeypatch.setattr(setup.store.group_commit, "admit", reject)
    status = await harness.unseal(*setup.keys[:2], migrate=True)
    assert (status["sealed"], status["migration"]) == (False, True)
    await harness.seal_manager.maintain_seal()
    assert (await harness.status())["migration"] is True
    monkeypatch.undo()
    await harness.seal_manager.maintain_seal()  # as when it becomes active
    assert (await harness.status())["migration"] is False
    await harness.seal_manager.stop()
    assert await setup.unseals(setup.target)


async def test_seal_migration_prepared_on_a_standby_is_discarded_if_another_node_migrated_first(
    setup, harness, monkeypatch
):
    def reject():
        raise NotActive("standby")

    monkeypatch.setattr(setup.store.group_commit, "admit", reject)
    await harness.unseal(*setup.keys[:2], migrate=True)
    monkeypatch.undo()
    faster = setup.create_migrating_harness()
    await faster.seal_manager.start()
    setup.store.barrier.seal()
    await faster.unseal(*setup.keys[:2], migrate=True)
    index = setup.store.applied_index
    await harness.seal_manager.maintain_seal()
    assert setup.store.applied_index == index
    await faster.seal_manager.stop()
    await harness.seal_manager.stop()
    assert await setup.unseals(setup.target)


async def test_another_node_detects_the_completed_migration(setup, harness):
    """That node has the new configuration, and was sealed during the migration."""
    await harness.unseal(*setup.keys[:2], migrate=True)
    await harness.seal_manager.stop()
    other = setup.create_migrating_harness()
    await other.seal_manager.start()
    status = await other.status()
    assert (status["migration"], status["sealed"]) == (False, setup.target == "shamir")
    if setup.target == "shamir":  # the migrate flag is harmless after the migration
        assert (await other.unseal(*setup.keys[:2], migrate=True))["sealed"] is False
    assert other.read() == b"kept"
    await other.seal_manager.stop()


async def test_sealed_node_polls_for_a_migration_by_another_node(setup):
    delays = []
    waiting = setup.create_migrating_harness()

    async def sleep(seconds):
        delays.append(seconds)
        if len(delays) == 3:
            other = setup.create_migrating_harness()
            await other.unseal(*setup.keys[:2], migrate=True)
            await other.seal_manager.stop()

    await waiting.seal_manager.start(sleep)
    await waiting.seal_manager.auto_unsealer._retry_tasks.join()
    assert delays == [10.0, 10.0, 10.0]
    assert waiting.seal_manager.is_sealed is (setup.target == "shamir")
    await waiting.seal_manager.stop()


async def test_new_store_is_initialized_with_the_enabled_seal():
    setup = MigrationSetup("kms", "second")
    await setup.store.start()
    harness = setup.create_migrating_harness()
    assert (await harness.status())["migration"] is False
    response = await harness.request("PUT", "init", {"recovery_shares": 3, "recovery_threshold": 2})
    setup.keys = response["recovery_keys"]
    await harness.write(b"kept")
    await harness.seal_manager.seal()
    assert (await harness.unseal(*setup.keys[:2]))["sealed"] is False
    await harness.seal_manager.stop()
    assert await setup.unseals("second")
    await setup.close()


async def test_stale_unwrap_failure_after_a_migration_is_ignored():
    """With two seals of one type, the new seal fails to unwrap the old key after that key has been replaced."""
    setup = await MigrationSetup("kms", "second").initialize()
    harness = setup.create_migrating_harness()
    await harness.seal_manager.start(lambda _seconds: asyncio.Event().wait())
    assert (await harness.status())["migration"] is True
    second = setup.services["second"]
    decrypt, entered, may_respond = second.decrypt, asyncio.Event(), asyncio.Event()

    async def decrypt_late(wrapped):
        entered.set()
        await may_respond.wait()
        return await decrypt(wrapped)

    second.decrypt = decrypt_late
    async with asyncio.TaskGroup() as group:
        resolve_task = group.create_task(harness.seal_manager.key_store.resolve_active_seal())
        await entered.wait()
        second.decrypt = decrypt
        await harness.unseal(*setup.keys[:2], migrate=True)
        may_respond.set()
    assert resolve_task.result() is harness.seal
    assert (await harness.status())["migration"] is False
    await harness.seal_manager.stop()
    await setup.close()


async def test_repr_of_the_migration_state_omits_the_key_shares(setup, harness):
    await harness.unseal(setup.keys[0], migrate=True)
    text = repr(vars(harness.seal_manager)) + repr(vars(harness.seal_manager._migration))
    assert not any(key[:16] in text for key in setup.keys)
