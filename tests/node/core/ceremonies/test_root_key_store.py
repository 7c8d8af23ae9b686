"""The checks that authorize the use of the root key."""

import pytest

from strongroom_node.core.ceremonies.key_records import build_shamir_records
from strongroom_node.core.ceremonies.stored_keys import JOIN_KEY_PATH, ROOT_KEY_PATH, SEAL_CONFIG_PATH
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_storage.entry import BODY_OFFSET, FLAGS_BARRIER, FLAGS_OFFSET
from strongroom_storage.seal.errors import UnwrapFailed


async def test_unseal_key_of_a_forged_root_key_record_does_not_authenticate(unsealed):
    """Write access to the storage is enough to plant the record, and must not be enough to generate a root token."""
    key_store = unsealed.seal_manager.key_store
    await key_store.barrier.put_plain(await build_shamir_records(b"r" * 32, b"u" * 32, key_store.read_share_config()))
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


def read_seal_records(harness):
    """Return the records of a harness that a snapshot of it would have."""
    return {key: harness.store.barrier.backend.get(key) for key in harness.seal_manager.key_store.seal_record_keys}


async def test_snapshot_with_another_seal_type_is_restorable_only_if_it_can_be_migrated(unsealed, unsealed_static):
    shamir = unsealed.seal_manager.key_store
    static = unsealed_static.seal_manager.key_store
    for key_store in (shamir, static):
        assert await key_store.require_restorable(read_seal_records(unsealed).get) is None
    with pytest.raises(BadRequest, match="configure that seal first"):
        await shamir.require_restorable(read_seal_records(unsealed_static).get)
    shamir.old_seal = static.seal
    for key_store in (shamir, static):
        assert static.barrier.keys.is_root_key(
            await key_store.require_restorable(read_seal_records(unsealed_static).get)
        )


@pytest.mark.parametrize("path", [SEAL_CONFIG_PATH, ROOT_KEY_PATH])
@pytest.mark.parametrize("is_missing", [True, False], ids=["missing", "encrypted"])
async def test_snapshot_without_a_plaintext_seal_record_is_not_restorable(unsealed, path, is_missing):
    records = read_seal_records(unsealed)
    record = records.pop(path.encode())
    if not is_missing:
        records[path.encode()] = record[:FLAGS_OFFSET] + bytes([FLAGS_BARRIER]) + record[BODY_OFFSET:]
    with pytest.raises(BadRequest, match="no valid seal configuration"):
        await unsealed.seal_manager.key_store.require_restorable(records.get)


async def test_no_key_is_stored_if_the_seal_decrypts_to_another_plaintext(unsealed_static, monkeypatch):
    seal_type = type(unsealed_static.seal)
    wrap = seal_type.wrap
    monkeypatch.setattr(seal_type, "wrap", lambda seal, payload: wrap(seal, payload[:-1] + bytes([payload[-1] ^ 1])))
    before = read_seal_records(unsealed_static)
    started = await unsealed_static.request("PUT", "rekey/init", {"secret_shares": 1, "secret_threshold": 1})
    first, last = ({"key": key, "nonce": started["nonce"]} for key in unsealed_static.keys[:2])
    await unsealed_static.request("PUT", "rekey/update", first)
    with pytest.raises(RequestError, match="did not return the original plaintext"):
        await unsealed_static.request("PUT", "rekey/update", last)
    assert read_seal_records(unsealed_static) == before
