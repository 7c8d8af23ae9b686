"""Process drills: kill, pause, step-down and restart."""

import asyncio
import time

from drills.history import Outcome
from drills.load import running_balanced_load, running_load
from drills.stage import REST_SECONDS, Drill

PAUSE_LEADER_SECONDS = 5.0


async def kill_leader(drill: Drill) -> None:
    """Kill and restart the active node under load. Only its own clients may see writes with an unknown outcome."""
    gaps, kills = [], []
    async with running_load(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            leader = await drill.leader()
            began = time.monotonic()
            drill.cluster.kill(leader)
            gaps.append(await drill.time_first_write(load, began, leader))
            kills.append((leader.name, began, time.monotonic()))
            drill.log(f"{number + 1}/{drill.times}: {leader.name}, {gaps[-1] * 1000:.0f} ms")
            await drill.start(leader)
            await drill.wait_until_serving(leader)
    drill.report.add_durations("kill to acknowledged write", gaps)
    drill.report.add_client_counts(load)
    for lost in load.history.operations:
        is_unknown = lost.is_write and lost.outcome is Outcome.UNKNOWN
        if is_unknown and not any(
            lost.node_name == name and lost.started_at < up and lost.ended_at > down for name, down, up in kills
        ):
            raise AssertionError(f"a write that a standby forwarded has an unknown outcome: {lost}")


async def kill_follower(drill: Drill) -> None:
    """Kill a standby under load. The other nodes are unaffected, and it serves no stale data after its restart."""
    gaps, returns = [], []
    async with running_load(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            victim = (await asyncio.to_thread(drill.cluster.standbys))[number % 2]
            began = time.monotonic()
            drill.cluster.kill(victim)
            gaps.append(await drill.time_first_write(load, began, victim))
            await asyncio.sleep(REST_SECONDS)
            began = time.monotonic()
            await drill.start(victim)
            await drill.wait_until_serving(victim)
            returns.append(time.monotonic() - began)
            drill.log(f"{number + 1}/{drill.times}: {victim.name}, {gaps[-1] * 1000:.0f} ms")
    drill.report.add_durations("start to serving", returns)
    drill.report.add_durations("kill to acknowledged write", gaps)
    drill.report.add_client_counts(load)


async def kill_all(drill: Drill) -> None:
    """Kill all nodes at once under load, as in a power failure, and restart them."""
    gaps = []
    async with running_load(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            for node in drill.cluster:
                drill.cluster.kill(node)
            began = time.monotonic()
            await drill.start(*drill.cluster)
            gaps.append(await drill.time_first_write(load, began))
            drill.log(f"{number + 1}/{drill.times}: {gaps[-1] * 1000:.0f} ms")
    drill.report.add_durations("start to acknowledged write", gaps)
    drill.report.add_client_counts(load)


async def pause_leader(drill: Drill) -> None:
    """Pause the active node (SIGSTOP) for five seconds under load, then resume it."""
    gaps, returns = [], []
    async with running_load(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            leader = await drill.leader()
            began = time.monotonic()
            drill.cluster.pause(leader)
            gaps.append(await drill.time_first_write(load, began, leader))
            await asyncio.sleep(max(0.0, PAUSE_LEADER_SECONDS - (time.monotonic() - began)))
            began = time.monotonic()
            drill.cluster.resume(leader)
            await drill.wait(lambda leader=leader: drill.cluster.health(leader) == 429, f"{leader.name} follows")
            returns.append(time.monotonic() - began)
            drill.log(f"{number + 1}/{drill.times}: {leader.name}, {gaps[-1] * 1000:.0f} ms")
    drill.report.add_durations("going on to following", returns)
    drill.report.add_durations("pause to acknowledged write", gaps)
    drill.report.add_client_counts(load)


async def step_down(drill: Drill) -> None:
    """Make the active node step down under load."""
    gaps = []
    async with running_load(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(REST_SECONDS)
            leader = await drill.leader()
            began = time.monotonic()
            await asyncio.to_thread(drill.cluster.root, leader, "PUT", "sys/step-down")
            gaps.append(await drill.time_first_write(load, began))
            if await drill.leader() is leader:
                raise AssertionError(f"{leader.name} stepped down and is active still")
            drill.log(f"{number + 1}/{drill.times}: {gaps[-1] * 1000:.0f} ms")
    failed = [o for o in load.history.operations if o.outcome is not Outcome.DONE]
    drill.report.add_durations("step-down to acknowledged write", gaps)
    drill.report.add_client_counts(load)
    drill.report.figures["requests failed"] = len(failed)
    if failed:
        raise AssertionError(f"requests failed while leadership moved: {[str(o) for o in failed[:5]]}")


async def rolling_restart(drill: Drill) -> None:
    """Restart each node (SIGTERM) in turn, behind a load balancer."""
    cluster = drill.cluster
    seconds = []
    async with running_balanced_load(cluster) as load:
        for number in range(drill.times):
            for node in cluster:
                await asyncio.sleep(REST_SECONDS)
                began = time.monotonic()
                status = await asyncio.to_thread(cluster.stop, node)
                if status != 0:
                    raise AssertionError(f"{node.name} ended with {status}:\n{node.log[-2000:]}")
                await drill.start(node)
                await drill.wait_until_serving(node)
                seconds.append(time.monotonic() - began)
            drill.log(f"{number + 1}/{drill.times}: {seconds[-1]:.1f} s a node")
        await asyncio.sleep(REST_SECONDS)
    drill.report.add_durations("restart", seconds)
    drill.report.add_client_counts(load)
