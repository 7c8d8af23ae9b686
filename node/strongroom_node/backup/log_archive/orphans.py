"""Find the log archives whose snapshots are all missing. They cannot be recovered, but show that writes were lost."""

from collections.abc import Container
from dataclasses import dataclass

from strongroom_node.backup.log_archive.names import parse_key_set_name, parse_segment_name
from strongroom_node.backup.object_stores.store import ObjectStore
from strongroom_node.backup.snapshots.layout import Series, list_archived_series
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_rfc3339


@dataclass(frozen=True, slots=True)
class OrphanedLog:
    """The end of a log without a snapshot, in Unix seconds. `last_index` is 0 if only key sets remain."""

    series: Series
    last_time: float
    last_index: int

    def describe(self) -> str:
        """Return the text of a warning or an error."""
        return (
            f"the history {self.series.name}, with a log up to {format_rfc3339(self.last_time)}, cannot be recovered"
            f" without a snapshot; if you have a copy of one, put it back in {self.series.snapshot_prefix}"
        )


async def list_orphaned_logs(store: ObjectStore, backup_names: Container[str]) -> tuple[list[OrphanedLog], list[str]]:
    """Return the logs of all series but the named ones, and a warning if a listing fails."""
    orphans = []
    try:
        for series in await list_archived_series(store):
            if series.name in backup_names:
                continue
            if orphan := await _find_log_end(store, series):
                orphans.append(orphan)
    except RequestError as error:  # credentials for one backup must be enough to recover it
        return orphans, [f"the logs were not searched for a later history: {error}"]
    return orphans, []


async def _find_log_end(store: ObjectStore, series: Series) -> OrphanedLog | None:
    last_micros = 0
    last_index = 0
    async for stored in store.list(series.log_prefix):
        path = stored.name.removeprefix(series.log_prefix)
        if segment := parse_segment_name(path):
            last_index = max(last_index, segment.last_index)
        if name := segment or parse_key_set_name(path):
            last_micros = max(last_micros, name.time_micros)
    return OrphanedLog(series, last_micros / MICROSECONDS, last_index) if last_micros else None
