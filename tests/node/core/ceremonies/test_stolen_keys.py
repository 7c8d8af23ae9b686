"""What the holder of a seal's key, of former recovery keys, or of a KMS can decrypt."""

import pytest
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import forge_share
from support.samples.seal_sets import combine_seals, run_rekey, run_seal_change

from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.entry import BODY_OFFSET, KEYRING_KEY
from strongroom_storage.errors import StorageError
from strongroom_storage.seal.errors import UnwrapFailed
from strongroom_storage.seal.shares import combine_shares


class RecordingKMS(FakeKMS):
    def __init__(self):
        super().__init__()
        self.received = []

    async def encrypt(self, data_key):
        self.received.append(bytes(data_key))
        return await super().encrypt(data_key)


def copy_keys(node):
    return StoredKeys.from_backend(node.store.backend.get)


def decrypt_keyring(node, root_key):
    return Keyring.decrypt(root_key, KEYRING_KEY, node.store.backend.get(KEYRING_KEY)[BODY_OFFSET:])


@pytest.mark.guarantee(label="G15")
async def test_removed_seal_decrypts_no_state_from_after_a_rekey(start_node):
    stolen = FakeKMS("stolen")
    other = FakeKMS("other")
    node = await start_node(combine_seals(stolen, other))
    root_key = await copy_keys(node).unwrap_with_seal(combine_seals(stolen))
    await run_seal_change(node, combine_seals(other))
    assert decrypt_keyring(node, root_key)  # the removal alone is not enough
    await run_rekey(node)
    with pytest.raises(UnwrapFailed):
        await copy_keys(node).unwrap_with_seal(combine_seals(stolen))
    with pytest.raises(StorageError):
        decrypt_keyring(node, root_key)


@pytest.mark.guarantee(label="G16")
async def test_replaced_recovery_keys_decrypt_no_state_from_after_a_rekey(start_node):
    node = await start_node(FakeKMS().seal(), recovery_unseal=True)
    stolen = combine_shares([bytes.fromhex(key) for key in node.keys[:2]], 2)
    root_key = await copy_keys(node).unwrap_with_shares(stolen)
    assert decrypt_keyring(node, root_key)
    node.keys = (await run_rekey(node, "rekey-recovery-key"))["keys"]
    await run_rekey(node)
    with pytest.raises(UnwrapFailed):
        await copy_keys(node).unwrap_with_shares(stolen)
    with pytest.raises(StorageError):
        decrypt_keyring(node, root_key)


@pytest.mark.guarantee(label="G14")
async def test_kms_that_records_its_input_gets_neither_the_root_key_nor_the_recovery_key(start_node):
    kms = RecordingKMS()
    node = await start_node(kms.seal())
    stored = copy_keys(node)
    keys = [await stored.unwrap_with_seal(kms.seal()), await stored.unwrap_recovery_key(kms.seal())]
    assert kms.received
    assert [key for key in keys if key in b"".join(kms.received)] == []


@pytest.mark.guarantee(label="G13")
async def test_rekey_with_one_share_and_a_forged_one_changes_no_key(start_node):
    node = await start_node(FakeKMS().seal())
    before = copy_keys(node).export()
    node.keys = [node.keys[0], forge_share(node.keys[0])]
    for path in ("rekey", "rekey-recovery-key"):
        with pytest.raises(BadRequest, match="verification failed"):
            await run_rekey(node, path)
        await node.request("DELETE", f"{path}/init")
    assert copy_keys(node).export() == before
