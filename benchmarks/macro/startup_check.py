"""Measure what the verification of a node's files costs: at startup, and while the node runs."""

import argparse
import asyncio
import os
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_cluster.checkpoint import create_checkpoint
from strongroom_cluster.command import encode_write
from strongroom_cluster.journal import FileJournal
from strongroom_cluster.store import open_store

RECORD_BYTES = 600
BATCH_RECORDS = 1000
SECONDS_PER_MILLION_MAX = 10.0
MEMORY_MIB_MAX = 50.0


async def fill_directory(directory: Path, count: int) -> None:
    """Write a store and its checkpoint, with an empty journal."""
    store = open_store(directory, checkpoint_bytes_min=1 << 60)
    await store.start()
    payload = os.urandom(RECORD_BYTES)
    for start in range(0, count, BATCH_RECORDS):
        keys = (b"logical/mount/%032d" % number for number in range(start, start + BATCH_RECORDS))
        await store.log.propose(encode_write((key, payload) for key in keys))
    if (backend := store.shared_backend) is not None:
        snapshot = backend.snapshot()
        create_checkpoint(directory, snapshot, store.applied_index, bool)
        snapshot.release()
    await store.close()
    journal = FileJournal(directory / "journal")
    journal.reset(store.applied_index)
    journal.close()


def read_peak_mebibytes() -> float:
    return int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


async def measure(directory: Path, count: int) -> list[Figure]:
    await fill_directory(directory, count)
    return await measure_checks(directory, count, reset_peak_memory())


def reset_peak_memory() -> float:
    Path("/proc/self/clear_refs").write_text("5")
    return read_peak_mebibytes()


async def measure_checks(directory: Path, count: int, initial_mebibytes: float) -> list[Figure]:
    started_at = time.process_time()
    store = open_store(directory)
    await store.start()
    opened_at = time.process_time()
    if store.checker is None or (await store.checker.check()).problems:
        raise SystemExit("the check failed")
    check_seconds = time.process_time() - opened_at
    await store.close()
    return [
        ("Startup, s of CPU per million records", (opened_at - started_at) * 1e6 / count, 0.0),
        ("Check while running, s of CPU per million records", check_seconds * 1e6 / count, SECONDS_PER_MILLION_MAX),
        ("Growth of the peak memory, MiB", read_peak_mebibytes() - initial_mebibytes, MEMORY_MIB_MAX),
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks startup-check", description=__doc__)
    parser.add_argument("--records", type=int, default=1_000_000, help="the number of records")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as name:
        figures = asyncio.run(measure(Path(name), options.records))
    method = f"A store and a checkpoint of {options.records:,} records of {RECORD_BYTES} bytes, in the page cache."
    return report_figures(
        "startup-check", "Verifying a node's files", method, machine, figures, write=not options.no_write
    )
