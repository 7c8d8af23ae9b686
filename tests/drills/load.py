"""Writers and readers on every node of a cluster, which record their operations in a history."""

import asyncio
import contextlib
import itertools
import json
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from drills.history import History, Operation, Outcome, Violation
from support.harness.clusters.cluster import Cluster, Node

from demo.balancer import Balancer

REQUEST_SECONDS_MAX = 20.0
PAUSE_SECONDS = 0.002
RETRY_INTERVAL_SECONDS = 0.01
MOUNT = "drill"
_CONTESTED = "contested"  # the key of the check-and-set writers
MAX_VERSIONS = 10  # per key, by default
# Statuses that guarantee that a request had no effect. After any other error, a write's outcome may be unknown.
REJECTION_STATUSES = frozenset({400, 403, 404, 405, 412, 413, 429})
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
            port, context = self._node.tls or (self._node.port, None)
            try:
                self._reader, self._writer = await asyncio.open_connection(
                    self._node.host, port, ssl=context, server_hostname=context and "localhost"
                )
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
            content_length = head.partition(b"content-length:")[2].partition(b"\r\n")[0].strip()
            raw = await self._reader.readexactly(int(content_length)) if content_length else b""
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
    replacers: int = 0  # check-and-set writers, which each replace the version that they just read
    replaced: int = 0
    history: History = field(default_factory=History)
    on_done: Callable[[Operation], None] = lambda _operation: None

    def __post_init__(self) -> None:
        self._values: Iterator[int] = itertools.count(1)
        self._tasks: list[asyncio.Task[None]] = []
        self._is_stopping = False

    def share_history(self, other: Load) -> None:
        """Record into the history of a load on another site, so that both are checked as one copy."""
        self.history, self._values = other.history, other._values

    def prepare(self) -> None:
        """Create the mount."""
        leader = self.cluster.leader()
        options = {"type": "kv", "options": {"version": "2"}}
        self.cluster.root(leader, "POST", f"sys/mounts/{MOUNT}", options)

    def start(self) -> None:
        for node in self.cluster:
            self._tasks += [asyncio.create_task(self._write(node, number)) for number in range(self.writers)]
            self._tasks += [asyncio.create_task(self._read(node, number)) for number in range(self.readers)]
            self._tasks += [asyncio.create_task(self._replace(node)) for _ in range(self.replacers)]

    async def stop(self) -> None:
        """Wait for the requests in flight, and stop the clients."""
        self._is_stopping = True
        results = await asyncio.gather(*self._tasks, return_exceptions=True)
        for result in results:
            if isinstance(result, BaseException):
                raise result

    async def read_final_values(self) -> dict[str, dict[int, int]]:
        """Return each key's retained values by version, after the cluster has recovered."""
        leader = await asyncio.to_thread(self.cluster.leader)
        connection = Connection(leader, self.cluster.token)
        values_by_key: dict[str, dict[int, int]] = {}
        for number in range(self.keys):
            status, body = await connection.request("GET", f"{MOUNT}/data/k{number}")
            if status != 200:
                continue
            newest, _ = parse_read(body)
            values = values_by_key[f"k{number}"] = {}
            for version in range(max(1, newest - MAX_VERSIONS + 1), newest + 1):
                status, body = await connection.request("GET", f"{MOUNT}/data/k{number}?version={version}")
                values[version] = parse_read(body)[1]
        connection.close()
        return values_by_key

    async def check(self) -> None:
        """Raise Violation unless the history is linearizable."""
        self.history.check(await self.read_final_values())

    # --- clients

    async def _write(self, node: Node, number: int) -> None:
        connection = Connection(node, self.cluster.token)
        keys = itertools.cycle(range(self.keys))
        for _ in range(number * 3 + node.port % self.keys):
            next(keys)
        while not self._is_stopping:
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
        while not self._is_stopping:
            operation = Operation(f"k{next(keys)}", False, node.name, time.monotonic())
            self.history.operations.append(operation)
            await self._run(connection, operation, "GET", None)
        connection.close()

    async def _replace(self, node: Node) -> None:
        """Write with check-and-set. Versions only grow, so reading the same one after a rejection is a violation."""
        connection = Connection(node, self.cluster.token)
        rejected_version: int | None = None
        while not self._is_stopping:
            try:
                status, response_body = await connection.request("GET", f"{MOUNT}/data/{_CONTESTED}")
                if status not in {200, 404}:
                    continue
                version = parse_read(response_body)[0] if status == 200 else 0
                if version == rejected_version:
                    raise Violation(f"{node.name} refused to replace version {version}, which is the newest")
                body = {"options": {"cas": version}, "data": {"v": 0}}
                status, _ = await connection.request("POST", f"{MOUNT}/data/{_CONTESTED}", body)
                rejected_version = version if status == 400 else None
                self.replaced += status == 200
            except OSError, TimeoutError, ValueError:
                rejected_version = None
            finally:
                await asyncio.sleep(PAUSE_SECONDS)
        connection.close()

    async def _run(self, connection: Connection, operation: Operation, method: str, body: object) -> None:
        try:
            status, response_body = await connection.request(method, f"{MOUNT}/data/{operation.key}", body)
        except ConnectionRefusedError:
            operation.outcome = Outcome.REJECTED
        except OSError, TimeoutError, ValueError:
            pass
        else:
            self._record_response(operation, status, response_body)
        operation.ended_at = time.monotonic()
        if operation.outcome is Outcome.DONE:
            self.on_done(operation)
            await asyncio.sleep(PAUSE_SECONDS)
        else:
            await asyncio.sleep(RETRY_INTERVAL_SECONDS)

    def _record_response(self, operation: Operation, status: int, response_body: object) -> None:
        if status == 200:
            operation.outcome = Outcome.DONE
            if operation.is_write:
                operation.version = response_body["data"]["version"]  # type: ignore[index]  # that is its shape
            else:
                operation.version, operation.value = parse_read(response_body)
        elif status == 404 and not operation.is_write:
            operation.outcome = Outcome.DONE  # the key does not exist yet
        elif status in REJECTION_STATUSES or UNKNOWN_WORDS not in json.dumps(response_body):
            operation.outcome = Outcome.REJECTED


def parse_read(body: object) -> tuple[int, int]:
    """Return the version and value in a read response."""
    data = body["data"]  # type: ignore[index]  # that is its shape
    return data["metadata"]["version"], data["data"]["v"]


@contextlib.asynccontextmanager
async def running_load(cluster: Cluster, **options: int):
    """Run a load during the block, and check its history afterwards."""
    load = Load(cluster, **options)
    await asyncio.to_thread(load.prepare)
    load.start()
    try:
        yield load
    finally:
        await load.stop()
    await load.check()


class BalancedLoad(Load):
    """Clients that connect only to a load balancer."""

    balancer: Node

    def start(self) -> None:
        for number in range(2 * len(self.cluster.nodes)):
            self._tasks.append(asyncio.create_task(self._write(self.balancer, number)))
            self._tasks.append(asyncio.create_task(self._read(self.balancer, number)))


@contextlib.asynccontextmanager
async def running_balanced_load(cluster: Cluster):
    """Run a load through a load balancer. No request may fail, and the history is checked afterwards."""
    balancer = Balancer([node.tls[0] if node.tls else node.port for node in cluster])
    await balancer.start()
    load = BalancedLoad(cluster)
    load.balancer = Node("front", cluster.folder, balancer.port, 0)
    if tls := next(iter(cluster)).tls:
        load.balancer.tls = (balancer.port, tls[1])
    await asyncio.to_thread(load.prepare)
    load.start()
    try:
        yield load
    finally:
        await load.stop()
        await balancer.stop()
    await load.check()
    failed = [operation for operation in load.history.operations if operation.outcome is not Outcome.DONE]
    if failed:
        raise AssertionError(f"{len(failed)} requests failed: {[str(operation) for operation in failed[:5]]}")
