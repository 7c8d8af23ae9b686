"""Microbenchmarks of the Raft log: the CPU time of three nodes in one process, over mutual TLS."""

import asyncio
import itertools
import os
from collections.abc import AsyncIterator
from pathlib import Path

from support.servers.server import free_port

from benchmarks.micro.case import CaseContext, Work, case
from strongroom_cluster.membership import Members
from strongroom_cluster.raft.store import RaftSettings, RaftStore, open_raft_store
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate

ROOT_KEY = bytes(range(32))
VALUE = os.urandom(1024)


async def start(folder: Path) -> list[RaftStore]:
    """Start three stores, and return them with the active one first."""
    ca = generate_ca()
    addresses = {f"n{number}": f"127.0.0.1:{free_port()}" for number in range(3)}
    stores = []
    for name, address in addresses.items():
        settings = RaftSettings(name, "127.0.0.1", int(address.rpartition(":")[2]), address)
        store = open_raft_store(folder / name, settings)
        store.log.core.bootstrap(Members(addresses))
        await store.start()
        await store.start_raft(issue_node_certificate(ca, name))
        stores.append(store)
    while not any(store.log.is_active for store in stores):
        await asyncio.sleep(0.02)
    return sorted(stores, key=lambda store: not store.log.is_active)


@case("three nodes: write 1 KiB, 32 at once", budget_us=300, concurrency=32)
async def _(context: CaseContext) -> AsyncIterator[Work]:
    stores = await start(context.folder)
    barrier = stores[0].barrier
    await barrier.keyring.initialize(ROOT_KEY)
    barrier.unseal(ROOT_KEY)
    view = barrier.view("bench/")
    numbers = itertools.cycle(range(1000))

    async def write() -> None:
        with view.transaction() as tx:
            tx.put(f"written/{next(numbers)}", VALUE)
        await tx.commit()

    yield write
    await stop(stores)


@case("three nodes: read index on the active node, 128 at once", budget_us=60, concurrency=128)
async def _(context: CaseContext) -> AsyncIterator[Work]:
    stores = await start(context.folder)
    yield stores[0].log.read_index
    await stop(stores)


@case("three nodes: read index on a standby, 128 at once", concurrency=128)
async def _(context: CaseContext) -> AsyncIterator[Work]:
    stores = await start(context.folder)
    yield stores[1].log.read_index
    await stop(stores)


async def stop(stores: list[RaftStore]) -> None:
    """Close the stores. Raises AssertionError if the leader changed, which invalidates the measurement."""
    assert stores[0].log.is_active
    for store in stores:
        await store.close()
