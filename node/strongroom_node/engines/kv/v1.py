"""KV v1: each path stores one JSON object."""

from typing import Any

import msgspec

from strongroom_node.engines.kv.body import decode_members, extract_v1_body
from strongroom_node.engines.kv.engine import (
    LIST_FIELDS,
    UNVERSIONED_PREFIX,
    KVEngine,
    build_v1_record_key,
    list_written_keys,
    require_read_path,
    require_write_path,
)
from strongroom_node.engines.kv.events import emit_change
from strongroom_node.engines.kv.shares import withdraw_unversioned_shares
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing


async def read(engine: KVEngine, request: Request) -> Response | None:
    """Return the secret and its lease duration."""
    stored = engine.view.get(UNVERSIONED_PREFIX + require_read_path(request))
    if stored is None:
        return None
    members = decode_members(stored)
    data: dict[str, Any] = dict(members)
    return Response(data=data, lease_duration=_resolve_lease_seconds(engine, members))


def _resolve_lease_seconds(engine: KVEngine, members: dict[str, msgspec.Raw]) -> int:
    """Return the secret's `ttl` or `lease` value if it is a duration, otherwise the mount's default lease TTL."""
    raw = members.get("ttl", members.get("lease"))
    if raw is not None:
        value = msgspec.json.decode(raw)
        if isinstance(value, (str, int, float)) and value != "":
            try:
                return max(0, int(parse_duration(value)))
            except DurationInvalid, OverflowError:
                pass
    return int(engine.system.default_lease_ttl())


async def write(engine: KVEngine, request: Request) -> Response | None:
    """Replace the secret with the request body."""
    path = require_write_path(request)
    if not request.data:
        raise BadRequest("missing data fields")
    body = extract_v1_body(request)
    if len(body) > engine.entry_bytes_max:
        raise engine.build_size_error(body)
    with engine.view.transaction() as tx:
        tx.put(UNVERSIONED_PREFIX + path, body)
        if engine.system.events.is_enabled:
            emit_change(engine, tx, "kv-v1/write", path, path)
    await tx.commit()
    return None


async def delete(engine: KVEngine, request: Request) -> Response | None:
    """Delete the secret, but not the secrets below its path."""
    path: str = request.fields["path"]
    if path and not path.endswith("/"):
        await withdraw_unversioned_shares(engine, path)
        with engine.view.transaction() as tx:
            tx.delete(UNVERSIONED_PREFIX + path)
            emit_change(engine, tx, "kv-v1/delete", path)
        await tx.commit()
    return None


async def rebuild_response(engine: KVEngine, request: Request) -> Response | None:
    """Rebuild the lost response to a committed write. Raises NotFound if that write was to another path."""
    if list_written_keys(engine, request) != [UNVERSIONED_PREFIX + request.fields["path"]]:
        raise NotFound
    return None


async def list_keys(engine: KVEngine, request: Request) -> Response | None:
    """List the names one level below the path."""
    return listing(engine.view.list_page(UNVERSIONED_PREFIX + request.fields["path"], *request.page))


async def scan_keys(engine: KVEngine, request: Request) -> Response | None:
    """List all keys below the path, recursively."""
    return listing(engine.view.walk(UNVERSIONED_PREFIX + request.fields["path"], *request.page))


def secret_exists(engine: KVEngine, request: Request) -> bool:
    """Return whether the secret exists, which makes a write an update."""
    path: str = request.fields["path"]
    return bool(path) and not path.endswith("/") and engine.view.get(UNVERSIONED_PREFIX + path) is not None


PATHS = (
    Path(
        "{path*}",
        # No declared fields here: a secret may hold keys of any name and type.
        read=read,
        update=write,
        delete=delete,
        exists=secret_exists,
        locate_record=build_v1_record_key,
        rebuild_response=rebuild_response,
        accepts_any_fields=True,
        read_exposure=Exposure.STATIC_SECRET,
        write_exposure=Exposure.STATIC_SECRET,
        help="Store, read and delete secrets.",
        description="The body of a write is the secret: any JSON object with at least one key. A key `ttl` sets the "
        "lease duration that reads return; the secret does not expire.",
    ),
    Path(
        "{path*}",
        fields=LIST_FIELDS,
        list=list_keys,
        scan=scan_keys,
        locate_listing=lambda _engine, captures: UNVERSIONED_PREFIX + captures["path"],
        help="List secrets.",
    ),
)
