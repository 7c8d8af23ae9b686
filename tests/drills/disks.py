"""Disk drills: torn and corrupt logs, and full disks."""

import asyncio
import shutil
import time
from pathlib import Path

from drills.load import MOUNT, Connection, running_load
from drills.stage import REST_SECONDS, Drill, Skipped
from support.harness.clusters.cluster import Node
from support.harness.faults.tiny_disk import TinyDisk, Unmountable
from support.harness.faults.torn_journal import cut as cut_written

from strongroom_cluster import record
from strongroom_cluster.segment import HEADER_BYTES

DISK_MEBIBYTES = 400
FULL_SECONDS = 1.5
# Free bytes left on the disk, so that a write fails in the middle of a record or at the next segment.
LEFT_BYTES = (0, 400_000, 3_000_000)
# The bytes that a journal loses (0 for its latest file), and whether the live store is lost too.
LOST = ((1, False), (37, True), (10_000, True), (10_000, False), (0, False))


async def torn_log(drill: Drill) -> None:
    """Truncate a killed standby's log, including acknowledged entries, and check that it recovers them.

    Then corrupt a byte in the middle, which must prevent startup.
    """
    cluster = drill.cluster
    async with running_load(cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            victim = (await asyncio.to_thread(cluster.standbys))[number % 2]
            cluster.kill(victim)
            cut = _tear_last_record(victim.folder / "data" / "journal")
            await drill.start(victim)
            await drill.wait_until_serving(victim)
            drill.log(f"{number + 1}/{drill.times}: {victim.name} had {cut} bytes of a torn record and is back")
            for written, is_store_lost in LOST:
                await asyncio.sleep(REST_SECONDS)
                cluster.kill(victim)
                loss = _lose_synced_data(victim.folder / "data", written, is_store_lost=is_store_lost)
                began = time.monotonic()
                await drill.start(victim)
                await drill.wait_until_serving(victim)
                await _assert_serves_reads(victim, cluster.token)
                drill.log(f"  {victim.name} lost {loss} and answers after {time.monotonic() - began:.1f} s")
        cluster.kill(victim)
        _flip_early_byte(victim.folder / "data" / "journal")
        shutil.rmtree(victim.folder / "data" / "store")  # an intact store would replace the journal
        try:
            await drill.start(victim)
        except Exception as error:
            message = str(error)
        else:
            raise AssertionError("a node started with a corrupt log")
        if "is corrupt" not in message or "Traceback" in message:
            raise AssertionError(f"the corrupt log is not reported clearly: {message[-800:]}")
        await asyncio.to_thread(
            cluster.root, await drill.leader(), "POST", "sys/storage/raft/remove-peer", {"server_id": victim.name}
        )
        cluster.wipe(victim)
        await drill.start(victim)
        await drill.wait(lambda: victim.name in cluster.voters(), f"{victim.name} votes")
    drill.report.figures["times"] = drill.times
    drill.report.figures["confirmed ends lost"] = drill.times * len(LOST)
    drill.report.figures["damage refused"] = 1
    drill.report.add_client_counts(load)


def prepare_full_disk(drill: Drill) -> None:
    """Give every node a small disk of its own."""
    try:
        for node in drill.cluster:
            disk = TinyDisk(node.folder / "data", DISK_MEBIBYTES)
            drill.disks[node.name] = disk
            drill.closing.callback(disk.close)
    except Unmountable as reason:
        raise Skipped(str(reason)) from reason


async def full_disk(drill: Drill) -> None:
    """Fill the active node's disk. Another node takes over, and the full one continues to serve reads."""
    cluster = drill.cluster
    gaps: list[float] = []
    async with running_load(cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            victim = await drill.leader()
            process = victim.process
            began = time.monotonic()
            drill.disks[victim.name].fill(LEFT_BYTES[number % len(LEFT_BYTES)])
            gaps.append(await drill.time_first_write(load, began, victim))
            await drill.wait(lambda victim=victim: cluster.leader() is not victim, "another node leads")
            await asyncio.sleep(FULL_SECONDS)
            await _assert_serves_reads(victim, cluster.token)
            drill.disks[victim.name].empty()
            await drill.wait_until_serving(*cluster)
            if victim.process is not process or not victim.is_running:
                raise AssertionError(f"{victim.name} ended because its disk was full")
            drill.log(f"{number + 1}/{drill.times}: {victim.name}, {gaps[-1] * 1000:.0f} ms")
    drill.report.add_durations("full to acknowledged write", gaps)
    drill.report.add_client_counts(load)


def _lose_synced_data(data: Path, written: int, *, is_store_lost: bool) -> str:
    """Discard data as a disk with a faulty fsync would, and describe the loss."""
    if is_store_lost:
        (data / "state").unlink()
    if written:
        return f"{cut_written(data / 'journal', written)} written bytes{' and its live store' * is_store_lost}"
    newest = max((data / "journal").glob("*.log"))
    newest.unlink()
    return f"the file {newest.name}"


async def _assert_serves_reads(node: Node, token: str) -> None:
    """Check that a node that reports itself healthy serves a read immediately."""
    connection = Connection(node, token)
    status, response_body = await connection.request("GET", f"{MOUNT}/data/k0")
    connection.close()
    if status != 200:
        raise AssertionError(f"{node.name} is healthy and answers a read with {status}: {response_body}")


def _tear_last_record(journal: Path) -> int:
    """Append a partial record, as an interrupted write does, and return its length."""
    path = max(journal.glob("*.log"))
    content = path.read_bytes()
    at, last = HEADER_BYTES, None
    while (header := record.decode_header(content, at)) is not None:
        last = header
        at += header.record_bytes
    index, term = (last.index + 1, last.term) if last else (int(path.stem), 1)
    torn = record.encode(index, term, index - 1, bytes(range(256)) * 8)[:1500]
    with path.open("r+b") as file:
        file.seek(at)
        file.write(torn)
    return len(torn)


def _flip_early_byte(journal: Path) -> None:
    path = min(journal.glob("*.log"))
    with path.open("r+b") as file:
        file.seek(200)
        byte = file.read(1)[0]
        file.seek(200)
        file.write(bytes([byte ^ 0x40]))
