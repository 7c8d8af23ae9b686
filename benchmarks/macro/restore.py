"""Measure for how long a restore pauses writes, with many tokens that are unchanged, younger or ended."""

import argparse
import asyncio
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from support.harness.clusters.restores import RestoringNode, running_restoring_node

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_node.sdk.token import TokenEntry

BATCH_TOKENS = 500
PAUSE_SECONDS_MAX = 7.0


async def create_tokens(node: RestoringNode, count: int) -> None:
    tokens = node.core.components.tokens
    expire_time = node.clock() + 86400
    draft = TokenEntry(
        key="", policies=("default",), path="auth/token/create", expire_time=expire_time, due=expire_time
    )

    for _ in range(count // BATCH_TOKENS):
        await asyncio.gather(*(tokens.create(draft) for _ in range(BATCH_TOKENS)))


async def measure_pause(node: RestoringNode, archive: bytes) -> float:
    """Restore a snapshot, and return the CPU time of all threads during the pause."""
    group_commit = node.store.group_commit
    pause = group_commit.pause
    durations = []

    @contextmanager
    def time_pause(reason: str) -> Iterator[None]:
        started_at = time.process_time()
        with pause(reason):
            yield
        durations.append(time.process_time() - started_at)

    group_commit.pause = time_pause
    await node.restore(archive)
    del group_commit.pause
    return max(durations)


async def measure(directory: Path, count: int) -> list[Figure]:
    async with running_restoring_node(directory) as node:
        empty = await node.save()
        await create_tokens(node, count)
        full = await node.save()
        seconds = {"unchanged": await measure_pause(node, full), "all younger": await measure_pause(node, empty)}
        await node.core.components.leases.revoke_prefix("auth/token/create/")
        seconds["all ended"] = await measure_pause(node, full)
        if len(node.core.components.tokens.view.list_page("id/", limit=2)) != 1:
            raise SystemExit("the ended tokens have returned")
    return [(f"Pause, {case}, s of CPU", value, PAUSE_SECONDS_MAX) for case, value in seconds.items()]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks restore", description=__doc__)
    parser.add_argument("--tokens", type=int, default=100_000, help="the number of tokens")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as name:
        figures = asyncio.run(measure(Path(name), options.tokens))
    method = f"One in-process Raft node with {options.tokens:,} tokens, so the pause includes no transfer."
    return report_figures("restore", "The pause of a restore", method, machine, figures, write=not options.no_write)
