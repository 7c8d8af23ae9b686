"""Measure one node's scan in a comparison of replicas: `python -m benchmarks replica-check`.

The targets for a million records are 10 s of CPU time, constant memory, and no stall of 100 ms.
"""

import argparse
import asyncio
import os
import re
import resource
import time
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from strongroom_cluster.replicas.scan import ReplicaScan, prefetch_file
from strongroom_storage.backends.lmdb import LMDBBackend

RECORD_BYTES = 600
BATCH_RECORDS = 1000


def read_heap_kibibytes() -> int:
    """Return the resident memory of this process, without mapped files."""
    return int(re.findall(r"RssAnon:\s+(\d+)", Path("/proc/self/status").read_text())[0])


async def measure_scan(backend: LMDBBackend) -> str:
    """Scan a store, and describe the cost. Stalls are in CPU time, which other programs do not affect."""
    scan = ReplicaScan(backend.open_read_view())
    initial_heap = peak_heap = read_heap_kibibytes()
    longest_stall = 0.0
    initial_faults = resource.getrusage(resource.RUSAGE_SELF).ru_majflt
    started_at = time.process_time()
    await prefetch_file(backend.file, backend.size_bytes())
    task = asyncio.create_task(scan.compute_digest())
    while not task.done():
        slept_at = time.process_time()
        await asyncio.sleep(0.01)
        longest_stall = max(longest_stall, time.process_time() - slept_at)
        peak_heap = max(peak_heap, read_heap_kibibytes())
    return (
        f"{scan.record_count} records, digest {task.result().hex()[:8]}: {time.process_time() - started_at:.1f} s of"
        f" CPU time, stalls below {longest_stall * 1000:.0f} ms, {peak_heap - initial_heap} KiB more heap,"
        f" {resource.getrusage(resource.RUSAGE_SELF).ru_majflt - initial_faults} pages read from disk"
    )


def main(arguments: list[str]) -> int:
    """Fill a store, and print the cost of its scan."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=1_000_000)
    count = parser.parse_args(arguments).records
    record = os.urandom(RECORD_BYTES)
    with TemporaryDirectory() as directory, closing(LMDBBackend(Path(directory), has_digest=True)) as backend:
        for start in range(0, count, BATCH_RECORDS):
            numbers = range(start, min(start + BATCH_RECORDS, count))
            backend.append([(b"logical/%052d" % number, record) for number in numbers])
        print(asyncio.run(measure_scan(backend)))
    return 0
