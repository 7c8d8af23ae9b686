"""A cluster node's storage stack: backend, journal, consensus, connections, group commit and barrier."""

import asyncio
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from shutil import disk_usage
from typing import Final, NamedTuple

import structlog

from strongroom_cluster.checkpoint import JOURNAL_BYTES_MIN, Checkpointer
from strongroom_cluster.errors import JournalDamaged, JournalFull
from strongroom_cluster.formats import NEWEST
from strongroom_cluster.forwarding.outcome import Answer, ForwardRefused, ForwardUnknown, Handler, refuse
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.group_commit import GroupCommit
from strongroom_cluster.peer_connections import Peering
from strongroom_cluster.port import Leadership
from strongroom_cluster.raft.certificates import Credentials
from strongroom_cluster.raft.context import Place
from strongroom_cluster.raft.disk.ballot import BALLOT_FILE, FileBallot
from strongroom_cluster.raft.disk.commit_index import load_known, save_known
from strongroom_cluster.raft.disk.journal import TRAILING_ENTRIES, LogDiverged, RaftJournal
from strongroom_cluster.raft.disk.space import Space, fitting_reserve, shortage
from strongroom_cluster.raft.disk.watermark import NAME as MARK
from strongroom_cluster.raft.disk.watermark import NOWHERE, FileMark
from strongroom_cluster.raft.log import RaftLog
from strongroom_cluster.raft.membership import MEMBERS_KEY, Members, MembersInvalid, decode_members
from strongroom_cluster.raft.restore.installation import (
    FileSnapshots,
    RaftFileJournal,
    finish_installation,
)
from strongroom_cluster.raft.restore.quorum_recovery import RescueRefused, begin_rescue, end_rescue, load_rescue
from strongroom_cluster.raft.restore.staging import FileStages, finish_restoration
from strongroom_cluster.raft.state_machine import RaftMachine
from strongroom_cluster.raft.stats import Stats
from strongroom_cluster.raft.timeouts import Timings
from strongroom_cluster.raft.transport import MtlsTransport
from strongroom_cluster.recovery import Folder, Source
from strongroom_cluster.store import Files
from strongroom_storage.backends.lmdb import LMDBBackend, Moment
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.entry import GENERATION_PREFIX
from strongroom_storage.errors import StoreDamaged, StoreFull
from strongroom_storage.files import free_bytes, is_full

_log = structlog.get_logger("strongroom.store")

OnFailure = Callable[[BaseException], None]
Clock = Callable[[], float]

# Grace period in which a removed node can still receive responses to requests that it forwarded.
_FAREWELL_SECONDS: Final = 5.0

# The records that a node needs before it can reach a leader: the keys that decrypt its store, and the CAs that issue
# its certificate. A node whose certificate its peers no longer trust would never learn about the new CA.
_NEEDED_FIRST: Final = (GENERATION_PREFIX + b"keys", b"core/raft/authorities")


@dataclass(frozen=True, slots=True)
class RaftSettings:
    """A node's settings: its ID, the listen and advertised addresses of its cluster port, and limits."""

    node_id: str
    host: str
    port: int
    address: str  # host:port that the other nodes dial
    timings: Timings = field(default_factory=Timings)
    trailing_entries: int = TRAILING_ENTRIES
    checkpoint_bytes_min: int = JOURNAL_BYTES_MIN
    checkpoint_entries_min: int = 0
    reserve_bytes: int | None = None  # disk reserve; None derives it from the disk size


class Copies(NamedTuple):
    """The state machine and the two sources that can replace its store: snapshots and staged states."""

    machine: RaftMachine
    snapshots: FileSnapshots
    stages: FileStages


class RaftStore:
    """A node's interface to the cluster and storage layers. Create one with `open_raft_store`.

    An open store can be read. It participates in its cluster between `enter` and `leave`, which are called on every
    unseal and seal. `answer` handles the requests that other nodes forward.
    """

    def __init__(
        self, settings: RaftSettings, files: Files, copies: Copies, log: RaftLog, transport: MtlsTransport,
        clock: Clock, answer: Handler,
    ) -> None:  # fmt: skip
        self.settings = settings
        self.backend = files.backend
        self.log = log
        self.group = GroupCommit(log, shortage=self._describe_shortage)
        self.barrier = Barrier(files.backend, self.group, clock, lambda number: number <= log.members.format)
        self.peering = Peering(settings.host, settings.port, transport, answer, lambda node: node in log.members)
        self.stages = copies.stages
        self.traces = copies.machine.machine.traces
        self.on_replaced: list[Callable[[], None]] = []
        self._files = files
        self._copies = copies
        self._known: list[bytes | None] = []  # the `_NEEDED_FIRST` records at the last `save_known`
        self._is_closed = False
        self._members = log.members
        log.after_apply(self._after_apply)
        log.watch_leader(self._on_leader_change)
        log.when_full(self.group.refuse_waiting)
        copies.machine.on_replaced.append(self._on_store_replaced)

    def _describe_shortage(self) -> str:
        core = self.log.core
        return shortage(core.name, core.space, {name: peer.room for name, peer in core.configuration.progress.items()})

    @property
    def shared(self) -> LMDBBackend:
        """Return the backend whose file other processes may map."""
        return self.backend

    @property
    def folder(self) -> Path:
        """Return the storage directory."""
        return self._files.folder.path

    @property
    def applied_index(self) -> int:
        """Return the index of the last applied entry."""
        return self.log.applied_index

    def bootstrap(self) -> None:
        """Bootstrap a single-node cluster. Raises ProposalRefused unless the store is new."""
        self.log.core.bootstrap(Members({self.settings.node_id: self.settings.address}, format=NEWEST))

    async def start(self) -> None:
        """Start limiting the resident memory of the store's mapping."""
        self._files.watch_memory()

    async def enter(self, credentials: Credentials | None) -> None:
        """Start participating in the cluster. Without credentials, the node runs alone until `connect`. Idempotent.

        Raises OSError if the cluster address is in use.
        """
        if credentials is not None:
            self.connect(credentials)
        await self.log.start()

    def connect(self, credentials: Credentials) -> None:
        """Open the cluster port, or replace its certificate. Raises OSError if the address is in use."""
        if self.peering.is_open:
            self.peering.renew(credentials)
        else:
            self.peering.open(self.log, credentials)

    async def leave(self) -> None:
        """Transfer leadership, drain in-flight work and stop participating. Idempotent."""
        await self.log.hand_over()
        await self.peering.close()
        await self.log.stop()
        await self.group.drain()

    async def close(self) -> None:
        """Leave the cluster, seal the barrier and close the files. Idempotent."""
        if self._is_closed:
            return
        self._is_closed = True
        await self.leave()
        await self.log.close()
        self.log.core.journal.acknowledged.close()
        self.barrier.seal()
        self._copies.snapshots.close()
        self.stages.close()
        await self._files.close(is_clean=self.log.state is not Leadership.FAILED)

    async def forward(self, header: Mapping[str, str], payload: bytes, patience_seconds: float) -> Answer:
        """Forward a request to the active node.

        Raises ForwardRefused if the request certainly had no effect, or ForwardUnknown if its outcome is unknown.
        """
        leader = self.log.leader
        address = self.log.members.addresses.get(leader or "")
        if leader is None or address is None or leader == self.settings.node_id:
            raise ForwardRefused("no other node is known to be active")
        began, stats = time.perf_counter(), self.log.stats
        try:
            return await self.peering.forward(leader, address, header, payload, patience_seconds)
        except (ForwardRefused, ForwardUnknown):
            stats.forwards_failed += 1
            raise
        finally:
            stats.forward_seconds.observe(time.perf_counter() - began)

    def set_silent(self, *, is_silent: bool) -> None:
        """Start or stop ignoring the other nodes, for a drill."""
        self.peering.set_silent(is_silent=is_silent)

    def _on_leader_change(self, leader: str | None) -> None:
        if leader is not None:
            is_own = leader == self.settings.node_id
            self.peering.follow("" if is_own else leader, self.log.members.addresses.get(leader, ""))

    def moment(self) -> tuple[Moment, int, int]:
        """Return a view of the current state, readable on another thread, and its last applied index and term."""
        machine = self._copies.machine
        return self._files.backend.moment(), machine.applied_index, machine.applied_term

    def _on_store_replaced(self) -> None:
        """Notify listeners that the store was replaced. They must seal the barrier if its keys no longer work."""
        self.group.renounce()
        for listener in self.on_replaced:
            listener()

    def _after_apply(self, index: int) -> None:
        if self.log.members is not self._members:
            self._members = self.log.members
            # A removed node may still be waiting for the response to its removal request.
            asyncio.get_running_loop().call_later(_FAREWELL_SECONDS, self.peering.keep_members)
        needed = [self.backend.get(key) for key in _NEEDED_FIRST]
        if needed != self._known:
            try:
                save_known(self._files.folder.path, index)
            except OSError as error:
                if not is_full(error):
                    raise
                return  # retried after every applied entry until it succeeds
            self._known = needed


def open_raft_store(
    path: Path,
    settings: RaftSettings,
    *,
    on_failure: OnFailure = lambda _error: None,
    clock: Clock = time.time,
    answer: Handler = refuse,
) -> RaftStore:
    """Open a node's store, creating the directory if necessary.

    A new store waits for `bootstrap` or for a leader to add it. `on_failure` is called once if the node must stop.
    `answer` handles the requests that other nodes forward. Raises StoreLocked, StoreFull, or StoreDamaged, which names
    the file and the remedy.
    """
    try:
        return _open_store(path, settings, on_failure, clock, answer)
    except (JournalDamaged, LogDiverged, MembersInvalid, RescueRefused) as error:
        raise StoreDamaged(str(error)) from error
    except (JournalFull, OSError) as error:
        if isinstance(error, JournalFull) or is_full(error):
            raise StoreFull(f"no space left to open {path}: {error}; make room and start again") from error
        raise


def _open_store(path: Path, settings: RaftSettings, on_failure: OnFailure, clock: Clock, answer: Handler) -> RaftStore:
    folder = Folder(path)
    stats = Stats()
    transport = MtlsTransport(settings.node_id, settings.timings, stats.traffic)
    with ExitStack() as undo:
        undo.callback(folder.unlock)
        finish_installation(folder)
        finish_restoration(folder)
        backend, journal = _open_files(folder)
        undo.callback(backend.close)
        undo.callback(journal.close)
        machine = StateMachine(backend)
        _require_cluster(path, machine)
        snapshots = FileSnapshots(folder, backend, machine)
        undo.callback(snapshots.close)
        stages = FileStages(folder, backend)
        undo.callback(stages.close)
        raft_machine = RaftMachine(machine, snapshots, stages)
        mark = FileMark(path / MARK)
        undo.callback(mark.close)
        if journal.last_index < machine.applied_index and mark.load()[0] > NOWHERE:
            journal.begin_behind(backend, machine.applied_index)
        _replay_committed(raft_machine, journal, load_known(path))
        consensus = RaftJournal(
            journal,
            FileBallot(path / BALLOT_FILE),
            (machine.applied_index, machine.applied_term),
            mark=mark,
            trailing_entries=settings.trailing_entries,
        )
        stored = _decode_stored_members(machine.backend.get(MEMBERS_KEY))
        known = stored if consensus.newest_members is None else _decode_stored_members(consensus.newest_members[1])
        begin_rescue(path, settings.node_id, known, consensus.last_index, clock())
        rescue = load_rescue(path, stored)
        _handle_missing_entries(
            consensus, is_alone=set(known.voters) == {settings.node_id}, is_rescued=rescue is not None
        )
        reserve = fitting_reserve(disk_usage(path).total) if settings.reserve_bytes is None else settings.reserve_bytes
        place = Place(
            name=settings.node_id,
            journal=consensus,
            machine=raft_machine,
            network=transport,
            timings=settings.timings,
            random=random_fraction,
            space=Space(reserve),
            stats=stats,
            rescue=rescue,
            rescued=lambda: end_rescue(path),
        )
        log = RaftLog(place, on_failure=on_failure, free_bytes=lambda: free_bytes(path))
        undo.pop_all()
    checkpointer = Checkpointer(
        path, backend, journal, machine, settings.checkpoint_bytes_min, settings.checkpoint_entries_min, place.pace
    )
    log.after_apply(checkpointer.after_apply)
    log.watch_leader(lambda _leader: transport.dismiss_strangers())
    files = Files(folder, backend, journal, checkpointer)
    return RaftStore(settings, files, Copies(raft_machine, snapshots, stages), log, transport, clock, answer)


def _decode_stored_members(stored: bytes | None) -> Members:
    return Members() if stored is None else decode_members(stored)


def _handle_missing_entries(journal: RaftJournal, *, is_alone: bool, is_rescued: bool) -> None:
    """Handle a log that lacks acknowledged entries. Raises LogDiverged if no other node can supply them."""
    acknowledged, end = journal.acknowledged, journal.end
    if not acknowledged.is_missing:
        return
    ends = {"last_index": end.last_index, "acknowledged_index": acknowledged.newest.last_index}
    if is_rescued:
        _log.warning("goes on without what it had acknowledged, as an operator decided", **ends)
        acknowledged.give_up(end)
    elif is_alone:
        raise LogDiverged(
            f"the journal ends at {end.last_index}, but {acknowledged.newest.last_index} was acknowledged, and no other"
            " node has the rest: restore the journal's files or a snapshot; to go on without it, name this node in"
            " peers.json"
        )
    else:
        _log.warning("acknowledged entries are missing; without a vote until a leader has sent them", **ends)


def random_fraction() -> float:
    """Return a random number in [0, 1), for randomized timeouts."""
    return int.from_bytes(random_bytes(6), "big") / (1 << 48)


def _open_files(folder: Folder) -> tuple[LMDBBackend, RaftFileJournal]:
    """Open the live store and its journal. Raises StoreDamaged or JournalDamaged."""
    source, was_clean = folder.prepare()
    if source is Source.FRESH:
        # Create the journal first, so that a store without a journal is known to be corrupt rather than new.
        RaftFileJournal(folder, trusted_index=0, rewrite=False).close()
    elif source is not Source.LIVE:
        _log.warning("live store not trusted after a restart of the machine", rebuilt_from=source.value)
    with ExitStack() as undo:
        backend = LMDBBackend(folder.live)
        undo.callback(backend.close)
        applied = StateMachine(backend).applied_index
        trusted = applied if source is Source.LIVE else 0
        journal = RaftFileJournal(folder, trusted_index=trusted, rewrite=not was_clean)
        undo.callback(journal.close)
        folder.mark(is_clean=False)
        undo.pop_all()
    return backend, journal


def _require_cluster(path: Path, machine: StateMachine) -> None:
    """Raise StoreDamaged for a store without a configuration: a standalone store has a different journal format."""
    if machine.applied_index and machine.backend.get(MEMBERS_KEY) is None:
        raise StoreDamaged(
            f'{path} belongs to a node without a cluster: open it as storage "file", or choose another path'
        )


def _replay_committed(machine: RaftMachine, journal: RaftFileJournal, known: int) -> None:
    """Replay the entries that this node knew to be committed and that its store has lost."""
    if known <= machine.applied_index:
        return
    for entry in journal.replay(machine.applied_index):
        if entry.index > known:
            break
        machine.apply(entry.index, entry.term, entry.data[0], entry.data[1:])
    _log.info("journal replayed", applied_index=machine.applied_index)
