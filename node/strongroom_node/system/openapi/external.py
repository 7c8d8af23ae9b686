"""Add the OpenAPI documents that external plugins generate to the node's document. Their content is untrusted."""

import asyncio
import re
from functools import partial
from typing import Any, Final

import msgspec

from strongroom_node.core.components import Components
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_storage.errors import FrameInvalid, StorageError, WriteFenced

LOAD_TIMEOUT_SECONDS: Final = 5.0
"""Timeout for a plugin's document. A slower plugin is left out, so that it does not hold up the other mounts."""

_VERBS: Final = ("get", "post", "patch", "delete")
_PARENT_SEGMENT: Final = re.compile(r"(?:\.|%2e){2}", re.IGNORECASE)
"""Matches `..` in a path. Browsers resolve it, so the web UI would send the user's token outside the mount."""


async def load_documents(components: Components, mount_paths: tuple[str, ...]) -> dict[str, bytes]:
    """Return the documents of the mounts that generate their own, by path. Raises NotActive on a standby.

    The document of a mount whose plugin fails, or cannot be loaded, is `null`.
    """
    pending_loads = {}
    failed_paths = []
    async for path in iter_time_sliced(mount_paths):
        if (mount := components.mounts.get(path)) is None:
            continue
        try:
            route = components.router.get_route(mount)
        except RequestError:
            failed_paths.append(path)
            continue
        if route.type.load_openapi is not None:
            pending_loads[path] = partial(route.type.load_openapi, route.engine)
    documents = await asyncio.gather(
        *(asyncio.wait_for(load(), LOAD_TIMEOUT_SECONDS) for load in pending_loads.values()), return_exceptions=True
    )
    for error in documents:
        if isinstance(error, StorageError) and not isinstance(error, WriteFenced | FrameInvalid):
            raise error
    return dict.fromkeys(failed_paths, b"null") | {
        path: data if isinstance(data, bytes) else b"null" for path, data in zip(pending_loads, documents, strict=True)
    }


def parse_document(data: bytes) -> tuple[dict[str, dict[str, Any]], dict[str, dict[str, Any]]]:
    """Return the path items and the schemas of a plugin's document. Both are empty if it is malformed."""
    try:
        document = msgspec.json.decode(data)
        items = msgspec.convert(document["paths"], dict[str, dict[str, Any]])
        items = {url: item for url, item in items.items() if not _PARENT_SEGMENT.search(url)}
        schemas = msgspec.convert((document.get("components") or {}).get("schemas") or {}, dict[str, dict[str, Any]])
        for url, item in items.items():
            item["parameters"] = list(item.get("parameters") or ())
            for operation in list_operations(item):
                operation["operationId"] = str(operation.get("operationId", ""))
                operation["parameters"] = list(operation.get("parameters") or ())
            if _may_have_side_effects(url, item):
                item["x-strongroom-side-effects"] = True
    except (*JSON_ERRORS, LookupError, TypeError, AttributeError):
        return {}, {}
    return items, schemas


def list_operations(item: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the operations of a path item."""
    return [item[verb] for verb in _VERBS if verb in item]


def _may_have_side_effects(url: str, item: dict[str, Any]) -> bool:
    """Return whether a GET may have side effects.

    Plugins do not declare side effects. A GET therefore counts as safe only if it lists keys, reads a record that can
    be deleted, or reads a writable configuration.
    """
    if "get" not in item or "delete" in item or (url.startswith("/config") and "post" in item):
        return False
    return not any(parameter.get("name") == "list" for parameter in item["get"]["parameters"])
