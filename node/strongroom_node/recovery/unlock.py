"""Unwrap a backup's root key with the configured seals, or with key shares that are read once."""

from collections.abc import Callable

from strongroom_node.backup.snapshots.verdict import VerificationFailed
from strongroom_node.core.ceremonies.stored_keys import RECOVERY_UNSEAL_OFF_MESSAGE, StoredKeys
from strongroom_node.recovery.errors import RecoveryFailed
from strongroom_node.recovery.options import RecoveryOptions
from strongroom_node.recovery.verification.offline import collect_shares
from strongroom_node.seals.seal_set import NamedSeal, SealSet, list_members
from strongroom_storage.seal.errors import SealError, UnwrapFailed
from strongroom_storage.seal.protocol import Seal


class RootKeyUnlocker:
    """Tries one set of key records after another."""

    def __init__(self, seal: Seal, old_seal: Seal | None, options: RecoveryOptions) -> None:
        self.seal = seal
        """The enabled and the disabled seals."""
        if old_seal is not None and old_seal.stores_keys:
            disabled = [NamedSeal(f"{member.name} (disabled)", member.seal) for member in list_members(old_seal)]
            self.seal = SealSet([*list_members(seal), *disabled])
        self._options = options
        self._combined_key: bytes | None = None
        self._root_keys_from_shares: set[bytes] = set()

    def get_combined_key(self, root_key: bytes) -> bytes | None:
        """Return the key that the shares combine to, if they have unwrapped `root_key`."""
        return self._combined_key if root_key in self._root_keys_from_shares else None

    async def unwrap(self, get_plain: Callable[[str], bytes | None]) -> bytes:
        """Return the root key of a set of key records. Raises SealError, or RecoveryFailed if shares are missing."""
        stored = StoredKeys(get_plain)
        if not (stored.is_shamir or self._options.use_recovery_keys):
            return await self._unwrap_with_seal(stored)
        if not (stored.is_shamir or stored.has_recovery_unseal):  # fail before the key holders are called
            raise UnwrapFailed(RECOVERY_UNSEAL_OFF_MESSAGE)
        if self._combined_key is None:
            self._combined_key = self._read_shares(stored)
        try:
            root_key = await stored.unwrap_with_shares(self._combined_key)
        except UnwrapFailed as error:
            raise UnwrapFailed(f"these are not its {_name_shares(stored)} keys") from error
        self._root_keys_from_shares.add(root_key)
        return root_key

    async def _unwrap_with_seal(self, stored: StoredKeys) -> bytes:
        hint = "; -recovery-keys can replace the seal" if stored.has_recovery_unseal else ""
        if not stored.matches_type(self.seal):
            raise UnwrapFailed(f'it is sealed with "{stored.seal_type}", and no such seal is configured{hint}')
        try:
            return await stored.unwrap_with_seal(self.seal)
        except SealError as error:
            raise UnwrapFailed(f"no configured seal unwraps its root key: {error}{hint}") from error

    def _read_shares(self, stored: StoredKeys) -> bytes:
        try:
            return collect_shares(self._options.read_share, stored.share_config.threshold)
        except VerificationFailed as error:
            message = str(error).replace("snapshot", "backup").replace("unseal", _name_shares(stored))
            raise RecoveryFailed(message) from error


def _name_shares(stored: StoredKeys) -> str:
    return "unseal" if stored.is_shamir else "recovery"
