"""What the rest of the system may ask of any ordered log: one node's journal, Raft, a database.

The contract, which every implementation keeps:

- Commands are applied in the order of their indexes, each exactly once per store, on every node.
- A command is acknowledged when it is durable (on this disk; with Raft on a majority's) and applied on this node.
- A command proposed after another never happens without it: if the first is refused or lost, so is the second.
- The result of a proposal is one of three: acknowledged; `ProposalRefused`, and then it never happens; or
  `ProposalUnknown`, and then it may have happened or may still happen. An implementation that cannot prove a refusal
  says unknown. Nothing is retried inside.
"""

import asyncio
from collections.abc import Callable
from enum import StrEnum
from typing import TYPE_CHECKING, Protocol

from strongroom_cluster.raft.membership import Members
from strongroom_storage.backends.lmdb import LMDBBackend, Moment
from strongroom_storage.barrier.barrier import Barrier

if TYPE_CHECKING:
    from strongroom_cluster.peering import Peering


class Leadership(StrEnum):
    """What this node may do."""

    ACTIVE = "active"  # orders writes
    STANDBY = "standby"  # follows; another node is or will be active
    FAILED = "failed"  # stopped after a failure; stays so until it is started again


class OrderedLog(Protocol):
    """An ordered log of commands with a state machine behind it. Belongs to the event loop's thread."""

    @property
    def is_active(self) -> bool:
        """Whether `propose` may be called on this node."""
        ...

    @property
    def is_full(self) -> bool:
        """Whether it is known that proposals are refused for want of space, while this node is active."""
        ...

    @property
    def applied_index(self) -> int:
        """Index of the last command applied here."""
        ...

    @property
    def era(self) -> int:
        """How often the whole state was replaced here; what was read before that must not be written after it."""
        ...

    def propose(self, command: bytes) -> asyncio.Future[int]:
        """Append a command; the future gives its index when it is acknowledged.

        Does not block longer than one fast disk sync. The order of calls is the order of the log. May only be called
        while `is_active`; otherwise the future raises ProposalRefused. ProposalFull is a refusal for want of space.
        """
        ...

    async def read_index(self) -> int:
        """An index such that a read which has applied it is linearizable with everything acknowledged before.

        Raises ProposalRefused if this node cannot know (it is cut off, or not a member any more).
        """
        ...

    def watch(self, listener: Callable[[Leadership], None]) -> None:
        """Call `listener` on each change of leadership, on the event loop; first with the present one."""
        ...

    async def start(self) -> None:
        """Recover, replay what is not applied, and take part."""
        ...

    async def close(self) -> None:
        """Let what is in flight finish, then stop. Idempotent."""
        ...


class NodeLog(OrderedLog, Protocol):
    """The log of a whole node, which applies what it orders."""

    def after_apply(self, listener: Callable[[int], None]) -> None:
        """Call `listener` with the applied index after it grew, on the event loop."""
        ...


class ClusterLog(OrderedLog, Protocol):
    """The log of several nodes."""

    @property
    def members(self) -> Members:
        """The nodes and their addresses, as far as this one knows."""
        ...

    @property
    def leader(self) -> str | None:
        """Id of the active node, as far as this node knows."""
        ...

    @property
    def is_restored(self) -> bool:
        """Whether a restored snapshot took the store's place when it was last replaced."""
        ...


class NodeStore(Protocol):
    """A storage as a node uses it: the barrier over a local copy of the state, and the log that orders changes."""

    @property
    def barrier(self) -> Barrier:
        """Reads and writes what is stored."""
        ...

    @property
    def log(self) -> NodeLog:
        """The order of all changes."""
        ...

    @property
    def applied_index(self) -> int:
        """Index of the last change applied."""
        ...

    @property
    def shared(self) -> LMDBBackend | None:
        """The file with the live state, which other processes of the node may map; None if there is no file."""
        ...

    async def start(self) -> None:
        """Make ready for reading. Raises StoreDamaged."""
        ...

    async def close(self) -> None:
        """Finish what is queued, forget all keys, release the files. Idempotent."""
        ...


class NodeSettings(Protocol):
    """How a node is known to the others."""

    @property
    def node_id(self) -> str:
        """Its id."""
        ...


class ClusterStore(Protocol):
    """The storage of several nodes, as its parts that all kinds have in common use it."""

    @property
    def settings(self) -> NodeSettings:
        """How this node is known to the others."""
        ...

    @property
    def barrier(self) -> Barrier:
        """Reads and writes what is stored."""
        ...

    @property
    def log(self) -> ClusterLog:
        """The order of all changes."""
        ...

    @property
    def peering(self) -> "Peering":
        """The connections with the other nodes."""
        ...

    def set_silent(self, *, is_silent: bool) -> None:
        """Start or stop behaving like a frozen host towards the rest of the cluster, for a drill."""
        ...

    def moment(self) -> tuple[Moment, int, int]:
        """The present state, which may be read on another thread, with the index and the term of its last entry."""
        ...
