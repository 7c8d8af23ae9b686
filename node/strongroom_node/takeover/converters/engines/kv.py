"""Conversion of Vault's KV mounts, versions 1 and 2, during a takeover."""

import hashlib
from collections.abc import Container
from functools import partial
from typing import Final, cast

from strongroom_node.differences import engines
from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.author import ACTOR_CHARACTERS_MAX, Author
from strongroom_node.engines.kv.body import decode_members, validate_secret_json
from strongroom_node.engines.kv.engine import (
    CONFIG_STORAGE_KEY,
    METADATA,
    UNVERSIONED_PREFIX,
    KVEngine,
    build_data_key,
    generate_secret_id,
    is_versioned,
)
from strongroom_node.engines.kv.expiry import update_expiry_index
from strongroom_node.engines.kv.record import AUTHORS_MAX, VERSIONS_MAX, Config, SecretMetadata, SecretVersion
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, seconds_to_micros
from strongroom_node.takeover.context import MountConverter, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.errors import Omitted, TakeoverFailed
from strongroom_node.takeover.fields import ProtobufFields
from strongroom_node.takeover.items import Item
from strongroom_storage.transaction import Transaction

_INLINE_BYTES_MAX: Final = 4 << 20
"""Maximum total size of the versions in a secret's transaction. Each further version gets its own transaction."""

_METADATA_CAS_FIELD: Final = 400
_METADATA_VERSION_FIELD: Final = 401
"""The protobuf field number of OpenBao's metadata version. It is ignored, because it matters only together with field
400, which is not supported."""


def convert(mount: SourceMount) -> None:
    """Convert the secrets of a mount."""
    if is_versioned(mount.entry):
        _convert_versioned(mount)
        return
    if (mount.entry.options or {}).get("leased_passthrough") == "true":
        mount.report_change("", "the option leased_passthrough has no effect: reads create no leases")
    for source_record in mount.scan():
        with mount.item(source_record.name, "secrets") as item:
            item.tx.put(UNVERSIONED_PREFIX + source_record.name, _validate_body(item.read(source_record)))
            mount.allow_reuse(item)


def _validate_body(body: bytes) -> bytes:
    try:
        validate_secret_json(body)
    except BadRequest as error:  # these messages name only the limit
        raise Omitted(str(error)) from error
    decode_members(body)  # raises unless the body is a JSON object
    return body


def _convert_versioned(mount: SourceMount) -> None:
    prefix = mount.backend_aware_uuid + "/"
    _require_upgraded(mount, prefix)
    if config_record := mount.get(prefix + "config"):
        with mount.item("config", is_essential=True) as item:
            fields = item.read_protobuf(config_record)
            _reject_metadata_cas(mount, item, fields, "config")
            config = Config(_read_max_versions(item, fields, 1), fields.boolean(2), fields.microseconds(3))
            item.tx.put(CONFIG_STORAGE_KEY, record.encode(config))
    salt = b""
    for metadata in mount.scan(prefix + "metadata/"):
        salt = salt or _read_salt(mount, prefix)
        # The report lists the item under its storage key until the name of the secret has been read.
        with mount.item(f"{prefix}metadata/{metadata.name}", "secrets") as item:
            _convert_secret(mount, item, item.read_protobuf(metadata), salt)
            mount.allow_reuse(item)
    if salt or mount.path in mount.store.reused_mount_paths:
        mount.report_change("", engines.KV_NAMES.takeover.reason)
    # The remaining versions belong to no secret. The key policy and its archive were used to encrypt the names.
    mount.discard(*(prefix + key for key in ("versions/", "salt", "upgrading", "policy/metadata", "archive/metadata")))


def _require_upgraded(mount: SourceMount, prefix: str) -> None:
    status = mount.get(prefix + "upgrading")
    if status is None:
        is_upgraded = all(source_record.name.startswith(prefix) for source_record in mount.scan())
    else:
        is_upgraded = ProtobufFields(status.peek()).boolean(2)
    if not is_upgraded:
        raise TakeoverFailed(f"the upgrade of {mount.path} to version 2 is unfinished: let the old cluster complete it")


def _read_salt(mount: SourceMount, prefix: str) -> bytes:
    """Return the salt of the versions' storage keys. A mount has none until its first version is written."""
    salt = mount.get(prefix + "salt")
    return b"-" if salt is None else salt.peek()


def _read_max_versions(item: Item, fields: ProtobufFields, number: int) -> int:
    if not 0 <= (max_versions := fields.integer(number)) <= VERSIONS_MAX:
        item.report_change(f"its max_versions is lowered to the limit of {VERSIONS_MAX}")
        return VERSIONS_MAX
    return max_versions


def _reject_metadata_cas(mount: SourceMount, item: Item, fields: ProtobufFields, path: str) -> None:
    if fields.boolean(_METADATA_CAS_FIELD):
        raise Corrections(mount, item).build_omission("metadata_cas_required", "is not supported", "false", path=path)


def _convert_secret(mount: SourceMount, item: Item, fields: ProtobufFields, salt: bytes) -> None:
    name = item.path = fields.text(1)
    versions = {entry.integer(1): entry.message(2) for entry in fields.messages(2)}
    keys = {}
    # Attach every version's data record to the item first, so that it is converted or omitted with the secret.
    for number, version in versions.items():
        is_destroyed = version.boolean(3)
        if not is_destroyed:
            digest = hashlib.sha256(salt + f"{name}|{number}".encode()).hexdigest()
            key = f"{mount.backend_aware_uuid}/versions/{digest[:3]}/{digest[3:]}"
            if data_record := mount.get(key):
                item.claim(data_record)
                keys[number] = key
            else:  # Vault deletes the data before the metadata, and can be interrupted
                item.report_change("a version whose data the source has lost is marked as destroyed")
    _reject_metadata_cas(mount, item, fields, f"metadata/{name}")
    if len(versions) > VERSIONS_MAX:
        problem = f"keeps more than {VERSIONS_MAX} versions, and lowering it takes effect with the next version"
        raise Corrections(mount, item).build_omission(
            "max_versions", problem, str(VERSIONS_MAX), path=f"metadata/{name}"
        )
    secret = _read_metadata(item, fields, versions, keys, seconds_to_micros(mount.conversion.now))
    if any(version.deletion_time for version in secret.versions):
        update_expiry_index(cast("KVEngine", mount.engine), item.tx, name, secret)
    item.tx.put(METADATA + name, record.encode(secret))
    total_bytes = 0
    for number, key in keys.items():
        body = _read_body(mount, key, number)
        total_bytes += len(body)
        if total_bytes <= _INLINE_BYTES_MAX:
            item.tx.put(build_data_key(secret, number), body)
        else:
            item.defer(partial(_copy_body, mount, key, secret, number))
    item.count("versions", len(keys))
    item.report_write_time(secret.updated / MICROSECONDS)


def _read_body(mount: SourceMount, key: str, number: int) -> bytes:
    version = ProtobufFields(mount.require(key).peek())
    body = version.data(1)
    version.ignore(2, 3)  # copies of the times in the metadata
    if any(version.iter_unread_fields()):
        raise Omitted(f"version {number} has fields that are not supported")
    return _validate_body(body)


def _copy_body(mount: SourceMount, key: str, secret: SecretMetadata, number: int, tx: Transaction) -> None:
    tx.put(build_data_key(secret, number), _read_body(mount, key, number))


def _read_metadata(
    item: Item, fields: ProtobufFields, versions: dict[int, ProtobufFields], readable_versions: Container[int], now: int
) -> SecretMetadata:
    current = fields.integer(3)
    numbers = range(current - len(versions) + 1, current + 1)
    if numbers.start < 1 or any(number not in versions for number in numbers):
        raise Omitted("its metadata is corrupt: the version numbers have a gap")
    fields.ignore(_METADATA_VERSION_FIELD)
    authors: dict[bytes, int] = {}
    updated_by = _intern_author(authors, fields.data(11))
    newest_first = [
        SecretVersion(
            created=version.microseconds(1),
            deletion_time=version.microseconds(2),
            destroyed=number not in readable_versions,
            created_by=_intern_author(authors, version.data(4)),
            deleted_by=_intern_author(authors, version.data(5)),
        )
        for number, version in sorted(versions.items(), reverse=True)
    ]
    return SecretMetadata(
        id=generate_secret_id(),
        created=fields.microseconds(5),
        updated=fields.microseconds(6),
        current_version=current,
        oldest_version=fields.integer(4),
        versions=tuple(reversed(newest_first)),
        max_versions=_read_max_versions(item, fields, 7),
        cas_required=fields.boolean(8),
        delete_version_after=fields.microseconds(9),
        custom_metadata=fields.text_map(10) or None,
        authors={key: _decode_author(encoded) for encoded, key in authors.items()},
        updated_by=updated_by,
        # The source does not record past deletions, so an undo cannot restore a state from before the takeover.
        deletions_known_from=now,
    )


def _intern_author(authors: dict[bytes, int], encoded: bytes) -> int:
    """Add an encoded author to `authors` and return its number; 0 if it is empty, or `authors` is full."""
    if encoded and len(authors) < AUTHORS_MAX:
        authors.setdefault(encoded, len(authors) + 1)
    return authors.get(encoded, 0)


def _decode_author(encoded: bytes) -> Author:
    fields = ProtobufFields(encoded)
    entity_id = fields.text(3)
    return Author(fields.text(1)[:ACTOR_CHARACTERS_MAX], fields.text(2), entity_id, "" if entity_id else fields.text(4))


CONVERTER: Final = MountConverter(convert)
