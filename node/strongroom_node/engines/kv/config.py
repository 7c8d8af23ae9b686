"""KV v2: the mount's configuration, and the response for paths that lack a prefix such as `data/`."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.engine import CONFIG_STORAGE_KEY, KVEngine
from strongroom_node.engines.kv.events import emit_change
from strongroom_node.engines.kv.metadata import parse_max_versions
from strongroom_node.engines.kv.store import load_config
from strongroom_node.engines.kv.upgrade import require_upgraded
from strongroom_node.sdk.fields import Bool, Int, SignedDuration, Unsupported
from strongroom_node.sdk.parsing.durations import format_duration
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, seconds_to_micros
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_not_found_response


async def read_config(engine: KVEngine, _request: Request) -> Response | None:
    """Return the mount's configuration."""
    config = engine.get_config()
    return Response(
        data={
            "cas_required": config.cas_required,
            "delete_version_after": format_duration(config.delete_version_after / MICROSECONDS),
            "max_versions": config.max_versions,
        }
    )


async def write_config(engine: KVEngine, request: Request) -> Response | None:
    """Update the configuration fields that the request provides."""
    changes: dict[str, Any] = {}
    if request.has("max_versions"):
        changes["max_versions"] = parse_max_versions(request)
    if request.has("cas_required"):
        changes["cas_required"] = request.get("cas_required")
    if request.has("delete_version_after"):
        changes["delete_version_after"] = seconds_to_micros(request.get("delete_version_after"))
    with engine.view.transaction() as tx:
        before = load_config(tx)
        after = msgspec.structs.replace(before, **changes)
        if after != before:
            tx.put(CONFIG_STORAGE_KEY, record.encode(after))
            emit_change(engine, tx, "kv-v2/config-write", path="config", data_path="config")
    await tx.commit()
    return None


_CLI_COMMANDS: Final = {
    Operation.READ: "get",
    Operation.CREATE: "put",
    Operation.UPDATE: "put",
    Operation.PATCH: "patch",
    Operation.DELETE: "delete",
    Operation.LIST: "list",
    Operation.SCAN: "list",
}


async def reject_unversioned_path(_engine: KVEngine, request: Request) -> Response | None:
    """Respond with a 404 and a warning that this mount is versioned."""
    command = _CLI_COMMANDS.get(request.operation, "get")
    warning = (
        "Invalid path for a versioned K/V secrets engine. See the API docs for the appropriate API endpoints to use. "
        f"If using the Vault CLI, use 'vault kv {command}' for this operation."
    )
    return build_not_found_response(warnings=[warning])


PATHS = (
    Path(
        "config",
        fields={
            "max_versions": Int("Number of versions to keep per secret; 0 for 10."),
            "cas_required": Bool("Whether every write must use check-and-set."),
            "metadata_cas_required": Unsupported("check-and-set applies only to a secret's data"),
            "delete_version_after": SignedDuration(
                "Time after which a new version is deleted; 0 for never, negative to disable it for all secrets."
            ),
        },
        read=require_upgraded(read_config),
        update=require_upgraded(write_config),
        setting=True,
        help="Configure the defaults of all secrets.",
    ),
)

FALLBACK_PATHS = (
    Path(
        "{path*}",
        read=reject_unversioned_path,
        update=reject_unversioned_path,
        patch=reject_unversioned_path,
        delete=reject_unversioned_path,
        list=reject_unversioned_path,
        scan=reject_unversioned_path,
        accepts_any_fields=True,
        read_exposure=Exposure.UNKNOWN,  # the usage counters shorten a very long path to one that matches here
        help="Secrets of a versioned mount are below data/.",
    ),
)
