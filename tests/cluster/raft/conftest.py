"""Three real nodes in one process: files, journals, mutual TLS on loopback."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path

import pytest
from support.harness.polling import wait_until
from support.harness.simulated import restoring_real_clock
from support.servers.server import free_port

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.membership import Members
from strongroom_cluster.raft.store import RaftSettings, RaftStore, open_raft_store
from strongroom_cluster.raft.timeouts import RaftTimings
from strongroom_cluster.tls import certificates
from strongroom_cluster.tls.credentials import NodeCredentials

# All nodes share one thread, and other tests share the machine, so short timeouts would cause spurious elections.
TIMINGS = RaftTimings(
    election_timeout_seconds_min=0.6,
    election_timeout_seconds_max=0.9,
    quorum_timeout_seconds=0.6,
    tick_interval_seconds=0.01,
    connect_timeout_seconds=10,
)


class Cluster:
    """Nodes n0, n1, ... of one cluster."""

    def __init__(self, folder: Path, count: int = 3) -> None:
        self.folder = folder
        self.ca = certificates.generate_ca()
        self.addresses = {f"n{number}": f"127.0.0.1:{free_port()}" for number in range(count)}
        self.initial_members = Members(self.addresses)
        self.stores: dict[str, RaftStore] = {}
        self.failures: list[BaseException] = []

    async def start(self, name: str, *, bootstrap: bool = True, joins: Members | None = None) -> RaftStore:
        address = self.addresses.setdefault(name, f"127.0.0.1:{free_port()}")
        host, _, port = address.rpartition(":")
        settings = RaftSettings(name, host, int(port), address, TIMINGS)
        store = open_raft_store(self.folder / name, settings, on_failure=self.failures.append)
        if joins is not None:
            store.expect_cluster(joins)
        elif bootstrap and not store.log.core.journal.last_index:
            store.log.core.bootstrap(self.initial_members)
        self.stores[name] = store
        await store.start()
        await store.start_raft(self.credentials(name))
        return store

    def credentials(self, name: str) -> NodeCredentials:
        return certificates.issue_node_certificate(self.ca, name)

    async def kill(self, name: str) -> None:
        """Simulate a kill: the node neither transfers leadership nor marks its store as clean."""
        store = self.stores.pop(name)
        store.log.core.fail(ConnectionAbortedError("killed"))
        await store.close()

    async def leader(self, among: list[str] | None = None) -> RaftStore:
        """Wait for an active node. Always let the nodes run first: a loop that retries a rejection would block them."""
        await asyncio.sleep(0)
        await wait_until(lambda: any(self.stores[name].log.is_active for name in among or self.stores))
        return next(self.stores[name] for name in among or self.stores if self.stores[name].log.is_active)

    async def change_members(self, change: Callable[[Members], Members]) -> None:
        """Change the members on the current leader.

        Retry, because a format upgrade may be uncommitted, and a node that opens its files can cause an election.
        """
        async with asyncio.timeout(60):
            while True:
                leader = await self.leader()
                with contextlib.suppress(ProposalRejected):
                    await leader.log.change_members(change)
                    return

    async def close(self) -> None:
        await asyncio.gather(*(store.close() for store in self.stores.values()))


@pytest.fixture(autouse=True)
def _restore_real_clock() -> Iterator[None]:
    """Restore the real clock after tests that run the simulator."""
    with restoring_real_clock():
        yield


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Cluster]:
    new_cluster = Cluster(tmp_path)
    yield new_cluster
    await new_cluster.close()
