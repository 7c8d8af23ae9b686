"""Clients of a cluster: writers and readers on every node, who note what they did and what they were told."""

import asyncio
import contextlib
import itertools
import json
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from drills.history import Fate, History, Operation, Violation
from support.harness.clusters.cluster import Cluster, Node

sys.path.append(str(Path(__file__).resolve().parents[2] / "demo"))
from balancer import Balancer

REQUEST_SECONDS_MAX = 20.0
PAUSE_SECONDS = 0.002
REFUSED_PAUSE_SECONDS = 0.01
MOUNT = "drill"
_CONTESTED = "contested"  # the key of those who replace
VERSIONS_KEPT = 10  # of a key, by default
# Answers that say that nothing happened. What a write was told otherwise, its client cannot know.
CERTAIN = frozenset({400, 403, 404, 405, 412, 413, 429})
UNKNOWN_WORDS = "unknown"


class Connection:
    """One keep-alive connection to a node. Raises ConnectionRefusedError if nothing was sent, OSError if it was."""

    def __init__(self, node: Node, token: str) -> None:
        self._node = node
        self._token = token
        self._reader: asyncio.StreamReader | None = None
        self._writer: asyncio.StreamWriter | None = None

    async def request(self, method: str, path: str, body: object = None) -> tuple[int, object]:
        if self._writer is None:
            try:
                self._reader, self._writer = await asyncio.open_connection(self._node.host, self._node.port)
            except OSError as error:
                raise ConnectionRefusedError(str(error)) from error
        content = b"" if body is None else json.dumps(body).encode()
        head = f"{method} /v1/{path} HTTP/1.1\r\nHost: n\r\nX-Vault-Token: {self._token}\r\nContent-Length: {len(content)}\r\n\r\n"
        try:
            async with asyncio.timeout(REQUEST_SECONDS_MAX):
                self._writer.write(head.encode() + content)
                return await self._read()
        except BaseException:
            self.close()
            raise

    async def _read(self) -> tuple[int, object]:
        assert self._reader is not None
        try:
            head = (await self._reader.readuntil(b"\r\n\r\n")).lower()
            found = head.partition(b"content-length:")[2].partition(b"\r\n")[0].strip()
            raw = await self._reader.readexactly(int(found)) if found else b""
        except asyncio.IncompleteReadError as error:
            raise ConnectionResetError("the connection ended") from error
        if b"connection: close" in head:
            self.close()
        return int(head[9:12]), json.loads(raw) if raw else None

    def close(self) -> None:
        if self._writer is not None:
            self._writer.transport.abort()
        self._reader = self._writer = None


@dataclass
class Load:
    """Writers and readers over some keys of one cluster, between `start` and `stop`."""

    cluster: Cluster
    keys: int = 8
    writers: int = 2  # for each node
    readers: int = 2
    replacers: int = 0  # who write over each other, each over the version that it has just read
    replaced: int = 0
    history: History = field(default_factory=History)
    on_done: Callable[[Operation], None] = lambda _operation: None

    def __post_init__(self) -> None:
        self._values: Iterator[int] = itertools.count(1)
        self._tasks: list[asyncio.Task[None]] = []
        self._is_ending = False

    def share_history(self, other: "Load") -> None:
        """Record into the history of a load on another site, so that both are checked as one copy."""
        self.history, self._values = other.history, other._values

    def prepare(self) -> None:
        """Make the mount."""
        leader = self.cluster.leader()
        options = {"type": "kv", "options": {"version": "2"}}
        self.cluster.root(leader, "POST", f"sys/mounts/{MOUNT}", options)

    def start(self) -> None:
        for node in self.cluster:
            self._tasks += [asyncio.create_task(self._write(node, number)) for number in range(self.writers)]
            self._tasks += [asyncio.create_task(self._read(node, number)) for number in range(self.readers)]
            self._tasks += [asyncio.create_task(self._replace(node)) for _ in range(self.replacers)]

    async def stop(self) -> None:
        """Let what is under way end."""
        self._is_ending = True
        results = await asyncio.gather(*self._tasks, return_exceptions=True)
        for result in results:
            if isinstance(result, BaseException):
                raise result

    async def final(self) -> dict[str, dict[int, int]]:
        """The values by version that every key still has, once the cluster is well again."""
        leader = await asyncio.to_thread(self.cluster.leader)
        connection = Connection(leader, self.cluster.token)
        found: dict[str, dict[int, int]] = {}
        for number in range(self.keys):
            status, body = await connection.request("GET", f"{MOUNT}/data/k{number}")
            if status != 200:
                continue
            newest, _ = seen(body)
            kept = found[f"k{number}"] = {}
            for version in range(max(1, newest - VERSIONS_KEPT + 1), newest + 1):
                status, body = await connection.request("GET", f"{MOUNT}/data/k{number}?version={version}")
                kept[version] = seen(body)[1]
        connection.close()
        return found

    async def check(self) -> None:
        """Raises Violation."""
        self.history.check(await self.final())

    # --- clients

    async def _write(self, node: Node, number: int) -> None:
        connection = Connection(node, self.cluster.token)
        keys = itertools.cycle(range(self.keys))
        for _ in range(number * 3 + node.port % self.keys):
            next(keys)
        while not self._is_ending:
            value = next(self._values)
            operation = Operation(f"k{next(keys)}", True, node.name, time.monotonic(), value=value)
            self.history.operations.append(operation)
            await self._run(connection, operation, "POST", {"data": {"v": value}})
        connection.close()

    async def _read(self, node: Node, number: int) -> None:
        connection = Connection(node, self.cluster.token)
        keys = itertools.cycle(range(self.keys))
        for _ in range(number * 5 + 1):
            next(keys)
        while not self._is_ending:
            operation = Operation(f"k{next(keys)}", False, node.name, time.monotonic())
            self.history.operations.append(operation)
            await self._run(connection, operation, "GET", None)
        connection.close()

    async def _replace(self, node: Node) -> None:
        """Versions only grow: if the one that was read before a refusal is read after it too, it was refused for no reason."""
        connection = Connection(node, self.cluster.token)
        refused: int | None = None
        while not self._is_ending:
            try:
                status, told = await connection.request("GET", f"{MOUNT}/data/{_CONTESTED}")
                if status not in {200, 404}:
                    continue
                version = seen(told)[0] if status == 200 else 0
                if version == refused:
                    raise Violation(f"{node.name} refused to replace version {version}, which is the newest")
                body = {"options": {"cas": version}, "data": {"v": 0}}
                status, _ = await connection.request("POST", f"{MOUNT}/data/{_CONTESTED}", body)
                refused = version if status == 400 else None
                self.replaced += status == 200
            except (OSError, TimeoutError, ValueError):
                refused = None
            finally:
                await asyncio.sleep(PAUSE_SECONDS)
        connection.close()

    async def _run(self, connection: Connection, operation: Operation, method: str, body: object) -> None:
        try:
            status, told = await connection.request(method, f"{MOUNT}/data/{operation.key}", body)
        except ConnectionRefusedError:
            operation.fate = Fate.REFUSED
        except (OSError, TimeoutError, ValueError):
            pass
        else:
            self._note(operation, status, told)
        operation.ended = time.monotonic()
        if operation.fate is Fate.DONE:
            self.on_done(operation)
            await asyncio.sleep(PAUSE_SECONDS)
        else:
            await asyncio.sleep(REFUSED_PAUSE_SECONDS)

    def _note(self, operation: Operation, status: int, told: object) -> None:
        if status == 200:
            operation.fate = Fate.DONE
            if operation.is_write:
                operation.version = told["data"]["version"]  # type: ignore[index]  # that is its shape
            else:
                operation.version, operation.value = seen(told)
        elif status == 404 and not operation.is_write:
            operation.fate = Fate.DONE  # there is nothing yet
        elif status in CERTAIN or UNKNOWN_WORDS not in json.dumps(told):
            operation.fate = Fate.REFUSED


def seen(body: object) -> tuple[int, int]:
    """Version and value of a read."""
    data = body["data"]  # type: ignore[index]  # that is its shape
    return data["metadata"]["version"], data["data"]["v"]


@contextlib.asynccontextmanager
async def loaded(cluster: Cluster, **more: int):
    """A load on the cluster for the length of the block; what clients saw is checked behind it."""
    load = Load(cluster, **more)
    await asyncio.to_thread(load.prepare)
    load.start()
    try:
        yield load
    finally:
        await load.stop()
    await load.check()


class Fronted(Load):
    """Clients that know a load balancer only."""

    front: Node

    def start(self) -> None:
        for number in range(2 * len(self.cluster.nodes)):
            self._tasks.append(asyncio.create_task(self._write(self.front, number)))
            self._tasks.append(asyncio.create_task(self._read(self.front, number)))


@contextlib.asynccontextmanager
async def fronted(cluster: Cluster):
    """A load behind a balancer that tries the next node where one refuses. No request may fail, and all is checked."""
    balancer = Balancer([node.port for node in cluster])
    await balancer.start()
    load = Fronted(cluster)
    load.front = Node("front", cluster.folder, balancer.port, 0)
    await asyncio.to_thread(load.prepare)
    load.start()
    try:
        yield load
    finally:
        await load.stop()
        await balancer.stop()
    await load.check()
    failed = [operation for operation in load.history.operations if operation.fate is not Fate.DONE]
    if failed:
        raise AssertionError(f"{len(failed)} requests failed: {[str(operation) for operation in failed[:5]]}")
