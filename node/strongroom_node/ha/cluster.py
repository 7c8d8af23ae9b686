"""This node as a member of a cluster: joins the parts of `ha/`. Only nodes with `storage "raft"` have one."""

import asyncio
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, Protocol

import structlog
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_cluster.changes import note_act
from strongroom_cluster.formats import OLDEST
from strongroom_cluster.forwarding.outcome import Answer, Forwarded
from strongroom_cluster.raft.store import RaftStore
from strongroom_node.ha.admission import Admission, SealFacts
from strongroom_node.ha.authority import AuthorityStore
from strongroom_node.ha.auto_snapshots import AutoSnapshots, Observer
from strongroom_node.ha.autopilot import Autopilot
from strongroom_node.ha.certificate import NodeCertificate
from strongroom_node.ha.gateway import KIND, REQUEST, Gateway, Run
from strongroom_node.ha.members import Membership
from strongroom_node.ha.moving import ADDRESS, has_left, holder_of, shared_addresses
from strongroom_node.ha.restorer import RaftTarget, Restorer
from strongroom_node.ha.roster import NodeRecord, Roster, decode_echo, own_record, shown, shown_leader
from strongroom_node.ha.snapshot_folder import AllowedFolders
from strongroom_node.ha.snapshots import Origin, Snapshots
from strongroom_node.ha.succession import ROOT_KEYS, Succession
from strongroom_node.ha.wire import WireInvalid, as_ceremony
from strongroom_node.sdk.errors import BadRequest, RequestError, Unavailable
from strongroom_node.sdk.path import Where
from strongroom_node.sdk.request import Request
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("core.ha")

ECHO_SECONDS: Final = 2.0
"""How often a standby tells the active node of itself, and every node looks after its certificate."""

REMOVED: Final = "this node was removed from its cluster; to join again it needs an empty storage folder"
REMOVED_SECONDS: Final = 0.5
"""How long a node that finds itself no member any more waits for a leader that knows better."""

ALONE_SECONDS_MAX: Final = 10.0
"""For a node without others to apply what its journal holds."""

ECHO: Final = {KIND: "echo"}
FOR_ALL: Final = ROOT_KEYS | {ADDRESS[KIND]}
"""What every member answers, whoever is active."""

CEREMONY: Final = {KIND: "ceremony"}
"""Of nodes of the first release; the others send requests."""


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """What a node tells others of itself, where addresses are URLs; and where it may write automatic snapshots."""

    node_id: str
    api_address: str
    cluster_address: str
    version: str
    snapshot_dirs: tuple[str, ...] = ()


class Events(Protocol):
    """Whom a cluster tells what happens to this node."""

    def lost(self) -> None:
        """The node must be sealed: it was removed, or cannot follow a change of the keys. Told once."""
        ...

    def locked_out(self) -> None:
        """The store has other keys now, and the barrier is closed."""
        ...

    def replaced(self) -> None:
        """The whole state is another one."""
        ...


class Cluster:
    """Owns what a node needs to be one of several; `enter` after each unseal, `leave` before each seal.

    `origin` is what a snapshot tells of where it comes from.
    """

    def __init__(
        self,
        store: RaftStore,
        facts: ClusterFacts,
        *,
        seal_facts: SealFacts,
        run: Run,
        where: Callable[[Request], Where],
        answers_again: Callable[[Request], bool],
        cluster_id: Callable[[], str],
        events: Events,
        origin: Callable[[], Origin],
        observer: Callable[[], Observer],
        now: Callable[[], float],
        autopilot_seconds: float,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self.store = store
        self.facts = facts
        self.log = store.log
        self._barrier = store.barrier
        self._now = now
        self._events = events
        self._is_lost = False
        self.authority = AuthorityStore(store.barrier, now)
        self._certificate = NodeCertificate(self.authority, facts.node_id, store.connect, now)
        self.roster = Roster(store.barrier, monotonic)
        self.membership = Membership(facts.node_id, store.log, self.roster)
        self.admission = Admission(
            store.barrier, store.log, self.membership, self.authority, self.roster, seal_facts, monotonic
        )
        self.autopilot = Autopilot(
            store.barrier, store.log, self.membership, self.roster, now, monotonic, autopilot_seconds
        )
        self.succession = Succession(store, self._lock_out)
        self.snapshots = Snapshots(store, origin, now)
        folders = AllowedFolders(store.folder, facts.snapshot_dirs)
        self.auto_snapshots = AutoSnapshots(store.barrier, self.snapshots, folders, observer, now)
        self.restorer = Restorer(store, RaftTarget(store), self.membership, seal_facts, self.active_address)
        self.gateway = Gateway(
            store.log, run, where, self._forward, self.active_address, cluster_id, store.traces, answers_again
        )
        self._own = own_record(facts.api_address, facts.cluster_address, facts.version)
        self._judging: asyncio.TimerHandle | None = None
        store.log.after_apply(self._after_apply)
        store.on_replaced.append(self._replaced)

    # --- life

    async def found(self) -> None:
        """Begin a cluster of this node, before it has any key. Raises BadRequest if it belongs to one."""
        log = self.log
        if log.members.addresses and set(log.members.addresses) != {self.facts.node_id}:
            raise BadRequest("this node belongs to a cluster already")
        if not log.members.addresses:
            self.store.bootstrap()
        await self.store.enter(None)
        await self._until_alone_active()

    async def enter(self) -> None:
        """Take part, as the barrier is open now. Raises BadRequest if this node was removed from its cluster."""
        if self.log.core.configuration.is_removed:
            raise BadRequest(REMOVED)
        self._is_lost = False
        self._certificate.forget()
        try:
            self._certificate.renew()
            await self.store.enter(None)
        except OSError as error:
            raise Unavailable(f"the cluster address cannot be bound: {error.strerror}") from error
        await self._until_alone_active()

    async def _until_alone_active(self) -> None:
        """A node that is the only voter has nobody to wait for: it is active when it is unsealed."""
        if set(self.log.members.voters) != {self.facts.node_id}:
            return
        deadline = asyncio.get_running_loop().time() + ALONE_SECONDS_MAX
        while not self.log.is_active and asyncio.get_running_loop().time() < deadline:
            await self.log.next_change(ALONE_SECONDS_MAX)

    async def leave(self) -> None:
        """Take no part any more."""
        self.admission.close()
        self.snapshots.stop()
        await self.restorer.stop()
        await self.store.leave()

    def close(self) -> None:
        """End the threads, once the node has left for good."""
        if self._judging is not None:
            self._judging.cancel()
        self.snapshots.close()
        self.auto_snapshots.close()
        self.restorer.close()

    async def begin(self) -> None:
        """What the active node does first: see that there are certificates, and tell of itself."""
        await self.authority.maintain(self._told())
        self._renew()
        self.roster.begin()
        await self.note(self.facts.node_id, self.authority.told(self._own))

    # --- all the time

    async def look_after(self) -> None:
        """Tell the active node of this one, and keep certificate and root key those of now. Runs until cancelled."""
        others = {name: record for name, record in self.roster.all().items() if name != self.facts.node_id}
        for setting, address, other in shared_addresses(self._own, others):
            _log.warning("address is that of another member too", setting=setting, address=address, other=other)
        async with asyncio.TaskGroup() as group:
            group.create_task(self.succession.run())
            group.create_task(self._keep_in_touch())

    async def _keep_in_touch(self) -> None:
        while True:
            try:
                self._renew()
                told = self.authority.told(self._own)
                if self.log.is_active:
                    await self.note(self.facts.node_id, told)
                    await self.authority.maintain(self._told())
                else:
                    await self.gateway.send(ECHO, msgpack.encode(told))
            except (RequestError, StorageError) as error:
                _log.debug("no echo", error=type(error).__name__)
            await asyncio.sleep(ECHO_SECONDS)

    async def heard(self, node_id: str, payload: bytes) -> None:
        """Another node tells of itself; on the active node."""
        await self.note(node_id, decode_echo(payload))

    async def note(self, node_id: str, told: NodeRecord) -> None:
        """Write down what a node tells of itself; the members follow if its cluster address is another one."""
        address = told.cluster_address.rpartition("://")[2]  # older nodes send the scheme as it was configured
        known = self.log.members.addresses.get(node_id, address)
        is_moved = address not in {"", known}
        if is_moved and node_id != self.facts.node_id and not await has_left(self.store.peering, node_id, known, told):
            _log.warning("member is still where it was, somebody else tells another address", node_id=node_id)
            return
        members = self.log.members.addresses
        if is_moved and (other := await holder_of(self.store.peering, self.facts.node_id, node_id, address, members)):
            _log.warning("member tells the cluster_addr of another one", node_id=node_id, address=address, other=other)
            return
        await self.roster.note(node_id, told)
        if is_moved:
            await self.membership.change(lambda now: now.with_learner(node_id, address))
            _log.info("member has another address", node_id=node_id, address=address)

    async def answer(self, request: Forwarded) -> Answer:
        """What any member is told, whichever node leads; `request` is of `FOR_ALL`. Raises ForwardRefused."""
        if request.header.get(KIND) == ADDRESS[KIND]:
            return Answer({}, self.facts.cluster_address.encode())
        return await self.succession.answer(request)

    def _told(self) -> list[NodeRecord]:
        """What every member tells of itself."""
        return [self.roster.find(node_id) for node_id in self.log.members.addresses]

    def _renew(self) -> None:
        if self._certificate.renew():
            _log.info("certificate made", node_id=self.facts.node_id)

    def _after_apply(self, _index: int) -> None:
        """What was applied may be new keys, or that this node is none of the members any more."""
        self.succession.refresh()
        if self.log.core.configuration.is_removed and self._judging is None:
            self._judging = asyncio.get_running_loop().call_later(REMOVED_SECONDS, self._judge)

    def _judge(self) -> None:
        """This node was no member a moment ago. That counts when its leader is silent about it.

        A node that catches up passes through configurations from before it came; its leader goes on speaking to it.
        """
        self._judging = None
        if not self.log.core.configuration.is_removed:
            return
        if self.log.core.elections.is_following:
            self._judging = asyncio.get_running_loop().call_later(REMOVED_SECONDS, self._judge)
        else:
            self._give_up("this node was removed from its cluster")

    def _replaced(self) -> None:
        """Another state took the place of this node's: a restored snapshot, or that of a leader far ahead."""
        self._certificate.forget()
        self.admission.close()
        self.succession.replaced()
        self._events.replaced()

    def _lock_out(self, reason: str) -> None:
        """Close the barrier; its seal, or its operators, can open what is stored now."""
        self._barrier.seal()
        self._is_lost = True
        _log.warning("node is locked out, the store has other keys", reason=reason)
        self._events.locked_out()

    def _give_up(self, reason: str) -> None:
        if not self._is_lost:
            self._is_lost = True
            _log.error("node seals itself", reason=reason)
            self._events.lost()

    async def _forward(self, header: Mapping[str, str], payload: bytes, patience_seconds: float) -> Answer:
        """Have the active node answer, in words that it knows."""
        if self.log.members.format == OLDEST and header == REQUEST:
            try:
                ceremony = as_ceremony(payload)
            except WireInvalid as error:
                raise BadRequest(str(error)) from error
            if ceremony is not None:
                header, payload = CEREMONY, ceremony
        return await self.store.forward(header, payload, patience_seconds)

    # --- what is told

    @property
    def is_removed(self) -> bool:
        """Whether this node was a member and is none any more, by what it knows or by what the others say."""
        return self.log.core.configuration.is_removed or self.log.is_excluded

    def active_address(self) -> str:
        """The API address of the active node, empty if it is not known."""
        leader = self.log.leader
        return self.roster.find(leader).api_address if leader else ""

    def leader(self, active_since: str) -> dict[str, Any]:
        """Who is active, as `sys/leader` tells it."""
        record = self.roster.find(self.log.leader) if self.log.leader else NodeRecord()
        return {
            **shown_leader(record, active_since, is_self=self.log.is_active),
            "raft_committed_index": self.log.core.raft.commit_index,
            "raft_applied_index": self.log.applied_index,
        }

    def nodes(self) -> list[dict[str, Any]]:
        """Every member as `sys/ha-status` tells it; only the active node knows when it heard last of whom."""
        told = []
        for node_id, address in sorted(self.log.members.addresses.items()):
            record = self.roster.find(node_id)
            record = replace(record, cluster_address=record.cluster_address or f"https://{address}")
            silence = None if node_id == self.facts.node_id else self.roster.silence_seconds(node_id)
            heard_at = None if silence is None else self._now() - silence
            told.append(shown(record, heard_at, is_active=node_id == self.log.leader))
        return told

    async def hand_over(self) -> bool:
        """Before this node stops: let another voter lead. Whether one leads or will."""
        if self.log.is_active:
            return await self.log.hand_over()
        return self.log.leader is not None

    async def step_down(self) -> None:
        """Hand leadership to another voter. Raises Unavailable if there is none that could take it."""
        if not await self.log.hand_over() and len(self.log.members.voters) > 1:
            raise Unavailable("no other voter could take over")
        note_act()
