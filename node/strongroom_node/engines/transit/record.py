"""The key record and its state transitions, without access to the clock or the store.

A key's record holds its settings and the creation times of its versions. Each version's material is a separate record,
so rotation does not rewrite the existing versions, however many there are.
"""

from typing import Any, Final

import msgspec

from strongroom_client.common.transit_cache import CACHE_SECONDS_MAX, CACHEABLE_CIPHERS
from strongroom_node.engines.transit.key_types import KEY_TYPES, KeyType
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS

HKDF: Final = "hkdf_sha256"
COUNTER_KDF: Final = "hmac-sha256-counter"
"""Vault's legacy KDF, which OpenBao and Vault 1.19 still use for derived keys that were imported."""

VERSIONS_MAX: Final = 10_000
"""Maximum versions per key: more than a year of hourly rotation. Reading a key costs up to 5 us per version."""

VERSION_NUMBER_MAX: Final = 999_999_999
"""The highest allowed version number. Rotation never reaches this limit, but a backup could exceed it."""

AUTO_ROTATE_SECONDS_MIN: Final = 3600


class BackupInfo(msgspec.Struct, frozen=True, array_like=True):
    """The time of a backup or restore in microseconds, and the key's latest version at that time.

    Stored as an array without field names: add new fields last, with a default.
    """

    time: int
    version: int


class TransitKey(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The stored record of a key.

    `id` is the storage prefix of its versions. `creation_times` holds the time, in microseconds, of each version
    from `first_version` to `latest_version`. As in Vault, `min_available_version` is 0 until the first trim.
    """

    id: str
    type: str
    creation_times: tuple[int, ...] = msgspec.field(name="created")
    min_available_version: int = msgspec.field(name="available", default=0)
    min_decryption_version: int = msgspec.field(name="min_decryption", default=1)
    min_encryption_version: int = msgspec.field(name="min_encryption", default=0)
    derived: bool = False
    convergent: bool = False
    kdf: str = HKDF
    exportable: bool = False
    plaintext_backup: bool = False
    deletion_allowed: bool = False
    soft_deleted: bool = False
    imported: bool = False
    allow_rotation: bool = False
    auto_rotate_period: int = msgspec.field(name="auto_rotate", default=0)
    key_size: int = 0
    backup_info: BackupInfo | None = msgspec.field(name="backed_up", default=None)
    restore_info: BackupInfo | None = msgspec.field(name="restored", default=None)
    has_vault_type_name: bool = False
    """True if the key was created with Vault's type name `ml-dsa`.

    Reads must then report that name, or Terraform would replace the key.
    """

    @property
    def key_type(self) -> KeyType:
        """Return the key type."""
        return KEY_TYPES[self.type]

    @property
    def first_version(self) -> int:
        """Return the number of the oldest retained version."""
        return self.min_available_version or 1

    @property
    def latest_version(self) -> int:
        """Return the number of the latest version."""
        return self.first_version + len(self.creation_times) - 1

    def get_creation_time(self, version_number: int) -> int:
        """Return a version's creation time in microseconds."""
        return self.creation_times[version_number - self.first_version]

    def compute_next_rotation(self) -> int:
        """Return the time of the next automatic rotation in microseconds, or 0 for never."""
        if not self.auto_rotate_period or self.soft_deleted or (self.imported and not self.allow_rotation):
            return 0
        return self.creation_times[-1] + self.auto_rotate_period * MICROSECONDS


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A mount's configuration. `cache_size` is stored only to be read back; the caches have their own limit."""

    disable_upsert: bool = False
    cache_size: int = 0


# --- which version a request may use


def require_not_soft_deleted(key: TransitKey) -> TransitKey:
    """Return the key, or raise BadRequest if it is soft-deleted."""
    if key.soft_deleted:
        raise BadRequest("refusing to use soft-deleted key")
    return key


def select_encryption_version(key: TransitKey, requested_version: int) -> int:
    """Validate and return the requested encryption version; 0 means the latest. Raises BadRequest."""
    return _select_encryption_or_signing_version(key, requested_version, "encryption")


def select_signing_version(key: TransitKey, requested_version: int) -> int:
    """Validate and return the requested signing version; 0 means the latest. Raises BadRequest."""
    return _select_encryption_or_signing_version(key, requested_version, "signing")


def _select_encryption_or_signing_version(key: TransitKey, requested_version: int, purpose: str) -> int:
    if requested_version == 0:
        return key.latest_version
    if requested_version < 0:
        raise BadRequest(f"requested version for {purpose} is negative")
    if requested_version > key.latest_version:
        raise BadRequest(f"requested version for {purpose} is higher than the latest key version")
    if requested_version < key.min_encryption_version:
        raise BadRequest(f"requested version for {purpose} is less than the minimum encryption key version")
    if requested_version < key.min_decryption_version:
        raise BadRequest("no such key version")  # its output could not be decrypted or verified
    return requested_version


def select_hmac_version(key: TransitKey, requested_version: int) -> int:
    """Validate and return the requested HMAC version; 0 means the latest. Raises BadRequest."""
    if requested_version == 0:
        return key.latest_version
    if requested_version < 0:
        raise BadRequest("key version does not exist (cannot be negative)")
    if requested_version > key.latest_version:
        raise BadRequest(f"key version does not exist; latest key version is {key.latest_version}")
    if requested_version < key.min_encryption_version:
        raise BadRequest("cannot generate HMAC: version is too old (disallowed by policy)")
    if requested_version < key.min_decryption_version:
        raise BadRequest("no such key version")
    return requested_version


def may_decrypt_or_verify(key: TransitKey, version_number: int) -> bool:
    """Return whether this version may be used to decrypt or verify."""
    return max(key.min_decryption_version, key.first_version) <= version_number <= key.latest_version


# --- changes


def rotate_key(key: TransitKey, now: int) -> TransitKey:
    """Return the rotated key record. As in Vault, a rotated key no longer counts as imported."""
    if key.imported and not key.allow_rotation:
        raise BadRequest("imported key does not allow rotation within Vault")
    return msgspec.structs.replace(append_version(key, now), imported=False)


def append_version(key: TransitKey, now: int) -> TransitKey:
    """Return the key record with one more version. Raise BadRequest if it already has the maximum."""
    if len(key.creation_times) >= VERSIONS_MAX:
        raise BadRequest(f"the key has {VERSIONS_MAX} versions; trim it first")
    return msgspec.structs.replace(key, creation_times=(*key.creation_times, now))


def apply_settings(key: TransitKey, changes: dict[str, Any]) -> TransitKey:
    """Return the key record with changed settings. Raise BadRequest if the minimum versions are inconsistent.

    `exportable` and `plaintext_backup` can never be disabled again, because the key may already have been exported.
    """
    irreversible = {name: True for name in ("exportable", "plaintext_backup") if getattr(key, name)}
    changed: TransitKey = msgspec.structs.replace(key, **(changes | irreversible))
    if changed.auto_rotate_period and key.key_type.is_external:
        raise BadRequest("auto rotate period must be disabled on external keys")
    for name, value in (("decryption", changed.min_decryption_version), ("encryption", changed.min_encryption_version)):
        if value < 0:
            raise BadRequest(f"min {name} version cannot be negative")
        if value > key.latest_version:
            raise BadRequest(f"cannot set min {name} version of {value}, latest key version is {key.latest_version}")
    if changed.min_decryption_version < key.min_available_version:
        raise BadRequest("min decryption version should not be less then min available version")
    if 0 < changed.min_encryption_version < changed.min_decryption_version:
        raise BadRequest(
            "cannot set min encryption/decryption values; min encryption version of "
            f"{changed.min_encryption_version} must be greater than or equal to min decryption version of "
            f"{changed.min_decryption_version}"
        )
    return changed


def trim_versions(key: TransitKey, version_number: int) -> tuple[TransitKey, range]:
    """Return the key record without the versions below `version_number`, and the removed numbers. Raises BadRequest."""
    if version_number < key.min_available_version:
        raise BadRequest("minimum available version cannot be decremented")
    if key.min_encryption_version == 0:
        raise BadRequest("minimum available version cannot be set when minimum encryption version is not set")
    if version_number > key.latest_version:
        raise BadRequest(
            f"cannot set min available version of {version_number}, latest key version is {key.latest_version}"
        )
    if version_number > key.min_encryption_version:
        raise BadRequest("minimum available version cannot be greater than minimum encryption version")
    if version_number > key.min_decryption_version:
        raise BadRequest("minimum available version cannot be greater than minimum decryption version")
    if version_number < 1:
        raise BadRequest("minimum available version must be positive")
    trimmed_versions = range(key.first_version, version_number)
    return msgspec.structs.replace(
        key, min_available_version=version_number, creation_times=key.creation_times[len(trimmed_versions) :]
    ), trimmed_versions


def require_caches_expired(trimmed_key: TransitKey, now: int) -> None:
    """Raise BadRequest if a client that caches the key may still encrypt with a version that a trim has removed."""
    if not trimmed_key.exportable or trimmed_key.derived or trimmed_key.type not in CACHEABLE_CIPHERS:
        return
    wait_seconds = CACHE_SECONDS_MAX - (now - trimmed_key.creation_times[0]) // MICROSECONDS
    if wait_seconds > 0:
        raise BadRequest(
            f"version {trimmed_key.first_version} is less than an hour old, so a client that caches this exportable "
            f"key may still encrypt with an older one: wait {wait_seconds} seconds, count the ciphertexts of older "
            "versions again, and then trim"
        )


def validate_rotation_period(seconds: float) -> int:
    """Validate a rotation period and return it in whole seconds. Raises BadRequest."""
    if seconds and seconds < AUTO_ROTATE_SECONDS_MIN:
        raise BadRequest("auto rotate period must be 0 to disable or at least an hour")
    return int(seconds)


encode = msgspec.msgpack.Encoder().encode
decode_key = msgspec.msgpack.Decoder(TransitKey).decode
