"""A node's store over a database, bundled: local copy, log, connections, group commit and barrier."""

import asyncio
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.forwarding.outcome import Answer, ForwardRefused, Handler, refuse
from strongroom_cluster.group import GroupCommit
from strongroom_cluster.peering import Peering
from strongroom_cluster.port import Leadership
from strongroom_cluster.postgresql.address import Address
from strongroom_cluster.postgresql.cleaning import LOG_BYTES_MIN, TRAILING_ENTRIES, Cleaning
from strongroom_cluster.postgresql.copy import Copy, open_backend
from strongroom_cluster.postgresql.database import CopyForeign, Database
from strongroom_cluster.postgresql.lead import Lead
from strongroom_cluster.postgresql.log import PostgresqlLog
from strongroom_cluster.postgresql.restoration import Restoration
from strongroom_cluster.postgresql.schema import statements
from strongroom_cluster.postgresql.session import Session
from strongroom_cluster.postgresql.states import States
from strongroom_cluster.raft.certificates import Credentials
from strongroom_cluster.recovery import Folder
from strongroom_cluster.store import Files
from strongroom_storage.backends.lmdb import LMDBBackend, Moment
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import StorageError, StoreDamaged

FOLDER = "postgresql"
"""Of the copy, in the folder of the node: another storage's files there are left alone."""

LOADING = "loading"
"""Below it, of a state that is on its way."""

STAGED = "staged"
"""Below it, of archives that are being restored."""


@dataclass(frozen=True, slots=True)
class PostgresqlSettings:
    """The settings of a node: its id, where its cluster port listens, what others dial, and the database."""

    node_id: str
    host: str
    port: int
    address: str  # host:port that the other nodes dial
    database: Address = field(repr=False)
    table: str = "strongroom"
    may_create: bool = True
    connect_retries_max: int = 1
    """How often the first connection is retried; 0 for no limit."""
    log_bytes_min: int = LOG_BYTES_MIN
    trailing_entries: int = TRAILING_ENTRIES


class PostgresqlStore:
    """What a node needs of the layers below. `open_postgresql_store` makes one.

    Started, it follows the database, sealed or not. It may lead between `enter` and `leave`, as often as the node is
    unsealed and sealed.
    """

    def __init__(
        self,
        settings: PostgresqlSettings,
        files: Files,
        copy: Copy,
        database: Database,
        log: PostgresqlLog,
        answer: Handler,
        clock: Callable[[], float],
        states: States,
    ) -> None:
        self.settings = settings
        self.backend = files.backend
        self.log = log
        self.group = GroupCommit(log, shortage=lambda: "the database has no space left")
        self.barrier = Barrier(files.backend, self.group, clock, lambda number: number <= database.format)
        self.peering = Peering(settings.host, settings.port, None, answer, lambda _node: True)
        self.on_replaced = copy.on_replaced
        self.traces = copy.machine.traces
        self._files = files
        self._copy = copy
        self._database = database
        self._states = states
        (self.folder / STAGED).mkdir(mode=0o700, exist_ok=True)
        self.restoration = Restoration(self.folder / STAGED, files.backend, database, states, log)
        self._is_closed = False
        copy.on_replaced.append(self.group.renounce)
        log.watch_leader(self._follow)

    def _follow(self, leader: str | None) -> None:
        if leader is not None:
            self.peering.follow("" if leader == self.settings.node_id else leader, self.log.leader_address)

    @property
    def shared(self) -> LMDBBackend:
        """The file that other processes may map."""
        return self.backend

    @property
    def folder(self) -> Path:
        """Where the copy is."""
        return self._files.folder.path

    @property
    def applied_index(self) -> int:
        """Index of the last entry applied."""
        return self.log.applied_index

    def moment(self) -> tuple[Moment, int, int]:
        """The present state, which may be read on another thread, with the index and the term of its last entry."""
        place = self._copy.place
        return self.backend.moment(), place.index, place.term

    async def put(self, records: Iterator[tuple[bytes, bytes]], at: int, term: int) -> None:
        """Have the database keep a state of another storage. This node leads. Raises StorageError."""
        try:
            session = await self._database.open()
            try:
                await self._states.keep(session, await self._states.put(session, records, at, term))
            finally:
                session.end()
        except ClusterError as error:
            raise StorageError(f"the database did not take the state: {error}") from error

    async def start(self) -> None:
        """Make the tables if there are none, and apply what the database holds. Raises StorageError."""
        try:
            await self._database.create(
                may_create=self.settings.may_create, retries_max=self.settings.connect_retries_max
            )
            await self._database.claim_name(self.settings.address)
            await self.log.start()
        except CopyForeign as error:
            raise StoreDamaged(str(error)) from error
        except ClusterError as error:
            raise StorageError(f"the database cannot be used: {error}") from error
        self._files.watch_memory()

    def connect(self, credentials: Credentials) -> None:
        """Open the cluster port, or show another certificate there. Raises OSError if the address is taken."""
        if self.peering.is_open:
            self.peering.renew(credentials)
        else:
            self.peering.open(None, credentials)
            self._follow(self.log.leader)

    def set_silent(self, *, is_silent: bool) -> None:
        """Start or stop ignoring the other nodes and the database, for a drill. The lease expires meanwhile."""
        self.peering.set_silent(is_silent=is_silent)
        if is_silent:
            self._database.audible.clear()
        else:
            self._database.audible.set()

    async def leave(self) -> None:
        """Give up the lead, let what runs finish, and answer other nodes no more. Idempotent."""
        await self.log.leave()
        await self.peering.close()
        await self.group.drain()

    async def close(self) -> None:
        """Leave, forget all keys, release the files. Idempotent."""
        if self._is_closed:
            return
        self._is_closed = True
        await self.leave()
        await self.log.close()
        self.barrier.seal()
        self._states.close()
        await self._files.close(is_clean=self.log.state is not Leadership.FAILED)

    async def forward(self, header: Mapping[str, str], payload: bytes, patience_seconds: float) -> Answer:
        """Have the active node answer. Raises ForwardRefused if surely nothing happened, else ForwardUnknown."""
        leader = self.log.leader
        if leader is None or leader == self.settings.node_id:
            raise ForwardRefused("no other node is known to be active")
        return await self.peering.forward(leader, self.log.leader_address, header, payload, patience_seconds)


def open_postgresql_store(
    path: Path,
    settings: PostgresqlSettings,
    *,
    on_failure: Callable[[BaseException], None] = lambda _error: None,
    clock: Callable[[], float] = time.time,
    answer: Handler = refuse,
) -> PostgresqlStore:
    """Open a node's copy in a folder, made if it is absent; the database is reached by `start`.

    `on_failure` is called once if the node must stop, `answer` answers what other nodes forward.
    Raises StoreLocked, StoreDamaged, or NameInvalid for the name of the tables.
    """
    statements(settings.table)  # reject a bad name before the folder is locked
    folder = Folder(path / FOLDER)
    try:
        backend = open_backend(folder)
    except BaseException:
        folder.unlock()
        raise
    copy = Copy(backend)
    database = Database(settings.database, settings.table, lambda: copy.place, folder.path, settings.node_id)
    lead = Lead(database, settings.node_id, settings.address)
    states = States(database, lambda: lead.term)
    cleaning = Cleaning(database, copy, states, lambda: lead.term, settings.log_bytes_min, settings.trailing_entries)

    loading = asyncio.Lock()

    async def load(session: Session | None) -> None:
        """Take the newest state; without a session it is one that this node has restored.

        Who loses its lead while it loads that one begins to follow, and lacks the same state: the first to ask gets it.
        """
        era = copy.era
        async with loading:
            if copy.era != era:
                return
            opened = session or await database.open()
            try:
                file = await states.load(opened, folder.path / LOADING, above=copy.place.index)
            finally:
                if session is None:
                    opened.end()
            copy.replace(file, is_restored=session is None)

    log = PostgresqlLog(database, copy, lead, settings.node_id, on_failure, load, cleaning)
    return PostgresqlStore(settings, Files(folder, backend), copy, database, log, answer, clock, states)
