"""Measure the time, CPU time and peak memory of `operator recover` on a snapshot and an archived log."""

import argparse
import asyncio
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from support.harness.clusters.log_archive import ArchivingNode
from support.samples.snapshot import create_static_seal
from support.takeover.recovery import format_seal, open_shared_store

from benchmarks import results
from benchmarks.figures import report_figures
from benchmarks.macro.verify import BODY, LAUNCHER, fill_node
from strongroom_node.backup.object_stores.store import ObjectStore

SECONDS_PER_MILLION_MAX = 120.0
MEMORY_MIB_MAX = 300.0
RECORDS_PER_COMMAND = 10
COMMANDS_PER_SEGMENT = 500
"""A hundred writes per second, at the default interval."""


async def write_backup(records: int, directory: Path, store: ObjectStore) -> int:
    """Save a snapshot, archive commands that each rewrite a random secret, and return the snapshot's index."""
    node = ArchivingNode(directory / "old", store, seal=create_static_seal())
    await node.start()
    try:
        await fill_node(node, records // 2)
        await node.configure(local_max_space=1 << 40)
        await node.take_snapshot()
        index = node.store.applied_index
        view = node.core.components.router.find("secret/").engine.view
        keys = random.Random(1).sample(view.walk("versions"), records // RECORDS_PER_COMMAND)
        for count, key in enumerate(keys, 1):
            with view.transaction() as tx:
                tx.put(f"versions/{key}", BODY)
            await tx.commit()
            if count % COMMANDS_PER_SEGMENT == 0 or count == len(keys):
                await node.archive()
        return index
    finally:
        await node.core.stop()


def measure_command(directory: Path, name: str, *flags: str) -> tuple[float, float, float]:
    """Return the command's seconds, CPU seconds and peak MiB."""
    config = directory / "server.hcl"
    storage = f'storage "file" {{ path = "{directory / name}" }}'
    config.write_text(f'{storage}\nlistener "tcp" {{ tls_disable = true }}\n{format_seal()}')
    program = Path(sys.executable).with_name("strongroom")
    command = (program, "operator", "recover", "-yes", f"-config={config}", f"-from={directory}/backup", *flags)
    environment = {**os.environ, "HOME": str(directory), "TMPDIR": str(directory)}
    start_time = time.monotonic()
    output = subprocess.check_output((sys.executable, "-c", LAUNCHER, *command), env=environment, text=True)
    cpu_seconds, kibibytes = output.split()
    return time.monotonic() - start_time, float(cpu_seconds), int(kibibytes) / 1024


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks recover", description=__doc__)
    parser.add_argument("--records", type=int, default=100_000, help="the number of records in the snapshot")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    figures = []
    with tempfile.TemporaryDirectory() as name:
        Path(name, "backup").mkdir()
        with open_shared_store(Path(name, "backup")) as store:
            index = asyncio.run(write_backup(options.records, Path(name), store))
        for title, flags in (("Latest state", ()), ("Earliest state", (f"-to-index={index}",))):
            seconds, cpu_seconds, mebibytes = measure_command(Path(name), title, *flags)
            figures += [
                (f"{title}, s", seconds, SECONDS_PER_MILLION_MAX * options.records / 1e6),
                (f"{title}, s of CPU", cpu_seconds, 0.0),
                (f"{title}, peak MiB", mebibytes, MEMORY_MIB_MAX),
            ]
    method = (
        f"The CLI recovers a snapshot of {options.records:,} records and {options.records // RECORDS_PER_COMMAND:,} "
        "later commands from a directory, verifies the state and writes it; startup is included. For the earliest "
        "state, it scans those commands for revocations instead."
    )
    return report_figures("recover", "Recovering a cluster", method, machine, figures, write=not options.no_write)
