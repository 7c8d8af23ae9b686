"""`sys/trash/secrets`: erase the KV v2 secrets whose metadata was deleted. `sys/undo` restores them."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from strongroom_node.engines.kv.trash import erase_entries, iter_trash
from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.kv_tools.audit import SecretAccess, audit_accesses
from strongroom_node.system.kv_tools.location import PATH_CHARACTERS_MAX, KVCaller, KVLocation, resolve_location
from strongroom_node.system.self_service import authorize_self_service
from strongroom_node.system.trash.window import build_missing_entry_error

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

BATCH_SECRETS: Final = 200
"""The secrets that are audited and then erased together."""

_ACCESSES: Final = ((Operation.UPDATE, "destroy"), (Operation.DELETE, "metadata"))
"""The requests that erase a secret before its deletion."""


def _find_denial(caller: KVCaller, location: KVLocation, name: str) -> str | None:
    reasons = (caller.find_denial(operation, location.build_api_path(prefix, name)) for operation, prefix in _ACCESSES)
    return next(filter(None, reasons), None)


async def _authorize_location(engine: SystemEngine, caller: KVCaller) -> KVLocation:
    """Return the request's secret or folder. The checks use no stored data, so that their errors reveal nothing."""
    location = await resolve_location(engine.components, caller, "path")
    if not caller.request.get("recursive"):
        if location.is_folder:
            raise BadRequest(f"{location.path} is a folder; to erase every deleted secret below it, add recursive=true")
    elif not location.is_folder:
        location = KVLocation(location.engine, location.name + "/")
    name = location.name + WILDCARD_ONLY_NAME if location.is_folder else location.name
    if (reason := _find_denial(caller, location, name)) is not None:
        raise caller.deny(reason.replace(WILDCARD_ONLY_NAME, "*"))
    return location


async def erase_secrets(engine: SystemEngine, request: Request) -> None:
    """Erase every deleted secret that had the request's path, or that was below it."""
    components = engine.components
    caller = KVCaller(request, await authorize_self_service(components, request))
    location = await _authorize_location(engine, caller)
    selected: list[tuple[str, str]] = []

    def select_entries() -> Iterator[None]:
        for key, entry in iter_trash(location.engine):
            yield
            if location.contains(entry.path):
                if _find_denial(caller, location, entry.path) is not None:  # skipping it would report a false success
                    raise caller.deny(f"the token may not erase every deleted secret below {location.path}")
                selected.append((key, entry.path))

    await engine.scans.run_steps(select_entries())
    if not selected:
        raise build_missing_entry_error(engine, f"secret from {location.path}")
    mount = location.engine.mount
    for start in range(0, len(selected), BATCH_SECRETS):
        batch = selected[start : start + BATCH_SECRETS]
        accesses = (
            SecretAccess(Operation.UPDATE, mount, location.build_api_path("destroy", name)) for _, name in batch
        )
        async with audit_accesses(components.audit, caller, accesses):
            if await erase_entries(location.engine, [key for key, _ in batch]) < len(batch):
                raise BadRequest(f"a secret from {location.path} was restored or erased concurrently; check and retry")


PATHS: Final = (
    Path(
        "trash/secrets/{path+}",
        usage_omits_path_params=True,
        fields={
            "path": Text("Mount and name of the secret, such as secret/team/db.", max_length=PATH_CHARACTERS_MAX),
            "recursive": Bool("Erase the deleted secrets below this folder instead.", query=True),
        },
        delete=erase_secrets,
        any_token=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Erase the deleted KV v2 secrets of a path permanently.",
        description="Needs `update` on each secret's destroy/ path and `delete` on its metadata/ path. "
        "A `deny` on this path forbids it. A secret that was not deleted stays.",
    ),
)
