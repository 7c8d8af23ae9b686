"""Keyring changes: rotation, rekey, and what an attacker with old keys can decrypt afterwards."""

import asyncio
from collections.abc import Coroutine
from typing import Any

import pytest
from support.harness.faults.former_member import Thief

from strongroom_storage.barrier.keyring import OPERATIONS_MAX_DEFAULT, Keyring, KeyTerm, RotationConfig
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.entry import FLAGS_ROOT_KEY, KEYRING_KEY
from strongroom_storage.errors import CommitUnknown, FrameInvalid, KeyInvalid, RootKeyInvalid

ROOT = bytes(range(32))
OTHER_ROOT = bytes(range(1, 33))


async def test_rotation_encrypts_new_records_with_a_new_term_and_old_records_stay_readable(vault: Any) -> None:
    view = vault.barrier.view("a/")
    await vault.put("a/old", b"1")
    vault.now += 10
    assert await vault.barrier.keyring.rotate() == 2
    status = vault.barrier.keyring.status()
    assert (status.term, status.installed, status.encryptions) == (2, vault.now, 0)
    await vault.put("a/new", b"2")
    assert (view.get("old"), view.get("new")) == (b"1", b"2")
    assert vault.backend.get(b"a/old")[9:13] == b"\0\0\0\1"
    assert vault.backend.get(b"a/new")[9:13] == b"\0\0\0\2"
    vault.barrier.seal()
    vault.barrier.unseal(ROOT)
    assert (view.get("old"), view.get("new")) == (b"1", b"2")
    assert vault.barrier.keyring.status().term == 2


async def test_only_the_new_root_key_unseals_after_rekey(vault: Any) -> None:
    await vault.put("k", b"v")
    await vault.barrier.keyring.rekey(OTHER_ROOT, {"core/seal-config": b"new"})
    assert vault.barrier.keys.is_root_key(OTHER_ROOT)
    assert vault.barrier.get_plain("core/seal-config") == b"new"
    await vault.barrier.keyring.rotate()
    vault.barrier.seal()
    with pytest.raises(RootKeyInvalid):
        vault.barrier.unseal(ROOT)
    vault.barrier.unseal(OTHER_ROOT)
    assert vault.barrier.view("").get("k") == b"v"
    with pytest.raises(RootKeyInvalid):
        await vault.barrier.keyring.rekey(b"short")


async def start_and_cancel(vault: Any, change: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
    """Start a keyring change, and cancel its caller while the write is in flight."""
    vault.log.is_held = True
    task = asyncio.get_running_loop().create_task(change)
    for _ in range(3):  # repeated cancellation must not interrupt the change either
        await asyncio.sleep(0)
        task.cancel()
    await asyncio.sleep(0)
    assert not task.done()
    return task


async def test_rekey_completes_when_its_caller_is_cancelled(vault: Any) -> None:
    task = await start_and_cancel(vault, vault.barrier.keyring.rekey(OTHER_ROOT))
    assert vault.barrier.keys.is_root_key(ROOT)
    rotation = asyncio.get_running_loop().create_task(vault.barrier.keyring.rotate())
    await asyncio.sleep(0)
    assert len(vault.log.queue) == 1  # a rotation under the old root key would undo it
    vault.log.is_held = False
    vault.log.release()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert vault.barrier.keys.is_root_key(OTHER_ROOT)
    assert await rotation == 3  # the rekey has added a term, too
    vault.barrier.seal()
    vault.barrier.unseal(OTHER_ROOT)
    assert vault.barrier.keyring.status().term == 3


async def test_rotation_completes_when_its_caller_is_cancelled(vault: Any) -> None:
    task = await start_and_cancel(vault, vault.barrier.keyring.rotate())
    vault.log.release()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert vault.barrier.keyring.status().term == 2


async def test_rekey_keeps_the_old_root_key_if_its_commit_fails(vault: Any) -> None:
    task = await start_and_cancel(vault, vault.barrier.keyring.rekey(OTHER_ROOT))
    vault.log.fail()
    with pytest.raises(CommitUnknown):
        await task
    assert vault.barrier.keys.is_root_key(ROOT)


async def test_rekey_wipes_the_old_root_key(vault: Any) -> None:
    before = vault.barrier.keys._root_key
    await vault.barrier.keyring.rekey(OTHER_ROOT)
    assert len(before) == 0


async def test_barrier_sealed_during_rekey_holds_no_root_key(vault: Any) -> None:
    task = await start_and_cancel(vault, vault.barrier.keyring.rekey(OTHER_ROOT))
    vault.barrier.seal()
    vault.log.release()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert vault.barrier.is_sealed
    assert len(vault.barrier.keys._root_key) == 0
    vault.barrier.unseal(OTHER_ROOT)


@pytest.mark.guarantee(label="G21")
async def test_encryption_counts_persist_and_trigger_automatic_rotation(vault: Any) -> None:
    barrier = vault.barrier
    for number in range(3):
        await vault.put(f"k{number}", b"v")
    assert barrier.keyring.status().encryptions == 3
    await barrier.keyring.persist_counts()
    barrier.seal()
    barrier.unseal(ROOT)
    assert barrier.keyring.status().encryptions == 3
    assert not await barrier.keyring.maintain()
    barrier.keys.ciphers_by_term[1].encryptions = OPERATIONS_MAX_DEFAULT
    assert await barrier.keyring.maintain()
    assert barrier.keyring.status().term == 2
    await barrier.keyring.set_rotation(RotationConfig(interval_seconds=24 * 3600))
    vault.now += 24 * 3600
    assert await barrier.keyring.maintain()
    barrier.seal()
    barrier.unseal(ROOT)
    assert barrier.keyring.rotation.interval_seconds == 24 * 3600
    assert barrier.keyring.status().term == 3


@pytest.mark.parametrize("order", ["rotate rekey", "rekey rotate", "rekey", "rotate rekey rotate", "rekey rekey"])
async def test_stolen_keys_decrypt_nothing_written_after_a_rekey(vault: Any, order: str) -> None:
    """The attacker sees every record of the store, including those that were overwritten since."""
    observed_records: list[tuple[bytes, bytes]] = []
    await vault.barrier.keyring.rotate()
    thief = Thief(vault.barrier)
    for number, change in enumerate(order.split()):
        await (
            vault.barrier.keyring.rotate()
            if change == "rotate"
            else vault.barrier.keyring.rekey(bytes([number]) * 32, None, {"k": b"r"})
        )
        observed_records += vault.records().items()
    assert vault.barrier.view("").get("k") == b"r"
    assert thief.reads(b"k", vault.backend.get(b"k")) is None
    await vault.put("after", b"v")
    observed_records += vault.records().items()
    thief.learn(observed_records)
    assert vault.barrier.keys.root_key() not in thief.roots
    assert [thief.reads(key, record) for key, record in observed_records if key in {b"after", b"k"}] == [None] * sum(
        key in {b"after", b"k"} for key, _ in observed_records
    )


async def test_successor_root_key_record_is_inaccessible_and_is_deleted_by_a_rekey(vault: Any) -> None:
    await vault.rekey_in_format_1(OTHER_ROOT)
    with pytest.raises(KeyInvalid):
        await vault.put("core/keyring/root-key", b"x")
    with pytest.raises(FrameInvalid):
        vault.barrier.view("").get("core/keyring/root-key")
    with pytest.raises(FrameInvalid):
        vault.barrier.get_plain("core/keyring/root-key")
    assert OTHER_ROOT not in vault.backend.get(b"core/keyring/root-key")
    await vault.barrier.keyring.rekey(ROOT)
    assert vault.backend.get(b"core/keyring/root-key") is None


@pytest.mark.parametrize("change", ["rotate", "rekey"])
async def test_new_keys_are_discarded_if_the_store_is_replaced(vault: Any, change: str) -> None:
    await vault.put("a/k", b"1")
    old = vault.records()
    vault.log.is_held = True
    change_task = asyncio.ensure_future(
        vault.barrier.keyring.rotate() if change == "rotate" else vault.barrier.keyring.rekey(OTHER_ROOT)
    )
    await asyncio.sleep(0)
    vault.log.release()
    vault.replace_records(old)
    vault.barrier.on_store_replaced()
    with pytest.raises(CommitUnknown):
        await change_task
    assert vault.barrier.keyring.status().term == 1
    assert vault.barrier.keys.is_root_key(ROOT)


async def test_local_rotation_does_not_override_a_newer_keyring_of_another_node(vault: Any) -> None:
    """The newer keyring can be applied after the local rotation commits and before its caller resumes."""
    vault.log.is_held = True
    rotation = asyncio.ensure_future(vault.barrier.keyring.rotate())
    await asyncio.sleep(0)
    newer = Keyring((KeyTerm(7, SecretBytes(OTHER_ROOT), vault.now),)).encrypt(ROOT, KEYRING_KEY)
    vault.log.submit([(KEYRING_KEY, bytes([FLAGS_ROOT_KEY]) + newer)])
    vault.log.release()
    assert await rotation == 2
    assert vault.barrier.keyring.status().term == 7
