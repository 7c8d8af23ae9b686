"""Corrupt random bytes of one stopped node of three. The nodes have real files and TLS, and share this process.

`STRONGROOM_SEED` selects other writes and faults. Elections and ciphertexts still differ between runs.
"""

import asyncio
import os
import random
import shutil
import time
from collections import Counter
from contextlib import suppress
from functools import partial

import pytest
from cluster.integrity.conftest import ROOT_KEY
from cluster.raft.conftest import Cluster
from cluster.raft.test_store import wait_for_read_index
from support.harness.faults.corruption import PARTS, corrupt_randomly, edit_marker
from support.harness.polling import wait_until

from strongroom_cluster.replicas.service import ReplicaChecks
from strongroom_storage.errors import (
    BarrierUninitialized,
    CommitUnknown,
    FrameInvalid,
    NotActive,
    RootKeyInvalid,
    StoreCorrupt,
)

pytestmark = pytest.mark.integration

NAMES = [f"secret-{number}" for number in range(120)]


class Trial:
    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster = cluster
        self.rng = random.Random(seed)
        self.acknowledged: dict[str, bytes | None] = dict.fromkeys(NAMES)

    async def write(self, count: int = 5) -> None:
        """Put and delete records, and retry until that is acknowledged."""
        sizes = (0, 30, 200, 900, 5000)
        changes = {name: self.rng.randbytes(self.rng.choice(sizes)) or None for name in self.rng.sample(NAMES, count)}
        while True:
            with suppress(NotActive, CommitUnknown):
                barrier = (await self.cluster.leader()).barrier
                if not barrier.keyring.is_initialized:
                    await barrier.keyring.initialize(ROOT_KEY)
                if barrier.is_sealed:
                    barrier.unseal(ROOT_KEY)
                with barrier.view("k/").transaction() as tx:
                    for name, value in changes.items():
                        if value is None:
                            tx.delete(name)
                        else:
                            tx.put(name, value)
                await tx.commit()
                self.acknowledged |= changes
                return

    async def assert_reads(self, node_id: str) -> None:
        """Look up and list every record, as soon as the node would serve a client."""
        store = self.cluster.stores[node_id]
        await wait_for_read_index(store)
        if store.barrier.is_sealed:
            store.barrier.unseal(ROOT_KEY)
        view = store.barrier.view("k/")
        assert {name: view.get(name) for name in NAMES} == self.acknowledged
        assert set(view.walk()) == {name for name, value in self.acknowledged.items() if value}
        await wait_until(lambda: not store.log.lacks_acknowledged_entries)

    async def run_round(self) -> str:
        cluster = self.cluster
        victim = self.rng.choice(sorted(cluster.stores))
        directory = cluster.folder / victim
        await cluster.stores[victim]._files.checkpointer.create_now()
        for _ in range(3):
            await self.write()
        stop = self.rng.choice(("clean", "clean", "kill", "kill", "power loss"))
        await (cluster.stores.pop(victim).close() if stop == "clean" else cluster.kill(victim))
        if stop == "power loss":
            edit_marker(directory, boot="another")
        parts = self.rng.sample(sorted(PARTS), self.rng.choice((1, 1, 1, 1, 2)))
        for part in parts:
            rng = random.Random(self.rng.random())
            print(victim, stop, part, corrupt_randomly(rng.choice(sorted(directory.glob(PARTS[part]))), rng))
        await self.write()
        outcome = await self.restart(victim)
        assert outcome != "rejoined" or len(parts) > 1 or (stop, parts) == ("power loss", ["journal"])
        for node_id in (victim, *cluster.stores):
            await self.assert_reads(node_id)
        assert await cluster.stores[victim].checker.check() == ((), True)
        return outcome

    async def repair_from_peers(self, store) -> None:
        """Run the comparison of replicas, as unsealed nodes do, until it releases the quarantine."""
        stores = self.cluster.stores

        async def forward(sender: str, receiver: str, payload: bytes) -> bytes:
            return await checks[receiver].handle_message(sender, payload)

        checks = {
            name: ReplicaChecks(stores[name].replica, partial(forward, name), stores.keys, time.time) for name in stores
        }
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(run()) for each in checks.values() for run in (each.run_member, each.run_coordinator)
            ]
            await wait_until(lambda: not store.quarantine.is_active, 60)
            for task in tasks:
                task.cancel()

    async def restart(self, node_id: str) -> str:
        """Start a node, or else do what its error says."""
        cluster = self.cluster
        try:
            store = await cluster.start(node_id, bootstrap=False)
        except StoreCorrupt as error:
            if "with an empty directory" not in str(error):
                raise
        else:
            if not store.quarantine.is_active:
                return "repaired" if store.local_repair_count else "started"
            with suppress(FrameInvalid, RootKeyInvalid, BarrierUninitialized):  # its keyring may be corrupt too
                store.barrier.unseal(ROOT_KEY)
            if not store.barrier.is_sealed:
                await self.repair_from_peers(store)
                return "repaired by peers"
            await cluster.stores.pop(node_id).close()
        await cluster.change_members(lambda members: members.without(node_id))
        shutil.rmtree(cluster.folder / node_id)
        await cluster.change_members(lambda members: members.with_learner(node_id, cluster.addresses[node_id]))
        await cluster.start(node_id, joins=(await cluster.leader()).log.members)
        await self.assert_reads(node_id)
        await cluster.change_members(lambda members: members.with_voter(node_id))
        return "rejoined"


@pytest.mark.parametrize(
    "batch", [0, *(pytest.param(batch, marks=[pytest.mark.slow, pytest.mark.sweep]) for batch in range(1, 20))]
)
async def test_no_read_is_wrong_and_each_node_returns_or_names_the_remedy(tmp_path, batch: int) -> None:
    cluster = Cluster(tmp_path)
    try:
        for node_id in list(cluster.addresses):
            await cluster.start(node_id)
        trial = Trial(cluster, int(os.environ.get("STRONGROOM_SEED", "1")) * 100 + batch)
        await trial.write(len(NAMES))
        for node_id in cluster.stores:
            await trial.assert_reads(node_id)
        outcomes = Counter([await trial.run_round() for _ in range(10)])
    finally:
        await cluster.close()
    print(outcomes)
    assert outcomes["repaired"]
    assert all(isinstance(failure, ConnectionAbortedError) for failure in cluster.failures)
