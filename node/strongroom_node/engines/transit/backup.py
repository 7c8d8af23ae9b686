"""Backup and restore of a key with all its versions, in Vault's format."""

from functools import partial
from typing import Any, Final

import msgspec

from strongroom_node.engines.transit import gojson, responses
from strongroom_node.engines.transit.crypto.material import VersionRecord
from strongroom_node.engines.transit.engine import (
    KEYS,
    TransitEngine,
    generate_key_id,
    load_version_record,
    put_version,
)
from strongroom_node.engines.transit.record import BackupInfo, TransitKey
from strongroom_node.engines.transit.trash import remove_key
from strongroom_node.engines.transit.wire_format import decode_base64_field
from strongroom_node.sdk.errors import BadRequest, BadRequestAs500
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, Bool, Field, Text
from strongroom_node.sdk.internal.trash import get_caller_name
from strongroom_node.sdk.names.validation import is_name, validate_name
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_RESTORE_ERROR_PREFIX: Final = "failed to restore the key: "
_NOT_IMPORTED_WARNING: Final = (
    "to keep its kdf, this key will not count as imported in Vault, so allow_rotation will not apply to it there; "
    "for OpenBao, read the backup with for_openbao=true"
)
_INCOMPATIBILITY_WARNINGS: Final = {
    "hmac": "OpenBao would restore this backup as an xchacha20-poly1305 key; read it with for_openbao=true instead",
    "xchacha20-poly1305": "Vault does not support xchacha20-poly1305, and would restore this backup as an hmac key",
    **dict.fromkeys(
        ("mldsa-44", "mldsa-65", "mldsa-87"),
        "Vault would restore this backup as a different key type; OpenBao restores it correctly",
    ),
}


async def backup(engine: TransitEngine, request: Request) -> Response | None:
    """Return a plaintext backup if the key's configuration allows it, and store the time in the key's `backup_info`."""
    name = validate_name(request.fields["name"])
    with engine.view.transaction() as tx:
        before = KEYS.get(tx, name)
        if before is None:
            raise BadRequestAs500(f'key "{name}" not found')
        if before.soft_deleted:
            raise BadRequest("refusing to use soft-deleted key")
        if not before.exportable:
            raise BadRequestAs500("exporting is disallowed on the policy")
        if not before.plaintext_backup:
            raise BadRequestAs500("plaintext backup is disallowed on the policy")
        key = msgspec.structs.replace(before, backup_info=BackupInfo(engine.now(), before.latest_version))
        KEYS.put(tx, name, before, key)
        version_records = [
            load_version_record(tx, key, version_number)
            for version_number in range(key.first_version, key.latest_version + 1)
        ]
    await tx.commit()
    for_openbao = request.get("for_openbao", False)
    text = await engine.system.run_blocking(
        partial(gojson.encode_backup, for_openbao=for_openbao), name, key, version_records
    )
    response = Response(data={"backup": encode_base64(text)})
    if not for_openbao and key.type in _INCOMPATIBILITY_WARNINGS:
        response.warn(_INCOMPATIBILITY_WARNINGS[key.type])
    if not for_openbao and gojson.protect_kdf_from_vault(key) is not key:
        response.warn(_NOT_IMPORTED_WARNING)
    return response


async def restore(engine: TransitEngine, request: Request) -> Response | None:
    """Restore a key from a backup. An existing key is replaced only with `force`."""
    if not (text := request.get("backup", "")):
        raise BadRequest("'backup' must be supplied")
    name, key, version_records = await engine.system.run_blocking(
        gojson.decode_backup, decode_base64_field(text, "'backup' is not valid: ")
    )
    if "name" in request.fields:
        name = request.fields["name"]
    await store_restored_key(
        engine,
        name,
        key,
        version_records,
        force=request.get("force", False),
        deleted_by=get_caller_name(request),
        exists_error=BadRequestAs500,
    )
    return None


async def store_restored_key(
    engine: TransitEngine,
    name: str,
    key: TransitKey,
    version_records: list[VersionRecord],
    *,
    force: bool,
    deleted_by: str = "",
    exists_error: type[BadRequest] = BadRequest,
) -> None:
    """Store a decoded backup.

    Raises BadRequest for an invalid name, and `exists_error` if the key exists and `force` is not set.
    """
    if not is_name(name):
        raise BadRequest(f"{_RESTORE_ERROR_PREFIX}the key name is missing or invalid")
    changes: dict[str, Any] = {"id": generate_key_id(), "restore_info": BackupInfo(engine.now(), key.latest_version)}
    restored_key: TransitKey = msgspec.structs.replace(key, **changes)
    with engine.view.transaction() as tx:
        before = KEYS.get(tx, name)
        if before is not None:
            if not force:
                raise exists_error(f'key "{name}" already exists')
            remove_key(engine, tx, name, before, deleted_by)
        KEYS.put(tx, name, None, restored_key)
        for version_number, version in enumerate(version_records, restored_key.first_version):
            put_version(tx, restored_key, version_number, version)
    await tx.commit()


_FIELDS: Final[dict[str, Field]] = {
    "backup": Text("The output of the backup endpoint.", secret=True, max_length=BULK_LENGTH_MAX),
    "force": Bool("Whether to replace an existing key of that name, which moves to the trash."),
    "name": Text("Name of the key. Default: the name in the backup."),
}

PATHS = (
    Path(
        "backup/{name}",
        fields={
            "name": Text("Name of the key.", values_from="keys"),
            "for_openbao": Bool(
                "Whether to encode the type of an hmac key with OpenBao's type number instead of Vault's."
            ),
        },
        read=backup,
        where=Where.ACTIVE,
        response_fields=responses.BACKUP,
        side_effects=True,
        read_exposure=Exposure.STATIC_SECRET,
        help="Back up a key.",
        title="Back up",
        ui_shown_if=({"exportable": True, "allow_plaintext_backup": True},),
    ),
    Path("restore", fields=_FIELDS, update=restore, help="Restore a key from a backup."),
    Path("restore/{name}", fields=_FIELDS, update=restore, help="Restore a key from a backup."),
)
