"""The keys of a handback: the snapshot's root key, and the key that the operators' shares combine to."""

import asyncio
from functools import cache

from strongroom_node.backup.snapshots.verifier import translate_seal_errors
from strongroom_node.core.ceremonies import recovery_key
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.stored_keys import NO_KEY_SHARES, StoredKeys
from strongroom_node.handback.errors import HandbackFailed
from strongroom_node.recovery.verification.checks import StoredRootKey
from strongroom_node.recovery.verification.offline import (
    ShareReader,
    collect_shares,
    unwrap_root_key,
    unwrap_with_recovery_keys,
)
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.seal.protocol import Seal


class SnapshotKeys:
    """Obtains both keys, and prompts for each share only once. Methods raise HandbackFailed or VerificationFailed."""

    def __init__(
        self, seals: tuple[Seal, Seal | None] | None, read_share: ShareReader, *, use_recovery_keys: bool
    ) -> None:
        self._seals = seals
        self._read_share = cache(read_share)
        self._use_recovery_keys = use_recovery_keys

    def unwrap_root_key(self, stored_key: StoredRootKey) -> bytes:
        """Return the root key as `snapshot verify` obtains it."""
        if StoredKeys(stored_key.barrier.get_plain).share_config == NO_KEY_SHARES:
            raise HandbackFailed(
                "the cluster has no recovery keys, which would unseal the result: "
                "create some with operator rekey -target=recovery, and save a new snapshot"
            )
        if self._use_recovery_keys:
            return unwrap_with_recovery_keys(self._read_share, stored_key)
        return unwrap_root_key(self._seals, self._read_share, stored_key)

    def read_combined_key(self, barrier: Barrier) -> bytes:
        """Return the unseal key or the recovery key of an unsealed snapshot."""
        stored = StoredKeys(barrier.get_plain)
        public_key = stored.read_recovery_public_key(barrier.keys.root_key())
        if self._seals is not None and not stored.is_shamir and public_key is None:
            with translate_seal_errors(stored.seal_type):
                return asyncio.run(_unwrap_recovery_key(RootKeyStore(barrier, *self._seals)))
        key = collect_shares(self._read_share, stored.share_config.threshold)
        # Without a public key, these shares have decrypted the root key. Unchecked ones would lock everyone out.
        if public_key is not None and recovery_key.derive_public_key(key) != public_key.key:
            raise HandbackFailed("these are not the snapshot's recovery keys")
        return key


async def _unwrap_recovery_key(key_store: RootKeyStore) -> bytes:
    await key_store.resolve_active_seal()
    return await key_store.stored.unwrap_recovery_key(key_store.active_seal)
