"""The checks that authorize the use of the root key."""

import pytest

from strongroom_node.core.ceremonies.root_key_store import JOIN_KEY_PATH, ROOT_KEY_PATH
from strongroom_storage.seal.errors import UnwrapFailed


async def test_unseal_key_of_a_forged_root_key_record_does_not_authenticate(unsealed):
    """Write access to the storage is enough to plant the record, and must not be enough to generate a root token."""
    key_store = unsealed.seal_manager.key_store
    await key_store.barrier.put_plain(await key_store.build_root_records(b"r" * 32, b"u" * 32))
    with pytest.raises(UnwrapFailed, match="root key does not match"):
        await key_store.authenticate(b"u" * 32)


async def test_wrapped_root_key_and_join_key_are_not_interchangeable(unsealed_static):
    """Their purposes have the same length."""
    key_store = unsealed_static.seal_manager.key_store
    with pytest.raises(UnwrapFailed, match="a different purpose"):
        await key_store.unwrap_join_key(key_store.barrier.get_plain(ROOT_KEY_PATH))
    with pytest.raises(UnwrapFailed, match="a different purpose"):
        await key_store.unwrap_snapshot_key("static", key_store.barrier.get_plain(JOIN_KEY_PATH))


async def test_shamir_node_cannot_unwrap_the_key_of_a_snapshot_with_another_seal_type(unsealed):
    with pytest.raises(UnwrapFailed, match="is sealed with"):
        await unsealed.seal_manager.key_store.unwrap_snapshot_key("static", b"")
