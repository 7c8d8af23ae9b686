"""Time an atomic move of many KV v2 secrets, within a mount and to another.

The node runs in this process, on a disk. The token's policy is checked for every secret. The time includes the checks,
the transaction, the journal and the store.
"""

import argparse
import asyncio
import statistics
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from support.harness.node import running_node

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_node.process.tuning import tune_interpreter

RENAME_MILLISECONDS_MAX = 150.0
"""The target for 5,000 secrets."""
ROUNDS = 5
WRITE_CONCURRENCY = 100

POLICY = """
path "sys/move" { capabilities = ["update"] }
path "+/data/*" { capabilities = ["create", "read", "update"] }
path "+/metadata/*" { capabilities = ["list", "read", "delete"] }
"""


async def measure_moves(count: int, folder: Path) -> list[Figure]:
    figures: list[Figure] = []
    async with running_node(folder=folder) as node:
        await node.request("update", "sys/mounts/other", type="kv-v2")
        for start in range(0, count, WRITE_CONCURRENCY):
            numbers = range(start, min(start + WRITE_CONCURRENCY, count))
            paths = (f"secret/data/team/service{number // 20}/key{number}" for number in numbers)
            await asyncio.gather(*(node.request("update", path, data={"password": "x" * 100}) for path in paths))
        await node.policy("mover", POLICY)
        tune_interpreter()  # as a server does
        token, source = await node.token("mover"), "secret/team/"
        cases = (
            ("within a mount", ("secret", "secret"), RENAME_MILLISECONDS_MAX * count / 5000),
            ("to another mount", ("other", "secret"), 0.0),
        )
        for name, mounts, milliseconds_max in cases:
            durations = []
            for number in range(ROUNDS):
                target, start_seconds = f"{mounts[number % 2]}/shop{number}/", time.process_time()
                response = await node.request("update", "sys/move", token, to=target, **{"from": source})
                durations.append(time.process_time() - start_seconds)
                if response.data["secrets"] != count:
                    raise RuntimeError(f"moved {response.data['secrets']} of {count} secrets")
                source = target
            figures.append((f"Move {name}, ms of CPU", statistics.median(durations) * 1000, milliseconds_max))
    return figures


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks move", description=__doc__)
    parser.add_argument("--secrets", type=int, default=5000, help="the number of secrets, at most 5,000")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as folder:
        figures = asyncio.run(measure_moves(options.secrets, Path(folder)))
    method = f"One process without a network moves {options.secrets:,} KV v2 secrets; the median of {ROUNDS} moves."
    return report_figures("move", "Moving secrets", method, machine, figures, write=not options.no_write)
