"""The keys in memory: how a standby, or a node whose store was replaced, follows the stored keyring."""

from typing import Any

import pytest

from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import KeyTermUnknown, NotActive, RootKeyInvalid
from strongroom_storage.write_future import WriteFuture

ROOT = bytes(range(32))
OTHER_ROOT = bytes(range(1, 33))


async def test_reload_takes_up_a_keyring_from_elsewhere(vault: Any) -> None:
    before = vault.backend.get(b"core/keyring")
    await vault.barrier.keyring.rotate()
    after = vault.backend.get(b"core/keyring")
    vault.backend.apply([(b"core/keyring", before)])
    vault.barrier.seal()
    vault.barrier.unseal(ROOT)
    vault.backend.apply([(b"core/keyring", after)])
    vault.barrier.keys.reload()
    assert vault.barrier.keyring.status().term == 2


class OwnLog:
    """The log as another node has it: it writes once it is active."""

    def __init__(self, log: Any) -> None:
        self.is_active = False
        self._log = log

    def admit(self) -> None:
        if not self.is_active:
            raise NotActive("standby")

    def submit(self, operations: Any) -> WriteFuture:
        return self._log.submit(operations)


@pytest.fixture
def own_log(vault: Any) -> OwnLog:
    return OwnLog(vault.log)


@pytest.fixture
def standby(vault: Any, own_log: OwnLog) -> Barrier:
    """Another node's barrier over the same store, unsealed."""
    made = Barrier(vault.backend, own_log)
    made.unseal(ROOT)
    return made


async def test_a_standby_of_the_first_release_follows_rotations_and_rekeys(vault: Any, standby: Barrier) -> None:
    vault.has_older_nodes = True
    await vault.barrier.keyring.rotate()
    await vault.barrier.keyring.rekey(OTHER_ROOT)
    await vault.barrier.keyring.rotate()
    await vault.barrier.keyring.rekey(ROOT[::-1])
    await vault.put("k", b"v")
    with pytest.raises(KeyTermUnknown):
        standby.view("").get("k")
    standby.keys.refresh()
    assert standby.view("").get("k") == b"v"
    assert standby.keys.is_root_key(ROOT[::-1])
    assert standby.keyring.status().term == 5


async def test_a_standby_follows_with_what_it_was_handed_before(vault: Any, standby: Barrier) -> None:
    for root_key in (OTHER_ROOT, ROOT[::-1]):
        standby.keys.import_root_key(vault.barrier.keys.export_root_key(root_key))
        await vault.barrier.keyring.rekey(root_key)
    assert standby.keys.is_root_key(ROOT)
    await vault.put("k", b"v")
    standby.keys.refresh()
    assert standby.keys.is_root_key(ROOT[::-1])
    assert standby.view("").get("k") == b"v"


async def test_a_standby_that_was_not_handed_the_root_key_leaves_new_records_to_others(
    vault: Any, standby: Barrier, own_log: OwnLog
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
    own_log.is_active = True
    for attempt in (standby.keyring.rotate, lambda: standby.keyring.rekey(OTHER_ROOT)):
        with pytest.raises(NotActive):
            await attempt()
    for refused in (standby.view("").transaction, standby.keys.root_key, standby.keys.export_root_key):
        with pytest.raises(NotActive):
            refused()
    assert not await standby.keyring.maintain()
    standby.keys.import_root_key(vault.barrier.keys.export_root_key())
    assert standby.view("").get("new") == b"v"
    assert standby.keys.is_root_key(ROOT[::-1])
    assert not standby.keys._heirs._keys


async def test_a_member_of_another_history_hands_over_nothing(vault: Any, make_vault: Any) -> None:
    other = await make_vault()
    with pytest.raises(RootKeyInvalid):
        vault.barrier.keys.import_root_key(other.barrier.keys.export_root_key(OTHER_ROOT))
    with pytest.raises(RootKeyInvalid):
        vault.barrier.keys.import_root_key(b"nonsense")


async def test_refresh_looks_only_if_the_keys_changed(vault: Any, standby: Barrier, monkeypatch) -> None:
    monkeypatch.setattr(standby.keys, "reload", None)
    await vault.put("k", b"v")
    standby.keys.refresh()
    standby.seal()
    standby.keys.refresh()


async def test_a_standby_that_cannot_follow_says_so(vault: Any, standby: Barrier) -> None:
    vault.has_older_nodes = True
    await vault.barrier.keyring.rekey(OTHER_ROOT)
    vault.backend.apply([(b"core/keyring/root-key", None)])
    with pytest.raises(RootKeyInvalid):
        standby.keys.refresh()
    await vault.barrier.keyring.rekey(OTHER_ROOT)
    changed = bytearray(vault.backend.get(b"core/keyring/root-key"))
    changed[20] ^= 1  # of what is sealed under the first term, the only one that the standby has
    vault.backend.apply([(b"core/keyring/root-key", bytes(changed))])
    with pytest.raises(RootKeyInvalid):
        standby.keys.refresh()


async def test_counts_of_another_node_are_taken_up(vault: Any, standby: Barrier) -> None:
    for number in range(5):
        await vault.put(f"k{number}", b"v")
    await vault.barrier.keyring.persist_counts()
    standby.keys.refresh()
    assert standby.keyring.status().encryptions == 5


async def test_a_replaced_store_may_have_another_key_in_a_term(vault: Any) -> None:
    await vault.put("a/k", b"1")
    fork = vault.records()
    await vault.barrier.keyring.rotate()
    await vault.put("a/k", b"2")
    first = vault.records()
    vault.put_back(fork)
    vault.barrier.on_store_replaced()
    vault.log.machine.reload()
    await vault.barrier.keyring.rotate()
    await vault.put("a/k", b"3")
    sealed = vault.barrier.keyring.status().encryptions
    vault.put_back(first)
    vault.barrier.on_store_replaced()
    assert vault.barrier.view("a/").get("k") == b"2"
    assert vault.barrier.keyring.status().term == 2
    # Term 1 is the same key in all of them: what it has sealed stays counted.
    assert vault.barrier.keys.by_term[1].sealed >= sealed


async def test_a_store_that_the_root_key_does_not_open_is_told(vault: Any) -> None:
    await vault.put("a/k", b"1")
    old = vault.records()
    await vault.barrier.keyring.rekey(OTHER_ROOT)
    vault.put_back(old)
    with pytest.raises(RootKeyInvalid):
        vault.barrier.on_store_replaced()
    vault.barrier.seal()
    vault.barrier.on_store_replaced()
    vault.barrier.unseal(ROOT)
    assert vault.barrier.view("a/").get("k") == b"1"
