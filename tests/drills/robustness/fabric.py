"""The loopback network of a run: a link from each node to each other node and server. It has its own thread."""

import asyncio
import math
import threading
from collections.abc import Coroutine, Sequence
from contextlib import AsyncExitStack
from functools import partial

from support.harness.clusters.cluster import Node
from support.servers.loopback import HOST, LoopbackServer
from support.servers.relay import ShapedRelay
from support.servers.server import free_port

KEEPALIVE_TIMEOUT_SECONDS = 10.0
"""A node closes a silent forwarding connection within this time: five idle seconds, and five for the probes."""


class Link(ShapedRelay):
    """The connections that one node has opened to another, or to a server. The target sees them come from `source`."""

    def __init__(self, target_port: int, source: str = HOST) -> None:
        super().__init__(target_port)
        self.target_host = HOST
        self._source = source
        self._tasks_by_writer: dict[asyncio.StreamWriter, asyncio.Task] = {}

    async def forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._tasks_by_writer[writer] = asyncio.current_task()
        try:
            await self._pass_both_ways(reader, writer)
        finally:
            del self._tasks_by_writer[writer]

    def close_connections(self) -> None:
        """Close the source's end of each connection now, and the target's when its keepalives would fail."""
        for writer, task in self._tasks_by_writer.items():
            writer.transport.abort()
            asyncio.get_running_loop().call_later(KEEPALIVE_TIMEOUT_SECONDS, task.cancel)

    async def _connect_to_target(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection(self.target_host, self.target_port, local_addr=(self._source, 0))


class Fabric:
    """Create it before the nodes start."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self._links = {(source.name, target.name): Link(target.cluster_port) for source in nodes for target in nodes}
        self.names_by_source: dict[str, str] = {}
        """The name of each node, by the IP address from which it connects."""
        self._relays: dict[str, LoopbackServer] = {}  # by node
        self._isolated: set[str] = set()
        self._closed_pairs: list[set[str]] = []
        self._servers = AsyncExitStack()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._run(self._listen(nodes))

    def close(self) -> None:
        self._run(self._servers.aclose())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def add_server(self, port: int) -> int:
        """Link all nodes to a server, such as a database, and return the port at which they reach it."""
        relay_port = free_port()
        name = f"server-{relay_port}"
        self._links[name, name] = Link(port)
        self._links |= {(node, name): Link(port, source) for source, node in self.names_by_source.items()}
        self._run(self._servers.enter_async_context(LoopbackServer(partial(self._route, name), relay_port)))
        return relay_port

    def redirect_server(self, relay_port: int, port: int) -> None:
        """Pass the new connections to a port from `add_server` to another server."""
        for (_, target), link in self._links.items():
            if target == f"server-{relay_port}":
                link.target_port = port

    def move_node(self, node: Node) -> None:
        """Let the peers reach a node only at its current `host`."""
        for (_, target), link in self._links.items():
            if target == node.name:
                link.target_host = node.host
        self._run(self._relays[node.name].close())
        self._run(self._open_relay(node))

    def set_isolated(self, node: Node, *, is_isolated: bool) -> None:
        """Hold or release all traffic between a node and its peers and servers. Clients still reach the node."""
        self._isolated = self._isolated | {node.name} if is_isolated else self._isolated - {node.name}
        self._update_links()

    def set_closed(self, first: Node, second: Node, *, is_closed: bool) -> None:
        """Close or open the link between two nodes. A closed link holds the traffic of new connections."""
        pair = (first.name, second.name)
        if is_closed:
            self._closed_pairs.append(set(pair))
            # A relay responds to TCP keepalives, so an idle connection would never time out as it does at a firewall.
            for names in (pair, pair[::-1]):
                self._loop.call_soon_threadsafe(self._links[names].close_connections)
        else:
            self._closed_pairs.remove(set(pair))
        self._update_links()

    def are_connected(self, first: str, second: str) -> bool:
        return self._isolated.isdisjoint((first, second)) and {first, second} not in self._closed_pairs

    def shape_links(self, node: Node, round_trip_seconds: float = 0.0, bytes_per_second: float = math.inf) -> None:
        for names, link in self._links.items():
            if node.name in names:
                link.round_trip_seconds = round_trip_seconds
                link.bytes_per_second = bytes_per_second

    def set_loss_rate(self, node: Node, loss_rate: float) -> None:
        for names, link in self._links.items():
            if node.name in names:
                link.loss_rate = loss_rate

    def _update_links(self) -> None:
        for names, link in self._links.items():
            self._loop.call_soon_threadsafe(link.passes.set if self.are_connected(*names) else link.passes.clear)

    def _run(self, coroutine: Coroutine) -> None:
        asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    async def _listen(self, nodes: Sequence[Node]) -> None:
        for number, node in enumerate(nodes, 10):
            node.environment["DRILL_SOURCE"] = host = f"127.0.0.{number}"
            self.names_by_source[host] = node.name
            node.relay_port = free_port()
            await self._open_relay(node)

    async def _open_relay(self, node: Node) -> None:
        relay = LoopbackServer(partial(self._route, node.name), node.relay_port, node.host)
        self._relays[node.name] = await self._servers.enter_async_context(relay)

    async def _route(self, target: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        source = self.names_by_source.get(writer.get_extra_info("peername")[0], target)
        await self._links[source, target].forward(reader, writer)
