"""A transit mount and its storage layout."""

from typing import Final

from strongroom_node.engines.transit import record, versions
from strongroom_node.engines.transit.crypto.external import ExternalVersion, pin_external_key
from strongroom_node.engines.transit.crypto.material import KeyVersion, VersionRecord
from strongroom_node.engines.transit.key_types import KeyFamily, KeyType
from strongroom_node.engines.transit.record import Config, TransitKey
from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_node.sdk.records import Records
from strongroom_storage.crypto.entropy import random_base62
from strongroom_storage.transaction import Transaction

VERSIONS: Final = "version/"
ROTATION_INDEX: Final = "due/"
"""Index of automatic rotations, ordered by time: `due/<microseconds, 16 hexadecimal digits>/<name>`."""

_ID_CHARACTERS: Final = 20  # 119 bits: each key gets a unique storage prefix, even if its name is reused.


def _update_rotation_index(tx: Transaction, name: str, before: TransitKey | None, after: TransitKey | None) -> None:
    """Update a key's entry in the rotation index."""
    old_due, new_due = (0 if key is None else key.compute_next_rotation() for key in (before, after))
    if old_due != new_due:
        if old_due:
            tx.delete(build_rotation_index_key(old_due, name))
        if new_due:
            tx.put(build_rotation_index_key(new_due, name), b"")


CONFIG: Final = Records("config", Config, built_in={"": Config()})
KEYS: Final = Records("key/", TransitKey, on_change=_update_rotation_index)


class TransitEngine(Engine):
    """A transit mount. A key has a record at `key/<name>`, and one per version at `version/<id>/<number>`."""

    def now(self) -> int:
        """Return the current time in microseconds since the epoch."""
        return seconds_to_micros(self.system.now())

    def get_config(self) -> Config:
        """Return the mount's configuration."""
        return CONFIG.get(self.view) or Config()

    def get_key(self, name: str) -> TransitKey | None:
        """Return a key's record, or None if the key does not exist."""
        return KEYS.get(self.view, name)

    def require_usable_key(self, name: str, not_found_message: str) -> TransitKey:
        """Return a key. Raise BadRequest if it is soft-deleted, or with `not_found_message` if it does not exist."""
        key = self.get_key(name)
        if key is None:
            raise BadRequest(not_found_message)
        return record.require_not_soft_deleted(key)

    def get_version(self, key: TransitKey, version_number: int) -> KeyVersion:
        """Return the cached material of a key version. Raise BadRequest if it has since been trimmed."""
        version = self.view.get_cached(f"{VERSIONS}{key.id}/{version_number}", versions.load_version)
        if version is None:
            raise BadRequest("no such key version")
        return version

    def open_external_version(self, key: TransitKey, version_number: int) -> ExternalVersion:
        """Return a version of an external key, for one request. Raises BadRequest unless the mount may use the key."""
        return ExternalVersion(self.system.external_keys, self.get_version(key, version_number))

    def read_version_record(self, key: TransitKey, version_number: int) -> VersionRecord:
        """Read a version's record without caching it, so that a scan of many versions evicts nothing."""
        return _decode_version(self.view.get(f"{VERSIONS}{key.id}/{version_number}"))

    async def generate_key_material(
        self, key_type: KeyType, key_size: int = 0, external_key_ref: str = ""
    ) -> VersionRecord:
        """Generate key material, off the event loop for RSA. Raises BadRequest.

        For an external key, only its reference and public key are recorded, with a locally generated HMAC key.
        """
        if key_type.is_external:
            if not external_key_ref:
                raise BadRequest(f"must provide external_key_ref for a key of type {key_type.name}")
            return await pin_external_key(self.system.external_keys, external_key_ref)
        if external_key_ref:
            raise BadRequest(f"cannot use external_key_ref on key of type {key_type.name}")
        if key_type.family is KeyFamily.RSA:
            return await self.system.run_long(versions.generate_key_material, key_type, key_size)
        return versions.generate_key_material(key_type, key_size)

    def require_active(self) -> None:
        """Raise NotActive on a node that may not write. Call this before slow or non-repeatable work."""
        with self.view.transaction():
            pass


def generate_key_id() -> str:
    """Generate the ID of a new key, which is the storage prefix of its versions."""
    return random_base62(_ID_CHARACTERS)


def load_version_record(tx: Transaction, key: TransitKey, version_number: int) -> VersionRecord:
    """Read a version's record within a transaction. Raises BadRequest."""
    return _decode_version(tx.get(f"{VERSIONS}{key.id}/{version_number}"))


def _decode_version(packed: bytes | None) -> VersionRecord:
    if packed is None:
        raise BadRequest("no such key version")
    return versions.decode(packed)


def put_version(tx: Transaction, key: TransitKey, version_number: int, version_record: VersionRecord) -> None:
    """Write the material of one version."""
    tx.put(f"{VERSIONS}{key.id}/{version_number}", versions.encode(version_record))


def put_new_version(
    tx: Transaction, name: str, before: TransitKey | None, after: TransitKey, version_record: VersionRecord
) -> None:
    """Write the updated key record together with its new latest version."""
    KEYS.put(tx, name, before, after)
    put_version(tx, after, after.latest_version, version_record)


def delete_versions(tx: Transaction, key: TransitKey, version_numbers: range) -> None:
    """Delete the material of the given versions."""
    for version_number in version_numbers:
        tx.delete(f"{VERSIONS}{key.id}/{version_number}")


def build_rotation_index_key(due_at: int, name: str) -> str:
    """Return the path of a key's entry in the rotation index."""
    return f"{ROTATION_INDEX}{due_at:016x}/{name}"


def parse_rotation_index_key(path: str) -> tuple[int, str]:
    """Parse a path relative to `due/` into the rotation time and the key name."""
    due_hex, _, name = path.partition("/")
    return int(due_hex, 16), name
