"""`sys/sync/config`, which pauses sync in the whole cluster, and the activation flag that Vault's guides set."""

from typing import TYPE_CHECKING, Final

from msgspec.structs import asdict, replace

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Int, StringList
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sync.records import SyncConfig
from strongroom_node.sync.store import SyncStore

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_FIELDS: Final = {
    "disabled": Bool("Pause sync in all namespaces. Changes stay queued.", default=False, ignores_null=True),
    "queue_capacity": Int(
        "Maximum number of queued secrets per namespace; new associations are rejected at this limit.",
        default=1_000_000,
        ignores_null=True,
    ),
}
_ACTIVATION_FLAG_FIELDS: Final = {
    "activated": StringList("Features in use."),
    "unactivated": StringList("Always empty."),
}


async def read_config(engine: SystemEngine, _request: Request) -> Response:
    """Return the settings."""
    return Response(data=asdict(engine.components.sync.get_config()))


async def write_config(engine: SystemEngine, request: Request) -> Response:
    """Update the settings that are present in the request."""
    changes = {name: request.fields[name] for name in _FIELDS if name in request.fields}
    if changes.get("queue_capacity", 1) < 1:
        raise BadRequest("queue_capacity must be at least 1")
    return Response(data=asdict(await _change_config(engine.components.sync, changes)))


async def reset_config(engine: SystemEngine, _request: Request) -> None:
    """Restore the default settings."""
    await _change_config(engine.components.sync, asdict(SyncConfig()))


async def _change_config(store: SyncStore, changes: dict[str, object]) -> SyncConfig:
    with store.view.transaction() as tx:
        config = replace(store.get_config(tx), **changes)
        store.put_config(tx, config)
        for key in store.list_destinations(tx):
            store.schedule_task(tx, key)
    await tx.commit()
    return config


async def read_activation_flags(_engine: SystemEngine, _request: Request) -> Response:
    """Report SCIM and secret sync as activated, which they always are.

    Nothing is stored, because in Vault the flag only records that the operator accepts the feature's license costs.
    """
    return Response(data={"activated": ["enable-scim", "secrets-sync"], "unactivated": []})


PATHS: Final = (
    Path(
        "sync/config",
        fields=_FIELDS,
        read=read_config,
        update=write_config,
        patch=write_config,
        delete=reset_config,
        setting=True,
        reaches=Reach.OWN_OBJECTS,
        help="Pause or resume secret sync.",
        title="Sync settings",
    ),
    Path(
        "activation-flags",
        read=read_activation_flags,
        response_fields=_ACTIVATION_FLAG_FIELDS,
        in_namespaces=True,
        reaches=Reach.OWN_OBJECTS,
        help="List the activated features.",
    ),
    Path(
        "activation-flags/secrets-sync/activate",
        update=read_activation_flags,
        response_fields=_ACTIVATION_FLAG_FIELDS,
        in_namespaces=True,
        reaches=Reach.OWN_OBJECTS,
        help="Activate secret sync. This has no effect, because sync is always activated.",
    ),
    Path(
        "activation-flags/enable-scim/activate",
        update=read_activation_flags,
        response_fields=_ACTIVATION_FLAG_FIELDS,
        in_namespaces=True,
        reaches=Reach.OWN_OBJECTS,
        help="Activate SCIM. This has no effect, because SCIM is always activated.",
    ),
)
