"""The keys in memory: how a standby, or a node whose store was replaced, follows the stored keyring."""

from typing import Any

import pytest

from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import KeyTermUnknown, NotActive, RootKeyInvalid
from strongroom_storage.write_future import WriteFuture

ROOT = bytes(range(32))
OTHER_ROOT = bytes(range(1, 33))


async def test_reload_picks_up_a_keyring_written_by_another_node(vault: Any) -> None:
    before = vault.backend.get(b"core/keyring")
    await vault.barrier.keyring.rotate()
    after = vault.backend.get(b"core/keyring")
    vault.backend.apply([(b"core/keyring", before)])
    vault.barrier.seal()
    vault.barrier.unseal(ROOT)
    vault.backend.apply([(b"core/keyring", after)])
    vault.barrier.keys.reload()
    assert vault.barrier.keyring.status().term == 2


class StandbyLog:
    """Another node's view of the log, which accepts writes only once that node is active."""

    def __init__(self, log: Any) -> None:
        self.is_active = False
        self._log = log

    def admit(self) -> None:
        if not self.is_active:
            raise NotActive("standby")

    def submit(self, operations: Any) -> WriteFuture:
        return self._log.submit(operations)


@pytest.fixture
def standby_log(vault: Any) -> StandbyLog:
    return StandbyLog(vault.log)


@pytest.fixture
def standby(vault: Any, standby_log: StandbyLog) -> Barrier:
    """Return another node's unsealed barrier over the same store."""
    barrier = Barrier(vault.backend, standby_log)
    barrier.unseal(ROOT)
    return barrier


async def test_standby_follows_rotations_and_rekeys_in_a_log_of_format_1(vault: Any, standby: Barrier) -> None:
    await vault.barrier.keyring.rotate()
    await vault.rekey_in_format_1(OTHER_ROOT)
    await vault.barrier.keyring.rotate()
    await vault.rekey_in_format_1(ROOT[::-1])
    await vault.put("k", b"v")
    with pytest.raises(KeyTermUnknown):
        standby.view("").get("k")
    standby.keys.refresh()
    assert standby.view("").get("k") == b"v"
    assert standby.keys.is_root_key(ROOT[::-1])
    assert standby.keyring.status().term == 5


async def test_standby_follows_rekeys_with_root_keys_imported_in_advance(vault: Any, standby: Barrier) -> None:
    for root_key in (OTHER_ROOT, ROOT[::-1]):
        standby.keys.import_root_key(vault.barrier.keys.export_root_key(root_key))
        await vault.barrier.keyring.rekey(root_key)
    assert standby.keys.is_root_key(ROOT)
    await vault.put("k", b"v")
    standby.keys.refresh()
    assert standby.keys.is_root_key(ROOT[::-1])
    assert standby.view("").get("k") == b"v"


async def test_standby_without_the_new_root_key_raises_not_active_until_it_imports_the_key(
    vault: Any, standby: Barrier, standby_log: StandbyLog
) -> None:
    await vault.put("old", b"v")
    await vault.barrier.keyring.rotate()
    for root_key in (OTHER_ROOT, ROOT[::-1]):
        await vault.barrier.keyring.rekey(root_key)
        await vault.put("new", b"v")
        with pytest.raises(RootKeyInvalid):
            standby.keys.refresh()
    assert standby.view("").get("old") == b"v"
    with pytest.raises(NotActive):
        standby.view("").get("new")
    standby_log.is_active = True
    for attempt in (standby.keyring.rotate, lambda: standby.keyring.rekey(OTHER_ROOT)):
        with pytest.raises(NotActive):
            await attempt()
    for operation in (standby.view("").transaction, standby.keys.root_key, standby.keys.export_root_key):
        with pytest.raises(NotActive):
            operation()
    assert not await standby.keyring.maintain()
    standby.keys.import_root_key(vault.barrier.keys.export_root_key())
    assert standby.view("").get("new") == b"v"
    assert standby.keys.is_root_key(ROOT[::-1])
    assert not standby.keys._candidates._keys


async def test_root_key_export_of_another_cluster_is_rejected(vault: Any, create_vault: Any) -> None:
    other = await create_vault()
    with pytest.raises(RootKeyInvalid):
        vault.barrier.keys.import_root_key(other.barrier.keys.export_root_key(OTHER_ROOT))
    with pytest.raises(RootKeyInvalid):
        vault.barrier.keys.import_root_key(b"nonsense")


async def test_refresh_reloads_only_if_the_keyring_changed(vault: Any, standby: Barrier, monkeypatch) -> None:
    monkeypatch.setattr(standby.keys, "reload", None)
    await vault.put("k", b"v")
    standby.keys.refresh()
    standby.seal()
    standby.keys.refresh()


async def test_refresh_raises_if_the_successor_root_key_is_missing_or_corrupt(vault: Any, standby: Barrier) -> None:
    await vault.rekey_in_format_1(OTHER_ROOT)
    vault.backend.apply([(b"core/keyring/root-key", None)])
    with pytest.raises(RootKeyInvalid):
        standby.keys.refresh()
    await vault.rekey_in_format_1(OTHER_ROOT)
    changed = bytearray(vault.backend.get(b"core/keyring/root-key"))
    changed[20] ^= 1  # in the part encrypted under term 1, the only term that the standby has
    vault.backend.apply([(b"core/keyring/root-key", bytes(changed))])
    with pytest.raises(RootKeyInvalid):
        standby.keys.refresh()


async def test_refresh_picks_up_encryption_counts_of_another_node(vault: Any, standby: Barrier) -> None:
    for number in range(5):
        await vault.put(f"k{number}", b"v")
    await vault.barrier.keyring.persist_counts()
    standby.keys.refresh()
    assert standby.keyring.status().encryptions == 5


async def test_keyring_is_reloaded_if_a_replacement_store_has_a_different_key_for_the_same_term(vault: Any) -> None:
    await vault.put("a/k", b"1")
    fork = vault.records()
    await vault.barrier.keyring.rotate()
    await vault.put("a/k", b"2")
    first = vault.records()
    vault.replace_records(fork)
    vault.barrier.on_store_replaced()
    vault.log.machine.reload()
    await vault.barrier.keyring.rotate()
    await vault.put("a/k", b"3")
    encryption_count = vault.barrier.keyring.status().encryptions
    vault.replace_records(first)
    vault.barrier.on_store_replaced()
    assert vault.barrier.view("a/").get("k") == b"2"
    assert vault.barrier.keyring.status().term == 2
    # Term 1 has the same key in every store, so its encryption count is preserved.
    assert vault.barrier.keys.ciphers_by_term[1].encryptions >= encryption_count


async def test_store_replacement_raises_if_the_root_key_does_not_match(vault: Any) -> None:
    await vault.put("a/k", b"1")
    old = vault.records()
    await vault.barrier.keyring.rekey(OTHER_ROOT)
    vault.replace_records(old)
    with pytest.raises(RootKeyInvalid):
        vault.barrier.on_store_replaced()
    vault.barrier.seal()
    vault.barrier.on_store_replaced()
    vault.barrier.unseal(ROOT)
    assert vault.barrier.view("a/").get("k") == b"1"


async def test_old_keys_decrypt_nothing_after_a_store_with_another_root_key_is_installed(vault: Any) -> None:
    await vault.put("k", b"1")
    old = vault.records()
    await vault.barrier.keyring.rekey(OTHER_ROOT)
    vault.replace_records(old)
    with pytest.raises(RootKeyInvalid):
        vault.barrier.on_store_replaced()
    with pytest.raises(NotActive):
        vault.barrier.root_view.get("k")
