"""Drills of distant and narrow links, through a relay in front of each cluster port, and of packet loss."""

import asyncio
import os
import time
from collections import Counter
from contextlib import AsyncExitStack
from types import SimpleNamespace

from drills.history import Outcome
from drills.links import partitions
from drills.links.lossy_router import TUN_PATH, LossyRouter
from drills.load import MOUNT, Load, running_load
from drills.stage import REST_SECONDS, Drill, Skipped
from drills.stalls import SETTLE_SECONDS, count_leaderships
from support.harness.clusters.cluster import Node
from support.servers.relay import ShapedRelay

from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.progress import SNAPSHOT_CHUNK_BYTES
from strongroom_cluster.snapshots.stream import SNAPSHOT_WINDOW_BYTES

NARROW_BYTES_PER_SECOND = 625_000  # 5 Mbit/s
SECRET_BYTES = 900_000
SNAPSHOT_SECRETS = 11  # 10 MB
TRAILING_LOGS = 40
LOSS_RATES = (0.005, 0.01, 0.02)


class MeteredRelay(ShapedRelay):
    """Also counts the bytes of each stream, which is one direction of a connection."""

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.bytes_by_stream: Counter[asyncio.StreamReader] = Counter()

    async def _pass(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async def read(size: int) -> bytes:
            data = await reader.read(size)
            self.bytes_by_stream[reader] += len(data)
            return data

        await super()._pass(SimpleNamespace(read=read), writer)


def prepare(drill: Drill) -> None:
    for node in drill.cluster:
        relay = MeteredRelay(node.cluster_port)
        drill.relays.append(relay)
        node.relay_port = relay.port
        node.raft_settings = f"  trailing_logs = {TRAILING_LOGS}\n"
    drill.closing.callback(asyncio.create_task(_run_relays(drill.relays)).cancel)


def prepare_loss(drill: Drill) -> None:
    """Attach the router before the nodes start, because a connection retains its first route's congestion control."""
    if not TUN_PATH.exists():
        raise Skipped(f"needs {TUN_PATH}")
    partitions.prepare(drill)
    assert drill.network is not None
    drill.router = LossyRouter(0.03, drill.seed)
    drill.closing.callback(drill.router.close)
    drill.router.attach(drill.network, drill.cluster)


async def _run_relays(relays: list[ShapedRelay]) -> None:
    async with AsyncExitStack() as stack:
        for relay in relays:
            await stack.enter_async_context(relay)
        await asyncio.Event().wait()


def _shape_links(drill: Drill, round_trip_seconds: float, bytes_per_second: float = float("inf")) -> None:
    for relay in drill.relays:
        relay.round_trip_seconds = round_trip_seconds
        relay.bytes_per_second = bytes_per_second


async def _write_large_secret(drill: Drill, node: Node, name: str) -> float:
    body = {"data": {"v": os.urandom(SECRET_BYTES // 2).hex()}}
    started_at = time.monotonic()
    await asyncio.to_thread(drill.cluster.root, node, "POST", f"{MOUNT}/data/{name}", body)
    return time.monotonic() - started_at


def _require_stable_leader(drill: Drill, earlier_leaderships: int) -> None:
    elections = drill.report.figures["elections"] = count_leaderships(drill) - earlier_leaderships
    if elections:
        raise AssertionError(f"the slow links caused {elections} elections")


def _require_no_failures(load: Load) -> None:
    if failed := [str(operation) for operation in load.history.operations if operation.outcome is not Outcome.DONE]:
        raise AssertionError(f"{len(failed)} requests failed: {failed[:5]}")


async def distant_nodes(drill: Drill) -> None:
    """With 70 ms between the nodes, check that the leader is stable, and then kill it."""
    _shape_links(drill, 0.07)
    gaps = []
    async with running_load(drill.cluster, writers=1, readers=1) as load:
        for _ in drill.rounds():
            leader = await drill.leader()
            leaderships = count_leaderships(drill)
            await asyncio.sleep(SETTLE_SECONDS)
            _require_stable_leader(drill, leaderships)
            killed_at = time.monotonic()
            drill.cluster.kill(leader)
            gaps.append(await drill.time_first_write(load, killed_at, leader))
            await drill.start(leader)
            await drill.wait_until_serving(*drill.cluster)
    drill.report.add_durations("kill to acknowledged write", gaps)
    drill.report.add_client_counts(load)


async def narrow_writes(drill: Drill) -> None:
    """Write large secrets through each node in turn, at 5 Mbit/s and 30 ms. No request fails, and no election starts."""
    _shape_links(drill, 0.03, NARROW_BYTES_PER_SECOND)
    nodes = list(drill.cluster)
    durations = []
    async with running_load(drill.cluster, writers=1, readers=1) as load:
        leaderships = count_leaderships(drill)
        for number in drill.rounds():
            await asyncio.sleep(REST_SECONDS)
            durations.append(await _write_large_secret(drill, nodes[number % len(nodes)], f"large{number}"))
    _require_stable_leader(drill, leaderships)
    _require_no_failures(load)
    if min(durations) < SECRET_BYTES / NARROW_BYTES_PER_SECOND:
        raise AssertionError("a write was faster than the link, so it bypassed the relays")
    drill.report.add_durations("large write", durations)
    drill.report.add_client_counts(load)


async def lossy_writes(drill: Drill) -> None:
    """Write large secrets beside small ones, at 30 ms and 0.5 to 2 % loss. No request fails, and no election starts."""
    router = drill.router
    assert router is not None
    nodes = list(drill.cluster)
    durations = []
    async with running_load(drill.cluster, writers=1, readers=1) as load:
        leaderships = count_leaderships(drill)
        for number in drill.rounds():
            router.loss_rate = LOSS_RATES[number * len(LOSS_RATES) // drill.times]
            await asyncio.sleep(REST_SECONDS)
            durations.append(await _write_large_secret(drill, nodes[number % len(nodes)], f"large{number}"))
            drill.log(f"{number + 1}/{drill.times}: {router.loss_rate:.1%} loss, {durations[-1] * 1000:.0f} ms")
        router.loss_rate = 0
    _require_stable_leader(drill, leaderships)
    _require_no_failures(load)
    if not router.dropped_count:
        raise AssertionError("no packet was dropped, so the nodes bypassed the router")
    drill.report.figures |= {"packets": router.packet_count, "packets dropped": router.dropped_count}
    drill.report.add_durations("large write", durations)
    drill.report.add_client_counts(load)


async def narrow_snapshot(drill: Drill) -> None:
    """Let a standby catch up on 10 MB at 5 Mbit/s and 20 ms, under writes. The snapshot is sent once."""
    cluster = drill.cluster
    durations = []
    await asyncio.to_thread(Load(cluster).prepare)
    await asyncio.to_thread(cluster.root, await drill.leader(), "POST", f"{MOUNT}/config", {"max_versions": 1})
    for _ in drill.rounds():
        _shape_links(drill, 0)
        leader = await drill.leader()
        standby = (await asyncio.to_thread(cluster.standbys))[0]
        await asyncio.to_thread(cluster.stop, standby)
        for number in range(SNAPSHOT_SECRETS):
            await _write_large_secret(drill, leader, f"large{number}")
        for _ in range(3 * TRAILING_LOGS):
            await _write_small_secret(drill, leader)
        _shape_links(drill, 0.02, NARROW_BYTES_PER_SECOND)
        durations.append(await _time_catch_up(drill, leader, standby))
    drill.report.add_durations("catch-up", durations)


async def _write_small_secret(drill: Drill, node: Node) -> None:
    await asyncio.to_thread(drill.cluster.root, node, "POST", f"{MOUNT}/data/small", {"data": {"v": 1}})


async def _time_catch_up(drill: Drill, leader: Node, standby: Node) -> float:
    leaderships = count_leaderships(drill)
    snapshots = standby.log.count(RaftEvent.SNAPSHOT_INSTALLED.value)
    earlier_bytes = sum(relay.received_bytes for relay in drill.relays)
    earlier_streams = {stream for relay in drill.relays for stream in relay.bytes_by_stream}
    await drill.start(standby)
    started_at = time.monotonic()
    async with asyncio.timeout(60):
        while standby.log.count(RaftEvent.SNAPSHOT_INSTALLED.value) == snapshots:
            await _write_small_secret(drill, leader)
            await asyncio.sleep(0.05)
    await drill.wait_until_serving(standby)
    await asyncio.to_thread(drill.cluster.root, standby, "GET", f"{MOUNT}/data/small")
    sent_bytes = sum(relay.received_bytes for relay in drill.relays) - earlier_bytes
    drill.report.figures["MB sent"] = round(sent_bytes / 1e6, 1)
    streams = [item for relay in drill.relays for item in relay.bytes_by_stream.items()]
    require_single_transfer(sent_bytes, [size for stream, size in streams if stream not in earlier_streams])
    _require_stable_leader(drill, leaderships)
    return time.monotonic() - started_at


def require_single_transfer(sent_bytes: int, new_stream_sizes: list[int]) -> None:
    """Check that the snapshot was sent once, apart from one window on each connection that was replaced.

    If both nodes dial at once, the leader may start the transfer on the connection that they then close.
    """
    replaced_count = max(0, sum(size >= SNAPSHOT_CHUNK_BYTES for size in new_stream_sizes) - 1)
    snapshot_bytes = SNAPSHOT_SECRETS * SECRET_BYTES
    if not snapshot_bytes <= sent_bytes < 1.2 * snapshot_bytes + replaced_count * SNAPSHOT_WINDOW_BYTES:
        raise AssertionError(f"the catch-up took {sent_bytes} bytes, with {replaced_count} replaced connections")
