"""Check a backup's whole retained period for a drill: its listing, and the content of every snapshot and segment."""

from collections.abc import AsyncIterator
from contextlib import aclosing
from functools import partial

from strongroom_node.backup.log_archive.download import download_snapshot
from strongroom_node.backup.log_archive.errors import ArchiveError, SnapshotRejected
from strongroom_node.backup.log_archive.histories import History, list_histories
from strongroom_node.backup.log_archive.keys import RootKeyUnwrapper, unlock_archive
from strongroom_node.backup.log_archive.reader import LogReader
from strongroom_node.backup.log_archive.selection import RecoveryPlan, RecoveryTarget, find_plans
from strongroom_node.backup.log_archive.status import Period
from strongroom_node.backup.object_stores.store import ObjectStore, read_object
from strongroom_node.backup.snapshots.layout import list_snapshots
from strongroom_node.recovery.destination import ProgressCallback
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_storage.seal.errors import SealError


class PeriodChecker:
    """Reads what a recovery to any retained time would read, without building a state."""

    def __init__(self, store: ObjectStore, unwrap: RootKeyUnwrapper, on_progress: ProgressCallback) -> None:
        self._store = store
        self._unwrap = unwrap
        self._on_progress = on_progress

    async def check_backup(self, name: str) -> tuple[History, list[str]]:
        """Return a backup's history and its problems. Raises ArchiveError or RequestError."""
        history, problems = await self._check_history(name)
        if problems and history.snapshots[0] not in await list_snapshots(self._store, history.series):
            return await self._check_history(name)  # retention has deleted objects during the check
        return history, problems

    async def _check_history(self, name: str) -> tuple[History, list[str]]:
        history = next((each for each in await list_histories(self._store, name) if each.name == name), None)
        if history is None:
            raise ArchiveError(f"{self._store.url} has no snapshot of {name}")
        problems = [problem for problem in (history.error, *history.gaps) if problem]
        for period in history.periods:
            problems += [problem async for problem in self._iter_problems(history, period)]
        return history, problems

    async def _iter_problems(self, history: History, period: Period) -> AsyncIterator[str]:
        snapshots = [each for each in history.snapshots if period.first_index <= each.index <= period.last_index]
        oldest_reader = None
        try:
            async with aclosing(find_plans(self._store, snapshots, RecoveryTarget(index=period.last_index))) as plans:
                async for plan in plans:
                    try:
                        oldest_reader = await self._verify_snapshot(plan)
                    except SnapshotRejected as error:
                        yield str(error)
            if oldest_reader is not None:
                await self._verify_log(oldest_reader)
        except (ArchiveError, SealError) as error:
            yield f"the period from {format_rfc3339(period.start_time)} cannot be recovered whole: {error}"

    async def _verify_snapshot(self, plan: RecoveryPlan) -> LogReader:
        keyring = (await unlock_archive(self._store, plan, self._unwrap)).keyring if plan.segments else None
        reader = LogReader(partial(read_object, self._store), plan, keyring)
        await reader.verify_snapshot(await download_snapshot(self._store, plan.snapshot.name, lambda _chunk: None))
        return reader

    async def _verify_log(self, reader: LogReader) -> None:
        async with aclosing(reader.read_entries()) as entries:
            async for _ in entries:
                self._on_progress("Replaying", reader.segments_read, len(reader.plan.segments))
