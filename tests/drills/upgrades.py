"""Upgrade drills: nodes of two versions in one cluster."""

import asyncio
import time
from collections.abc import Callable

from drills.load import running_balanced_load
from drills.stage import REST_SECONDS, Drill, Skipped
from support.harness.clusters.cluster import Node
from support.servers.released import FIRST, PREVIOUS, ReleaseMissing, unpack
from support.servers.server import BINARY

from strongroom_cluster.formats import LATEST_FORMAT


def prepare(drill: Drill, commit: str = FIRST) -> None:
    """Start with a release on every node."""
    folder = drill.cluster.folder / "released"
    folder.mkdir()
    try:
        drill.cluster.binary = unpack(folder, commit)
    except ReleaseMissing as error:
        raise Skipped(str(error)) from error


def prepare_previous(drill: Drill) -> None:
    """Start with the previous release on every node."""
    prepare(drill, PREVIOUS)


async def upgrade(drill: Drill) -> None:
    """Upgrade all nodes but one under load, roll them back, then upgrade all. No request may fail."""
    await _alternate(drill, lambda rounds: rounds < drill.times)


async def mixed_versions(drill: Drill) -> None:
    """Repeat the upgrade and rollback for `times` minutes."""
    deadline = time.monotonic() + 60 * drill.times
    await _alternate(drill, lambda _: time.monotonic() < deadline)


async def _alternate(drill: Drill, should_continue: Callable[[int], bool]) -> None:
    """Upgrade and roll back nodes while `should_continue(rounds)` is true, then upgrade all."""
    cluster, released = drill.cluster, drill.cluster.binary
    seconds = []

    async def restart(node: Node, *, is_upgrade: bool) -> None:
        await asyncio.sleep(REST_SECONDS)
        began = time.monotonic()
        status = await asyncio.to_thread(cluster.stop, node)
        if status != 0:
            raise AssertionError(f"{node.name} ended with {status}:\n{node.log[-2000:]}")
        cluster.binary = BINARY if is_upgrade else released
        await drill.start(node)
        await drill.wait_until_serving(node)
        seconds.append(time.monotonic() - began)
        drill.log(f"{node.name} {'upgraded' if is_upgrade else 'rolled back'}, {seconds[-1]:.1f} s")

    *first, last = cluster
    rounds = 0
    async with running_balanced_load(cluster) as load:
        while should_continue(rounds):
            rounds += 1
            for is_upgrade in (True, False):
                for node in first:
                    await restart(node, is_upgrade=is_upgrade)
        for node in (*first, last):
            await restart(node, is_upgrade=True)
        await drill.wait(
            lambda: cluster.format() == LATEST_FORMAT, "the cluster writes what only the new version reads"
        )
        await asyncio.sleep(REST_SECONDS)
    drill.report.add_durations("restart", seconds)
    drill.report.add_client_counts(load)
