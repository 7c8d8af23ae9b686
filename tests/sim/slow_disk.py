"""The speed of a simulated node's disk, and the parts of the asyncio driver that watch it."""

import math
from collections.abc import Callable
from typing import TYPE_CHECKING

from strongroom_cluster.disks.health import PROBE_INTERVAL_SECONDS, TICK_SECONDS, DiskHealth
from strongroom_cluster.errors import DiskTimedOut

if TYPE_CHECKING:
    from sim.world import SimNode

HUNG = math.inf
_POLL_SECONDS = 0.05


class SlowDisk:
    """Adds `sync_seconds` to each sync, and keeps the node's `DiskHealth` current. It is also the node's vote store."""

    def __init__(self, node: SimNode) -> None:
        self.sync_seconds = 0.0
        self.health = DiskHealth()
        self._node = node
        self._next_tick_at = self._next_probe_at = 0.0

    def restart(self) -> DiskHealth:
        """Return the health of a new process, which knows nothing of the disk."""
        self.health = DiskHealth()
        self._next_probe_at = self._node.world.clock + PROBE_INTERVAL_SECONDS
        return self.health

    def repair(self) -> None:
        self.sync_seconds = 0.0

    def sync(self, operation: str, seconds: float, on_done: Callable[[], None] = lambda: None) -> None:
        """Start an operation that takes `seconds` on a healthy disk."""
        world = self._node.world
        started_at = world.clock
        self.health.record_start(operation)

        def finish_if_due() -> None:
            if world.clock - started_at < self.sync_seconds:
                self._node.later(_POLL_SECONDS, finish_if_due)
            else:
                self.health.record_end(operation)
                on_done()

        self._node.later(seconds, finish_if_due)

    def run_timers(self) -> None:
        """Run the deadline's tick and the probe, if they are due."""
        world = self._node.world
        has_peers = len(self._node.core.configuration.members.addresses) > 1
        if world.clock >= self._next_tick_at:
            self._next_tick_at = world.clock + TICK_SECONDS - 1e-6
            world.counts["disks hung"] += self.health.tick(has_peers=has_peers) and self.health.is_hung
        if world.clock >= self._next_probe_at:
            self._next_probe_at = world.clock + PROBE_INTERVAL_SECONDS
            if has_peers and not self.health.operations:
                self.sync("probe", 0.001)

    def load(self) -> tuple[int, str | None]:
        return self._node.disk.load()

    def save(self, term: int, vote: str | None) -> None:
        """Save the term and vote. On a hung disk that times out, whether or not they become durable."""
        node = self._node
        assert not self.health.is_hung, "the event loop would wait for a disk that is known to hang"
        if node.core is not None and self.sync_seconds == HUNG:
            if node.world.rng.random() < 0.5:
                node.disk.save_unconfirmed(term, vote)
            raise DiskTimedOut("the disk hangs")
        node.disk.save(term, vote)
