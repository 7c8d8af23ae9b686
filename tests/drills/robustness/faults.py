"""The faults of a schedule. Each is a generator that injects its fault, yields, and heals it."""

import ctypes
import random
import shutil
import struct
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from drills.clocks import CLOCK_FILE, HOUR
from drills.history import Outcome
from drills.links.slow_links import NARROW_BYTES_PER_SECOND
from drills.load import MOUNT
from drills.robustness.site import DISK_MEBIBYTES, Site
from drills.robustness.traffic import DENY_POLICY, PAYROLL, TRANSIT_KEY, Traffic
from drills.slow_disks import HUNG_SECONDS, delay_syncs
from support.harness.clusters.cluster import Node
from support.harness.faults.corruption import PARTS, corrupt_randomly, find_file, flip_after, overwrite

LARGE_SECRET_BYTES = 300_000
BURST_CLIENTS = 48
BURST_REQUESTS = 200
_AT_FDCWD = -100
_RENAME_EXCHANGE = 2


class Faults:
    """Has one method for each kind of fault."""

    def __init__(self, site: Site, traffic: Traffic) -> None:
        self._site = site
        self._traffic = traffic

    def inject_kill(self, node: Node, _rng: random.Random) -> Iterator[None]:
        self._site.kill(node)
        yield
        self._site.start(node)

    def inject_pause(self, node: Node, _rng: random.Random) -> Iterator[None]:
        self._site.pause(node)
        yield
        self._site.resume(node)

    def inject_partition(self, node: Node, _rng: random.Random) -> Iterator[None]:
        self._site.fabric.set_isolated(node, is_isolated=True)
        yield
        # Read the latest write on the isolated node, however slow its own reader is.
        latest = next(o for o in reversed(self._traffic.record.operations) if o.is_write and o.outcome is Outcome.DONE)
        self._traffic.read_register(self._site.endpoints[node.name], latest.key)
        self._site.fabric.set_isolated(node, is_isolated=False)

    def inject_full_disk(self, node: Node, rng: random.Random) -> Iterator[None]:
        disk = self._site.disks[node.name]
        disk.resize((shutil.disk_usage(node.data).used >> 20) + 80)  # the node is still allocating space
        disk.fill(rng.choice((0, 20_000)))
        # Small writes fit into space that the node has already allocated.
        self._traffic.send(self._site.front, "POST", f"{MOUNT}/data/large", {"data": {"v": "x" * LARGE_SECRET_BYTES}})
        yield
        disk.empty()
        disk.resize(DISK_MEBIBYTES)

    def inject_hung_disk(self, node: Node, rng: random.Random) -> Iterator[None]:
        delay_syncs(HUNG_SECONDS, node)
        yield
        if rng.random() < 0.75:
            self._site.wait(lambda: self._site.health(node) not in {200, 429}, f"{node.name} fails its health check")
        delay_syncs(0, node)

    def inject_corrupt_keys(self, node: Node, _rng: random.Random) -> Iterator[None]:
        """Hide a deny policy and a transit key from a stopped node, by a flipped bit in their storage keys."""
        self._site.stop(node)
        for key in (f"sys/policy/acl/{DENY_POLICY}", f"/key/{TRANSIT_KEY}"):
            flip_after(find_file(node.data, "store"), key.encode(), 0)
        yield
        self._site.start(node)

    def inject_corrupt_file(self, node: Node, rng: random.Random) -> Iterator[None]:
        self._site.stop(node)
        corrupt_randomly(find_file(node.data, rng.choice(list(PARTS))), rng)
        yield
        self._site.start(node)

    def inject_slow_link(self, node: Node, rng: random.Random) -> Iterator[None]:
        self._site.fabric.shape_links(node, rng.uniform(0.03, 0.15), NARROW_BYTES_PER_SECOND)
        yield
        self._site.fabric.shape_links(node)

    def inject_clock_step(self, node: Node, rng: random.Random) -> Iterator[None]:
        overwrite(node.folder / CLOCK_FILE, 0, struct.pack("=q", rng.choice((-HOUR, -60, 60, HOUR))))
        yield
        overwrite(node.folder / CLOCK_FILE, 0, struct.pack("=q", 0))

    def inject_burst(self, node: Node, _rng: random.Random) -> Iterator[None]:
        """Send a fixed number of reads without pacing, each with a TLS handshake."""
        clients = ThreadPoolExecutor(BURST_CLIENTS)
        try:
            for _ in range(BURST_REQUESTS):
                clients.submit(self._traffic.send, self._site.endpoints[node.name], "GET", PAYROLL)
            yield
        finally:
            clients.shutdown(cancel_futures=True)

    def inject_bucket_outage(self, _node: Node, _rng: random.Random) -> Iterator[None]:
        """Put a file in the place of the backup directory. The operator can still recover from the directory."""
        bucket = self._site.bucket
        self._site.bucket = moved = bucket.with_name("unreachable-bucket")
        moved.touch()
        _exchange(bucket, moved)
        yield
        _exchange(bucket, moved)
        self._site.bucket = bucket


def _exchange(first: Path, second: Path) -> None:
    """Swap two paths atomically, because a node would create a missing directory."""
    if ctypes.CDLL(None, use_errno=True).renameat2(_AT_FDCWD, bytes(first), _AT_FDCWD, bytes(second), _RENAME_EXCHANGE):
        raise OSError(ctypes.get_errno(), f"cannot exchange {first} and {second}")
