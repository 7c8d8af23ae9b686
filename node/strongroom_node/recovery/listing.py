"""`operator recover -list`: describe each history below a prefix. It needs no key, so nothing is authenticated."""

import asyncio
from contextlib import closing
from typing import Any

from strongroom_client.common.paths import is_file
from strongroom_node.backup.log_archive.backups import choose_backup
from strongroom_node.backup.log_archive.download import read_snapshot_meta
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.histories import History, list_histories
from strongroom_node.backup.log_archive.key_set import KEY_SET_BYTES_MAX, decode_key_set
from strongroom_node.backup.log_archive.orphans import OrphanedLog, list_orphaned_logs
from strongroom_node.backup.log_archive.selection import RecoveryTarget
from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.backup.object_stores.store import ObjectStore, SourceReport, read_object
from strongroom_node.backup.snapshots.layout import Origin, group_by_backup, list_snapshots
from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.recovery.errors import RecoveryFailed, explain_missing_objects, translate_errors
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.parsing.timestamps import format_micros, format_rfc3339
from strongroom_storage.errors import StoreCorrupt

__all__ = ["RecoveryFailed", "find_default_backup", "list_backups"]


def list_backups(source: str, name_part: str) -> dict[str, Any]:
    """Return the report on the backups whose name contains `name_part`. Raises RecoveryFailed."""
    report = SourceReport()
    with translate_errors(), explain_missing_objects(report):
        if "://" not in source and is_file(source):
            raise RecoveryFailed("-list needs a directory or a bucket; use operator raft snapshot inspect for a file")
        with closing(open_object_store(source, report)) as store:
            backups, warnings = asyncio.run(_describe_backups(store, name_part))
    return {"backups": backups, "warnings": warnings + report.warnings}


async def find_default_backup(store: ObjectStore) -> str:
    """Return the backup that a recovery of the latest state uses without `-backup`, or "" if it needs that flag."""
    try:
        return (await choose_backup(store, RecoveryTarget()))[0].name
    except ArchiveError:
        return ""


async def _describe_backups(store: ObjectStore, name_part: str) -> tuple[list[dict[str, Any]], list[str]]:
    histories = await list_histories(store, name_part)
    if not histories:
        await choose_backup(store, RecoveryTarget(), name_part)  # raises the error that a recovery would report
    default_name = await find_default_backup(store)
    backups = [await _describe_history(store, history, default_name) for history in histories]
    orphans, warnings = await list_orphaned_logs(store, group_by_backup(await list_snapshots(store)))
    return backups + [_describe_orphan(orphan) for orphan in orphans if name_part in orphan.series.name], warnings


def _describe_orphan(orphan: OrphanedLog) -> dict[str, Any]:
    return {
        "name": orphan.series.name,
        "default": False,
        "cluster_id": orphan.series.cluster_id,
        "cluster_name": "",
        "copy_of": _describe_origin(orphan.series.origin),
        "snapshots": 0,
        "periods": [],
        "gaps": [],
        "keys": [],
        "error": orphan.describe(),
    }


def _describe_origin(origin: Origin | None) -> dict[str, Any] | None:
    return None if origin is None else {"series": origin.series_tag, "index": origin.log_index}


async def _describe_history(store: ObjectStore, history: History, default_name: str) -> dict[str, Any]:
    latest = history.snapshots[-1]
    meta = await read_snapshot_meta(store, latest.name)
    keys, key_errors = await _describe_key_sets(store, history)
    if not keys and isinstance(seal := meta.get("seal"), dict):
        keys = [{"since": format_rfc3339(latest.started_at), "opens_with": [f"{seal.get('type')} seal"]}]
    return {
        "name": history.name,
        "default": history.name == default_name,
        "cluster_id": history.series.cluster_id if history.series else str(meta.get("cluster_id", "")),
        "cluster_name": str(meta.get("cluster_name", "")),
        "copy_of": _describe_origin(history.origin),
        "snapshots": len(history.snapshots),
        "periods": [
            {
                "from": format_rfc3339(period.start_time),
                "to": format_rfc3339(period.end_time),
                "first_index": period.first_index,
                "last_index": period.last_index,
            }
            for period in history.periods
        ],
        "gaps": [*history.gaps, *key_errors, *([] if meta else [f"the snapshot {latest.name} cannot be read"])],
        "keys": keys,
        "error": history.error,
    }


async def _describe_key_sets(store: ObjectStore, history: History) -> tuple[list[dict[str, Any]], list[str]]:
    """Return an entry for each change of the root key, the seals or the key holders, and the unreadable sets."""
    prefix = history.series.log_prefix if history.series else ""
    entries = []
    errors = []
    previous = None
    for name in history.key_sets:
        if previous is not None and name.fingerprint == previous.fingerprint:
            continue
        try:
            key_set = decode_key_set(name, await read_object(store, prefix + name.path, KEY_SET_BYTES_MAX))
            keys = _list_keys(StoredKeys(key_set.get_plain))
        except (ArchiveError, RequestError, StoreCorrupt) as error:
            errors.append(f"the key set {prefix}{name.path} cannot be used: {error}")
            continue
        if previous is None or key_set.seal_records != previous.seal_records:
            entries.append({"since": format_micros(name.time_micros), "opens_with": keys})
        previous = key_set
    return entries, errors


def _list_keys(stored: StoredKeys) -> list[str]:
    shares = f"{stored.share_config.threshold} of {stored.share_config.shares}"
    if stored.is_shamir:
        return [f"{shares} unseal keys"]
    copies = (copy for copy in stored.list_copies() if not copy.is_stale)
    seals = [f'{copy.kind} seal "{copy.name}"' if copy.name else f"{copy.kind} seal" for copy in copies]
    return [*seals, f"{shares} recovery keys"] if stored.has_recovery_unseal else seals
