"""The stored records that protect the root key, and the checks that authorize its use.

Key hierarchy: key shares -> seal key -> root key -> keyring -> data. With auto-unseal, the shares combine to a recovery
key instead. It is required to replace keys or generate a root token, and decrypts nothing without `recovery_unseal`.

The *verifier* is a stored HMAC of the recovery key. It lets a node check that key without calling the seal.
"""

import asyncio
import hmac
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any

from strongroom_node.core.ceremonies import key_records, recovery_key, rewrap
from strongroom_node.core.ceremonies.key_records import KeyRecords
from strongroom_node.core.ceremonies.recovery_verifier import build_verifier, is_verifier_current
from strongroom_node.core.ceremonies.stored_keys import (
    JOIN_KEY_PATH,
    JOIN_PURPOSE,
    KEY_RECORD_PATHS,
    RECOVERY_KEY_PATH,
    RECOVERY_PUBLIC_KEY_PATH,
    RECOVERY_PURPOSE,
    RECOVERY_VERIFIER_PATH,
    ROOT_KEY_PATH,
    ROOT_PURPOSE,
    StoredKeys,
    parse_copies,
    unwrap_copies,
    unwrap_key,
)
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.seals.deferred import require_initialized_seal
from strongroom_node.seals.seal_set import NamedSeal, SealSet, list_members, read_copies, unwrap_any_copy
from strongroom_node.seals.shamir import ShamirSeal
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.errors import StoreCorrupt
from strongroom_storage.seal.copies import COPIES_MAX, SealCopy
from strongroom_storage.seal.errors import CeremonyRejected, SealConfigInvalid, SealError, UnwrapFailed
from strongroom_storage.seal.protocol import Seal
from strongroom_storage.seal.shares import KEY_BYTES, ShareConfig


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
        """Use `seal`, which may be a `SealSet`. `old_seal` is the seal being migrated from, if still configured."""
        self.barrier = barrier
        self.stored = StoredKeys(barrier.get_plain)
        self.seal = seal
        self.old_seal = old_seal
        self.entropy = entropy
        self._root_key_blob_of_old_seal: bytes | None = None
        """A stored root key that is known to be wrapped by `old_seal`."""
        self._lock = asyncio.Lock()
        self._step_tasks: set[asyncio.Future[Any]] = set()

    async def run_exclusive[T](self, step: Callable[[], Awaitable[T]]) -> T:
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
        if self.old_seal is not None and self._matches_type(self.seal) and self._matches_type(self.old_seal):
            wrapped_root = self.barrier.get_plain(ROOT_KEY_PATH)
            try:
                await self.stored.unwrap_with_seal(self.seal)
            except UnwrapFailed:
                self._root_key_blob_of_old_seal = wrapped_root  # valid until the stored root key changes
        return self.active_seal

    def read_share_config(self) -> ShareConfig:
        """Return the share count and threshold of the unseal keys or, with auto-unseal, of the recovery keys."""
        return self.stored.share_config

    def check_seal_type(self) -> None:
        """Raise SealConfigInvalid if the store's seal type matches no configured seal."""
        if self._select_active_seal() is not None:
            return
        stored_type = self.stored.list_copies()[0].kind if self.stored.is_multiseal else self.stored.seal_type
        raise SealConfigInvalid(
            f'this store is sealed with "{stored_type}" but the configured seal is "{self.seal.kind}":'
            f' to migrate, keep the stanza seal "{stored_type}" and add disabled = "true" to it'
        )

    def check_configuration(self) -> None:
        """Raise SealConfigInvalid at startup if neither a configured seal nor the recovery keys could ever unseal."""
        if not self.stored.has_recovery_unseal:
            require_initialized_seal(self.seal)
        self.check_seal_type()

    def generate_key(self) -> bytes:
        """Generate a 32-byte key."""
        return self.entropy(KEY_BYTES)

    async def initialize(
        self, root_key: bytes, combined_key: bytes, share_config: ShareConfig, *, recovery_unseal: bool = False
    ) -> None:
        """Store the first keyring and the seals' records in one commit. The shares combine to `combined_key`."""
        records = await self._build_records(self.seal, root_key, combined_key, share_config, can_unseal=recovery_unseal)
        await self.barrier.keyring.initialize(root_key, {path: body for path, body in records.items() if body})

    async def build_seal_records(
        self, seal: Seal, root_key: bytes, combined_key: bytes, skip_seals: Collection[str] = ()
    ) -> KeyRecords:
        """Build every record that switches the store to other seals. Raises SealError.

        Key holders keep their shares: `combined_key`, which the shares combine to, becomes the recovery key of an
        auto-unseal seal or the unseal key of a Shamir seal. The seals in `skip_seals` keep their stored copies.
        """
        public_key = self.stored.read_recovery_public_key(root_key)
        return await self._build_records(
            seal,
            root_key,
            combined_key,
            self.read_share_config(),
            can_unseal=public_key is not None and public_key.can_unseal,
            kept_copies=self.select_skipped_copies(skip_seals),
        )

    def select_skipped_copies(self, skip_seals: Collection[str]) -> list[SealCopy]:
        """Return the stored copies that `skip_seals` names. Raises CeremonyRejected for an unknown name."""
        if not skip_seals:
            return []
        if not self.stored.is_multiseal:
            raise CeremonyRejected("skip_seals applies only to a cluster that has several seals")
        copies = {copy.name: copy for copy in self.stored.list_trusted_copies(self.barrier.keys.root_key())}
        if unknown_names := set(skip_seals) - copies.keys():
            raise CeremonyRejected(f"skip_seals: {min(unknown_names)[:64]!r} is not one of: {', '.join(copies)}")
        return [copy for name, copy in copies.items() if name in skip_seals]

    async def build_recovery_records(
        self, new_key: bytes, share_config: ShareConfig, *, can_unseal: bool = False
    ) -> KeyRecords:
        """Build the records that replace the recovery key. Raises SealError."""
        only_seal = None if can_unseal or self.stored.is_multiseal else (await self._find_only_seal()).seal
        root_key = self.barrier.keys.root_key()
        return await key_records.build_recovery_records(
            only_seal, new_key, share_config, root_key, can_unseal=can_unseal
        )

    async def check_rekey(self, skip_seals: Collection[str]) -> None:
        """Raise SealError if one of several seals is neither skipped nor able to wrap a new root key."""
        self.select_skipped_copies(skip_seals)
        if self.stored.is_multiseal:
            copies = self.stored.list_trusted_copies(self.barrier.keys.root_key())
            await rewrap.check_listed_seals(self.seal, copies, skip_seals)

    async def build_rotation_records(self, new_root_key: bytes, skip_seals: Collection[str] = ()) -> KeyRecords:
        """Build the records that replace the root key under auto-unseal. Raises SealError."""
        stored = self.stored
        root_key = self.barrier.keys.root_key()
        if stored.is_multiseal:
            copies = await rewrap.rotate_copies(
                self.seal, stored.list_trusted_copies(root_key), new_root_key, skip_seals
            )
        else:
            copies = [await key_records.wrap_copy(await self._find_only_seal(), new_root_key)]
        records = key_records.encode_root_records(copies, new_root_key)
        if (public_key := stored.read_recovery_public_key(root_key)) is not None:
            records[RECOVERY_PUBLIC_KEY_PATH] = recovery_key.encode_record(public_key, new_root_key)
        return records | await self._rebuild_verifier(new_root_key, stored.get(RECOVERY_KEY_PATH))

    async def probe_copy(self, member: NamedSeal) -> bytes:
        """Return the stored copy that one seal unwraps, or no bytes if that seal is stale. Raises SealError."""
        copies = self.stored.list_copies()
        if (copy := member.find_copy(copies)) is not None and copy.is_stale:
            await unwrap_key(copy.pin, JOIN_PURPOSE, member.seal)
            return b""

        async def unwrap(seal: Seal, blob: bytes) -> bytes:
            await unwrap_key(blob, ROOT_PURPOSE, seal)
            return blob

        return await unwrap_any_copy(SealSet([member]), copies, unwrap)

    async def is_wrapped_by(self, seal: Seal) -> bool:
        """Return whether the current key of each configured seal wrapped the root key. Raises SealError if unreachable.

        A seal that the store lists may be stale or unreachable, as long as another one works.
        """
        blob = self.barrier.get_plain(ROOT_KEY_PATH)
        if blob is None or not self._matches_type(seal):
            return False
        if not seal.stores_keys:
            return seal.is_current(blob)
        members = list_members(seal)
        blobs, errors = await key_records.call_each_seal(members, self.probe_copy)
        if any(isinstance(error, UnwrapFailed) for error in errors.values()):
            return False
        for member in members:
            if member.name in errors and not (any(blobs.values()) and member.find_copy(self.stored.list_copies())):
                raise errors[member.name]
        return any(blobs.values()) and all(
            member.seal.is_current(blobs[member.name]) for member in members if blobs.get(member.name)
        )

    def use_seal(self, seal: Seal) -> None:
        """Replace the configured seal by one that has wrapped the stored keys."""
        self.seal, self.old_seal, self._root_key_blob_of_old_seal = seal, None, None

    async def unwrap_root_key(self, unseal_key: bytes | None = None) -> bytes:
        """Unwrap the root key with `active_seal`. Raises UnwrapFailed, SealUnavailable, SealRefused or StoreCorrupt."""
        return await self.stored.unwrap_with_seal(_apply_unseal_key(self.active_seal, unseal_key))

    async def unwrap_join_key(self, blob: bytes, unseal_key: bytes | None = None) -> SecretBytes:
        """Unwrap the join key of a cluster that has a seal in common with this node. Raises SealError."""
        seal = _apply_unseal_key(self.seal, unseal_key)
        return SecretBytes(await unwrap_copies(seal, read_copies(seal, blob), JOIN_PURPOSE))

    def build_join_seal_info(self) -> tuple[str, ShareConfig, bytes]:
        """Return the seal type, the share count and threshold, and the wrapped join key, for a joining node."""
        blob = self.barrier.get_plain(JOIN_KEY_PATH)
        if blob is None:
            raise StoreCorrupt(f"{JOIN_KEY_PATH} is missing: rekey, or restore a snapshot")
        return self.stored.seal_type, self.read_share_config(), blob

    @property
    def seal_record_keys(self) -> tuple[bytes, ...]:
        """Return the storage keys of the seal configuration and the wrapped keys."""
        return tuple(path.encode() for path in KEY_RECORD_PATHS)

    @property
    def has_auto_unseal(self) -> bool:
        """Return whether the configured seal unseals without key shares."""
        return self.seal.stores_keys

    async def require_restorable(
        self, get_record: Callable[[bytes], bytes | None], *, is_forced: bool = False
    ) -> bytes | None:
        """Raise BadRequest if a snapshot's seal records, read with `get_record`, show that no seal here can unseal it.

        Restoring a snapshot that no node can unseal would destroy the cluster. A forced restore may rely on the
        snapshot's recovery keys instead. A Shamir seal and a disabled seal will do, because `unseal -migrate` accepts
        them. Return the snapshot's root key, or None if key shares must unseal it. Raises Unavailable
        if the seal is unreachable.
        """
        snapshot = StoredKeys.from_backend(get_record)
        try:
            snapshot.list_copies()
            is_valid = bool(snapshot.seal_type)
        except StoreCorrupt:
            is_valid = False
        if not is_valid:
            raise BadRequest("the snapshot has no valid seal configuration, so the restored data could not be unsealed")
        accepts_recovery_keys = snapshot.has_recovery_unseal and self.seal.stores_keys
        if snapshot.is_shamir or (is_forced and accepts_recovery_keys):
            return None
        problem = (
            f'the snapshot is sealed with "{snapshot.seal_type}", but this node is configured with'
            f' "{self.seal.kind}": configure that seal first'
        )
        for seal in (self.seal, self.old_seal):
            if seal is not None and snapshot.matches_type(seal):
                try:
                    return await snapshot.unwrap_with_seal(seal)
                except UnwrapFailed as error:
                    problem = f"this node's seal cannot unwrap the snapshot's root key: {error}"
                except SealError as error:
                    raise Unavailable(f"the seal is unreachable, and nothing was changed: {error}") from error
        hint = "; after a forced restore, the snapshot's recovery keys can unseal it" if accepts_recovery_keys else ""
        raise BadRequest(problem + hint)

    async def unwrap_snapshot_key(self, seal_type: str, wrapped: bytes) -> bytes:
        """Return the root key of a snapshot. Raises UnwrapFailed, SealUnavailable or SealRefused.

        A node does not retain a Shamir seal's unseal key, so under that seal this returns the current root key.
        """
        self.barrier.require_unsealed()
        copies = parse_copies(seal_type, wrapped)
        if not any(member.select_copies(copies) for member in list_members(self.seal)):
            raise UnwrapFailed(f'the snapshot is sealed with "{seal_type}", but this node uses "{self.seal.kind}"')
        if not self.seal.stores_keys:
            return self.barrier.keys.root_key()
        return await unwrap_copies(self.seal, copies, ROOT_PURPOSE)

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
            raise UnwrapFailed(recovery_key.MISMATCH_MESSAGE)

    async def check_recovery_key(self, key: bytes) -> None:
        """Raise UnwrapFailed unless `key` is the recovery key."""
        if (record := self.stored.get(RECOVERY_PUBLIC_KEY_PATH)) is not None:
            root_key = await self.unwrap_root_key() if self.barrier.is_sealed else self.barrier.keys.root_key()
            stored_key = recovery_key.decrypt_public_key(record, root_key).key
            key = recovery_key.derive_public_key(key)
        elif self.stored.get(RECOVERY_KEY_PATH) is not None:
            stored_key = await self.stored.unwrap_recovery_key(self.active_seal)
        else:
            raise UnwrapFailed("no recovery key found")
        if not hmac.compare_digest(stored_key, key):
            raise UnwrapFailed(recovery_key.MISMATCH_MESSAGE)

    async def build_rewrapped_records(self) -> KeyRecords:
        """Build the records that rewrap the stored keys with each seal's current key, and renew a stale verifier.

        Returns no records if everything is current, or a migration is pending.
        """
        if self.active_seal is not self.seal or not self._matches_type(self.seal):
            return {}
        root_key = self.barrier.keys.root_key()
        if self.stored.is_multiseal:
            return await rewrap.refresh_copies(self.seal, self.stored.list_trusted_copies(root_key), root_key)
        seal = (await self._find_only_seal()).seal if len(list_members(self.seal)) > 1 else self.seal
        records: KeyRecords = {}
        for path in (ROOT_KEY_PATH, RECOVERY_KEY_PATH, JOIN_KEY_PATH):
            blob = self.barrier.get_plain(path)
            if blob is not None and not seal.is_current(blob):
                with await seal.unwrap(blob) as plaintext:
                    records[path] = await key_records.wrap_and_verify(seal, plaintext.reveal())
        if RECOVERY_KEY_PATH in records or self._read_current_verifier() is None:
            blob = records.get(RECOVERY_KEY_PATH) or self.barrier.get_plain(RECOVERY_KEY_PATH)
            records |= await self._rebuild_verifier(root_key, blob)
        return records

    async def _build_records(
        self,
        seal: Seal,
        root_key: bytes,
        combined_key: bytes,
        share_config: ShareConfig,
        *,
        can_unseal: bool,
        kept_copies: Sequence[SealCopy] = (),
    ) -> KeyRecords:
        members = self.select_wrapping_seals(seal, kept_copies)
        if not seal.stores_keys:
            return await key_records.build_shamir_records(root_key, combined_key, share_config)
        copies = await key_records.call_all_seals(members, lambda member: key_records.wrap_copy(member, root_key))
        copies += kept_copies
        only_seal = members[0].seal if len(copies) == 1 else None
        return key_records.encode_root_records(copies, root_key) | await key_records.build_recovery_records(
            only_seal, combined_key, share_config, root_key, can_unseal=can_unseal
        )

    def select_wrapping_seals(self, seal: Seal, kept_copies: Sequence[SealCopy]) -> list[NamedSeal]:
        """Return the configured seals that wrap the keys beside the kept copies. Raises CeremonyRejected."""
        kept_names = {copy.name for copy in kept_copies}
        members = [member for member in list_members(seal) if member.name not in kept_names]
        if not members or (kept_copies and not seal.stores_keys):
            raise CeremonyRejected("skip_seals must leave at least one configured auto-unseal seal")
        if len(members) + len(kept_copies) > COPIES_MAX:
            raise CeremonyRejected(f"a cluster can have at most {COPIES_MAX} seals")
        return members

    async def _find_only_seal(self) -> NamedSeal:
        """Return the configured seal that unwraps the root key of a store with one seal. Raises SealError.

        Any other stanza has not been approved by the key holders, and must not get a key. The record has no MAC, so
        only its content shows that a holder of the root key wrote it.
        """
        members = list_members(self.seal)

        async def identify(seal: Seal, blob: bytes) -> NamedSeal:
            if not self.barrier.keys.is_root_key(await unwrap_key(blob, ROOT_PURPOSE, seal)):
                raise UnwrapFailed("the stored key is not the root key: replace it with operator change-seal")
            return next(member for member in members if member.seal is seal)

        return await unwrap_any_copy(self.seal, self.stored.list_copies(), identify)

    async def _rebuild_verifier(self, root_key: bytes, blob: bytes | None) -> KeyRecords:
        """Build the verifier record of a wrapped recovery key, if there is one. Calls the seal."""
        if blob is None:
            return {}
        key = await unwrap_copies(self.seal, parse_copies(self.stored.seal_type, blob), RECOVERY_PURPOSE)
        return {RECOVERY_VERIFIER_PATH: build_verifier(root_key, blob, key)}

    def _read_current_verifier(self) -> bytes | None:
        blob, verifier = (self.barrier.get_plain(path) for path in (RECOVERY_KEY_PATH, RECOVERY_VERIFIER_PATH))
        if blob is None or verifier is None or not is_verifier_current(verifier, self.barrier.keys.root_key(), blob):
            return None
        return verifier

    async def _run_locked[T](self, step: Callable[[], Awaitable[T]]) -> T:
        async with self._lock:
            return await step()

    def _discard_step_task(self, step: asyncio.Future[Any]) -> None:
        self._step_tasks.discard(step)
        if not step.cancelled():
            step.exception()  # mark as retrieved: the caller has seen it, or was canceled

    def _matches_type(self, seal: Seal) -> bool:
        return bool(self.stored.seal_type) and self.stored.matches_type(seal)

    def _select_active_seal(self) -> Seal | None:
        """Return the seal that wrapped the stored keys, or None if it is not configured. Shamir needs no stanza.

        If the recovery keys unseal, any auto-unseal seal will do, as the target of a seal change.
        """
        if not self.stored.seal_type:
            return self.seal
        old_seal = self.old_seal
        is_configured = self._matches_type(self.seal)
        if (
            old_seal is not None
            and self._matches_type(old_seal)
            and (not is_configured or self._is_wrapped_by_old_seal())
        ):
            return old_seal
        if is_configured or (self.seal.stores_keys and self.stored.has_recovery_unseal):
            return self.seal
        return ShamirSeal() if self.stored.is_shamir else None

    def _is_wrapped_by_old_seal(self) -> bool:
        return (
            self._root_key_blob_of_old_seal is not None
            and self._root_key_blob_of_old_seal == self.barrier.get_plain(ROOT_KEY_PATH)
        )


def _apply_unseal_key(seal: Seal, unseal_key: bytes | None) -> Seal:
    """Return a Shamir seal with its unseal key set, or any other seal unchanged."""
    return seal.with_key(unseal_key) if isinstance(seal, ShamirSeal) and unseal_key is not None else seal
