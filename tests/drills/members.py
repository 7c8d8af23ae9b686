"""Membership drills."""

import asyncio
import time

from drills.load import running_load
from drills.stage import Drill


async def change_members(drill: Drill) -> None:
    """Add a node under load, then remove a standby and the active node. The removed nodes rejoin empty."""
    cluster = drill.cluster
    new = cluster.add()
    async with running_load(cluster) as load:
        for number in range(drill.times):
            began = time.monotonic()
            await drill.start(new)
            await drill.wait(lambda new=new: new.name in cluster.voters(), f"{new.name} votes")
            joined = time.monotonic() - began
            standby = next(node for node in await asyncio.to_thread(cluster.standbys) if node is not new)
            for victim in (standby, await drill.leader()):
                target = new if victim is not new else cluster.running()[0]
                body = {"server_id": victim.name}
                await asyncio.to_thread(cluster.root, target, "POST", "sys/storage/raft/remove-peer", body)
                await drill.wait(
                    lambda victim=victim: cluster.health(victim) not in {200, 429}, f"{victim.name} is out"
                )
                await asyncio.to_thread(cluster.stop, victim)
                cluster.wipe(victim)
                await drill.start(victim)
                await drill.wait(lambda victim=victim: victim.name in cluster.voters(), f"{victim.name} votes")
            body = {"server_id": new.name}
            await asyncio.to_thread(cluster.root, await drill.leader(), "POST", "sys/storage/raft/remove-peer", body)
            await asyncio.to_thread(cluster.stop, new)
            cluster.wipe(new)
            drill.log(f"{number + 1}/{drill.times}: joined in {joined:.1f} s")
    drill.report.figures["times"] = drill.times
    drill.report.figures["last join s"] = round(joined, 1)
    drill.report.add_client_counts(load)
