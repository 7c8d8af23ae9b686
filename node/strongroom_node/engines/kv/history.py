"""Replace a KV v2 secret with a version history from another server, preserving version numbers and timestamps."""

import hashlib
from typing import Annotated, Any, Final

import msgspec

from strongroom_node.engines.kv import custom_metadata
from strongroom_node.engines.kv.body import decode_members, validate_secret_json
from strongroom_node.engines.kv.engine import KVEngine, build_data_key, new_secret
from strongroom_node.engines.kv.events import emit_secret_change
from strongroom_node.engines.kv.record import VERSIONS_MAX, SecretMetadata, SecretVersion
from strongroom_node.engines.kv.store import list_data_keys, load_secret, store_secret
from strongroom_node.engines.kv.upgrade import finish_upgrade
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.transaction import Transaction

TIMESTAMP_MICROSECONDS_MAX: Final = 253_402_300_799_999_999
"""The end of the year 9999, the last time that RFC 3339 can express."""

_UnixMicroseconds = Annotated[int, msgspec.Meta(ge=0, le=TIMESTAMP_MICROSECONDS_MAX)]
_VersionNumber = Annotated[int, msgspec.Meta(ge=0, le=1 << 53)]


class ImportedVersion(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One version. `data` is the text of its JSON object, or None if it is destroyed or already stored."""

    created: _UnixMicroseconds
    deletion_time: _UnixMicroseconds = msgspec.field(name="deleted", default=0)
    destroyed: bool = False
    data: str | None = None

    def __repr__(self) -> str:
        """Omit the data."""
        return f"<ImportedVersion {self.created}>"


class ImportedHistory(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A secret's metadata, with consecutive `versions` up to the current one. Times and durations are microseconds."""

    created: _UnixMicroseconds
    updated: _UnixMicroseconds
    current_version: _VersionNumber = msgspec.field(name="current", default=0)
    oldest_version: _VersionNumber = msgspec.field(name="oldest", default=0)
    versions: Annotated[tuple[ImportedVersion, ...], msgspec.Meta(max_length=VERSIONS_MAX)] = ()
    max_versions: Annotated[int, msgspec.Meta(ge=0, le=VERSIONS_MAX)] = 0
    cas_required: bool = False
    delete_version_after: Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) // 1000)] = msgspec.field(
        name="delete_after", default=0
    )
    custom_metadata: dict[str, str] | None = msgspec.field(name="custom", default=None)


def parse_history(document: dict[str, Any]) -> ImportedHistory:
    """Validate a history and the JSON of its versions. Raises BadRequest."""
    try:
        history = msgspec.convert(document, ImportedHistory)
    except msgspec.ValidationError as error:
        raise BadRequest(f"invalid history: {error}") from error
    count = len(history.versions)
    if (
        count > history.current_version
        or (history.current_version and not count)
        or history.oldest_version > history.current_version
    ):
        raise BadRequest("invalid history: the version numbers are inconsistent")
    custom_metadata.validate(history.custom_metadata or {})
    for version in history.versions:
        if version.data is None:
            continue
        if version.destroyed:
            raise BadRequest("invalid history: a destroyed version has data")
        try:
            decode_members(validate_secret_json(version.data.encode()))
        except msgspec.DecodeError, UnicodeError:
            raise BadRequest("invalid history: the data of a version is not a JSON object") from None
    return history


def digest_metadata(secret: SecretMetadata | None) -> str:
    """Return the SHA-256 of a metadata response as compact JSON with sorted keys, or "" without a secret."""
    return "" if secret is None else hashlib.sha256(msgspec.json.encode(secret.describe(), order="sorted")).hexdigest()


def build_record(
    history: ImportedHistory, old_metadata: SecretMetadata
) -> tuple[SecretMetadata, list[tuple[int, bytes]]]:
    """Return the new metadata record and the version data to store. Raises BadRequest if a version lacks data."""
    bodies = []
    for number, version in enumerate(history.versions, history.current_version - len(history.versions) + 1):
        stored = old_metadata.get_version(number)
        if version.data is not None:
            bodies.append((number, version.data.encode()))
        elif not version.destroyed and (stored is None or stored.destroyed or stored.created != version.created):
            raise BadRequest(f"invalid history: version {number} has no data")
    fields: dict[str, Any] = msgspec.structs.asdict(history) | {
        "versions": tuple(
            SecretVersion(version.created, version.deletion_time, version.destroyed) for version in history.versions
        ),
        "custom_metadata": history.custom_metadata or None,
    }
    # `at_path_since` is the time at which a move, a copy or an import put the secret at its path.
    return SecretMetadata(id=old_metadata.id, at_path_since=old_metadata.at_path_since, **fields), bodies


def _emit_version_changes(
    engine: KVEngine, tx: Transaction, path: str, old: SecretMetadata, new: SecretMetadata, bodies: dict[int, bytes]
) -> None:
    """Emit the events of the stored versions that an import erases, replaces, deletes or undeletes."""
    numbers_by_operation: dict[str, list[int]] = {"destroy": [], "delete": [], "undelete": []}
    for number, before in enumerate(old.versions, old.first_version):
        after = new.get_version(number)
        if before.destroyed:
            continue
        is_replaced = number in bodies and bodies[number] != tx.get(build_data_key(old, number))
        if after is None or after.destroyed or is_replaced:
            numbers_by_operation["destroy"].append(number)
        elif after.deletion_time != before.deletion_time:
            numbers_by_operation["delete" if after.is_deleted(engine.now()) else "undelete"].append(number)
    for operation, numbers in numbers_by_operation.items():
        emit_secret_change(engine, tx, operation, path, old, numbers)


async def replace_history(engine: KVEngine, path: str, history: ImportedHistory, cas: str) -> None:
    """Replace a secret in one transaction. Raises BadRequest unless `cas` is the digest of its current metadata."""
    if not engine.is_upgraded:
        await finish_upgrade(engine)
    with engine.view.transaction() as tx:
        stored = load_secret(tx, path)
        if digest_metadata(stored) != cas:
            raise BadRequest("check-and-set parameter did not match the current metadata")
        old_metadata = stored or msgspec.structs.replace(new_secret(engine.now()), at_path_since=engine.now())
        new_metadata, bodies = build_record(history, old_metadata)
        for _, body in bodies:
            if len(body) > engine.entry_bytes_max:
                raise engine.build_size_error(body)
        erased_keys = set(list_data_keys(old_metadata)).difference(list_data_keys(new_metadata))
        if engine.system.events.is_enabled:
            _emit_version_changes(engine, tx, path, old_metadata, new_metadata, dict(bodies))
        store_secret(engine, tx, path, new_metadata, bodies=bodies, erased_keys=sorted(erased_keys))
    await tx.commit()
