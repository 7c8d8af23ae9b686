"""KV v2: the structure of a secret without its values."""

from typing import Any

import msgspec

from strongroom_node.engines.kv.data import load_version_data, resolve_requested_version
from strongroom_node.engines.kv.engine import KVEngine
from strongroom_node.engines.kv.upgrade import require_upgraded
from strongroom_node.sdk.fields import Int, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import DeletedKind, DeletedTarget, Request
from strongroom_node.sdk.response import Response, build_not_found_response


def strip_values(value: dict[str, Any], depth: int) -> dict[str, Any]:
    """Replace leaves, empty maps and everything below `depth` levels (0: unlimited) with null.

    The nesting limit on stored secrets bounds the recursion.
    """
    return {
        name: strip_values(child, depth - 1) if isinstance(child, dict) and child and depth != 1 else None
        for name, child in value.items()
    }


async def read(engine: KVEngine, request: Request) -> Response | None:
    """Return the keys of a version, with null for every value."""
    secret, number, version = resolve_requested_version(engine, request)
    metadata = secret.describe_version(number, version)
    if version.is_deleted_or_destroyed(engine.now()):
        request.deleted_target = DeletedTarget(DeletedKind.VERSION)
        return build_not_found_response(data={"subkeys": None, "metadata": metadata})
    data = msgspec.json.decode(load_version_data(engine, secret, number))
    subkeys = strip_values(data, max(0, int(request.get("depth", 0))))
    return Response(data={"subkeys": subkeys, "metadata": metadata})


PATHS = (
    Path(
        "subkeys/{path+}",
        fields={
            "path": Text("Location of the secret."),
            "version": Int("Version to read. Default: the latest.", query=True),
            "depth": Int("Maximum nesting depth to return; 0 for unlimited.", query=True),
        },
        read=require_upgraded(read),
        help="Read the keys of a secret without their values.",
    ),
)
