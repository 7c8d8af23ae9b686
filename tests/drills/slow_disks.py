"""Drills of disks that hang or are slow. Clients use TLS, and every request is audited to a file."""

import asyncio
import struct
import time

from drills.load import MOUNT, Load, running_load
from drills.preload import compile_library
from drills.stage import Drill
from drills.stalls import SETTLE_SECONDS, count_leaderships
from drills.tls import add_audited_tls_listeners
from support.harness.clusters.cluster import Node

DELAY_FILE = "sync-delay"
NETWORK_STORAGE_SECONDS = 0.01
SLOW_SECONDS = 3.0
HUNG_SECONDS = 1e6
SPOOL_FULL = -0.001  # in place of a delay; see disk.c
AUDIT_FILE_FULL = -0.002
FAILOVER_SECONDS_MAX = 10.0
HANDOVER_SECONDS_MAX = 45.0
EQUALLY_SLOW_SECONDS = 30.0  # a leader with faster followers hands over in less
EXCUSED_SECONDS = 30.0  # a leader that turns slow this soon after it replaced a slow one stays
PAUSE_SECONDS = 7.0  # longer than the deadline of a sync
HUNG_EVENT = "disk is not responding; health check is failing"


def prepare(drill: Drill) -> None:
    """Give every node a TLS listener, a file audit device, and syncs whose delay is read from a file."""
    folder = drill.cluster.folder
    library = compile_library("disk", folder)
    add_audited_tls_listeners(drill)
    for node in drill.cluster:
        (node.folder / DELAY_FILE).write_bytes(struct.pack("=q", 0))
        node.environment |= {"LD_PRELOAD": str(library), "DRILL_DISK": str(node.folder / DELAY_FILE)}
        node.environment["VAULT_RAFT_PERFORMANCE_MULTIPLIER"] = "4"  # so that a busy machine causes no election


def delay_syncs(seconds: float, *nodes: Node) -> None:
    for node in nodes:
        with (node.folder / DELAY_FILE).open("r+b") as file:
            file.write(struct.pack("=q", round(seconds * 1000)))


async def hang_disk(drill: Drill) -> None:
    """Hang the leader's disk, after slow syncs or, in every second round, after fast ones. Then hang a standby's."""
    gaps = []
    async with running_load(drill.cluster) as load:
        try:
            for number in range(drill.times):
                delay_syncs(0 if number % 2 else NETWORK_STORAGE_SECONDS, *drill.cluster)
                await asyncio.sleep(2 * SETTLE_SECONDS)
                gaps.append(await _hang_leader(drill, load))
                drill.log(f"{number + 1}/{drill.times}: {gaps[-1] * 1000:.0f} ms")
            await _hang_standby(drill)
            await _pause_standby(drill)
        finally:
            delay_syncs(0, *drill.cluster)
    drill.report.add_durations("hang to acknowledged write", gaps)
    drill.report.add_client_counts(load)
    if max(gaps) > FAILOVER_SECONDS_MAX:
        raise AssertionError(f"writes resumed only after {max(gaps):.1f} s")


async def _hang_leader(drill: Drill, load: Load) -> float:
    leader = await drill.leader()
    leaderships = count_leaderships(drill)
    hung_at = time.monotonic()
    delay_syncs(HUNG_SECONDS, leader)
    await drill.wait(lambda: count_leaderships(drill) > leaderships, "another node is active")
    await drill.time_first_write(load, time.monotonic(), leader)
    gap = time.monotonic() - hung_at
    await _assert_reports_hung_disk(drill, leader)
    delay_syncs(0, leader)
    await drill.wait(lambda: drill.cluster.health(leader) == 429, f"{leader.name} follows")
    if (failovers := count_leaderships(drill) - leaderships) != 1:
        raise AssertionError(f"the hung disk caused {failovers} failovers")
    return gap


async def _hang_standby(drill: Drill) -> None:
    """Check that a standby leaves the load balancer, and is not elected when the leader steps down."""
    leader = await drill.leader()
    standby, *others = await asyncio.to_thread(drill.cluster.standbys)
    hung_at = time.monotonic()
    delay_syncs(HUNG_SECONDS, standby)
    await drill.wait(lambda: "disk_hung" in standby.request("GET", "sys/health").body, f"{standby.name} is unhealthy")
    drill.report.figures["standby hang to 503 ms"] = round((time.monotonic() - hung_at) * 1000)
    await _assert_reports_hung_disk(drill, standby)
    await asyncio.to_thread(drill.cluster.root, leader, "PUT", "sys/step-down")
    await drill.wait(lambda: drill.cluster.leader() in others, "a standby with a working disk is active")
    delay_syncs(0, standby)
    await drill.wait_until_serving(standby)


async def _pause_standby(drill: Drill) -> None:
    """Check that a process that is paused during a sync does not blame its disk."""
    standby = (await asyncio.to_thread(drill.cluster.standbys))[0]
    event_count = standby.log.count(HUNG_EVENT)
    delay_syncs(HUNG_SECONDS, standby)
    await asyncio.sleep(0.5)
    await asyncio.to_thread(drill.cluster.pause, standby)
    await asyncio.sleep(PAUSE_SECONDS)
    drill.cluster.resume(standby)
    await asyncio.sleep(0.5)
    delay_syncs(0, standby)
    await drill.wait_until_serving(standby)
    if standby.log.count(HUNG_EVENT) != event_count:
        raise AssertionError(f"{standby.name} blamed its disk for a pause")


async def _assert_reports_hung_disk(drill: Drill, node: Node) -> None:
    health = await asyncio.to_thread(node.request, "GET", "sys/health?standbyok=true")
    if health.status != 503 or not health.body.get("disk_hung") or HUNG_EVENT not in node.log:
        raise AssertionError(f"{node.name} does not report its disk: {health}")
    response = await asyncio.to_thread(node.request, "GET", f"{MOUNT}/data/k0", None, drill.cluster.token)
    if response.status != 503 or "disk is not responding" not in response.errors:
        raise AssertionError(f"{node.name} responded to a read with {response}")
    drill.log(f"{node.name} waits for its {health.body['disk_hung_operation']}: {response.errors}")


async def slow_disk(drill: Drill) -> None:
    """Give all nodes syncs of three seconds: the leader stays. Then give them only to the leader, which hands over."""
    gaps = []
    async with running_load(drill.cluster) as load:
        try:
            await asyncio.sleep(SETTLE_SECONDS)
            leaderships = count_leaderships(drill)
            delay_syncs(SLOW_SECONDS, *drill.cluster)
            await asyncio.sleep(EQUALLY_SLOW_SECONDS)
            elections = count_leaderships(drill) - leaderships
            delay_syncs(0, *drill.cluster)
            for number in range(drill.times):
                await asyncio.sleep(SETTLE_SECONDS)
                gaps.append(await _slow_down_leader(drill, load))
                drill.log(f"{number + 1}/{drill.times}: {gaps[-1] * 1000:.0f} ms")
        finally:
            delay_syncs(0, *drill.cluster)
        await drill.time_first_write(load, time.monotonic())
    drill.report.add_durations("slow syncs to write on a new leader", gaps)
    drill.report.figures["elections among equally slow nodes"] = elections
    drill.report.add_client_counts(load)
    if elections:
        raise AssertionError(f"equally slow nodes held {elections} elections")


async def _slow_down_leader(drill: Drill, load: Load) -> float:
    leader = await drill.leader()
    leaderships = count_leaderships(drill)
    slowed_at = time.monotonic()
    delay_syncs(SLOW_SECONDS, leader)
    await drill.wait(lambda: count_leaderships(drill) > leaderships, "another node is active", HANDOVER_SECONDS_MAX)
    await drill.time_first_write(load, time.monotonic(), leader)
    gap = time.monotonic() - slowed_at
    delay_syncs(0, leader)
    for node in sorted(drill.cluster, key=lambda node: node is not leader):  # or they would excuse the next slow leader
        await asyncio.to_thread(drill.cluster.stop, node)
        await drill.start(node)
        await drill.wait_until_serving(*drill.cluster)
    return gap
