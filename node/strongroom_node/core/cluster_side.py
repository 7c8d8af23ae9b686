"""A node's side of its cluster: the questions that the life of a node has for its storage about other nodes."""

from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Protocol

from strongroom_cluster.forwarding.outcome import Answer, Forwarded
from strongroom_node.core.ceremonies.seal_peers import Peer
from strongroom_node.core.joining import Joining
from strongroom_node.ha.auto_snapshots import AutoSnapshots
from strongroom_node.ha.drill import DrillCluster
from strongroom_node.ha.gateway import Gateway
from strongroom_node.ha.restorer import Restorer
from strongroom_node.ha.snapshots import Snapshots
from strongroom_node.telemetry.metrics import Metrics

Loop = Callable[[], Coroutine[Any, Any, None]]


class Peers(Protocol):
    """The answers to what other nodes send, apart from their clients' requests."""

    async def heard(self, node_id: str, payload: bytes) -> None:
        """Take in what another node tells of itself, on the active node. Raises BadRequest."""
        ...

    async def answer(self, request: Forwarded) -> Answer:
        """Answer what any node is asked, whichever is active. Raises ForwardRefused."""
        ...


class Archives(Protocol):
    """Saves the whole state of a cluster, and restores it."""

    @property
    def snapshots(self) -> Snapshots:
        """Makes archives."""
        ...

    @property
    def auto_snapshots(self) -> AutoSnapshots:
        """Makes them at their times."""
        ...

    @property
    def restorer(self) -> Restorer:
        """Puts one in the place of everything."""
        ...


class ClusterSide(Protocol):
    """Made for a core by its storage, as `storages/registry.py` says.

    `enter` is called after each unseal, `leave` before each seal.
    """

    @property
    def node_id(self) -> str:
        """The name of this node among the others; empty for a node alone."""
        ...

    @property
    def gateway(self) -> Gateway | None:
        """Finds the node that answers a request; None if that is always this one."""
        ...

    @property
    def peers(self) -> Peers | None:
        """Answers other nodes; None if there are none."""
        ...

    @property
    def archives(self) -> Archives | None:
        """Saves and restores the whole state; None where a copy of the files does."""
        ...

    @property
    def drill_cluster(self) -> DrillCluster | None:
        """The cluster as a failover drill uses it; None if there are no other nodes."""
        ...

    @property
    def joining(self) -> Joining | None:
        """Lets a node without keys into a cluster; None if the storage needs none."""
        ...

    @property
    def is_removed(self) -> bool:
        """True if this node was a member of a cluster and is none any more."""
        ...

    @property
    def is_alone(self) -> bool:
        """True while no other node can acknowledge anything."""
        ...

    @property
    def are_reads_failing(self) -> bool:
        """True if this node cannot find out whether its state is fresh."""
        ...

    def loops(self) -> Mapping[str, Loop]:
        """Work by name, to run while the node is unsealed."""
        ...

    def duties(self) -> Mapping[str, Loop]:
        """Work by name, to run while this node is active."""
        ...

    async def found(self) -> None:
        """Begin a cluster of this node, before it has any key. Raises BadRequest if it belongs to one."""
        ...

    async def enter(self) -> None:
        """Take part, as the barrier is open now. Raises BadRequest or Unavailable."""
        ...

    async def begin(self) -> None:
        """Take the first steps of an active node, before its duties."""
        ...

    async def leave(self) -> None:
        """Take no part any more."""
        ...

    def close(self) -> None:
        """End threads, once the node has left for good."""
        ...

    async def renewed(self, root_key: bytes) -> Mapping[str, bytes | None]:
        """Hand the next root key to the other nodes; records to write in the commit that puts it into force."""
        ...

    def list_peers(self) -> Mapping[str, Peer]:
        """Return every other node by its id, whether or not it is reachable."""
        ...

    async def hand_over(self) -> bool:
        """Before this node stops: let another one become active. Whether others go on serving."""
        ...

    async def step_down(self) -> None:
        """Give up being active, where another node could take over."""
        ...

    def leader(self, active_since: str) -> dict[str, Any]:
        """The body of `sys/leader`."""
        ...

    def nodes(self) -> list[dict[str, Any]]:
        """Every node, for `sys/ha-status`."""
        ...

    def when_changed(self, listener: Callable[[], None]) -> None:
        """Call `listener` whenever `is_alone` or the whole state may have changed."""
        ...

    def watch(self, metrics: Metrics) -> None:
        """Show the numbers of the cluster."""
        ...


class Alone:
    """The side of a node whose storage no other node shares."""

    node_id = ""
    gateway = None
    peers = None
    archives = None
    drill_cluster = None
    joining = None
    is_removed = are_reads_failing = False
    is_alone = True

    def __init__(self, _core: object) -> None:
        """Nobody is there to know the core."""

    def loops(self) -> Mapping[str, Loop]:
        """None."""
        return {}

    duties = loops

    async def found(self) -> None:
        """Nothing has to be there first."""

    enter = begin = leave = step_down = found

    def close(self) -> None:
        """Nothing runs."""

    async def renewed(self, _root_key: bytes) -> Mapping[str, bytes | None]:
        """None: nobody else has the root key."""
        return {}

    def list_peers(self) -> Mapping[str, Peer]:
        """Return no peers: there is no other node."""
        return {}

    async def hand_over(self) -> bool:
        """Nobody could take over."""
        return False

    def leader(self, _active_since: str) -> dict[str, Any]:
        """Vault's answer of a storage without high availability."""
        return {
            "ha_enabled": False,
            "is_self": False,
            "active_time": "0001-01-01T00:00:00Z",
            "leader_address": "",
            "leader_cluster_address": "",
            "performance_standby": False,
            "performance_standby_last_remote_wal": 0,
        }

    def nodes(self) -> list[dict[str, Any]]:
        """None, as in Vault."""
        return []

    def when_changed(self, _listener: Callable[[], None]) -> None:
        """It never changes."""

    def watch(self, _metrics: Metrics) -> None:
        """There are no numbers."""
