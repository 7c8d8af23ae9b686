"""The barrier: sealing, writes in flight, plaintext records, and records that were modified on disk."""

import asyncio
from typing import Any

import pytest

from strongroom_storage import codec
from strongroom_storage.errors import (
    BarrierInitialized,
    BarrierSealed,
    BarrierUninitialized,
    CommitUnknown,
    FrameInvalid,
    KeyInvalid,
    KeyTermExhausted,
    KeyTermUnknown,
    LogBusy,
    NotActive,
    RootKeyInvalid,
)

ROOT = bytes(range(32))
OTHER_ROOT = bytes(range(1, 33))


async def test_barrier_is_initialized_once_and_unseals_only_with_its_root_key(sealed: Any) -> None:
    barrier = sealed.barrier
    assert barrier.is_sealed
    assert not barrier.keyring.is_initialized
    with pytest.raises(BarrierUninitialized):
        barrier.unseal(ROOT)
    await barrier.keyring.initialize(ROOT, {"core/seal-config": b"shares"})
    assert barrier.keyring.is_initialized
    assert barrier.is_sealed
    assert barrier.get_plain("core/seal-config") == b"shares"
    with pytest.raises(BarrierInitialized):
        await barrier.keyring.initialize(ROOT)
    for wrong_key in (OTHER_ROOT, b"", ROOT[:16]):
        with pytest.raises(RootKeyInvalid):
            barrier.unseal(wrong_key)
    barrier.unseal(ROOT)
    barrier.unseal(ROOT)
    assert not barrier.is_sealed
    with pytest.raises(RootKeyInvalid):
        barrier.unseal(OTHER_ROOT)


async def test_sealed_barrier_rejects_every_operation(vault: Any) -> None:
    view = vault.barrier.view("a/")
    await vault.put("a/k", b"v")
    assert view.get_cached("k", bytes) == b"v"
    vault.barrier.seal()
    for attempt in (
        lambda: view.get("k"),
        lambda: view.get("absent"),
        lambda: view.get_modify_index("k"),
        lambda: view.get_cached("k", bytes),
        lambda: view.get_cached("absent", bytes),
        view.list_page,
        view.walk,
        view.transaction,
        vault.barrier.keyring.status,
        vault.barrier.keys.root_key,
        lambda: vault.barrier.keys.is_root_key(ROOT),
    ):
        with pytest.raises(BarrierSealed):
            attempt()
    for attempt in (vault.barrier.keyring.rotate, lambda: vault.barrier.keyring.rekey(OTHER_ROOT)):
        with pytest.raises(BarrierSealed):
            await attempt()
    assert not await vault.barrier.keyring.maintain()
    vault.barrier.unseal(ROOT)
    assert view.get("k") == b"v"


async def test_transaction_open_during_seal_writes_nothing(vault: Any) -> None:
    view = vault.barrier.view("a/")
    with pytest.raises(BarrierSealed), view.transaction() as tx:  # noqa: PT012  -- the block is what is tested
        tx.put("k", b"v")
        vault.barrier.seal()
    vault.barrier.unseal(ROOT)
    assert view.get("k") is None


async def test_write_with_an_exhausted_key_term_is_rejected_before_it_is_submitted_to_the_log(vault: Any) -> None:
    vault.barrier.keys.ciphers_by_term[1].encryptions = 1 << 32
    before = vault.log.machine.applied_index
    with pytest.raises(KeyTermExhausted), vault.barrier.view("").transaction() as tx:
        tx.put("k", b"v")
    assert vault.log.machine.applied_index == before
    assert not vault.barrier.in_flight.values


@pytest.mark.guarantee(label="G1")
async def test_backend_stores_only_ciphertext(vault: Any) -> None:
    await vault.put("k", b"plaintext-secret")
    assert all(b"plaintext-secret" not in record for record in vault.backend._records.values())
    assert all(ROOT not in record for record in vault.backend._records.values())


@pytest.mark.guarantee(label="G21")
async def test_record_moved_to_another_key_does_not_decrypt(vault: Any) -> None:
    await vault.put("a/k", b"v")
    vault.backend.apply([(b"b/k", vault.backend.get(b"a/k"))])
    with pytest.raises(FrameInvalid):
        vault.barrier.view("b/").get("k")


async def test_plaintext_record_is_rejected_where_ciphertext_is_expected(vault: Any) -> None:
    index = bytes(8)
    vault.backend.apply([(b"a/forged", index + b"\x01" + codec.pack({"policies": ["root"]})), (b"a/cut", index[:5])])
    view = vault.barrier.view("a/")
    for path in ("forged", "cut"):
        with pytest.raises(FrameInvalid):
            view.get(path)
    with pytest.raises(FrameInvalid):
        view.get_cached("forged", codec.unpack)


async def test_encrypted_record_is_rejected_where_plaintext_is_expected(vault: Any) -> None:
    await vault.put("a/k", b"v")
    vault.backend.apply([(b"core/seal-config", vault.backend.get(b"a/k"))])
    with pytest.raises(FrameInvalid):
        vault.barrier.get_plain("core/seal-config")


async def test_plaintext_and_encrypted_storage_paths_are_each_rejected_by_the_api_of_the_other(vault: Any) -> None:
    barrier = vault.barrier
    for path in ("core/keyring", "core/seal-config", "core/hsm/x", "core/recovery-key"):
        with pytest.raises(KeyInvalid), barrier.view("").transaction() as tx:
            tx.put(path, b"v")
    for path in ("core/keyring", "core/mounts/x", "logical/x"):
        with pytest.raises(KeyInvalid):
            await barrier.put_plain({path: b"v"})
        with pytest.raises(KeyInvalid):
            barrier.get_plain(path)
    await barrier.put_plain({"core/hsm/a": b"1", "core/hsm/b": b"2"})
    await barrier.put_plain({"core/hsm/a": None})
    assert (barrier.get_plain("core/hsm/a"), barrier.get_plain("core/hsm/b")) == (None, b"2")


async def test_record_with_unknown_key_term_raises_key_term_unknown(vault: Any) -> None:
    await vault.put("k", b"v")
    record = bytearray(vault.backend.get(b"k"))
    record[12] = 9
    vault.backend.apply([(b"k", bytes(record))])
    with pytest.raises(KeyTermUnknown):
        vault.barrier.view("").get("k")


async def test_unseal_rejects_a_keyring_record_with_wrong_flags(vault: Any) -> None:
    vault.barrier.seal()
    record = bytearray(vault.backend.get(b"core/keyring"))
    record[8] = 1
    vault.backend.apply([(b"core/keyring", bytes(record))])
    with pytest.raises(FrameInvalid):
        vault.barrier.unseal(ROOT)


async def test_standby_rejects_writes(vault: Any) -> None:
    vault.log.is_active = False
    with pytest.raises(NotActive):
        vault.barrier.view("").transaction()
    with pytest.raises(NotActive):
        await vault.barrier.keyring.rotate()
    with pytest.raises(NotActive):
        await vault.barrier.put_plain({"core/hsm/a": b""})
    assert not await vault.barrier.keyring.maintain()


async def test_transactions_wait_for_writes_that_were_in_flight_during_seal(vault: Any) -> None:
    """Sealing discards the overlay of writes in flight, so a new transaction could not see them until they are applied."""
    vault.log.is_held = True
    view = vault.barrier.view("")
    with view.transaction() as tx:
        tx.put("k", b"1")
    vault.barrier.seal()
    assert not vault.barrier.in_flight.values
    vault.barrier.unseal(ROOT)
    with pytest.raises(LogBusy):
        view.transaction()
    vault.log.release()
    await tx.commit()
    await asyncio.sleep(0)
    with view.transaction() as next_tx:
        assert next_tx.get("k") == b"1"


async def test_store_replacement_invalidates_cached_records(vault: Any) -> None:
    view = vault.barrier.view("a/")
    await vault.put("a/k", b"first")
    before = vault.records()
    await vault.put("a/k", b"second")
    assert view.get_cached("k", bytes) == b"second"
    index = view.get_modify_index("k")
    # The same index with different content, as in a snapshot of a diverged history.
    stored = before[b"a/k"]
    vault.replace_records({**before, b"a/k": index.to_bytes(8, "big") + stored[8:]})
    vault.barrier.on_store_replaced()
    assert view.get_modify_index("k") == index
    assert view.get_cached("k", bytes) == b"first"
    assert view.get("k") == b"first"


async def test_writes_in_flight_are_not_visible_after_the_store_is_replaced(vault: Any) -> None:
    await vault.put("a/k", b"1")
    old = vault.records()
    vault.log.is_held = True
    with vault.barrier.view("a/").transaction() as tx:
        tx.put("k", b"2")
    vault.replace_records(old)
    vault.barrier.on_store_replaced()
    with vault.barrier.view("a/").transaction() as later_tx:
        assert later_tx.get("k") == b"1"
    vault.log.fail()
    with pytest.raises(CommitUnknown):
        await tx.commit()


async def test_transactions_wait_for_the_last_write_that_was_in_flight_during_seal(vault: Any) -> None:
    vault.log.is_held = True
    first = vault.barrier.submit({b"a": b"1"})
    vault.barrier.submit({b"b": b"2"})
    vault.barrier.seal()
    vault.barrier.unseal(ROOT)
    vault.log.release(1)
    await first
    await asyncio.sleep(0)
    with pytest.raises(LogBusy):
        vault.barrier.root_view.transaction()


async def test_storage_format_is_readable_only_if_no_node_is_older_and_every_format_check_passes(vault: Any) -> None:
    vault.barrier.add_format_check(lambda number: number <= 3)
    vault.barrier.add_format_check(lambda number: number <= 2)
    assert [vault.barrier.is_format_readable(number) for number in (2, 3)] == [True, False]
    vault.has_older_nodes = True
    assert not vault.barrier.is_format_readable(2)


async def test_seal_wipes_the_root_key_the_term_keys_and_pending_root_keys(vault: Any) -> None:
    keys = vault.barrier.keys
    keys.add_root_key_candidate(OTHER_ROOT)
    secrets = [keys._root_key, keys.keyring.active.key, *keys._candidates._keys]
    vault.barrier.seal()
    assert [len(secret) for secret in secrets] == [0, 0, 0]
    assert (keys.ciphers_by_term, keys.ciphers_by_prefix, keys.encrypt_record) == ({}, {}, None)


async def test_is_root_key_rejects_a_truncated_extended_or_modified_key(vault: Any) -> None:
    assert not any(vault.barrier.keys.is_root_key(key) for key in (b"", ROOT[:-1], ROOT + b"x", ROOT[:-1] + b"x"))
