"""The records that protect the root key and are readable while sealed, in a store, a snapshot or a copy of them."""

from collections.abc import Callable
from typing import Final

from strongroom_node.core.ceremonies import recovery_key
from strongroom_node.seals.seal_set import list_members, read_copies, unwrap_any_copy
from strongroom_node.seals.shamir import ShamirSeal
from strongroom_storage import codec
from strongroom_storage.entry import BODY_OFFSET, FLAGS_OFFSET, FLAGS_PLAIN
from strongroom_storage.errors import CodecInvalid, StoreCorrupt
from strongroom_storage.seal.copies import MULTISEAL_TYPE, SealCopy, decode_copies, is_authentic, is_copy_list
from strongroom_storage.seal.errors import UnwrapFailed
from strongroom_storage.seal.protocol import Seal
from strongroom_storage.seal.shares import KEY_BYTES, ShareConfig

SEAL_CONFIG_PATH: Final = "core/seal-config"
ROOT_KEY_PATH: Final = "core/hsm/barrier-unseal-keys"
RECOVERY_CONFIG_PATH: Final = "core/recovery-config"
RECOVERY_KEY_PATH: Final = "core/recovery-key"
RECOVERY_VERIFIER_PATH: Final = "core/recovery-key-verifier"
RECOVERY_PUBLIC_KEY_PATH: Final = "core/recovery-public-key"
"""Replaces the wrapped recovery key and its verifier if there are several seals, or the recovery keys unseal."""
JOIN_KEY_PATH: Final = "core/hsm/join-key"
"""The key that a joining node must prove it holds. Its wrapped form is public (`network/join.py`)."""

RECOVERY_PATHS: Final = (RECOVERY_CONFIG_PATH, RECOVERY_KEY_PATH, RECOVERY_VERIFIER_PATH, RECOVERY_PUBLIC_KEY_PATH)
KEY_RECORD_PATHS: Final = (SEAL_CONFIG_PATH, ROOT_KEY_PATH, JOIN_KEY_PATH, *RECOVERY_PATHS)

# A key's purpose is wrapped together with it. Otherwise an attacker with write access to the disk could swap the
# wrapped recovery key and the wrapped root key.
ROOT_PURPOSE: Final = b"root\x00"
RECOVERY_PURPOSE: Final = b"recovery\x00"
JOIN_PURPOSE: Final = b"join\x00"
NO_KEY_SHARES: Final = ShareConfig(0, 0)
"""The share count and threshold when no key shares exist, as in a cluster initialized without recovery keys."""

RECOVERY_UNSEAL_OFF_MESSAGE: Final = (
    "these recovery keys cannot decrypt the root key, because they were created without recovery_unseal"
)


class StoredKeys:
    """Reads the key records with `get`, which returns the body of a plain record by its path.

    An unwrapped root key is only a candidate until it has decrypted a keyring that the caller trusts: anyone who can
    encrypt with a seal can wrap a key of their own. Methods raise StoreCorrupt for a missing or unreadable record.
    """

    def __init__(self, get: Callable[[str], bytes | None]) -> None:
        self.get = get

    @classmethod
    def from_backend(cls, get_record: Callable[[bytes], bytes | None]) -> StoredKeys:
        """Copy the key records from a backend, whose records start with an index and a type."""
        records = {path: get_record(path.encode()) or b"" for path in KEY_RECORD_PATHS}
        bodies = {
            path: record[BODY_OFFSET:]
            for path, record in records.items()
            if len(record) > FLAGS_OFFSET and record[FLAGS_OFFSET] == FLAGS_PLAIN
        }
        return cls(bodies.get)

    def export(self) -> dict[str, bytes]:
        """Return all key records by path."""
        return {path: record for path in KEY_RECORD_PATHS if (record := self.get(path)) is not None}

    @property
    def seal_type(self) -> str:
        """Return the stored seal type, which is `multiseal` for several seals and empty before init."""
        return str(self._read_config(SEAL_CONFIG_PATH).get("type", ""))[:64]

    @property
    def is_shamir(self) -> bool:
        """Return whether key holders have unseal keys, as opposed to recovery keys."""
        return self.seal_type == ShamirSeal.kind

    @property
    def is_multiseal(self) -> bool:
        """Return whether the root key is stored as a list of several seals' copies."""
        return self.seal_type == MULTISEAL_TYPE

    @property
    def has_recovery_unseal(self) -> bool:
        """Return whether the recovery keys can decrypt the root key."""
        record = self.get(RECOVERY_PUBLIC_KEY_PATH)
        return record is not None and recovery_key.has_root_key_copy(record)

    @property
    def share_config(self) -> ShareConfig:
        """Return the share count and threshold of the unseal keys or, with auto-unseal, of the recovery keys."""
        path = SEAL_CONFIG_PATH if self.is_shamir else RECOVERY_CONFIG_PATH
        config = self._read_config(path)
        if not config:
            return NO_KEY_SHARES
        shares = config.get("shares")
        threshold = config.get("threshold")
        if not isinstance(shares, int) or not isinstance(threshold, int):
            raise StoreCorrupt(f"{path} is not readable: restore a snapshot")
        return ShareConfig(shares, threshold)

    def list_copies(self, path: str = ROOT_KEY_PATH) -> tuple[SealCopy, ...]:
        """Return each seal's copy of a key, unauthenticated. The only seal of a store has no name."""
        try:
            return parse_copies(self.seal_type, self._require_record(path))
        except UnwrapFailed as error:
            raise StoreCorrupt(f"{path} is not readable: restore a snapshot") from error

    def is_seal_list_authentic(self, root_key: bytes) -> bool:
        """Return whether a holder of the root key wrote the list of seals. A store with one seal has no list."""
        return not self.is_multiseal or is_authentic(self._require_record(ROOT_KEY_PATH), root_key)

    def list_trusted_copies(self, root_key: bytes) -> tuple[SealCopy, ...]:
        """Return the root key's copies. Raises UnwrapFailed if the list of seals is not authentic."""
        if not self.is_seal_list_authentic(root_key):
            raise UnwrapFailed("the stored list of seals was modified: replace it with operator change-seal")
        return self.list_copies()

    def matches_type(self, seal: Seal) -> bool:
        """Return whether a configured seal has the type of a stored one."""
        kinds = {copy.kind for copy in self.list_copies()} if self.is_multiseal else {self.seal_type}
        return any(member.seal.kind in kinds for member in list_members(seal))

    async def unwrap_with_seal(self, seal: Seal) -> bytes:
        """Return the root key from any one configured seal. Raises UnwrapFailed, SealUnavailable or SealRefused."""
        copies = self.list_copies() if self.seal_type else read_copies(seal, self._require_record(ROOT_KEY_PATH))
        return await unwrap_copies(seal, copies, ROOT_PURPOSE)

    async def unwrap_with_shares(self, combined_key: bytes) -> bytes:
        """Return the root key from the combined unseal keys or recovery keys. Raises UnwrapFailed."""
        if self.is_shamir:
            return await self.unwrap_with_seal(ShamirSeal().with_key(combined_key))
        if not self.has_recovery_unseal:
            raise UnwrapFailed(RECOVERY_UNSEAL_OFF_MESSAGE)
        return recovery_key.decrypt_root_key(self._require_record(RECOVERY_PUBLIC_KEY_PATH), combined_key)

    async def unwrap_recovery_key(self, seal: Seal) -> bytes:
        """Return the recovery key that the store's only seal has wrapped. Raises SealError."""
        return await unwrap_copies(seal, self.list_copies(RECOVERY_KEY_PATH), RECOVERY_PURPOSE)

    def read_recovery_public_key(self, root_key: bytes) -> recovery_key.RecoveryPublicKey | None:
        """Return the recovery key's public half, if that is how it is stored. Raises UnwrapFailed if it is forged."""
        record = self.get(RECOVERY_PUBLIC_KEY_PATH)
        return None if record is None else recovery_key.decrypt_public_key(record, root_key)

    def _require_record(self, path: str) -> bytes:
        record = self.get(path)
        if record is None:
            raise StoreCorrupt(f"{path} is missing: restore a snapshot")
        return record

    def _read_config(self, path: str) -> dict[str, object]:
        record = self.get(path)
        if record is None:
            return {}
        try:
            config = codec.unpack(record)
        except CodecInvalid as error:
            raise StoreCorrupt(f"{path} is not readable: restore a snapshot") from error
        return config if isinstance(config, dict) else {}


def parse_copies(seal_type: str, record: bytes) -> tuple[SealCopy, ...]:
    """Return the copies in a wrapped key's record. Raises UnwrapFailed."""
    is_list = seal_type == MULTISEAL_TYPE and is_copy_list(record)
    return decode_copies(record) if is_list else (SealCopy("", seal_type, record),)


async def unwrap_copies(seal: Seal, copies: tuple[SealCopy, ...], purpose: bytes) -> bytes:
    """Unwrap a key with any one configured seal, and verify its purpose. Raises SealError."""
    return await unwrap_any_copy(seal, copies, lambda member, blob: unwrap_key(blob, purpose, member))


async def unwrap_key(blob: bytes, purpose: bytes, seal: Seal) -> bytes:
    """Unwrap one seal's blob and verify its purpose. Raises UnwrapFailed, SealUnavailable or SealRefused."""
    with await seal.unwrap(blob) as plaintext:
        payload = plaintext.reveal()
    if not payload.startswith(purpose) or len(payload) != len(purpose) + KEY_BYTES:
        raise UnwrapFailed("the key was wrapped for a different purpose")
    return payload[len(purpose) :]
