"""The faults of a schedule. Each is a generator that injects its fault, yields, and heals it.

A fault that a node notices only after a delay yields that many seconds. It lasts until all clients are served after them.
"""

import ctypes
import json
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from drills.clocks import HOUR
from drills.history import Operation, Outcome
from drills.links.slow_links import NARROW_BYTES_PER_SECOND
from drills.load import MOUNT
from drills.robustness.copies import copied_machines
from drills.robustness.damage import damage_secret
from drills.robustness.endpoints import KeepAliveEndpoint
from drills.robustness.site import POLL_INTERVAL_SECONDS, RAFT, Site
from drills.robustness.traffic import DENY_POLICY, PAYROLL, TRANSIT_KEY, Traffic
from drills.slow_disks import EXCUSED_SECONDS, HUNG_SECONDS, SPOOL_FULL, delay_syncs
from support.harness.clusters.cluster import Node
from support.harness.faults.corruption import PARTS, corrupt_randomly, find_file, flip_after
from support.harness.faults.cpu_quota import starve_process_group

MONTH = 30 * 24 * HOUR
WRONG_CLOCK_SECONDS = 13.0  # one until a node compares clocks, ten in service, two until it closes connections
HUNG_DISK_SECONDS = 7.0  # the deadline of a sync, and two more until the node closes connections
FAILED_AUDIT_SECONDS = 3.0  # until an active node hands over
CLOSED_LINK_SECONDS = 7.0  # a peer counts as unreachable after five, and a handshake times out after two
SLOW_SYNC_SECONDS = 0.4
LOSS_RATE = 0.15
PROBE_ROUND_TRIP_SECONDS = 0.4
PROBE_CLIENTS = 6
PROBE_HITS_PER_CLIENT = 2  # how many stale reads a faulty node would serve on average
PROBES_PER_CLIENT_MAX = 20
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
        self._excused_until = 0.0

    def inject_kill(self, node: Node, _rng: random.Random) -> Iterator[None]:
        self._site.kill(node)
        yield
        self._site.start(node)

    def inject_power_failure(self, node: Node, _rng: random.Random) -> Iterator[None]:
        self._site.cut_power([node])
        yield
        self._site.start(node)

    def inject_pause(self, node: Node, _rng: random.Random) -> Iterator[None]:
        self._site.pause(node)
        yield
        self._site.resume(node)

    def inject_partition(self, node: Node, _rng: random.Random) -> Iterator[None]:
        self._site.fabric.set_isolated(node, is_isolated=True)
        healing = threading.Event()
        with ThreadPoolExecutor(1) as thread:
            probe = thread.submit(self._read_missed_write, node, healing)
            try:
                yield
            finally:
                healing.set()
        probe.result()
        self._site.fabric.set_isolated(node, is_isolated=False)

    def inject_standby_link(self, _node: Node, _rng: random.Random) -> Iterator[float]:
        """Close only the link between the standbys. If one of them is elected, the other loses its leader."""
        leader = self._site.leader()
        standbys = [node for node in self._site if node is not leader]
        self._site.fabric.set_closed(*standbys, is_closed=True)
        yield CLOSED_LINK_SECONDS
        self._site.fabric.set_closed(*standbys, is_closed=False)

    def inject_full_disk(self, node: Node, rng: random.Random) -> Iterator[None]:
        disk = self._site.disks[node.name]
        disk.fill(rng.choice((0, 20_000)))
        # Small writes fit into space that the node has already allocated.
        self._traffic.send(self._site.front, "POST", f"{MOUNT}/data/large", {"data": {"v": "x" * LARGE_SECRET_BYTES}})
        yield
        disk.empty()

    def inject_hung_disk(self, node: Node, rng: random.Random) -> Iterator[float]:
        is_lasting = rng.random() < 0.75
        delay_syncs(HUNG_SECONDS, node)
        yield HUNG_DISK_SECONDS * is_lasting
        if is_lasting:
            self._site.wait(lambda: self._site.health(node) not in {200, 429}, f"{node.name} fails its health check")
        delay_syncs(0, node)

    def inject_failed_audit(self, node: Node, _rng: random.Random) -> Iterator[float]:
        delay_syncs(SPOOL_FULL, node)
        self._site.wait(
            lambda: self._site.health(node) == 503 or self._read_payroll(node),
            f"{node.name} fails its health check",
        )
        yield FAILED_AUDIT_SECONDS
        delay_syncs(0, node)

    def _read_payroll(self, node: Node) -> None:
        self._traffic.send(self._site.endpoints[node.name], "GET", PAYROLL)

    def inject_corrupt_keys(self, node: Node, _rng: random.Random) -> Iterator[None]:
        """Hide a deny policy and a transit key from a stopped node, by a flipped bit in their storage keys."""
        self._site.stop(node)
        for key in (f"sys/policy/acl/{DENY_POLICY}", f"/key/{TRANSIT_KEY}"):
            flip_after(find_file(self._site.get_storage_directory(node), "store"), key.encode(), 0)
        yield
        self._site.start(node)

    def inject_corrupt_file(self, node: Node, rng: random.Random) -> Iterator[None]:
        self._site.stop(node)
        directory = self._site.get_storage_directory(node)
        # A node may not have written its first checkpoint yet. It always has the other parts.
        parts = [part for part in self._site.parts if part != "checkpoint" or any(directory.glob(PARTS[part]))]
        corrupt_randomly(find_file(directory, rng.choice(parts)), rng)
        yield
        self._site.start(node)

    def inject_corrupt_running(self, node: Node, rng: random.Random) -> Iterator[None]:
        """Damage a running node, and wait until it has repaired itself. It keeps its vote throughout."""
        site = self._site
        # Without its checkpoint, it needs a majority of other nodes for the repair.
        has_peers = all(each in site.available and site.fabric.are_connected(node.name, each.name) for each in site)
        lost_part = rng.choice(("", "journal", "checkpoint") if has_peers and "journal" in site.parts else ("",))
        log_length = len(node.log)
        site.damaged.add(node.name)
        damage_secret(site, node, lost_part, rng)
        site.call("POST", f"{RAFT}/verify")
        site.wait(lambda: "quarantine released" in node.log[log_length:], f"{node.name} is repaired")
        yield

    def inject_stale_peers_json(self, node: Node, _rng: random.Random) -> Iterator[None]:
        """Start a node that has missed writes with a `peers.json` that lists only itself. It keeps its clients."""
        site = self._site
        site.stop(node)
        self._traffic.wait_until_served()
        file = node.data / "peers.json"
        file.write_text(json.dumps([{"id": node.name, "address": f"{node.host}:{node.relay_port}"}]))
        site.start(node)
        site.wait(lambda: _read_conflict(node) == "quorum_not_lost", f"{node.name} rejects the recovery")
        yield
        site.stop(node)
        file.unlink()
        site.start(node)

    def inject_copied_nodes(self, _node: Node, _rng: random.Random) -> Iterator[None]:
        """Start copies of all machines at new addresses. A copy that is healthy gets clients too."""
        site = self._site

        def stays_out(copy: Node) -> bool:
            if site.health(copy) in {200, 429}:
                self._write_and_read(copy, site.front)
            return _read_conflict(copy) == "duplicate_node"

        with copied_machines(site) as copies:
            with ThreadPoolExecutor() as threads:
                list(threads.map(copies.start, copies))
            site.wait(lambda: all(list(map(stays_out, copies))), "the copies stay out")
            yield

    def inject_slow_link(self, node: Node, rng: random.Random) -> Iterator[None]:
        self._probe_read_index(node, rng)
        self._site.fabric.shape_links(node, rng.uniform(0.03, 0.15), NARROW_BYTES_PER_SECOND)
        yield
        self._site.fabric.shape_links(node)

    def inject_slow_cpu(self, node: Node, _rng: random.Random) -> Iterator[None]:
        with self._slowdown(node), starve_process_group(node.pid):
            self._wait_until_named_slow(node)
            yield

    def inject_slow_disk(self, node: Node, _rng: random.Random) -> Iterator[None]:
        with self._slowdown(node):
            delay_syncs(SLOW_SYNC_SECONDS, node)
            self._wait_until_named_slow(node)
            yield
            delay_syncs(0, node)

    def inject_packet_loss(self, node: Node, _rng: random.Random) -> Iterator[None]:
        with self._slowdown(node):
            self._site.fabric.set_loss_rate(node, LOSS_RATE)
            self._wait_until_named_slow(node)
            yield
            self._site.fabric.set_loss_rate(node, 0)

    @contextmanager
    def _slowdown(self, node: Node) -> Iterator[None]:
        """Wait until a slow leader would not be excused, and after the block until the node is back in service."""
        site = self._site
        site.wait(lambda: time.monotonic() > self._excused_until or site.health(node) == 429, "no leader is excused")
        yield
        site.wait(lambda: site.health(node) in {200, 429}, f"{node.name} returns to service")

    def _wait_until_named_slow(self, node: Node) -> None:
        def is_named() -> bool:
            problems = self._site.call_once("GET", "sys/problems").data["problems"]
            return any((problem["code"], problem["node"]) == ("node_slow", node.name) for problem in problems)

        self._site.wait(is_named, f"another node is active, and lists {node.name} as slow")
        self._excused_until = time.monotonic() + EXCUSED_SECONDS

    def inject_clock_step(self, node: Node, rng: random.Random) -> Iterator[float]:
        return self._shift_clock(node, rng.choice((-HOUR, -60, 60, HOUR)), 0)

    def inject_clock_ahead(self, _node: Node, rng: random.Random) -> Iterator[float]:
        """Move the clock of the active node, which does the scheduled work, past every TTL and yearly rotation."""
        return self._shift_clock(self._site.leader(), rng.randrange(13 * MONTH, 24 * MONTH), WRONG_CLOCK_SECONDS)

    def inject_clock_behind(self, node: Node, rng: random.Random) -> Iterator[float]:
        return self._shift_clock(node, -rng.randrange(2 * MONTH, 12 * MONTH), WRONG_CLOCK_SECONDS)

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

    def _shift_clock(self, node: Node, seconds: int, detection_seconds: float) -> Iterator[float]:
        self._site.shift_clock(node, seconds)
        yield detection_seconds
        self._site.shift_clock(node, -seconds)

    def _read_missed_write(self, node: Node, healing: threading.Event) -> None:
        """Read on an isolated node what the others write next, however slow its own reader is."""
        operations = self._traffic.record.operations
        isolated_at = time.monotonic()

        def find_latest_write() -> Operation:
            return next(o for o in reversed(operations) if o.is_write and o.outcome is Outcome.DONE)

        while not healing.wait(POLL_INTERVAL_SECONDS) and find_latest_write().started_at < isolated_at:
            pass
        self._traffic.read_register(self._site.endpoints[node.name], find_latest_write().key)

    def _write_and_read(self, writer: Node, reader: Node) -> None:
        key = self._traffic.list_registers()[0]
        if self._traffic.write_register(writer, key):
            self._traffic.read_register(reader, key)

    def _probe_read_index(self, slow_node: Node, rng: random.Random) -> None:
        """Write, and read on a standby while the response to its earlier request for a read index is on a slow link."""
        site = self._site
        leader = site.leader()
        standby = slow_node if slow_node is not leader else next(node for node in site if node is not leader)
        site.fabric.shape_links(standby, PROBE_ROUND_TRIP_SECONDS)

        def probe(seed: float) -> None:
            delays = random.Random(seed)
            key = self._traffic.list_registers()[0]
            writer, reader = (KeepAliveEndpoint.create(node.name, node) for node in (leader, standby))
            expected_hits = 0.0
            with closing(writer), closing(reader):
                self._traffic.read_register(reader, key)  # opens the connection
                for _ in range(PROBES_PER_CLIENT_MAX):
                    time.sleep(delays.uniform(0, PROBE_ROUND_TRIP_SECONDS))
                    started_at = time.monotonic()
                    if not self._traffic.write_register(writer, key):
                        return
                    # The write must begin and end while the response is in flight, so a slow one proves nothing.
                    expected_hits += max(0.5 - (time.monotonic() - started_at) / PROBE_ROUND_TRIP_SECONDS, 0)
                    if not self._traffic.read_register(reader, key) or expected_hits >= PROBE_HITS_PER_CLIENT:
                        return

        with ThreadPoolExecutor(PROBE_CLIENTS) as clients:
            list(clients.map(probe, [rng.random() for _ in range(PROBE_CLIENTS)]))
        site.fabric.shape_links(standby)


def _read_conflict(node: Node) -> str | None:
    return node.request("GET", "sys/health").body.get("cluster_conflict")


def _exchange(first: Path, second: Path) -> None:
    """Swap two paths atomically, because a node would create a missing directory."""
    if ctypes.CDLL(None, use_errno=True).renameat2(_AT_FDCWD, bytes(first), _AT_FDCWD, bytes(second), _RENAME_EXCHANGE):
        raise OSError(ctypes.get_errno(), f"cannot exchange {first} and {second}")
