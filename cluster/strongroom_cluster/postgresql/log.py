"""The ordered log of a cluster whose entries a database keeps: follows, takes the lead, appends."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from typing import Final

import structlog

from strongroom_cluster.errors import ProposalRefused, ProposalUndecided
from strongroom_cluster.port import Leadership
from strongroom_cluster.postgresql.appends import Appends
from strongroom_cluster.postgresql.cleaning import Cleaning
from strongroom_cluster.postgresql.copy import NOTHING, Copy
from strongroom_cluster.postgresql.database import RETRY_SECONDS, Database
from strongroom_cluster.postgresql.decision import LEASE_SECONDS, Sight, is_free
from strongroom_cluster.postgresql.follower import Follower, answer
from strongroom_cluster.postgresql.lead import Lead
from strongroom_cluster.postgresql.session import DatabaseAway, DatabaseRefused, Session
from strongroom_cluster.postgresql.states import Stored
from strongroom_cluster.raft.membership import Members
from strongroom_cluster.raft.watching import Watchers
from strongroom_cluster.stats import Ring
from strongroom_storage.errors import StoreFull

_log = structlog.get_logger("strongroom.postgresql")

YIELD_SECONDS: Final = 2.0
"""How long a node that gave up the lead leaves it to others; without them it takes it again."""

FULL_SECONDS: Final = 1.0
"""Between two attempts to write the copy when there was no space."""

_APPLIED_SECONDS_MAX: Final = 1.0
_Readers = list["asyncio.Future[int | None]"]


class PostgresqlLog:
    """`OrderedLog` over a database. `load` puts the newest whole state in the place of this node's copy.

    Without a session that is a state which this node has restored. The log follows from `start` to `close`, and leads
    between `enter` and `leave` only. `on_failure` is called once if this node must stop.
    """

    is_full = False  # each command tries
    lacks_acknowledged = False

    def __init__(
        self,
        database: Database,
        copy: Copy,
        lead: Lead,
        node_id: str,
        on_failure: Callable[[BaseException], None],
        load: Callable[[Session | None], Awaitable[None]],
        cleaning: Cleaning,
    ) -> None:
        self.is_stuck = False
        """Whether this node has no space for what others have written."""
        self.leader: str | None = None
        """Id of the node that holds the lead, as far as this node knows."""
        self.leader_address = ""
        self.followed = 0
        """A term of the lead that another node holds, as this one has seen it last; 0 if nobody is known to lead."""
        self.addresses: Mapping[str, str] = {}
        """The nodes and their addresses, as whoever can read the store has said last."""
        self.may_try: Callable[[], bool] = lambda: True
        """Whether this node may try to lead; others may have a say in that. It loses no lead by it."""
        self.reads_refused = 0
        """Because the database did not answer."""
        self._database = database
        self._copy = copy
        self._lead = lead
        self._node_id = node_id
        self._on_failure = on_failure
        self._watchers = Watchers()
        self._cleaning = cleaning
        self._follower = Follower(database, copy, self._applied, load)
        self._appends = Appends(lead, copy, self._applied, self.until_applied, partial(load, None))
        self._may_lead = False
        self._yields_until = 0.0
        self._missed = (0, 0.0)  # the term whose session is missing, and since when
        self._running: asyncio.Task[None] | None = None
        self._leading: asyncio.Task[None] | None = None
        self._is_closing = False

    # The port

    @property
    def state(self) -> Leadership:
        """What this node may do."""
        return self._watchers.state

    @property
    def is_active(self) -> bool:
        """Whether this node holds the lead, and has applied all of earlier terms."""
        return self.state is Leadership.ACTIVE and self._lead.since > 0

    @property
    def lead(self) -> int:
        """The term since which this node is active without a break, 0 if it is not."""
        return self._lead.since if self.is_active else 0

    @property
    def members(self) -> Members:
        """The nodes, and the newest format that all of them read."""
        return Members(self.addresses, format=self._database.format)

    @property
    def is_behind(self) -> bool:
        """Whether others may see what is not applied here yet, though this node is active."""
        return self._appends.is_busy

    @property
    def append_seconds(self) -> Ring:
        """How long the database takes to keep what this node proposes, and this node to apply it."""
        return self._appends.seconds

    @property
    def log_bytes(self) -> int:
        """Size of the entries in the database that no whole state covers; 0 where another node leads."""
        return self._cleaning.log_bytes

    @property
    def applied_index(self) -> int:
        """Index of the last entry applied here."""
        return self._copy.machine.applied_index

    @property
    def is_restored(self) -> bool:
        """Whether a restored snapshot took the store's place when it was last replaced."""
        return self._copy.is_restored

    @property
    def era(self) -> int:
        """How often the whole state was replaced here."""
        return self._copy.era

    def propose(self, command: bytes) -> asyncio.Future[int]:
        """Append a command; see `OrderedLog`."""
        if self.is_active:
            return self._appends.add(command)
        refused: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        refused.set_exception(ProposalRefused("this node is not active"))
        return refused

    async def restore(self, state: Stored) -> int:
        """Let a state of the database take the place of everything, on every node; the index from which on it counts.

        Raises ProposalRefused, and then nothing has changed, or ProposalUnknown.
        """
        if not self.is_active:
            raise ProposalRefused("this node is not active")
        return await self._appends.restore(state)

    async def raise_format(self, node_ids: Collection[str]) -> None:
        """Put this program's format in force, if this node leads and `node_ids` and all others read it.

        Raises DatabaseAway, DatabaseRefused or CopyForeign.
        """
        if self.is_active:
            await self._database.raise_format(self._lead.term, node_ids)

    async def read_index(self) -> int:
        """An index that is applied here and not older than anything acknowledged before the call.

        Raises ProposalRefused if the database does not answer.
        """
        if self._running is None or self._running.done():
            raise ProposalRefused("the log is not running")
        index = await self._follower.ask()
        if index is None:
            self.reads_refused += 1
            raise ProposalRefused("this node cannot know what is acknowledged: the database does not answer")
        return index

    def confirm(self, term: int) -> "asyncio.Future[int | None] | None":
        """Begin to prove that from the start of `term` until now nobody but this node was active."""
        proved: asyncio.Future[int | None] = asyncio.get_running_loop().create_future()

        def answered(asked: "asyncio.Future[int | None]") -> None:
            # Who lost the lead meanwhile has followed the new one: that is no proof of what was read here before.
            answer([proved], asked.result() if self.lead == term else None)

        if self.lead == term and self._running is not None and not self._running.done():
            self._follower.ask().add_done_callback(answered)
        else:
            proved.set_result(None)
        return proved

    def watch(self, listener: Callable[[Leadership], None]) -> None:
        """Call `listener` with the state now and whenever it changes."""
        self._watchers.on_state.append(listener)
        listener(self.state)

    def watch_leader(self, listener: Callable[[str | None], None]) -> None:
        """Call `listener` with the leader's id, None for none, whenever another one is known."""
        self._watchers.on_leader.append(listener)

    def after_apply(self, listener: Callable[[int], None]) -> None:
        """Call `listener` with the applied index after it grew, for housekeeping."""
        self._watchers.on_applied.append(listener)

    async def next_change(self, seconds: float) -> None:
        """Wait until another node leads or this one's state changes, at most so long."""
        await self._watchers.next_change(seconds)

    async def until_applied(self, index: int, seconds: float) -> bool:
        """Wait until this node has applied `index`, at most so long; whether it has."""
        if self.applied_index < index:
            await self._watchers.next_applied(index, seconds)
        return self.applied_index >= index

    # Life

    async def start(self) -> None:
        """Apply what the database has, and follow it. Raises DatabaseAway, DatabaseRefused or CopyForeign."""
        if self._running is None:
            self._note(await self._follower.follow())
            self._running = asyncio.get_running_loop().create_task(self._run(), name="postgresql log")

    def enter(self) -> None:
        """Lead from now on, if nobody else does."""
        self._may_lead = True
        self._follower.wake()

    async def leave(self) -> None:
        """Lead no more; others take over at once. Idempotent."""
        self._may_lead = False
        await self._stand_back()

    async def hand_over(self) -> bool:
        """Let another node lead; whether one does. Without others this node leads again after a moment."""
        if self._leading is None:
            return self.leader is not None
        loop = asyncio.get_running_loop()
        self._yields_until = loop.time() + YIELD_SECONDS
        await self._stand_back()
        while self.leader in {None, self._node_id} and loop.time() < self._yields_until:
            await self.next_change(self._yields_until - loop.time())
        return self.leader not in {None, self._node_id}

    async def close(self) -> None:
        """Let what is in flight finish, then stop. Idempotent."""
        await self.leave()
        self._is_closing = True
        self._follower.wake()
        if self._running is not None:
            await asyncio.wait([self._running])
        self._follower.close()
        await self._lead.release()

    async def _stand_back(self) -> None:
        if self._leading is not None:
            self._appends.stop()
            await asyncio.wait([self._leading])

    # Following

    async def _run(self) -> None:
        while not self._is_closing:
            readers = await self._follower.wait()
            try:
                await self._turn(readers)
                self.is_stuck = False
            except (DatabaseAway, DatabaseRefused, ProposalUndecided) as error:
                _log.debug("database does not answer", reason=str(error))
                answer(readers, None)
                await asyncio.sleep(RETRY_SECONDS)
            except StoreFull as error:
                if not self.is_stuck:
                    _log.warning("no space for this node's copy, others answer until there is", reason=str(error))
                self.is_stuck = True
                answer(readers, None)
                await asyncio.sleep(FULL_SECONDS)
            except Exception as error:  # noqa: BLE001  -- whatever it was, this copy is not to be trusted any more
                answer(readers, None)
                self._fail(error)
                return

    async def _turn(self, readers: _Readers) -> None:
        """Look once, and do what follows from it."""
        if self._lead.since:
            if readers:
                answer(readers, await self._prove())
            return
        seen = None if readers else await self._follower.look(proves=False)
        if seen is None or seen.last_index > self.applied_index:
            seen = await self._follower.follow()
        answer(readers, self.applied_index)
        self._note(seen)
        if is_free(seen, self._missing_seconds(seen)) and self._is_willing():
            await self._take(seen)

    def _missing_seconds(self, seen: Sight) -> float:
        """For how long the session of the present leader has not been there."""
        now = asyncio.get_running_loop().time()
        if seen.is_connected or self._missed[0] != seen.term:
            self._missed = (seen.term, now)
        return now - self._missed[1]

    def _is_willing(self) -> bool:
        is_ready = self._may_lead and self._leading is None and self.may_try()
        return is_ready and asyncio.get_running_loop().time() >= self._yields_until

    async def _prove(self) -> int | None:
        """The applied index, if this node still leads and has applied all that others can see."""
        since = self._lead.since
        seen = await self._follower.look(proves=True)
        if not since or self._lead.since != since or not since <= seen.term <= self._lead.term:
            return None
        is_applied = await self.until_applied(seen.last_index, _APPLIED_SECONDS_MAX)
        return self.applied_index if is_applied and self._lead.since == since else None

    async def _take(self, seen: Sight) -> None:
        """Begin a term, if nobody else was faster."""
        if not await self._lead.take(seen):
            return
        try:
            while (found := await self._follower.follow()).term != self._lead.term:
                if found.term > self._lead.term:
                    return
                self._follower.close()  # it asks another server than the one that has taken the term
            index = self.applied_index + 1
            term = await self._lead.append(index, [NOTHING])
            if not term:
                return
            self._copy.apply(index, term, NOTHING)
            if self._lead.since:
                self._lead.since = term  # that of the first entry, as others see it: a session may have ended meanwhile
            self._applied()
            if not self._may_lead:
                return
            self._appends.begin()
            self._leading = asyncio.get_running_loop().create_task(self._serve(), name="postgresql lead")
        finally:
            if self._leading is None:
                await self._lead.release()
        _log.info("leads", node=self._node_id, term=term, index=index)
        self._watchers.change(Leadership.ACTIVE)
        self._note_leader(self._node_id)

    async def _serve(self) -> None:
        """Append what is proposed until the lead is lost or given up."""
        cleaning = asyncio.get_running_loop().create_task(self._cleaning.run(), name="postgresql cleaning")
        try:
            await self._appends.run()
        except StoreFull as error:
            _log.warning("leads no more, there is no space for its copy", reason=str(error))
        except Exception as error:  # noqa: BLE001  -- the store and the log may differ now
            self._fail(error)
        self._watchers.change(Leadership.STANDBY)
        self._note_leader(None)
        self._cleaning.stop()
        await self._lead.release()
        await asyncio.wait([cleaning])
        self._leading = None

    def _note(self, seen: Sight) -> None:
        self.leader_address = seen.address
        is_led = seen.is_connected and abs(seen.silence_seconds) <= LEASE_SECONDS
        self.followed = seen.term if is_led else 0
        self._note_leader(seen.holder if is_led and seen.holder else None)

    def _note_leader(self, leader: str | None) -> None:
        self.leader = leader
        self._watchers.note_leader(leader)

    def _applied(self) -> None:
        self._watchers.note_applied(self.applied_index, self._fail)

    def _fail(self, error: BaseException) -> None:
        if self.state is not Leadership.FAILED:
            _log.error("log failed", error=type(error).__name__, reason=str(error), applied_index=self.applied_index)
            self._watchers.change(Leadership.FAILED)
            self._on_failure(error)
