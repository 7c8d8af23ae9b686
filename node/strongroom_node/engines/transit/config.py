"""Configuration of a key, of a mount and of Vault's key cache; manual rotation and trimming."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.transit import record, responses
from strongroom_node.engines.transit.engine import CONFIG, KEYS, TransitEngine, delete_versions, put_new_version
from strongroom_node.engines.transit.keys import EXTERNAL_KEY_FIELD, MANAGED_KEY_FIELDS, describe_key
from strongroom_node.engines.transit.record import Config
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Int, Text
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

CACHE_SIZE_MIN: Final = 10
_MIN_VERSION_WARNING: Final = "transit key numbering starts at 1; forcing minimum to 1"


async def configure(engine: TransitEngine, request: Request) -> Response | None:
    """Update the key settings that the request provides."""
    name = validate_name(request.fields["name"])
    changes: dict[str, Any] = {
        field: request.fields[parameter]
        for parameter, field in (
            ("min_decryption_version", "min_decryption_version"),
            ("min_encryption_version", "min_encryption_version"),
            ("deletion_allowed", "deletion_allowed"),
            ("exportable", "exportable"),
            ("allow_plaintext_backup", "plaintext_backup"),
        )
        if parameter in request.fields
    }
    if "auto_rotate_period" in request.fields:
        changes["auto_rotate_period"] = record.validate_rotation_period(request.fields["auto_rotate_period"])
    is_minimum_forced_to_one = changes.get("min_decryption_version") == 0
    if is_minimum_forced_to_one:
        changes["min_decryption_version"] = 1
    with engine.view.transaction() as tx:
        before = KEYS.get(tx, name)
        if before is None:
            raise BadRequest(f"no existing key named {name} could be found")
        after = record.apply_settings(before, changes)
        if after != before:
            KEYS.put(tx, name, before, after)
    await tx.commit()
    response = Response(data=describe_key(engine, name, after))
    if is_minimum_forced_to_one:
        response.warn(_MIN_VERSION_WARNING)
    return response


async def rotate(engine: TransitEngine, request: Request) -> Response | None:
    """Add a key version, which becomes the default for encryption and signing."""
    name = validate_name(request.fields["name"])
    key = engine.require_usable_key(name, "key not found")
    record.rotate_key(key, engine.now())  # a dry run, to fail before generating a key
    version_record = await engine.generate_key_material(key.key_type, key.key_size, request.get("external_key_ref", ""))
    with engine.view.transaction() as tx:
        before = KEYS.get(tx, name)
        if before is None or before.id != key.id:
            raise BadRequest("key not found")
        after = record.rotate_key(record.require_not_soft_deleted(before), engine.now())
        put_new_version(tx, name, before, after, version_record)
    await tx.commit()
    return Response(data=describe_key(engine, name, after))


async def trim(engine: TransitEngine, request: Request) -> Response | None:
    """Permanently delete old key versions."""
    name = validate_name(request.fields["name"])
    if "min_available_version" not in request.fields:
        raise BadRequest("missing min_available_version")
    version_number = int(request.fields["min_available_version"])
    with engine.view.transaction() as tx:
        before = KEYS.get(tx, name)
        if before is None:
            raise BadRequest("invalid key name")
        after, trimmed_versions = record.trim_versions(before, version_number)
        if trimmed_versions:
            record.require_caches_expired(after, engine.now())
        if after != before:
            KEYS.put(tx, name, before, after)
            delete_versions(tx, before, trimmed_versions)
    await tx.commit()
    return Response(data=describe_key(engine, name, after))


async def read_keys_config(engine: TransitEngine, _request: Request) -> Response | None:
    """Return the settings that apply to all keys of the mount."""
    return Response(data={"disable_upsert": engine.get_config().disable_upsert})


async def write_keys_config(engine: TransitEngine, request: Request) -> Response | None:
    """Update the settings that apply to all keys of the mount."""
    config = await CONFIG.update_from_request(
        engine, request, lambda before, request: apply_request_fields(before or Config(), request)
    )
    return Response(data={"disable_upsert": config.disable_upsert})


async def read_cache_config(engine: TransitEngine, _request: Request) -> Response | None:
    """Return the configured cache size."""
    return Response(data={"size": engine.get_config().cache_size})


async def write_cache_config(engine: TransitEngine, request: Request) -> Response | None:
    """Store the cache size, only so that clients can read it back.

    The size has no effect: the caches have their own limit, and validate each key against the store when it is used.
    """
    size = int(request.get("size", 0))
    if size < 0 or 0 < size < CACHE_SIZE_MIN:
        raise BadRequest("size must be 0 or a value greater or equal to 10")
    await CONFIG.update_from_request(
        engine, request, lambda before, _: msgspec.structs.replace(before or Config(), cache_size=size)
    )
    return Response(data={"size": size})


_NAME_FIELD: Final = Text("Name of the key.")

PATHS = (
    Path(
        "keys/{name}/config",
        fields={
            "name": _NAME_FIELD,
            "min_decryption_version": Int("Oldest version that may decrypt and verify."),
            "min_encryption_version": Int("Oldest version that may encrypt and sign; 0 for no minimum."),
            "deletion_allowed": Bool("Whether the key may be deleted."),
            "exportable": Bool("Whether the key may be exported. Cannot be undone."),
            "allow_plaintext_backup": Bool("Whether the key may be backed up in plaintext. Cannot be undone."),
            "auto_rotate_period": Duration("Time between automatic rotations: at least an hour, or 0 for never."),
        },
        update=configure,
        locate_version=KEYS.locate_version,
        response_fields=responses.KEY,
        help="Configure a key.",
    ),
    Path(
        "keys/{name}/rotate",
        fields={"name": _NAME_FIELD, "external_key_ref": EXTERNAL_KEY_FIELD, **MANAGED_KEY_FIELDS},
        update=rotate,
        response_fields=responses.KEY,
        help="Rotate a key, which adds a version.",
        title="Rotate",
        ui_shown_if=(
            {"imported_key": False, "soft_deleted": False},
            {"imported_key_allow_rotation": True, "soft_deleted": False},
        ),
    ),
    Path(
        "keys/{name}/trim",
        fields={"name": _NAME_FIELD, "min_available_version": Int("Oldest version to keep.")},
        update=trim,
        response_fields=responses.KEY,
        help="Permanently delete old versions of a key. This is final: they do not go to the trash.",
        title="Trim old versions",
        ui_shown_if=({"min_encryption_version": True, "soft_deleted": False},),
    ),
    Path(
        "config/keys",
        fields={"disable_upsert": Bool("Whether to disable creating an unknown key on encryption (upsert).")},
        read=read_keys_config,
        update=write_keys_config,
        help="Configure the settings that apply to all keys.",
        title="Key settings",
    ),
    Path(
        "cache-config",
        fields={"size": Int("Maximum number of cached keys; 0 for no limit.", default=0)},
        read=read_cache_config,
        update=write_cache_config,
        help="Read and set the size of the key cache.",
        title="Key cache",
    ),
)
