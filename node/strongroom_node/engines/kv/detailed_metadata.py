"""KV v2: OpenBao's listing of secrets with their metadata."""

from collections.abc import Callable
from typing import Any

from strongroom_node.engines.kv.engine import LIST_FIELDS, METADATA, KVEngine
from strongroom_node.engines.kv.upgrade import require_upgraded
from strongroom_node.sdk.concurrency.pacing import SLICE_RECORDS, Pacer, pre_encode_if_many_records
from strongroom_node.sdk.fields import PAGE_FIELDS
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing


async def list_details(engine: KVEngine, request: Request) -> Response | None:
    """List the names one level below the path, with the metadata of the secrets."""
    return await _describe_secrets(engine, request, engine.view.list_page)


async def scan_details(engine: KVEngine, request: Request) -> Response | None:
    """List all secrets below the path, with their metadata."""
    return await _describe_secrets(engine, request, engine.view.walk)


async def _describe_secrets(
    engine: KVEngine, request: Request, read_page: Callable[[str, str, int], list[str]]
) -> Response | None:
    is_visible = await engine.system._load_metadata_filter(request)  # noqa: SLF001 -- not part of the plugin API
    folder = request.fields["path"] + "/" if request.relative.rstrip("/") != "detailed-metadata" else ""
    after, limit = request.page
    key_info: dict[str, Any] = {}
    pacer = Pacer()
    while batch := read_page(METADATA + folder, after, SLICE_RECORDS):
        for name in batch:
            if name.endswith("/"):
                key_info[name] = {}
            elif is_visible(folder + name) and (secret := engine.get_secret(folder + name)) is not None:
                key_info[name] = pre_encode_if_many_records(secret.describe(), len(key_info))
            if 0 < limit <= len(key_info):
                return listing(list(key_info), key_info)
            await pacer.add_work()
        after = batch[-1]
    return listing(list(key_info), key_info)


PATHS = tuple(
    Path(
        pattern,
        fields=fields,
        list=require_upgraded(list_details),
        scan=require_upgraded(scan_details),
        reaches=(Equivalent(Operation.LIST, equivalent), Equivalent(Operation.SCAN, equivalent)),
        help="List secrets with their metadata.",
        ui_hidden=True,
    )
    for pattern, fields, equivalent in (
        ("detailed-metadata", PAGE_FIELDS, "metadata/"),
        ("detailed-metadata/{path+}", LIST_FIELDS, "metadata/{path}/"),
    )
)
