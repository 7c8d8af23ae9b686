"""The write fence of a secondary site."""

from typing import Any

import pytest

from strongroom_storage.errors import WriteFenced


async def test_transaction_is_rejected_if_any_key_is_outside_the_prefixes_that_the_write_fence_allows(
    vault: Any,
) -> None:
    vault.barrier.fence.prefixes = (b"local/",)
    await vault.put("local/a", b"1")
    before = vault.records()

    async def write_both() -> None:
        with vault.barrier.root_view.transaction() as tx:
            tx.put("local/b", b"2")
            tx.put("shared/b", b"2")
        await tx.commit()

    with pytest.raises(WriteFenced):
        await write_both()
    assert vault.records() == before


@pytest.mark.parametrize(
    ("prefixes", "key"), [((), "local/a"), ((b"local/",), "localx/a"), ((b"local/",), "x/local/a")]
)
async def test_write_fence_rejects_transactions_and_writes_outside_its_allowed_prefixes(
    vault: Any, prefixes, key
) -> None:
    vault.barrier.fence.prefixes = prefixes
    with pytest.raises(WriteFenced):
        vault.barrier.view(key.removesuffix("a")).transaction()
    with pytest.raises(WriteFenced):
        vault.barrier.submit({key.encode(): None})


async def test_fence_rejects_plaintext_records_and_keyring_changes_outside_its_prefixes(vault: Any) -> None:
    barrier = vault.barrier
    before = vault.records()
    for prefixes, attempt in (
        ((b"core/hsm/",), lambda: barrier.put_plain({"core/hsm/a": b"", "core/seal-config": b""})),
        ((), barrier.keyring.rotate),
        ((b"core/keyring",), barrier.keyring.rotate),
        ((b"core/keyring",), lambda: barrier.keyring.set_rotation(barrier.keyring.rotation)),
        ((b"core/keyring",), lambda: barrier.keyring.rekey(bytes(32), encrypted_records={"shared/a": b""})),
        ((b"core/keyring/",), lambda: barrier.keyring.rekey(bytes(32))),
    ):
        barrier.fence.prefixes = prefixes
        with pytest.raises(WriteFenced):
            await attempt()
    assert vault.records() == before


async def test_rekey_adds_no_key_term_while_writes_are_fenced(vault: Any) -> None:
    vault.barrier.fence.prefixes = (b"core/keyring",)
    await vault.barrier.keyring.rekey(bytes(32))
    assert vault.barrier.keyring.status().term == 1


async def test_keyring_is_adopted_only_while_writes_are_fenced_and_only_if_it_has_every_key_in_use(vault: Any) -> None:
    barrier = vault.barrier
    first = barrier.keys.keyring
    await barrier.keyring.rotate()
    extended = barrier.keys.keyring.with_new_term(bytes(32), vault.now)
    assert not await barrier.keyring.adopt(extended)
    barrier.fence.prefixes = (b"core/keyring",)
    assert not await barrier.keyring.adopt(first)
    assert not await barrier.keyring.adopt(first.with_new_term(bytes(32), vault.now))
    assert await barrier.keyring.adopt(extended)
    assert barrier.keyring.status().term == 3
