"""The cluster of the model: one or three in-process nodes on Raft or PostgreSQL, with a manual clock."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from uuid import uuid4

import pytest
from support.harness.clocks import FakeClock
from support.harness.clusters.restores import decode_data
from support.harness.due_work import revoke_all_due, run_due_jobs
from support.harness.edge import build_listener
from support.harness.polling import TIMEOUT_SECONDS, wait_until
from support.harness.raft_node import RaftNode
from support.servers.server import free_port
from support.suites.credentials.fake_database import FakeDatabase

from strongroom_cluster.database.store import DatabaseSettings, open_database_store
from strongroom_cluster.postgresql.address import parse_connection_url
from strongroom_cluster.postgresql.dialect import PostgresqlDialect
from strongroom_cluster.raft.store import RaftSettings, open_raft_store
from strongroom_node.assembly import create_core
from strongroom_node.core.config import CoreConfig
from strongroom_node.engines.database.plugins import postgresql
from strongroom_node.http.peers import PeerRequestHandler
from strongroom_node.sdk.response import Auth
from strongroom_node.seals.registry import create_seal
from strongroom_node.storages.database import _create_database_member
from strongroom_node.storages.raft import create_raft_member

DAY_SECONDS = 86_400
BACKGROUND_DELAY_SECONDS = 61
"""Longer than the interval of periodic work, and than the delay of tasks after a failover."""


class MemberNode(RaftNode):
    """A node that also serves its peers. Its storage is Raft, or the tables of `dialect`."""

    def __init__(self, folder: Path, address: str, dialect: PostgresqlDialect | None, clock: FakeClock, **config):
        self.token = self.share = ""
        settings = (folder.name, "127.0.0.1", int(address.rpartition(":")[2]), address)
        if dialect:
            self.store = open_database_store(folder, DatabaseSettings(*settings, dialect), handle_forwarded=self._serve)
            create_backend = partial(_create_database_member, self.store, None)
        else:
            self.store = open_raft_store(folder, RaftSettings(*settings), handle_forwarded=self._serve)
            create_backend = partial(create_raft_member, self.store)
        self.core = create_core(
            self.store,
            create_seal("shamir"),
            CoreConfig(storage_type="postgresql" if dialect else "raft", cluster_addr=f"https://{address}", **config),
            clock,
            create_backend=create_backend,
            monotonic=clock,
        )
        self._peer_requests = PeerRequestHandler(self.core)

    async def _serve(self, request):
        return await self._peer_requests(request)


class ModelCluster:
    """Sends each request to the active node. The database engine's PostgreSQL plugin uses `database`."""

    def __init__(self, folder: Path, postgres_url: str, undo_window_days: int) -> None:
        self.clock = FakeClock()
        self.database = FakeDatabase()
        self.nodes: dict[str, MemberNode] = {}
        self.issued_tokens: dict[str, tuple[str, Auth]] = {}
        """The request path and the response of each token that was issued."""
        self._folder = folder
        self._dialect = None
        if postgres_url:
            address = parse_connection_url(postgres_url)
            self._dialect = PostgresqlDialect(address, f"model_{uuid4().hex}", may_create_tables=True)
        self._undo_window = undo_window_days * DAY_SECONDS
        self._addresses: dict[str, str] = {}

    @property
    def active(self) -> MemberNode | None:
        return next((x for x in self.nodes.values() if x.core.is_active and "expiration" in x.core.duties), None)

    async def request(self, operation: str, path: str, /, **fields):
        await wait_until(lambda: self.active)
        response = await self.active.request(operation, path, **fields)
        if (auth := getattr(response, "auth", None)) is not None and auth.client_token:
            self.issued_tokens.setdefault(auth.client_token, (path, auth))
        return response

    async def run_background_work(self) -> None:
        """Do now what the active node would do within a minute: revocations, tasks, and erasing the expired trash."""
        await wait_until(lambda: self.active)
        core = self.active.core
        self.clock.advance(BACKGROUND_DELAY_SECONDS)
        await revoke_all_due(core.components.expiration)
        await core.periodic.run_hooks()
        await run_due_jobs(core.namespaces.scheduler)

    async def fail_over(self) -> None:
        """Stop the active node, and start it again once another one is active."""
        await wait_until(lambda: self.active)
        name = next(name for name, node in self.nodes.items() if node is self.active)
        await self.nodes.pop(name).core.stop()
        await wait_until(lambda: self.active)
        await (await self._start_node(name)).unseal()

    async def start(self, node_count: int) -> None:
        api_port = free_port()
        first = await self._start_node("n0", api_port)
        await first.init()
        async with AsyncExitStack() as stack:
            if is_joined := node_count > 1 and not self._dialect:
                await self.request("update", "sys/storage/raft/autopilot/configuration", server_stabilization_time="0s")
                listener = build_listener(first.core, port=api_port)
                await listener.start()
                stack.push_async_callback(listener.drain, 0)
            for number in range(1, node_count):
                node = await self._start_node(f"n{number}")
                if is_joined:
                    await node.cluster.joiner.handle_join_request({"leader_api_addr": f"http://127.0.0.1:{api_port}"})
                await node.unseal()
            async with asyncio.timeout(TIMEOUT_SECONDS):
                while is_joined and await self._count_voters() < node_count:
                    await asyncio.sleep(0.05)

    async def _count_voters(self) -> int:
        response = await self.request("read", "sys/storage/raft/configuration")
        return sum(server["voter"] for server in decode_data(response)["config"]["servers"])

    async def _start_node(self, name: str, api_port: int = 0) -> MemberNode:
        node = MemberNode(
            self._folder / name,
            self._addresses.setdefault(name, f"127.0.0.1:{free_port()}"),
            self._dialect,
            self.clock,
            api_addr=f"http://127.0.0.1:{api_port or free_port()}",
            undo_window=self._undo_window,
            autopilot_seconds=0.1,
        )
        if peer := next(iter(self.nodes.values()), None):
            node.token, node.share = peer.token, peer.share
        self.nodes[name] = node
        await node.core.start()
        return node


@asynccontextmanager
async def running_model_cluster(undo_window_days: int, node_count: int = 1, postgres_url: str = ""):
    with TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
        cluster = ModelCluster(Path(folder), postgres_url, undo_window_days)
        patch.setattr(postgresql.PLUGIN, "connect", cluster.database.connect)
        try:
            await cluster.start(node_count)
            yield cluster
        finally:
            await asyncio.gather(*(node.core.stop() for node in cluster.nodes.values()))
