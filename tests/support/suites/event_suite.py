"""What every clustered storage must do for events: deliver each one once and in order, through a failover."""

import asyncio
import itertools
import time
from contextlib import suppress

import aiohttp
from support.harness.clients.subscriber import SubscriptionClosed, format_policy, subscribe
from support.harness.clusters.cluster import Cluster
from support.harness.polling import wait_until

WRITERS = 32
PREFIXES = ("open", "hidden")
FINAL_CODES = (400, 403, 4403, 4410)
"""The statuses and close codes after which a real client would not resume."""


class _Writers:
    """Write each name once, at a fixed rate, and remember which writes were acknowledged in which order."""

    def __init__(self, cluster: Cluster, rate: int) -> None:
        self.acknowledged: list[list[str]] = [[] for _ in range(WRITERS)]
        self.is_stopped = False
        self._cluster = cluster
        self._rate = rate
        self._numbers = itertools.count()
        self._started_at = time.monotonic()

    @property
    def count(self) -> int:
        return sum(map(len, self.acknowledged))

    def measure_rate(self) -> float:
        """Return the acknowledged writes per second since the start."""
        return self.count / (time.monotonic() - self._started_at)

    async def run(self) -> None:
        async with aiohttp.ClientSession(headers={"X-Vault-Token": self._cluster.token}) as session:
            await asyncio.gather(*(self._write(session, paths) for paths in self.acknowledged))

    async def _write(self, session: aiohttp.ClientSession, paths: list[str]) -> None:
        while not self.is_stopped:
            number, nodes = next(self._numbers), self._cluster.running()
            await asyncio.sleep(self._started_at + number / self._rate - time.monotonic())
            path = f"kv/{PREFIXES[number % 2]}/{number}"
            with suppress(aiohttp.ClientError):
                async with session.put(f"{nodes[number % len(nodes)].address}/v1/{path}", json={"a": "b"}) as response:
                    if response.status == 204:
                        paths.append(path)


async def _follow(cluster: Cluster, token: str, position: str, first_node, paths: list[str]) -> None:
    """Receive events up to the final one, and resume on the next node after each disconnect."""
    for node in itertools.chain([first_node], itertools.cycle(cluster)):
        try:
            async with subscribe(node.address, token, after=position) as subscriber:
                while (path := await subscriber.receive_path()) != "kv/open/final":
                    paths.append(path)
                    position = subscriber.position
                return
        except (aiohttp.ClientError, SubscriptionClosed) as error:
            code = error.code if isinstance(error, SubscriptionClosed) else getattr(error, "status", None)
            if code in FINAL_CODES:
                raise
        await asyncio.sleep(0.05)


async def check_events(cluster: Cluster, rate: int, writes: int) -> float:
    """Kill the leader half-way through about `writes` writes at `rate` per second, with a subscriber on each node.

    Return the rate that was achieved when the leader was killed.
    """
    leader = cluster.leader()
    cluster.root(leader, "PUT", "sys/mounts/kv", {"type": "kv"})
    cluster.root(leader, "PUT", "kv/early", {"a": "b"})  # this node finds recording off, and is not the one to start it
    cluster.root(leader, "PUT", "sys/step-down")
    cluster.wait(lambda: cluster.leader() is not leader, "another node is active")
    standby = next(node for node in cluster.standbys() if node is not leader)
    cluster.root(leader, "PUT", "sys/policies/acl/events", {"policy": format_policy("kv/open/*")})
    token = cluster.root(leader, "PUT", "auth/token/create", {"policies": ["events"]}).body["auth"]["client_token"]
    async with subscribe(standby.address, token) as subscriber:  # a standby starts the recording
        position = subscriber.position
    cluster.activate(leader)
    writers, received = _Writers(cluster, rate), [[] for _ in cluster]
    async with asyncio.timeout(240), asyncio.TaskGroup() as tasks:
        for node, paths in zip(cluster, received, strict=True):
            tasks.create_task(_follow(cluster, token, position, node, paths))
        writing = tasks.create_task(writers.run())
        await wait_until(lambda: writers.count >= writes // 2)
        achieved_rate = writers.measure_rate()
        cluster.kill(leader)
        await wait_until(lambda: writers.count >= writes)
        writers.is_stopped = True
        await writing
        cluster.root(cluster.leader(), "PUT", "kv/open/final", {"a": "b"})
    stored = {f"kv/open/{name}" for name in cluster.root(standby, "LIST", "kv/open").data["keys"]} - {"kv/open/final"}
    assert sorted(received[0]) == sorted(stored), "exactly the committed writes that the token may list, once each"
    assert all(paths == received[0] for paths in received), "the same order on every node"
    order = {path: number for number, path in enumerate(received[0])}
    for paths in writers.acknowledged:
        numbers = [order[path] for path in paths if "/open/" in path]
        assert numbers == sorted(numbers), "a write that follows another one's response comes after it"
    return achieved_rate
