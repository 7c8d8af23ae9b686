"""The stored records that protect the root key, and the checks that authorize its use.

Key hierarchy: key shares -> seal key -> root key -> keyring -> data. With auto-unseal, the shares combine to a recovery
key instead. It decrypts nothing, but is required to replace keys or generate a root token.

The *verifier* is a stored HMAC of the recovery key. It lets a node check that key without calling the seal.
"""

import asyncio
import hmac
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Final, TypeVar

from strongroom_cluster.network.join import derive_join_key
from strongroom_node.core.ceremonies.recovery_verifier import build_verifier, is_verifier_current
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.seals.shamir import ShamirSeal
from strongroom_storage import codec
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.entry import BODY_OFFSET, FLAGS_OFFSET, FLAGS_PLAIN
from strongroom_storage.errors import CodecInvalid, StoreCorrupt
from strongroom_storage.seal.errors import SealConfigInvalid, SealUnavailable, UnwrapFailed
from strongroom_storage.seal.protocol import Seal
from strongroom_storage.seal.shares import KEY_BYTES, ShareConfig

T = TypeVar("T")

SEAL_CONFIG_PATH: Final = "core/seal-config"
ROOT_KEY_PATH: Final = "core/hsm/barrier-unseal-keys"
RECOVERY_CONFIG_PATH: Final = "core/recovery-config"
RECOVERY_KEY_PATH: Final = "core/recovery-key"
RECOVERY_VERIFIER_PATH: Final = "core/recovery-key-verifier"
JOIN_KEY_PATH: Final = "core/hsm/join-key"
"""The key that a joining node must prove it holds. Its wrapped form is public (`network/join.py`)."""

# A key's purpose is wrapped together with it. Otherwise an attacker with write access to the disk could swap the
# wrapped recovery key and the wrapped root key.
_ROOT_PURPOSE: Final = b"root\x00"
_RECOVERY_PURPOSE: Final = b"recovery\x00"
_JOIN_PURPOSE: Final = b"join\x00"
_PROBE_PURPOSE: Final = b"probe\x00"
NO_KEY_SHARES: Final = ShareConfig(0, 0)
"""The share count and threshold when no key shares exist, as in a cluster initialized without recovery keys."""


@dataclass(frozen=True, slots=True)
class NodeInfo:
    """The node details in the seal status. The cluster's name and ID are known only while unsealed.

    `is_removed` means that the node was removed from its cluster, so no key can unseal it. `is_on_hold` means that
    the cluster was migrated from Vault and is not activated yet, so it changes no external system.
    """

    version: str
    build_date: str
    storage_type: str
    cluster_name: str = ""
    cluster_id: str = ""
    is_removed: bool = False
    is_on_hold: bool = False


class RootKeyStore:
    """The barrier, its seal, and the lock that a ceremony (init, unseal, rekey, ...) holds while it changes them."""

    def __init__(
        self,
        barrier: Barrier,
        seal: Seal,
        old_seal: Seal | None = None,
        entropy: Callable[[int], bytes] = random_bytes,
    ) -> None:
        """Use `seal` as the configured seal. `old_seal` is the seal being migrated from, if still configured."""
        self.barrier = barrier
        self.seal = seal
        self.old_seal = old_seal
        self.entropy = entropy
        self._root_key_blob_of_old_seal: bytes | None = None
        """A stored root key that is known to be wrapped by `old_seal`."""
        self._lock = asyncio.Lock()
        self._step_tasks: set[asyncio.Future[Any]] = set()

    async def run_exclusive(self, step: Callable[[], Awaitable[T]]) -> T:
        """Run one ceremony step under the lock and to completion, even if the caller is canceled.

        Otherwise a rekey could stop after its commit but before it updates the root key in memory. The next keyring
        rotation would then use the old root key, and the rekey would be lost.
        """
        task = asyncio.ensure_future(self._run_locked(step))
        self._step_tasks.add(task)
        task.add_done_callback(self._discard_step_task)
        return await asyncio.shield(task)

    @property
    def is_initialized(self) -> bool:
        """Return whether the cluster has keys."""
        return self.barrier.keyring.is_initialized

    @property
    def active_seal(self) -> Seal:
        """Return the seal that wrapped the stored keys: the configured seal, or the old seal during a migration."""
        return self._select_active_seal() or self.seal

    async def resolve_active_seal(self) -> Seal:
        """Return `active_seal`, first testing the configured seal if the stored seal type is ambiguous.

        The type is ambiguous in a migration between two seals of the same type. Raises SealUnavailable, SealRefused or
        StoreCorrupt.
        """
        if self.old_seal is not None and self._read_seal_type() == self.seal.kind == self.old_seal.kind:
            wrapped_root = self.barrier.get_plain(ROOT_KEY_PATH)
            try:
                await self._unwrap_record(ROOT_KEY_PATH, _ROOT_PURPOSE, self.seal)
            except UnwrapFailed:
                self._root_key_blob_of_old_seal = wrapped_root  # valid until the stored root key changes
        return self.active_seal

    def read_share_config(self) -> ShareConfig:
        """Return the share count and threshold of the unseal keys or, with auto-unseal, of the recovery keys."""
        return self._read_share_config(RECOVERY_CONFIG_PATH if self.active_seal.stores_keys else SEAL_CONFIG_PATH)

    def check_seal_type(self) -> None:
        """Raise SealConfigInvalid if the store's seal type matches no configured seal."""
        if self._select_active_seal() is None:
            stored_type = self._read_seal_type()
            raise SealConfigInvalid(
                f'this store is sealed with "{stored_type}" but the configured seal is "{self.seal.kind}":'
                f' to migrate, keep the stanza seal "{stored_type}" and add disabled = "true" to it'
            )

    def generate_key(self) -> bytes:
        """Generate a 32-byte key."""
        return self.entropy(KEY_BYTES)

    async def initialize(self, root_key: bytes, combined_key: bytes, share_config: ShareConfig) -> None:
        """Store the first keyring and the seal's records in one commit. The shares combine to `combined_key`."""
        if self.seal.stores_keys:
            records = await self.build_root_records(root_key, None)
            records[SEAL_CONFIG_PATH] = self.encode_share_config(ShareConfig(1, 1), self.seal.kind)
            if share_config != NO_KEY_SHARES:
                records |= await self.build_recovery_records(self.seal, combined_key, share_config, root_key)
        else:
            records = await self.build_root_records(root_key, combined_key)
            records[SEAL_CONFIG_PATH] = self.encode_share_config(share_config, self.seal.kind)
        await self.barrier.keyring.initialize(root_key, records)

    async def build_root_records(self, root_key: bytes, unseal_key: bytes | None) -> dict[str, bytes]:
        """Build the records of `root_key` and of the join key derived from it. Only a Shamir seal uses `unseal_key`."""
        return await _wrap_root_and_join_keys(_apply_unseal_key(self.seal, unseal_key), root_key)

    async def build_recovery_records(
        self, seal: Seal, recovery_key: bytes, share_config: ShareConfig, root_key: bytes
    ) -> dict[str, bytes]:
        """Build the records of the recovery key: the key wrapped by `seal`, its share counts, and its verifier."""
        blob = await _wrap_and_verify(seal, _RECOVERY_PURPOSE + recovery_key)
        return {
            RECOVERY_KEY_PATH: blob,
            RECOVERY_CONFIG_PATH: self.encode_share_config(share_config, "shamir"),
            RECOVERY_VERIFIER_PATH: build_verifier(root_key, blob, recovery_key),
        }

    async def build_seal_records(self, seal: Seal, root_key: bytes, combined_key: bytes) -> dict[str, bytes | None]:
        """Build every record that switches the store to another seal; None deletes one. Raises SealError.

        Key holders keep their shares: `combined_key`, which the shares combine to, becomes the recovery key of an
        auto-unseal seal or the unseal key of a Shamir seal.
        """
        share_config = self.read_share_config()
        records: dict[str, bytes | None] = {
            **await _wrap_root_and_join_keys(_apply_unseal_key(seal, combined_key), root_key)
        }
        if seal.stores_keys:
            records[SEAL_CONFIG_PATH] = self.encode_share_config(ShareConfig(1, 1), seal.kind)
            return records | await self.build_recovery_records(seal, combined_key, share_config, root_key)
        records[SEAL_CONFIG_PATH] = self.encode_share_config(share_config, seal.kind)
        return records | dict.fromkeys((RECOVERY_KEY_PATH, RECOVERY_CONFIG_PATH, RECOVERY_VERIFIER_PATH))

    async def rebuild_recovery_verifier(self, root_key: bytes, blob: bytes | None = None) -> dict[str, bytes]:
        """Build the verifier record of a wrapped recovery key, by default the stored one. Calls the seal.

        Returns no record if there is no recovery key.
        """
        blob = blob or self.barrier.get_plain(RECOVERY_KEY_PATH)
        if blob is None:
            return {}
        return {
            RECOVERY_VERIFIER_PATH: build_verifier(
                root_key, blob, await _unwrap_key(blob, _RECOVERY_PURPOSE, self.seal)
            )
        }

    async def is_wrapped_by(self, seal: Seal) -> bool:
        """Return whether the current key of `seal` wrapped the stored root key. Raises SealError if unreachable."""
        blob = self.barrier.get_plain(ROOT_KEY_PATH)
        if blob is None or self._read_seal_type() != seal.kind:
            return False
        try:
            if seal.stores_keys:
                await _unwrap_key(blob, _ROOT_PURPOSE, seal)
            return seal.is_current(blob)
        except UnwrapFailed:
            return False

    def use_seal(self, seal: Seal) -> None:
        """Replace the configured seal by one that has wrapped the stored keys."""
        self.seal, self.old_seal, self._root_key_blob_of_old_seal = seal, None, None

    def encode_share_config(self, share_config: ShareConfig, kind: str) -> bytes:
        """Encode the share count and threshold. Tampering gains nothing: too few shares yield a wrong key."""
        return codec.pack({"type": kind, "shares": share_config.shares, "threshold": share_config.threshold})

    async def unwrap_root_key(self, unseal_key: bytes | None = None) -> bytes:
        """Unwrap the root key with `active_seal`. Raises UnwrapFailed, SealUnavailable, SealRefused or StoreCorrupt."""
        return await self._unwrap_record(ROOT_KEY_PATH, _ROOT_PURPOSE, _apply_unseal_key(self.active_seal, unseal_key))

    async def unwrap_join_key(self, blob: bytes, unseal_key: bytes | None = None) -> SecretBytes:
        """Unwrap the join key of a cluster that uses the same seal. Raises UnwrapFailed or SealUnavailable."""
        return SecretBytes(await _unwrap_key(blob, _JOIN_PURPOSE, _apply_unseal_key(self.seal, unseal_key)))

    def build_join_seal_info(self) -> tuple[str, ShareConfig, bytes]:
        """Return the seal type, the share count and threshold, and the wrapped join key, for a joining node."""
        blob = self.barrier.get_plain(JOIN_KEY_PATH)
        if blob is None:
            raise StoreCorrupt(f"{JOIN_KEY_PATH} is missing: rekey, or restore a snapshot")
        return self.active_seal.kind, self.read_share_config(), blob

    @property
    def seal_record_keys(self) -> tuple[bytes, ...]:
        """Return the storage keys of the seal configuration and the wrapped root key."""
        return (SEAL_CONFIG_PATH.encode(), ROOT_KEY_PATH.encode())

    async def require_restorable(self, get_record: Callable[[bytes], bytes | None]) -> bytes | None:
        """Raise BadRequest if a snapshot's seal records, read with `get_record`, show that this seal cannot unseal it.

        Restoring a snapshot that no node can unseal would destroy the cluster. Return the snapshot's root key, or None
        under a Shamir seal. Raises Unavailable if the seal is unreachable.
        """
        config, wrapped_root = (get_record(path.encode()) for path in (SEAL_CONFIG_PATH, ROOT_KEY_PATH))
        if any(record is None or record[FLAGS_OFFSET] != FLAGS_PLAIN for record in (config, wrapped_root)):
            raise BadRequest("the snapshot has no valid seal configuration, so the restored data could not be unsealed")
        seal_type = _decode_config(config).get("type") if config is not None else None
        if seal_type != self.seal.kind:
            raise BadRequest(
                f'the snapshot is sealed with "{str(seal_type)[:64]}", but this node is configured with'
                f' "{self.seal.kind}": configure that seal first'
            )
        if self.seal.stores_keys and wrapped_root is not None:
            try:
                return await _unwrap_key(wrapped_root[BODY_OFFSET:], _ROOT_PURPOSE, self.seal)
            except UnwrapFailed as error:
                raise BadRequest(f"this node's seal cannot unwrap the snapshot's root key: {error}") from error
            except SealUnavailable as error:
                raise Unavailable(f"the seal is unreachable, and nothing was changed: {error}") from error
        return None

    async def unwrap_snapshot_key(self, seal_type: str, wrapped: bytes) -> bytes:
        """Return the root key of a snapshot. Raises UnwrapFailed, SealUnavailable or SealRefused.

        A node does not retain a Shamir seal's unseal key, so under that seal this returns the current root key.
        """
        self.barrier.require_unsealed()
        if seal_type != self.seal.kind:
            raise UnwrapFailed(f'the snapshot is sealed with "{seal_type}", but this node uses "{self.seal.kind}"')
        return (
            await _unwrap_key(wrapped, _ROOT_PURPOSE, self.seal)
            if self.seal.stores_keys
            else self.barrier.keys.root_key()
        )

    async def authenticate(self, key: bytes) -> None:
        """Raise UnwrapFailed unless `key`, combined from shares, is the unseal key or the recovery key in use."""
        if not self.active_seal.stores_keys:
            try:
                root_key = await self.unwrap_root_key(key)
            except UnwrapFailed as error:
                raise UnwrapFailed(f"failed to decrypt keys from storage: {error}") from error
            if not self.barrier.keys.is_root_key(root_key):
                raise UnwrapFailed("the root key does not match")
            return
        await self.check_recovery_key(key)

    async def authenticate_with_verifier(self, key: bytes) -> None:
        """Authenticate like `authenticate`, but without the seal if the recovery key has a current verifier."""
        blob = self.barrier.get_plain(RECOVERY_KEY_PATH)
        verifier = self._read_current_verifier()
        if blob is None or verifier is None:
            await self.authenticate(key)
        elif not hmac.compare_digest(verifier, build_verifier(self.barrier.keys.root_key(), blob, key)):
            raise UnwrapFailed("recovery key does not match submitted values")

    async def check_recovery_key(self, key: bytes) -> None:
        """Raise UnwrapFailed unless `key` is the recovery key."""
        if self.barrier.get_plain(RECOVERY_KEY_PATH) is None:
            raise UnwrapFailed("no recovery key found")
        stored_key = await self._unwrap_record(RECOVERY_KEY_PATH, _RECOVERY_PURPOSE, self.active_seal)
        if not hmac.compare_digest(stored_key, key):
            raise UnwrapFailed("recovery key does not match submitted values")

    async def build_rewrapped_records(self) -> dict[str, bytes]:
        """Build the records that rewrap the stored keys with the seal's current key, and renew a stale verifier.

        Returns no records if everything is current, or a migration is pending.
        """
        if self.active_seal is not self.seal:
            return {}
        records = {}
        for path in (ROOT_KEY_PATH, RECOVERY_KEY_PATH, JOIN_KEY_PATH):
            blob = self.barrier.get_plain(path)
            if blob is not None and not self.seal.is_current(blob):
                with await self.seal.unwrap(blob) as plaintext:
                    records[path] = await _wrap_and_verify(self.seal, plaintext.reveal())
        if RECOVERY_KEY_PATH in records or self._read_current_verifier() is None:
            records |= await self.rebuild_recovery_verifier(
                self.barrier.keys.root_key(), records.get(RECOVERY_KEY_PATH)
            )
        return records

    def _read_current_verifier(self) -> bytes | None:
        blob, verifier = (self.barrier.get_plain(path) for path in (RECOVERY_KEY_PATH, RECOVERY_VERIFIER_PATH))
        if blob is None or verifier is None or not is_verifier_current(verifier, self.barrier.keys.root_key(), blob):
            return None
        return verifier

    async def _run_locked(self, step: Callable[[], Awaitable[T]]) -> T:
        async with self._lock:
            return await step()

    def _discard_step_task(self, step: asyncio.Future[Any]) -> None:
        self._step_tasks.discard(step)
        if not step.cancelled():
            step.exception()  # mark as retrieved: the caller has seen it, or was canceled

    def _read_seal_type(self) -> object:
        """Return the seal type recorded in the store, or the configured type before init."""
        return self._read_config(SEAL_CONFIG_PATH).get("type", self.seal.kind)

    def _select_active_seal(self) -> Seal | None:
        """Return the seal that wrapped the stored keys, or None if it is not configured. Shamir needs no stanza."""
        stored_type = self._read_seal_type()
        old_seal = self.old_seal
        if (
            old_seal is not None
            and old_seal.kind == stored_type
            and (stored_type != self.seal.kind or self._is_wrapped_by_old_seal())
        ):
            return old_seal
        if stored_type == self.seal.kind:
            return self.seal
        return ShamirSeal() if stored_type == ShamirSeal.kind else None

    def _is_wrapped_by_old_seal(self) -> bool:
        return (
            self._root_key_blob_of_old_seal is not None
            and self._root_key_blob_of_old_seal == self.barrier.get_plain(ROOT_KEY_PATH)
        )

    async def _unwrap_record(self, path: str, purpose: bytes, seal: Seal) -> bytes:
        blob = self.barrier.get_plain(path)
        if blob is None:
            raise StoreCorrupt(f"{path} is missing: restore a snapshot")
        return await _unwrap_key(blob, purpose, seal)

    def _read_share_config(self, path: str) -> ShareConfig:
        config = self._read_config(path)
        if not config:
            return NO_KEY_SHARES
        shares = config.get("shares")
        threshold = config.get("threshold")
        if not isinstance(shares, int) or not isinstance(threshold, int):
            raise StoreCorrupt(f"{path} is not readable: restore a snapshot")
        return ShareConfig(shares, threshold)

    def _read_config(self, path: str) -> dict[str, object]:
        record = self.barrier.get_plain(path)
        if record is None:
            return {}
        try:
            config = codec.unpack(record)
        except CodecInvalid as error:
            raise StoreCorrupt(f"{path} is not readable: restore a snapshot") from error
        return config if isinstance(config, dict) else {}


async def wrap_probe(seal: Seal) -> bytes:
    """Return a probe for `check_probe`: a random test key, wrapped and verified by the seal. Raises SealError."""
    return await _wrap_and_verify(seal, _PROBE_PURPOSE + random_bytes(KEY_BYTES)) if seal.stores_keys else b""


async def check_probe(seal: Seal, probe: bytes) -> None:
    """Raise SealError unless `seal` unwraps a probe. A Shamir seal has no key of its own to check."""
    if seal.stores_keys:
        await _unwrap_key(probe, _PROBE_PURPOSE, seal)


async def _wrap_root_and_join_keys(seal: Seal, root_key: bytes) -> dict[str, bytes]:
    """Wrap the root key and the join key derived from it, and return both records by path."""
    return {
        ROOT_KEY_PATH: await _wrap_and_verify(seal, _ROOT_PURPOSE + root_key),
        JOIN_KEY_PATH: await _wrap_and_verify(seal, _JOIN_PURPOSE + derive_join_key(root_key).reveal()),
    }


def _decode_config(record: bytes) -> dict[str, object]:
    try:
        config = codec.unpack(record[BODY_OFFSET:])
    except CodecInvalid:
        return {}
    return config if isinstance(config, dict) else {}


async def _unwrap_key(blob: bytes, purpose: bytes, seal: Seal) -> bytes:
    """Unwrap a key and verify its purpose. Raises UnwrapFailed or SealUnavailable."""
    with await seal.unwrap(blob) as plaintext:
        payload = plaintext.reveal()
    if not payload.startswith(purpose) or len(payload) != len(purpose) + KEY_BYTES:
        raise UnwrapFailed("the key was wrapped for a different purpose")
    return payload[len(purpose) :]


def _apply_unseal_key(seal: Seal, unseal_key: bytes | None) -> Seal:
    """Return a Shamir seal with its unseal key set, or any other seal unchanged."""
    return seal.with_key(unseal_key) if isinstance(seal, ShamirSeal) and unseal_key is not None else seal


async def _wrap_and_verify(seal: Seal, payload: bytes) -> bytes:
    """Wrap `payload` with the seal, and verify that the result unwraps.

    A KMS may permit encryption but not decryption. That would otherwise show only at the next start, when the key is
    already lost. Raises UnwrapFailed, SealUnavailable or SealRefused.
    """
    blob = await seal.wrap(payload)
    with await seal.unwrap(blob) as plaintext:
        if not hmac.compare_digest(plaintext.reveal(), payload):
            raise UnwrapFailed("the seal's decryption did not return the original plaintext")
    return blob
