"""The shared test suite that every seal type must pass.

A kind of seal runs it by naming a subclass `Test...` and giving its fixtures:

- `seal`: one that works,
- `stranger`: one of the same kind with another key,
- `away`: one whose service cannot be reached, or None where the seal has no external service,
- `rotate`: an awaitable that makes the key rotate and returns the seal to go on with, or None for a kind without
  rotation.
"""

import pytest

from strongroom_cluster.store import open_store
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.stored_keys import ROOT_KEY_PATH
from strongroom_storage.seal.errors import SealError, SealUnavailable, UnwrapFailed

KEY = bytes(range(100, 132))


class SealSuite:
    async def test_unwrap_returns_the_wrapped_key(self, seal):
        blob = await seal.wrap(KEY)
        assert KEY not in blob
        assert (await seal.unwrap(blob)).reveal() == KEY
        assert seal.is_current(blob)
        assert (await seal.health()).is_healthy

    async def test_wrapping_a_key_twice_produces_different_blobs(self, seal):
        assert await seal.wrap(KEY) != await seal.wrap(KEY)

    async def test_a_blob_with_a_flipped_byte_is_rejected(self, seal):
        blob = bytearray(await seal.wrap(KEY))
        for position in (0, 3, 4, 6, len(blob) // 2, len(blob) - 20, len(blob) - 1):
            blob[position] ^= 1
            with pytest.raises(SealError) as refused:
                await seal.unwrap(bytes(blob))
            assert not isinstance(refused.value, SealUnavailable)  # waiting would not help
            blob[position] ^= 1
        assert (await seal.unwrap(bytes(blob))).reveal() == KEY

    async def test_a_malformed_blob_is_rejected(self, seal):
        for junk in (b"", b"SRK\x01", b"SRK\x02", b"SRK\x02\x00\x00\x04junkjunk", b"junk" * 20):
            with pytest.raises(UnwrapFailed):
                await seal.unwrap(junk)

    async def test_a_blob_wrapped_by_another_key_is_rejected(self, seal, stranger):
        with pytest.raises(UnwrapFailed):
            await seal.unwrap(await stranger.wrap(KEY))

    async def test_a_recovery_key_is_not_accepted_as_a_root_key(self, seal):
        store = open_store(None)
        await store.start()
        key_store = RootKeyStore(store.barrier, seal)
        await store.barrier.put_plain({ROOT_KEY_PATH: await seal.wrap(b"recovery\x00" + KEY)})
        with pytest.raises(UnwrapFailed, match="for a different purpose"):
            await key_store.unwrap_root_key()
        await store.barrier.put_plain({ROOT_KEY_PATH: await seal.wrap(b"root\x00" + KEY)})
        assert await key_store.unwrap_root_key() == KEY
        await store.close()

    async def test_an_unreachable_seal_raises_seal_unavailable(self, seal, away):
        if away is None:
            return
        with pytest.raises(SealUnavailable):
            await away.wrap(KEY)
        with pytest.raises(SealUnavailable):
            await away.unwrap(await seal.wrap(KEY))
        if away.stores_keys:
            health = await away.health()
            assert not health.is_healthy
            assert health.reason

    async def test_after_a_rotation_old_blobs_unwrap_and_are_not_current(self, seal, rotate):
        before = await seal.wrap(KEY)
        assert seal.is_current(before)
        if rotate is None:
            return
        seal = await rotate()
        assert (await seal.health()).is_healthy
        assert not seal.is_current(before)
        assert (await seal.unwrap(before)).reveal() == KEY
        after = await seal.wrap(KEY)
        assert seal.is_current(after)
        assert (await seal.unwrap(after)).reveal() == KEY

    async def test_repr_and_str_of_a_seal_contain_no_secret(self, seal):
        blob = await seal.wrap(KEY)
        for text in (repr(seal), str(seal)):
            assert KEY.hex() not in text
            assert blob.hex() not in text
