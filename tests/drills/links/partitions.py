"""Network drills: partitions and isolated nodes."""

import asyncio
import time

from drills.load import MOUNT, Connection, running_load
from drills.network import Network
from drills.stage import REST_SECONDS, Drill, Skipped

CUT_SECONDS = 3.0


def prepare(drill: Drill) -> None:
    """Put every node into a network namespace of its own."""
    network = Network.create(drill.cluster)
    if network is None:
        raise Skipped("needs root and the program ip: every node gets a network namespace of its own")
    drill.network = network
    drill.closing.callback(network.close)


async def partition(drill: Drill) -> None:
    """Cut links between nodes in one or both directions, while clients still reach all nodes."""
    cluster, network = drill.cluster, drill.network
    assert network is not None
    gaps: list[float] = []
    async with running_load(cluster, replacers=1) as load:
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
                gaps.append(await drill.time_first_write(load, began, victim))
                drill.log(f"{number + 1}/{drill.times}: {kind}, {victim.name}, {gaps[-1] * 1000:.0f} ms")
                await asyncio.sleep(CUT_SECONDS)
                network.heal()
                await drill.leader()
                await drill.wait_until_serving(*cluster)
    drill.report.add_durations("cut to acknowledged write", gaps)
    drill.report.figures["replaced"] = load.replaced
    drill.report.add_client_counts(load)


async def cut_off(drill: Drill) -> None:
    """Check that a node without a quorum rejects reads, even if it was active."""
    cluster = drill.cluster
    async with running_load(cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            isolated = await drill.leader()
            others = [node for node in cluster if node is not isolated]
            for node in others:
                cluster.kill(node)
            connection = Connection(isolated, cluster.token)
            began = time.monotonic()
            status, response_body = await connection.request("GET", f"{MOUNT}/data/k0")
            connection.close()
            if status != 503:
                raise AssertionError(f"{isolated.name} answered {status} without a majority: {response_body}")
            drill.log(f"{number + 1}/{drill.times}: refused after {(time.monotonic() - began) * 1000:.0f} ms")
            await drill.start(*others)
            await drill.wait_until_serving(*cluster)
    drill.report.figures["times"] = drill.times
    drill.report.add_client_counts(load)
