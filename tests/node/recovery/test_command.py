"""`operator recover`: the plan, keys, targets, and the new cluster's independence of the old one."""

import asyncio
import base64
import shutil
import signal
from functools import partial

import pytest
from support.harness.clusters.log_archive import use_object_store
from support.harness.clusters.next_release import NEXT_FORMAT, simulate_next_format
from support.samples.seal_sets import create_static_seals, format_static_seals
from support.takeover.recovery import (
    SECRET,
    format_seal,
    format_time,
    get_secret,
    list_objects,
    open_shared_store,
    put_secret,
)

from strongroom_node.backup.continuity import Consumer, Continuity
from strongroom_node.cli.progress import ProgressLine
from strongroom_node.sdk.errors import ClusterOnHold

pytestmark = pytest.mark.integration

OTHER_KEY = "77" * 32


@pytest.mark.smoke
async def test_latest_state_is_planned_then_written_once_and_starts_on_hold(rig):
    async with rig.run_source() as old:
        await old.request("update", "sys/mounts/database", type="database")
        await old.put("a", SECRET)
        await old.archive()
        await old.put("not-archived")
        await old.service.close()  # as in a crash, there is no last upload
    code, out, _ = await rig.command()
    assert (code, "As of:" in out, out.endswith("add -yes.\n")) == (2, True, True)
    assert (await rig.recover())["later"] is None
    assert "is not empty" in (await rig.command("-yes"))[2]
    async with rig.run_recovered(old) as new:
        assert [await new.get("a"), await new.get("not-archived")] == [SECRET, None]
        error = await new.expect_error("update", "database/rotate-root/any")
        assert (type(error), "after a recovery" in str(error)) == (ClusterOnHold, True)
        report = (await new.request("read", "sys/takeover")).data
        assert (report["state"], report["origin"]) == ("held", "recovery")
        assert await new.verify() == "match"
        await new.request("update", "sys/takeover/activate")
        assert not new.core.components.takeover_hold.is_on_hold()


async def test_recovered_cluster_shares_no_peer_ca_site_or_key_term_with_the_old_one(rig):
    async with rig.run_source() as old:
        await old.cluster.ca_store.start_rotation()
        old_cas = set(old.cluster.ca_store.all)
        await Continuity(old.store.barrier, 0).initialize()
        await old.request("update", "sys/replication/dr/primary/enable")
        await old.archive()
        old_term = old.store.barrier.keyring.status().term
    await rig.recover()
    async with rig.run_recovered(
        old, before_start=lambda node: setattr(node.core.webhooks, "run", wait_forever)
    ) as new:
        assert list(new.store.log.members.addresses) == ["new"]
        assert old_cas.isdisjoint(new.cluster.ca_store.all)
        assert (await new.request("read", "sys/replication/dr/status")).data["mode"] == "disabled"
        assert new.store.barrier.keyring.status().term == old_term + 1
        assert Continuity(new.store.barrier, 0).is_broken(Consumer.WEBHOOKS)


async def wait_forever(_continuity):
    await asyncio.Event().wait()


async def test_activated_copy_starts_its_own_backup_which_supersedes_that_of_its_stopped_source(rig):
    async with rig.run_source() as old:
        await old.put("a", "old")
        await old.archive()
    old_objects = {path: path.read_bytes() for path in rig.backup.rglob("*") if path.is_file()}
    await rig.recover()
    with open_shared_store(rig.backup) as store:
        async with rig.run_recovered(old, before_start=partial(use_object_store, store=store)) as new:
            await new.request("update", "sys/takeover/activate")
            await new.put("a", "new")
            await new.cluster.snapshot_services.auto_snapshots.take_snapshot("daily")
    assert all(path.read_bytes() == content for path, content in old_objects.items())
    await rig.recover()
    async with rig.run_recovered(old) as second:
        assert (await second.get("a"), second.core.components.takeover_hold.is_on_hold()) == ("new", True)
    assert not (await rig.recover(f"-to-time={format_time(old.clock())}"))["later"]["exact"]


async def test_copy_that_ran_at_the_same_time_as_its_source_needs_a_choice(rig):
    async with rig.run_source() as old:
        await rig.recover()
        with open_shared_store(rig.backup) as store:
            async with rig.run_recovered(old, before_start=partial(use_object_store, store=store)) as new:
                await new.request("update", "sys/takeover/activate")
                await new.cluster.snapshot_services.auto_snapshots.take_snapshot("daily")
        old.clock.advance(3600)
        await old.put("a")
        await old.archive()
    shutil.rmtree(rig.data)
    assert "several copies of this cluster" in (await rig.command("-yes"))[2]


async def test_time_and_index_select_the_state_between_two_writes(rig):
    async with rig.run_source() as old:
        indexes = []
        for value in "123":
            indexes.append(await put_secret(old, value))
            await old.archive()
    assert "no snapshot that precedes the target" in (await rig.command("-to-time=2001-01-01T00:00:00Z"))[2]
    for flag, expected in (
        (f"-to-index={indexes[0]}", "1"),
        (f"-to-time={format_time(old.times[indexes[1]] + 0.5)}", "2"),
    ):
        report = await rig.recover(flag)
        assert (report["later"]["exact"], report["later"]["index"] >= indexes[2]) == (True, True)
        async with rig.run_recovered(old) as new:
            assert await get_secret(new) == expected
            assert new.store.applied_index > indexes[2]


async def test_shamir_backup_needs_the_current_unseal_keys_even_for_a_time_before_a_rekey(rig):
    async with rig.run_source(is_shamir=True) as old:
        index = await put_secret(old, SECRET)
        await old.rekey()
        await put_secret(old, "later")
        await old.archive()
    for keys, message in (((), "requires 1 unseal keys"), (("ab" * 32,), "these are not its unseal keys")):
        code, _, err = await rig.command("-yes", seal="", keys=keys)
        assert (code, message in err) == (1, True), err
    code, out, err = await rig.command("-yes", f"-to-index={index}", seal="", keys=[old.share])
    assert (code, "Unseal it with 1 of its unseal keys" in out) == (0, True), err
    async with rig.run_recovered(old, share=old.share) as new:
        assert await get_secret(new) == SECRET


async def test_recovery_keys_replace_a_lost_seal_only_if_they_were_created_for_that(rig):
    async with rig.run_source() as old:
        await old.put("a", SECRET)
        await old.archive()
        code, _, err = await rig.command("-recovery-keys", keys=[old.share])
        assert (code, "without recovery_unseal" in err) == (1, True), err
        path = "sys/rekey-recovery-key/"
        started = await old.request("update", path + "init", secret_shares=3, secret_threshold=2, recovery_unseal=True)
        done = await old.request("update", path + "update", key=old.share, nonce=started.data["nonce"])
        shares = done.data["keys_base64"]
        await old.archive()
    code, _, err = await rig.command("-yes", seal=format_seal(OTHER_KEY))
    assert (code, "-recovery-keys can replace the seal" in err) == (1, True), err
    assert "requires 2 recovery keys" in (await rig.command("-recovery-keys", keys=shares[:1]))[2]
    await rig.recover("-recovery-keys", keys=shares[1:], seal=format_seal(OTHER_KEY))
    async with rig.run_recovered(old, key=OTHER_KEY) as new:
        assert await new.get("a") == SECRET


async def test_snapshot_file_is_recovered_without_a_schedule(rig):
    async with rig.run_source() as old:
        await old.put("a", SECRET)
        (file := rig.folder / "backup.snap").write_bytes(await old.save())
    assert "not a file" in (await rig.command("-to-time=1h", source=file))[2]
    assert "cannot decrypt" in (await rig.command(source=file, seal=format_seal(OTHER_KEY)))[2]
    await rig.recover(source=file)
    async with rig.run_recovered(old) as new:
        assert await new.get("a") == SECRET


async def test_prefix_with_several_clusters_needs_a_choice(rig):
    async with rig.run_source("one") as one, rig.run_source("two") as two:
        await two.put("a", "two")
        await two.archive()
        ids = [node.core.components.settings.cluster_id() for node in (one, two)]
    code, _, err = await rig.command("-yes")
    assert (code, [f"\n  -backup={cluster_id}/daily/" in err for cluster_id in ids]) == (1, [True, True])
    assert "has 'none' in its name" in (await rig.command("-backup=none"))[2]
    assert (await rig.recover(f"-backup={ids[1]}"))["source"]["cluster_id"] == ids[1]


async def test_schedule_that_reaches_the_latest_time_is_used(rig):
    async with rig.run_source() as old:
        fields = {"interval": "24h", "path_prefix": "daily", "storage_type": "local", "local_max_space": 1 << 30}
        await old.request("update", "sys/storage/raft/snapshot-auto/config/weekly", archive_log=True, **fields)
        await old.cluster.snapshot_services.auto_snapshots.take_snapshot("weekly")
        for name in ("weekly", "daily"):
            await old.put("a", name)
            old.clock.advance(1)
            await old.service.archive(name)
            assert f"/{name}/" in (await rig.recover())["source"]["snapshot"]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (("-to-time=1h", "-to-index=5"), "only one of"),
        (("-to-time=",), "-to-time is empty"),
        (("-to-time=soon",), "must be a duration"),
        (("-to-index=0",), "at least 1"),
        (("-from=ftp://host/path",), "must be a directory, or start with s3://"),
        (("-from=/nonexistent",), "is not a directory"),
        ((), "has no scheduled snapshot"),
    ],
)
def test_invalid_input_is_rejected(rig, flags, message):
    code, _, err = rig.run("-yes", *flags)
    assert (code, message in err) == (1, True), err


@pytest.mark.parametrize("phase", ["Reading", "Replaying", "Writing"])
def test_signal_leaves_no_storage_and_the_next_run_succeeds(rig, monkeypatch, phase):
    async def create_backup():
        async with rig.run_source() as old:
            await old.put("a", SECRET)
            await old.archive()

    def show_count(_line, shown_phase, *_arguments):
        if shown_phase == phase:
            signal.raise_signal(signal.SIGTERM)

    asyncio.run(create_backup())
    rig.data.mkdir()
    with monkeypatch.context() as patch:
        patch.setattr(ProgressLine, "show_count", show_count)
        assert rig.run("-yes")[::2] == (1, "The recovery was interrupted. Nothing was written.\n")
    assert {path.name for path in rig.data.iterdir()} <= {"lock"}
    assert rig.run("-yes")[0] == 0


async def test_either_of_two_seals_recovers_and_a_lost_key_file_is_named(rig):
    async with rig.run_source(seal=create_static_seals("main", "spare")) as old:
        await old.put("a", SECRET)
        await old.archive()
    lost = f'seal "static" {{ name = "main" current_key_id = "k1" current_key = "file://{rig.folder}/lost.key" }}'
    code, _, err = await rig.command("-yes", seal=format_static_seals("other") + lost)
    assert (code, "lost.key" in err) == (1, True), err
    report = await rig.recover(seal=format_static_seals("spare") + lost)
    assert "lost.key" in report["warnings"][0]
    async with rig.run_recovered(old, key=b"spare".ljust(32).hex()) as new:
        assert await new.get("a") == SECRET


async def test_disabled_seal_decrypts_the_backup_and_only_the_enabled_one_wraps_the_keys(rig):
    async with rig.run_source() as old:
        await old.put("a", SECRET)
        await old.archive()
    await rig.recover(seal=format_seal(OTHER_KEY) + "\n" + format_seal().replace("{", '{\ndisabled = "true"'))
    async with rig.run_recovered(old, key=OTHER_KEY) as new:
        assert (await new.get("a"), new.core.seal_manager.get_seal_status()["type"]) == (SECRET, "static")
        await new.core.seal_manager.key_store.check_recovery_key(base64.b64decode(old.share))


@pytest.mark.parametrize("raised_before", ["", "segment", "snapshot"])
async def test_recovered_cluster_has_the_format_of_its_backup(rig, raised_before, monkeypatch):
    async with rig.run_source() as old:
        simulate_next_format(monkeypatch)
        if raised_before:
            await old.request("update", "sys/storage/finalize-upgrade")
        await old.put("a", SECRET)
        await (old.take_snapshot() if raised_before == "snapshot" else old.archive())
    await rig.recover(source=list_objects(rig.backup, ".snap")[-1] if raised_before == "snapshot" else None)
    async with rig.run_recovered(old) as new:
        expected = NEXT_FORMAT if raised_before else NEXT_FORMAT - 1
        assert (new.store.log.members.format, await new.get("a")) == (expected, SECRET)


async def test_recovered_cluster_is_not_locked_by_a_roll_of_its_source(rig):
    async with rig.run_source() as old:
        await old.request("update", "sys/roll-lock", id="old", ttl="24h")
        await old.archive()
    await rig.recover()
    async with rig.run_recovered(old) as new:
        assert new.store.barrier.root_view.get("core/raft/roll-lock") is None
