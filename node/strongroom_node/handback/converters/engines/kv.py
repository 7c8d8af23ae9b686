"""KV mounts, versions 1 and 2. `takeover/converters/engines/kv.py` reads the same records."""

import hashlib
from dataclasses import dataclass, field
from typing import Annotated, Final

from strongroom_node.differences import api, engines
from strongroom_node.engines.kv.author import Author
from strongroom_node.engines.kv.engine import (
    CONFIG_STORAGE_KEY,
    METADATA,
    UNVERSIONED_PREFIX,
    VERSIONS,
    build_data_key,
    is_versioned,
)
from strongroom_node.engines.kv.expiry import EXPIRY
from strongroom_node.engines.kv.history import ImportedHistory, ImportedVersion
from strongroom_node.engines.kv.move_journal import MOVES
from strongroom_node.engines.kv.record import Config, DeletionPeriod, SecretMetadata, SecretVersion
from strongroom_node.engines.kv.trash import TrashedSecret
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.engines.kv_names import NameCipher
from strongroom_node.handback.go_values import has_lossy_number, to_protobuf_time
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.internal.trash import TRASH
from strongroom_node.sdk.parsing.protobuf_messages import Timestamp, encode_message
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_storage.crypto.entropy import random_uuid

_CONFIG: Final = Layout(Config, custom="max_versions cas_required delete_version_after", ignored="sync_filter")
_SECRET: Final = Layout(
    SecretMetadata,
    custom="id created updated current_version oldest_version versions max_versions cas_required "
    "delete_version_after custom_metadata authors updated_by",
    ignored="deletion_periods deletions_known_from at_path_since",  # only an undo reads them
)
Layout(SecretVersion, custom="created deletion_time destroyed created_by deleted_by", ignored="destroyed_at origin")
Layout(Author, custom="actor operation entity_id client_id")
NOT_RETURNED: Final = (DeletionPeriod, ImportedHistory, ImportedVersion, TrashedSecret)


@dataclass(frozen=True, slots=True)
class _Configuration:
    max_versions: Annotated[int, 1]
    cas_required: Annotated[bool, 2]
    delete_version_after: Annotated[Timestamp | None, 3]


@dataclass(frozen=True, slots=True)
class _Attribution:
    actor: Annotated[str, 1]
    operation: Annotated[str, 2]
    entity_id: Annotated[str, 3]
    client_id: Annotated[str, 4]


@dataclass(frozen=True, slots=True)
class _VersionMetadata:
    created_time: Annotated[Timestamp | None, 1]
    deletion_time: Annotated[Timestamp | None, 2]
    destroyed: Annotated[bool, 3]
    created_by: Annotated[_Attribution | None, 4]
    deleted_by: Annotated[_Attribution | None, 5]


@dataclass(frozen=True, slots=True, kw_only=True)
class _KeyMetadata:
    key: Annotated[str, 1]
    versions: Annotated[dict[int, _VersionMetadata], 2]
    current_version: Annotated[int, 3]
    oldest_version: Annotated[int, 4]
    created_time: Annotated[Timestamp | None, 5]
    updated_time: Annotated[Timestamp | None, 6]
    max_versions: Annotated[int, 7]
    cas_required: Annotated[bool, 8]
    delete_version_after: Annotated[Timestamp | None, 9]
    custom_metadata: Annotated[dict[str, str], 10]
    last_updated_by: Annotated[_Attribution | None, 11]


@dataclass(frozen=True, slots=True)
class _Version:
    data: Annotated[bytes, 1] = field(repr=False)
    created_time: Annotated[Timestamp | None, 2]
    deletion_time: Annotated[Timestamp | None, 3]


@dataclass(frozen=True, slots=True)
class _UpgradeInfo:
    done: Annotated[bool, 2]


def convert(mount: HandbackMount) -> None:
    """Convert the secrets of a mount."""
    if is_versioned(mount.entry):
        _VersionedWriter(mount).convert()
        return
    for record in mount.scan(UNVERSIONED_PREFIX):
        with mount.item(record.name, "secrets") as item:
            item.put(record.name, item.read(record))
            _check_name(mount, item, record.name)


def _check_name(mount: HandbackMount, item: HandbackItem, name: str) -> None:
    if not name.isprintable():
        mount.handback.report_difference(api.UNPRINTABLE_NAME, item)


class _VersionedWriter:
    """Writes a mount of version 2, whose records are below its backend's UUID."""

    def __init__(self, mount: HandbackMount) -> None:
        self._mount = mount
        self._prefix = mount.backend_aware_uuid + "/"
        self._salt = random_uuid().encode()
        self._names = NameCipher(mount.backend_aware_uuid)

    def convert(self) -> None:
        mount = self._mount
        mount.put(self._prefix + "salt", self._salt)
        mount.put(self._prefix + "upgrading", encode_message(_UpgradeInfo(done=True)))
        for key, document in self._names.build_records(mount.handback.now).items():
            mount.put(self._prefix + key, document)
        if record := mount.get(CONFIG_STORAGE_KEY):
            with mount.item("config", is_essential=True) as item:
                config = item.decode(record, _CONFIG)
                delete_after = to_protobuf_time(config.delete_version_after)
                message = _Configuration(config.max_versions, config.cas_required, delete_after)
                item.put(self._prefix + "config", encode_message(message))
        for record in mount.scan(METADATA):
            with mount.item(record.name, "secrets") as item:
                self._convert_secret(item, record.name, item.decode(record, _SECRET))
        for record in mount.scan(UNVERSIONED_PREFIX):  # the upgrade from version 1 has not reached these yet
            with mount.item(record.name, "secrets") as item:
                now = seconds_to_micros(mount.handback.now)
                secret = SecretMetadata("", now, now, current_version=1, versions=(SecretVersion(now),))
                self._put_secret(item, record.name, secret, {1: item.read(record)})
        if next(mount.scan(TRASH), None) is not None:
            mount.report_change("", "deleted secrets can no longer be restored from the trash")
        mount.discard(TRASH, EXPIRY, MOVES, VERSIONS)

    def _convert_secret(self, item: HandbackItem, name: str, secret: SecretMetadata) -> None:
        records = {
            number: self._mount.require(build_data_key(secret, number)) for number in secret.list_stored_versions()
        }
        self._put_secret(item, name, secret, {number: item.read(record) for number, record in records.items()})

    def _put_secret(self, item: HandbackItem, name: str, secret: SecretMetadata, bodies: dict[int, bytes]) -> None:
        metadata = _build_metadata(name, secret)
        item.put(self._names.encrypt_path(name), encode_message(metadata))
        for number, body in bodies.items():
            digest = hashlib.sha256(self._salt + f"{name}|{number}".encode()).hexdigest()
            version = metadata.versions[number]
            message = _Version(body, version.created_time, version.deletion_time)
            item.put(f"{self._prefix}versions/{digest[:3]}/{digest[3:]}", encode_message(message))
        _check_name(self._mount, item, name)
        if numbers := [number for number, body in bodies.items() if has_lossy_number(body)]:
            versions = "its current version" if secret.current_version in numbers else "an earlier version"
            self._mount.handback.report_difference(engines.KV_NUMBER, item, versions=versions)
        item.count("versions", len(bodies))
        report = self._mount.report
        report.latest_write_time = max(report.latest_write_time, secret.updated / seconds_to_micros(1))


def _build_metadata(name: str, secret: SecretMetadata) -> _KeyMetadata:
    authors = {
        key: _Attribution(author.actor, author.operation, author.entity_id, author.entity_id or author.client_id)
        for key, author in secret.authors.items()
    }
    versions = {
        number: _VersionMetadata(
            to_protobuf_time(version.created),
            to_protobuf_time(version.deletion_time),
            version.destroyed,
            authors.get(version.created_by),
            authors.get(version.deleted_by),
        )
        for number, version in enumerate(secret.versions, secret.first_version)
    }
    return _KeyMetadata(
        key=name,
        versions=versions,
        current_version=secret.current_version,
        oldest_version=secret.oldest_version,
        created_time=to_protobuf_time(secret.created),
        updated_time=to_protobuf_time(secret.updated),
        max_versions=secret.max_versions,
        cas_required=secret.cas_required,
        delete_version_after=to_protobuf_time(secret.delete_version_after),
        custom_metadata=secret.custom_metadata or {},
        last_updated_by=authors.get(secret.updated_by),
    )


CONVERTER: Final = HandbackConverter(convert)
