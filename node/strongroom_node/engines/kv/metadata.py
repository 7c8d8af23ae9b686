"""KV v2: secret metadata and listing."""

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from strongroom_node.engines.kv import custom_metadata
from strongroom_node.engines.kv.data import reject_missing_secret_path
from strongroom_node.engines.kv.engine import (
    LIST_FIELDS,
    METADATA,
    KVEngine,
    build_v2_record_key,
    new_secret,
    rebuild_empty_response,
    require_read_path,
    require_write_path,
    secret_exists,
)
from strongroom_node.engines.kv.record import VERSIONS_MAX, SecretMetadata
from strongroom_node.engines.kv.shares import withdraw_shares
from strongroom_node.engines.kv.store import load_config, load_secret, store_secret
from strongroom_node.engines.kv.trash import remove_secret
from strongroom_node.engines.kv.upgrade import require_upgraded
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Duration, Int, Map, Unsupported
from strongroom_node.sdk.internal.trash import describe_deletion, get_caller_name
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_warning_response, listing

_CAS_OVERRIDDEN_WARNING: Final = (
    '"cas_required" set to false, but is mandated by backend config. This value will be ignored.'
)
FILTER_BATCH_KEYS: Final = 500
"""Number of records that a listing with `exclude_deleted` decrypts before it yields to other requests: about 4 ms."""

_EXCLUDE_DELETED: Final = Bool("When listing, omit secrets whose current version is deleted.", query=True)


async def read(engine: KVEngine, request: Request) -> Response | None:
    """Return a secret's metadata."""
    secret = engine.get_secret(require_read_path(request))
    return None if secret is None else Response(data=secret.describe())


def parse_max_versions(request: Request) -> int:
    """Return the request's `max_versions`. Raises BadRequest if it is out of range."""
    number = int(request.get("max_versions", 0))
    if not 0 <= number <= VERSIONS_MAX:
        raise BadRequest(f"max_versions must be between 0 and {VERSIONS_MAX}")
    return number


def _parse_changes(request: Request) -> dict[str, Any]:
    """Return the record fields that the request sets, except `custom_metadata`."""
    changes: dict[str, Any] = {}
    if request.has("max_versions"):
        changes["max_versions"] = parse_max_versions(request)
    if request.has("cas_required"):
        changes["cas_required"] = request.get("cas_required")
    if request.has("delete_version_after"):
        changes["delete_version_after"] = seconds_to_micros(request.get("delete_version_after"))
    return changes


async def write(engine: KVEngine, request: Request) -> Response | None:
    """Update the fields that the request provides; `custom_metadata` is replaced entirely."""
    path, changes, now = require_write_path(request), _parse_changes(request), engine.now()
    if request.has("custom_metadata"):
        changes["custom_metadata"] = (
            custom_metadata.validate(custom_metadata.stringify_values(request.get("custom_metadata"))) or None
        )
    if not changes:
        return None
    with engine.view.transaction() as tx:
        config, before = load_config(tx), load_secret(tx, path) or new_secret(now)
        store_secret(engine, tx, path, msgspec.structs.replace(before, **changes), operation="metadata-write")
    await tx.commit()
    return _build_write_response(changes, config.cas_required)


async def patch(engine: KVEngine, request: Request) -> Response | None:
    """Merge the provided fields; null resets a field. Raises NotFound if the secret does not exist."""
    path, changes = require_write_path(request), _parse_changes(request)
    defaults: dict[str, Any] = {"max_versions": 0, "cas_required": False}
    changes.update({name: value for name, value in defaults.items() if _is_null(request, name)})
    if _is_null(request, "delete_version_after"):
        changes["delete_version_after"] = 0
    with engine.view.transaction() as tx:
        config, before = load_config(tx), load_secret(tx, path)
        if before is None:
            raise NotFound
        custom = _patch_custom_metadata(request, before)
        after = msgspec.structs.replace(before, **changes, custom_metadata=custom)
        if after != before:
            store_secret(engine, tx, path, after, operation="metadata-patch")
    await tx.commit()
    return _build_write_response(changes, config.cas_required)


async def rebuild_response(engine: KVEngine, request: Request) -> Response | None:
    """Rebuild the response to a committed write.

    Raises NotFound if the storage keys that were written do not match this request.
    """
    await rebuild_empty_response(engine, request)  # called only for its check of the written keys
    if request.operation is Operation.DELETE:
        return _build_delete_response(engine)
    return _build_write_response(_parse_changes(request), engine.get_config().cas_required)


def _patch_custom_metadata(request: Request, before: SecretMetadata) -> dict[str, str] | None:
    if _is_null(request, "custom_metadata"):
        return None
    if not request.has("custom_metadata"):
        return before.custom_metadata
    return (
        custom_metadata.validate(custom_metadata.apply_patch(before.custom_metadata, request.get("custom_metadata")))
        or None
    )


def _is_null(request: Request, name: str) -> bool:
    return name in request.data and request.data[name] is None


def _build_write_response(changes: dict[str, Any], mount_requires_cas: bool) -> Response | None:
    is_overridden = mount_requires_cas and changes.get("cas_required") is False
    return Response(warnings=[_CAS_OVERRIDDEN_WARNING]) if is_overridden else None


async def delete(engine: KVEngine, request: Request) -> Response | None:
    """Delete the secret's record and the data of all its versions, or move them to the trash."""
    path: str = request.fields["path"]
    if not path or path.endswith("/"):
        return None
    with engine.view.transaction() as tx:
        secret = load_secret(tx, path)
        if secret is not None:
            remove_secret(engine, tx, path, secret, get_caller_name(request))
    await tx.commit()
    if secret is not None and engine.system.undo_window() <= 0:
        await withdraw_shares(engine, [(path, secret, engine.now())])
    return _build_delete_response(engine)


def _build_delete_response(engine: KVEngine) -> Response:
    """Return a warning that does not reveal whether the secret existed."""
    window_seconds = engine.system.undo_window()
    subject = "the secret, if it existed,"
    return build_warning_response(describe_deletion(subject, window_seconds, "MOUNT/NAME"))


async def list_keys(engine: KVEngine, request: Request) -> Response | None:
    """List the names one level below the path."""
    return await _list_secrets(engine, request, engine.view.list_page)


async def scan_keys(engine: KVEngine, request: Request) -> Response | None:
    """List all secrets below the path."""
    return await _list_secrets(engine, request, engine.view.walk)


async def _list_secrets(
    engine: KVEngine, request: Request, read_page: Callable[[str, str, int], list[str]]
) -> Response | None:
    folder, (after, limit) = request.get("path", ""), request.page
    if not request.get("exclude_deleted"):
        return listing(read_page(METADATA + folder, after, limit))
    now, prefix = engine.now(), folder.removesuffix("/") + "/" if folder else ""
    names: list[str] = []
    while batch := read_page(METADATA + folder, after, FILTER_BATCH_KEYS):
        names += (
            name for name in batch if name.endswith("/") or not _is_deleted(engine.get_secret(prefix + name), now)
        )
        if 0 < limit <= len(names):
            return listing(names[:limit])
        after = batch[-1]
        await asyncio.sleep(0)
    return listing(names)


def _is_deleted(secret: SecretMetadata | None, now: int) -> bool:
    return secret is not None and bool(secret.versions) and secret.versions[-1].is_deleted(now)


def _build_listing_prefix(_engine: KVEngine, captures: Mapping[str, str]) -> str:
    return METADATA + captures.get("path", "")


PATHS = (
    Path(
        "metadata",
        fields={**PAGE_FIELDS, "exclude_deleted": _EXCLUDE_DELETED},
        read=reject_missing_secret_path,
        update=reject_missing_secret_path,
        patch=reject_missing_secret_path,
        delete=reject_missing_secret_path,
        list=require_upgraded(list_keys),
        scan=require_upgraded(scan_keys),
        locate_listing=_build_listing_prefix,
        help="List the secrets of the mount.",
    ),
    Path(
        "metadata/{path*}",
        fields={
            **LIST_FIELDS,
            "exclude_deleted": _EXCLUDE_DELETED,
            "max_versions": Int("Number of versions to keep; 0 for the mount's setting."),
            "cas_required": Bool("Whether every write must use check-and-set."),
            "metadata_cas": Unsupported("check-and-set applies only to a secret's data", default=-1),
            "metadata_cas_required": Unsupported("check-and-set applies only to a secret's data"),
            "delete_version_after": Duration("Time after which a new version is deleted; 0 for never."),
            "custom_metadata": Map("Custom metadata: at most 64 string pairs."),
        },
        read=require_upgraded(read),
        update=require_upgraded(write),
        patch=require_upgraded(patch),
        delete=require_upgraded(delete),
        list=require_upgraded(list_keys),
        scan=require_upgraded(scan_keys),
        locate_listing=_build_listing_prefix,
        exists=secret_exists,
        locate_record=build_v2_record_key,
        rebuild_response=require_upgraded(rebuild_response),
        help="Read, update, list and delete secret metadata.",
    ),
)
