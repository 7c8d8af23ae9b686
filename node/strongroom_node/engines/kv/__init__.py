"""The KV secrets engine: version 1 stores one value per path, version 2 stores a version history."""

from typing import Final

from strongroom_node.engines.kv import (
    config,
    data,
    detailed_metadata,
    events,
    expiry,
    metadata,
    move_journal,
    subkeys,
    trash,
    v1,
    versions,
)
from strongroom_node.engines.kv.engine import KVEngine, is_versioned
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.restore.rules import RestoreRules

VERSIONED_PATHS: Final = (
    *config.PATHS,
    *data.PATHS,
    *versions.PATHS,
    *metadata.PATHS,
    *detailed_metadata.PATHS,
    *subkeys.PATHS,
    *config.FALLBACK_PATHS,
)


def _select_paths(mount: Mount) -> tuple[Path, ...]:
    return VERSIONED_PATHS if is_versioned(mount) else v1.PATHS


def _validate_mount(mount: Mount) -> None:
    is_versioned(mount)


async def _run_periodic_work(engine: KVEngine) -> float:
    return min(
        await expiry.emit_expiries(engine), await trash.purge_expired(engine), await move_journal.purge_expired(engine)
    )


ENGINE = EngineType(
    name="kv",
    summary="Stores arbitrary secrets, with or without versions.",
    create=KVEngine,
    paths_for=_select_paths,
    prepare=_validate_mount,
    periodic=_run_periodic_work,
    periodic_during_takeover_hold=_run_periodic_work,
    announce_unmount=events.emit_unmount,
    load_share_filter=trash.load_share_filter,
    restore=RestoreRules(data=("",)),
    help="Stores secrets as JSON objects. With the option version=2, every write creates a version that "
    "can be read, deleted, undeleted and destroyed individually.",
)
