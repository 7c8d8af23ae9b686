"""The drill of an upgrade: nodes of two versions in one cluster."""

import asyncio
import time
from collections.abc import Callable

from drills.load import fronted
from drills.stage import REST_SECONDS, Drill, Skipped
from support.harness.clusters.cluster import Node
from support.servers.released import ReleaseMissing, unpack
from support.servers.server import BINARY


def prepare(drill: Drill) -> None:
    """Begin with the first release on every node."""
    folder = drill.cluster.folder / "released"
    folder.mkdir()
    try:
        drill.cluster.binary = unpack(folder)
    except ReleaseMissing as error:
        raise Skipped(str(error)) from error


async def upgrade(drill: Drill) -> None:
    """Nodes are upgraded in turn under load, put back before the last one, and upgraded all; no request may fail."""
    await _alternate(drill, lambda rounds: rounds < drill.times)


async def mixed_versions(drill: Drill) -> None:
    """The same, for as many minutes as there are times."""
    ends_at = time.monotonic() + 60 * drill.times
    await _alternate(drill, lambda _: time.monotonic() < ends_at)


async def _alternate(drill: Drill, goes_on: Callable[[int], bool]) -> None:
    """Upgrade nodes and put them back while `goes_on` says so, of the rounds done; then upgrade all."""
    cluster, released = drill.cluster, drill.cluster.binary
    seconds = []

    async def change(node: Node, *, is_upgrade: bool) -> None:
        await asyncio.sleep(REST_SECONDS)
        began = time.monotonic()
        status = await asyncio.to_thread(cluster.stop, node)
        if status != 0:
            raise AssertionError(f"{node.name} ended with {status}:\n{node.log[-2000:]}")
        cluster.binary = BINARY if is_upgrade else released
        await drill.start(node)
        await drill.until_serving(node)
        seconds.append(time.monotonic() - began)
        drill.say(f"{node.name} {'upgraded' if is_upgrade else 'put back'}, {seconds[-1]:.1f} s")

    *first, last = cluster
    rounds = 0
    async with fronted(cluster) as load:
        while goes_on(rounds):
            rounds += 1
            for is_upgrade in (True, False):
                for node in first:
                    await change(node, is_upgrade=is_upgrade)
        for node in (*first, last):
            await change(node, is_upgrade=True)
        await drill.wait(lambda: cluster.format() > 1, "the cluster writes what only the new version reads")
        await asyncio.sleep(REST_SECONDS)
    drill.report.gaps("restart", seconds)
    drill.report.clients(load)
