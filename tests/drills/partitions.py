"""Drills of the network: links that are cut, and nodes that are alone."""

import asyncio
import time

from drills.load import MOUNT, Connection, loaded
from drills.network import Network
from drills.stage import REST_SECONDS, Drill, Skipped

CUT_SECONDS = 3.0


def prepare(drill: Drill) -> None:
    """Put every node into a network namespace of its own."""
    network = Network.of(drill.cluster)
    if network is None:
        raise Skipped("needs root and the program ip: every node gets a network namespace of its own")
    drill.network = network
    drill.closing.callback(network.close)


async def partition(drill: Drill) -> None:
    """Links between nodes are cut, both ways and one way, while clients still reach all of them."""
    cluster, network = drill.cluster, drill.network
    assert network is not None
    gaps: list[float] = []
    async with loaded(cluster, replacers=1) as load:
        for number in range(drill.times):
            for kind in ("both ways", "leader mute", "leader deaf", "follower alone"):
                await asyncio.sleep(REST_SECONDS)
                leader = await drill.leader()
                victim = leader if kind != "follower alone" else (await asyncio.to_thread(cluster.standbys))[0]
                others = [node for node in cluster if node is not victim]
                began = time.monotonic()
                for other in others:
                    if kind != "leader deaf":
                        network.cut(victim, other)
                    if kind != "leader mute":
                        network.cut(other, victim)
                gaps.append(await drill.first_write(load, began, victim))
                drill.say(f"{number + 1}/{drill.times}: {kind}, {victim.name}, {gaps[-1] * 1000:.0f} ms")
                await asyncio.sleep(CUT_SECONDS)
                network.heal()
                await drill.leader()
                await drill.until_serving(*cluster)
    drill.report.gaps("cut to acknowledged write", gaps)
    drill.report.figures["replaced"] = load.replaced
    drill.report.clients(load)


async def cut_off(drill: Drill) -> None:
    """A node that has lost the others answers nothing, though it may have been active."""
    cluster = drill.cluster
    async with loaded(cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            alone = await drill.leader()
            others = [node for node in cluster if node is not alone]
            for node in others:
                cluster.kill(node)
            connection = Connection(alone, cluster.token)
            began = time.monotonic()
            status, told = await connection.request("GET", f"{MOUNT}/data/k0")
            connection.close()
            if status != 503:
                raise AssertionError(f"{alone.name} answered {status} without a majority: {told}")
            drill.say(f"{number + 1}/{drill.times}: refused after {(time.monotonic() - began) * 1000:.0f} ms")
            await drill.start(*others)
            await drill.until_serving(*cluster)
    drill.report.figures["times"] = drill.times
    drill.report.clients(load)
