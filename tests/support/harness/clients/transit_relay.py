"""An in-process node with a transit mount, behind a relay that records requests and injects faults."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from support.fakes.scripted_http import Received, fail, read_request
from support.harness.edge import edge
from support.harness.node import running_node
from support.servers.loopback import HOST, LoopbackServer

SERVER_POLICY = "\n".join(
    f'path "transit/{route}/*" {{ capabilities = ["update"] }}' for route in ("encrypt", "decrypt", "hmac", "rewrap")
)
CACHE_POLICY = "\n".join(
    f'path "transit/{route}/*" {{ capabilities = ["read"] }}'
    for route in ("keys", "export/encryption-key", "export/hmac-key")
)


class TransitRelay(LoopbackServer):
    """The node has the exportable keys `data`, and `index` of the type `hmac`."""

    def __init__(self, node, node_port: int) -> None:
        super().__init__(self._relay)
        self.node = node
        self.requests: list[Received] = []
        self.is_down = False
        self.lost_responses = 0
        self.responses_allowed = asyncio.Event()
        """While it is cleared, requests reach the node, and their responses wait."""
        self.responses_allowed.set()
        self.held_responses = 0
        self._node_port = node_port

    @property
    def address(self) -> str:
        return f"http://{HOST}:{self.port}"

    def count(self, path_prefix: str) -> int:
        return sum(request.target.startswith(f"/v1/{path_prefix}") for request in self.requests)

    async def post(self, path: str, **fields):
        return (await self.node.request("update", f"transit/{path}", "root", fields)).data

    async def create_token(self, rules: str) -> str:
        await self.node.policy("app", rules)
        return (await self.node.request("update", "auth/token/create", policies=["app"])).auth.client_token

    async def _relay(self, reader, writer) -> None:
        node_reader, node_writer = await asyncio.open_connection(HOST, self._node_port)
        with contextlib.closing(node_writer):
            while True:
                request, request_bytes = await read_request(reader)
                self.requests.append(request)
                if self.is_down:
                    writer.write(fail(503, "Vault is sealed"))
                    continue
                node_writer.write(request_bytes)
                _, response = await read_request(node_reader)
                self.held_responses += 1
                await self.responses_allowed.wait()
                self.held_responses -= 1
                if self.lost_responses:
                    self.lost_responses -= 1
                    return
                writer.write(response)


@contextlib.asynccontextmanager
async def running_transit_relay() -> AsyncIterator[TransitRelay]:
    async with running_node() as node, edge(node.core) as server, TransitRelay(node, server.listener.port) as relay:
        await node.request("update", "sys/mounts/transit", type="transit")
        await relay.post("keys/data", exportable=True)
        await relay.post("keys/index", type="hmac", key_size=32, exportable=True)
        yield relay
