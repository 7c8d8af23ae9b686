"""Migrate the entire state into an empty database, or out of a database that has no leader or a node's local copy."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from strongroom_client.common.paths import is_directory, path_exists
from strongroom_cluster.database.decision import LEASE_SECONDS
from strongroom_cluster.database.store import STAGED_DIRECTORY, DatabaseSettings, DatabaseStore, open_database_store
from strongroom_cluster.health.quarantine import MARKER_FILE
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.transfer import ExportedState, TransferRejected, open_state
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_verify import verify_file

LEADERSHIP_TIMEOUT_SECONDS: Final = LEASE_SECONDS + 2
"""How long to wait for leadership. It outlasts the lease of a node that crashed without stepping down."""

_IN_USE_MESSAGE: Final = "the tables are in use: drop them, or choose other names with `table`"


async def import_state_into_database(settings: DatabaseSettings, state: ExportedState) -> None:
    """Write a state into the tables, creating them if they are missing. Raises StorageError."""
    async with hold_leadership(settings) as store:
        if not store.is_empty or state.log_index <= store.applied_index:
            raise TransferRejected(_IN_USE_MESSAGE)
        if not await store.raise_format(state.format):  # an older version may misread the state
            raise TransferRejected("a node of an older version is connected to this database: stop it first")
        await store.import_state(state.records(), state.log_index, state.term)


async def require_empty_database(settings: DatabaseSettings) -> None:
    """Raise StorageError unless the tables hold no state. Missing tables are created."""
    async with hold_leadership(settings) as store:
        if not store.is_empty:
            raise TransferRejected(_IN_USE_MESSAGE)


@asynccontextmanager
async def open_database_state(settings: DatabaseSettings) -> AsyncIterator[ExportedState]:
    """Yield the state in the tables, while holding leadership so that no node can write. Raises StorageError."""
    async with hold_leadership(replace(settings, tables_must_exist=True)) as store:
        with open_state(store.backend, store.log.members.format) as state:
            yield state


def is_local_copy(path: Path) -> bool:
    """Return whether a directory is a node's copy of a database. File storage has a journal, and stages nothing."""
    return (
        is_directory(path / STAGED_DIRECTORY)
        and path_exists(path / "store" / DATA_FILE)
        and not path_exists(path / "journal")
    )


@contextmanager
def open_local_copy_state(path: Path) -> Iterator[ExportedState]:
    """Yield the state in a stopped node's copy. It may be the last one, so nothing is repaired. Raises StorageError."""
    with ExitStack() as closing:
        directory = StoreDirectory(path)
        closing.callback(directory.unlock)
        if path_exists(path / MARKER_FILE):
            raise TransferRejected(
                "this node's store is corrupt and quarantined: use another node's directory; if there is none, delete"
                f" {path / MARKER_FILE} to accept its records"
            )
        directory.read_marker()
        verify_file(directory.live / DATA_FILE, needs_digest=directory.has_digests)
        backend = LMDBBackend(directory.live, has_digest=True)
        closing.callback(backend.close)
        yield closing.enter_context(open_state(backend, directory.format))


@asynccontextmanager
async def hold_leadership(settings: DatabaseSettings) -> AsyncIterator[DatabaseStore]:
    """Yield a store that holds leadership, with a temporary local copy. Raises StorageError."""
    with TemporaryDirectory(prefix="strongroom-") as directory:
        store = open_database_store(Path(directory), settings)
        try:
            await store.start(keeps_format=True)
            store.log.start_campaigning()
            deadline = asyncio.get_running_loop().time() + LEADERSHIP_TIMEOUT_SECONDS
            while not store.log.is_active:
                if asyncio.get_running_loop().time() > deadline:
                    raise TransferRejected("a node is active in this database: stop all nodes first")
                await store.log.wait_for_change(LEADERSHIP_TIMEOUT_SECONDS)
            yield store
        finally:
            await store.close()
