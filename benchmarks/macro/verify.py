"""Measure the CPU time and peak memory of `operator raft snapshot verify` on a snapshot of many KV v2 secrets."""

import argparse
import asyncio
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import msgspec
from support.harness.raft_node import running_raft_node
from support.samples.snapshot import SEAL_KEY, create_static_seal

from benchmarks import results
from benchmarks.figures import report_figures
from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.engine import METADATA, build_data_key, new_secret

SECONDS_PER_MILLION_MAX = 32.0
MEMORY_MIB_MAX = 400.0
BATCH_SECRETS = 2000
BODY = json.dumps({"username": "application", "password": "x" * 64}).encode()

# A child's peak memory includes what its parent had when it started, so a small process starts the command.
LAUNCHER = """
import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True, stdout=sys.stderr)
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print(usage.ru_utime + usage.ru_stime, usage.ru_maxrss)
"""


async def fill_node(node, count: int) -> None:
    """Mount `secret/`, and write secrets of one version each."""
    await node.request("update", "sys/mounts/secret", type="kv", options={"version": "2"})
    view = node.core.components.router.find("secret/").engine.view
    for start in range(0, count, BATCH_SECRETS):
        with view.transaction() as tx:
            for number in range(start, min(start + BATCH_SECRETS, count)):
                secret = msgspec.structs.replace(new_secret(1), current_version=1, versions=(record.SecretVersion(1),))
                tx.put(f"{METADATA}team{number // 1000}/key{number}", record.encode(secret))
                tx.put(build_data_key(secret, 1), BODY)
        await tx.commit()


async def write_snapshot(count: int, folder: Path, file: Path) -> None:
    """Fill a Raft node with secrets of one version each, and save its snapshot."""
    async with running_raft_node(folder, seal=create_static_seal()) as node:
        await fill_node(node, count)
        with file.open("wb") as opened:
            async for chunk in node.cluster.snapshot_services.snapshots.open_stream():
                opened.write(chunk)


def measure_command(folder: Path, file: Path) -> tuple[float, float]:
    """Return the command's CPU seconds and peak MiB."""
    config = folder / "seal.hcl"
    config.write_text(f'seal "static" {{\n  current_key_id = "k1"\n  current_key = "{SEAL_KEY}"\n}}\n')
    program = Path(sys.executable).with_name("strongroom")
    command = (program, "operator", "raft", "snapshot", "verify", f"-config={config}", file)
    environment = {**os.environ, "HOME": str(folder), "TMPDIR": str(folder)}
    seconds, kibibytes = subprocess.check_output((sys.executable, "-c", LAUNCHER, *command), env=environment).split()
    return float(seconds), int(kibibytes) / 1024


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks verify", description=__doc__)
    parser.add_argument("--secrets", type=int, default=100_000, help="the number of secrets")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as name:
        folder, file = Path(name), Path(name) / "backup.snap"
        asyncio.run(write_snapshot(options.secrets, folder / "node", file))
        seconds, mebibytes = measure_command(folder, file)
        figures = [
            ("Snapshot file, MB", file.stat().st_size / 1e6, 0.0),
            ("Verification, s of CPU per million secrets", seconds * 1e6 / options.secrets, SECONDS_PER_MILLION_MAX),
            ("Peak memory, MiB", mebibytes, MEMORY_MIB_MAX),
        ]
    method = (
        f"The CLI verifies a snapshot of {options.secrets:,} KV v2 secrets with one version each; startup is included."
    )
    return report_figures("verify", "Verifying a snapshot", method, machine, figures, write=not options.no_write)
