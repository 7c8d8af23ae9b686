"""The empty storage that a takeover or a recovery fills, as the configuration of the first new node names it."""

import shutil
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from strongroom_client.common.paths import path_exists
from strongroom_cluster.journal import SEGMENT_BYTES
from strongroom_cluster.transfer import ExportedState
from strongroom_node.config.load import load_config
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.storage import DATABASE_CREDENTIAL_VARIABLES
from strongroom_node.recovery.verification.scratch import ScratchStore
from strongroom_node.storages.transfers import TRANSFERS

_PROGRESS_INTERVAL_RECORDS: Final = 2048
_LOG_INDEX_MIN: Final = 1000
"""Minimum log index of the written state.

It must exceed the log index of an empty target database, which grows with each attempt.
"""


class ProgressCallback(Protocol):
    """Receives a phase, the number of records that it has processed, and their `total`, which is 0 if unknown."""

    def __call__(self, phase: str, count: int, total: int, /) -> None:
        """Show the progress. This may run on another thread, and an exception aborts the run."""


@dataclass(frozen=True, slots=True)
class DiskSpace:
    """The bytes that a run needs in a directory, and the bytes free before the run. `path` is empty for a database."""

    path: str
    needed_bytes: int
    free_bytes: int


class Destination:
    """The new node's configuration and storage. Raises ConfigInvalid."""

    def __init__(self, config_paths: Sequence[str], environ: Mapping[str, str]) -> None:
        self.config = load_config(config_paths, environ).config
        storage = self.config.storage
        if storage is None or storage.type not in TRANSFERS:
            raise ConfigInvalid(f"the new storage must be one of {', '.join(sorted(TRANSFERS))}")
        self.storage_type = storage.type
        self._transfer = TRANSFERS[storage.type]
        self._is_database = storage.type in DATABASE_CREDENTIAL_VARIABLES
        self._directory = "" if self._is_database else storage.path
        self._free_bytes = measure_free_bytes(self._directory) if self._directory else 0

    async def require_empty(self, *, is_plan: bool) -> None:
        """Raise StorageError unless the storage is empty. A plan skips a database, because the check writes to it."""
        if not (is_plan and self._is_database):
            await self._transfer.require_empty(self.config)

    def estimate_space(self, state: ScratchStore) -> DiskSpace:
        """Return the space that the store, its checkpoint and the journal will need."""
        return DiskSpace(self._directory, 2 * state.backend.size_bytes() + SEGMENT_BYTES, self._free_bytes)

    async def write(
        self, state: ScratchStore, on_progress: ProgressCallback, *, log_index: int, term: int, storage_format: int
    ) -> None:
        """Write a state whose records have no index above `log_index`. After an error, the storage is still empty."""
        on_progress("Writing", 0, state.record_count)
        exported = ExportedState(_StateView(state, on_progress), max(log_index, _LOG_INDEX_MIN), term, storage_format)
        await self._transfer.import_state(self.config, exported)


def measure_free_bytes(directory: str) -> int:
    """Return the free space of the disk on which a directory is, or would be created."""
    path = Path(directory).absolute()
    return shutil.disk_usage(next(ancestor for ancestor in (path, *path.parents) if path_exists(ancestor))).free


class _StateView:
    """A view of a state that releases mapped pages and reports progress."""

    def __init__(self, state: ScratchStore, on_progress: ProgressCallback) -> None:
        self._state = state
        self._on_progress = on_progress

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        for count, item in enumerate(self._state.scan()):
            if not count % _PROGRESS_INTERVAL_RECORDS:
                self._on_progress("Writing", count, self._state.record_count)
            yield item

    def close(self) -> None:
        """Do nothing: the store's owner closes it."""
