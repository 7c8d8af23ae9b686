"""Unseal the source (a Vault or OpenBao backup), and initialize the target (our storage) with a new root key.

The existing unseal or recovery key shares remain valid for the target.
"""

import base64
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from strongroom_node.backup.snapshots.verdict import VerificationFailed
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.stored_keys import (
    NO_KEY_SHARES,
    RECOVERY_CONFIG_PATH,
    RECOVERY_KEY_PATH,
    ROOT_KEY_PATH,
    SEAL_CONFIG_PATH,
)
from strongroom_node.recovery.verification.offline import ShareReader, collect_shares
from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.formats.go_json import decode_json
from strongroom_node.takeover.keyring import KEYRING_KEY, decrypt_keyring
from strongroom_node.takeover.records import SourceStore
from strongroom_node.takeover.seal_blob import BLOB_BYTES_MAX, SealBlob, decode_seal_blob
from strongroom_storage.seal.errors import ShareConfigInvalid
from strongroom_storage.seal.shares import KEY_BYTES, ShareConfig


@dataclass(frozen=True, slots=True)
class SourceSeal:
    """The source's seal. `decrypt` raises FormatInvalid or TakeoverFailed."""

    type: str
    decrypt: Callable[[SealBlob], bytes] = field(repr=False)

    def unwrap(self, blob: bytes) -> bytes:
        """Decode and decrypt a seal blob."""
        return self.decrypt(decode_seal_blob(blob))


@dataclass(frozen=True, slots=True)
class SourceKeys:
    """The source's seal, and its number of key shares and threshold (`share_config`).

    `combined_key` is the unseal or recovery key that the shares reconstruct.
    """

    seal: SourceSeal
    share_config: ShareConfig
    combined_key: bytes = field(repr=False)
    root_key: bytes = field(default=b"", repr=False)


def unseal_source(store: SourceStore, seal: SourceSeal | None, read_share: ShareReader) -> SourceKeys:
    """Decrypt the keyring into `store.keyring`. A `seal` of None means the Shamir seal. Raises TakeoverFailed."""
    config = _read_unencrypted(store, SEAL_CONFIG_PATH)
    keyring = store.get(KEYRING_KEY)
    if config is None or keyring is None:
        raise TakeoverFailed("the source has no keyring: it is corrupt, or is not an initialized Vault or OpenBao")
    wrapped_root_key = _read_unencrypted(store, ROOT_KEY_PATH)
    try:
        _require_seal_type(JSONFields.decode(config).text("type") or "shamir", seal)
        keys = _read_shamir_keys(config, read_share) if seal is None else _read_recovery_keys(store, seal)
        # Before Vault 1.3, the shares combined to the root key itself.
        root_key = (
            keys.combined_key if wrapped_root_key is None else _decode_root_key(keys.seal.unwrap(wrapped_root_key))
        )
    except FormatInvalid as error:
        cause = "a rekey or seal migration is unfinished, or the source's root key is corrupt"
        raise TakeoverFailed(f"the keys are wrong, {cause}: {error}") from error
    try:
        store.keyring = decrypt_keyring(root_key, keyring.raw_value)
    except FormatInvalid as error:
        cause = "the keys are wrong" if wrapped_root_key is None else "a rekey or seal migration is unfinished"
        raise TakeoverFailed(f"the keyring cannot be decrypted: {cause}, or the source is corrupt") from error
    return replace(keys, root_key=root_key)


def _read_unencrypted(store: SourceStore, key: str) -> bytes | None:
    """Return a record of the seal. Nothing has authenticated it yet, so its size is limited before it is decoded."""
    record = store.get(key)
    if record is not None and len(record.raw_value) > BLOB_BYTES_MAX:
        raise TakeoverFailed(f"the source is corrupt: {key} has more than {BLOB_BYTES_MAX >> 10} KiB")
    return None if record is None else record.raw_value


def _require_seal_type(stored_type: str, seal: SourceSeal | None) -> None:
    if stored_type == "multiseal":
        raise TakeoverFailed("the source uses Vault Enterprise's multiple seals, which is not supported")
    configured_type = seal.type if seal else "shamir"
    if stored_type != configured_type:
        raise TakeoverFailed(
            f"the source is sealed with {stored_type[:64]!r}, not {configured_type!r}: pass the old server's "
            "configuration with -from-config. If a seal migration is unfinished, complete it first"
        )


def _read_shamir_keys(config: bytes, read_share: ShareReader) -> SourceKeys:
    share_config = _parse_share_config(config)
    try:
        key = collect_shares(read_share, share_config.threshold)
    except VerificationFailed as error:
        raise TakeoverFailed(str(error).replace("snapshot", "source")) from error
    return SourceKeys(SourceSeal("shamir", lambda blob: blob.decrypt(key)), share_config, key)


def _read_recovery_keys(store: SourceStore, seal: SourceSeal) -> SourceKeys:
    config = _read_unencrypted(store, RECOVERY_CONFIG_PATH)
    wrapped = _read_unencrypted(store, RECOVERY_KEY_PATH)
    if wrapped is None:
        if config is not None and JSONFields.decode(config).integer("secret_shares"):
            raise FormatInvalid("the recovery key is missing")
        return SourceKeys(seal, NO_KEY_SHARES, b"")
    key = seal.unwrap(wrapped)
    if config is None or len(key) != KEY_BYTES:
        raise FormatInvalid("the recovery key has no configuration, or an unsupported size")
    return SourceKeys(seal, _parse_share_config(config), key)


def _parse_share_config(config: bytes) -> ShareConfig:
    fields = JSONFields.decode(config)
    share_config = ShareConfig(fields.integer("secret_shares"), fields.integer("secret_threshold"))
    try:
        share_config.check()
    except ShareConfigInvalid:
        raise FormatInvalid("the number of shares or the threshold is invalid") from None
    return share_config


def _decode_root_key(plaintext: bytes) -> bytes:
    try:
        (encoded,) = decode_json(plaintext)
        return base64.b64decode(encoded, validate=True)
    except ValueError, TypeError:
        raise FormatInvalid("the stored root key is not a JSON list with exactly one key") from None


async def initialize_target(key_store: RootKeyStore, keys: SourceKeys) -> bytes:
    """Create a keyring under a new root key, unseal, and return that key. Raises TakeoverFailed or SealError."""
    seal = key_store.seal
    if keys.share_config == NO_KEY_SHARES and not seal.stores_keys:
        raise TakeoverFailed("the source has no recovery keys that could become unseal keys: configure a seal")
    root_key = key_store.generate_key()
    await key_store.initialize(root_key, keys.combined_key, keys.share_config)
    key_store.barrier.unseal(root_key)
    return root_key
