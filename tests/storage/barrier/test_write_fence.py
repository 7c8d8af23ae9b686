"""The write fence of a secondary site."""

from typing import Any

import pytest

from strongroom_storage.errors import WriteFenced


async def test_transaction_is_rejected_if_any_of_its_keys_is_outside_the_fence(vault: Any) -> None:
    vault.barrier.fence.prefixes = (b"local/",)
    await vault.put("local/a", b"1")
    before = vault.records()

    async def write_both() -> None:
        with vault.barrier.whole.transaction() as tx:
            tx.put("local/b", b"2")
            tx.put("shared/b", b"2")
        await tx.commit()

    with pytest.raises(WriteFenced):
        await write_both()
    assert vault.records() == before
