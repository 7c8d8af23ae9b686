"""Three real database logs under writes and reads, on a database that goes back.

A schedule first has faults that must lose nothing, and then one of three endings that no node may repair.
"""

import asyncio
import random
import time
from collections import Counter
from contextlib import suppress
from functools import partial

from sim.rollbacks.database import ModelDatabase, ModelDialect

from strongroom_cluster.command import encode_write
from strongroom_cluster.database.retained import ROLLBACK_SECONDS_MAX
from strongroom_cluster.database.store import DatabaseSettings, open_database_store
from strongroom_cluster.database.verifier import PEER_REPAIR_SECONDS
from strongroom_cluster.errors import ProposalOutcomeUnknown, ProposalRejected
from strongroom_cluster.health.incidents import Incident

NODES = "abc"
ROUNDS = 6
SETTLE_SECONDS_MAX = 30


class RollbackWorld:
    def __init__(self, seed, folder, *, is_traced=False):
        self.counts = Counter()
        self._rng = random.Random(seed)
        self._folder = folder
        self._is_traced = is_traced
        self._database = ModelDatabase(self._rng)
        self._stores = {}
        self._failures = []
        self._partitioned = set()  # from the other nodes
        self._proposed = []
        self._rejected = set()
        self._visible = set()  # the keys that were acknowledged or read
        self._has_forked = False
        self._highest_term = 0

    async def run(self):
        for name in NODES:
            await self._start(name)
        try:
            async with asyncio.TaskGroup() as tasks:
                clients = [tasks.create_task(run(name)) for name in NODES for run in (self._write, self._read)]
                await asyncio.sleep(ROLLBACK_SECONDS_MAX)
                for _ in range(ROUNDS):
                    for _ in range(self._rng.randint(1, 3)):
                        await self._draw(self._fail_over, self._fail_over, self._cut_sessions, self._step_down)
                        await asyncio.sleep(self._rng.choice([0.05, 0.3, 2]) * self._rng.random())
                    await self._wait_until_served(NODES)
                await self._draw(self._restore_dump, self._promote_old_replica, self._fork)
                for client in clients:
                    client.cancel()
        except ExceptionGroup as group:
            raise group.exceptions[0] from None
        finally:
            self._partitioned.update(NODES)
            await asyncio.sleep(1)
            for store in self._stores.values():
                await store.close()
        assert not self._failures, self._failures

    async def _draw(self, *faults):
        fault = self._rng.choice(faults)
        name = fault.__name__.replace("_", " ").strip()
        self.counts[name] += 1
        if self._is_traced:
            print(f"{time.monotonic():.3f} {name}")
        await fault()

    async def _start(self, name):
        settings = DatabaseSettings(name, "", 0, "", ModelDialect(self._database))
        store = self._stores[name] = open_database_store(
            self._folder / name, settings, on_failure=self._failures.append
        )
        store.log.verifier.query_peers = partial(self._query_peers, name)
        store.log.watch_leader(lambda leader: leader == name and self._check_term(store))
        await store.start()
        store.log.start_campaigning()

    def _check_term(self, store):
        if term := store.log.active_term:
            if term <= self._highest_term and not self._has_forked:
                self._failures.append(f"term {term} follows {self._highest_term}")
            self._highest_term = term

    async def _query_peers(self, name):
        position = self._stores[name].log.report_position()

        async def query(peer):
            await self._database.delay()
            self._stores[peer].log.record_peer_position(name, position)
            response = self._stores[peer].log.report_position()
            await self._database.delay()
            return peer, response

        peers = [peer for peer in self._stores if peer != name and self._partitioned.isdisjoint({name, peer})]
        return dict(await asyncio.gather(*map(query, peers)))

    # Clients

    async def _write(self, name):
        log = self._stores[name].log
        while True:
            await asyncio.sleep(self._rng.choice([0.01, 0.1, 1]) * self._rng.random())
            if not log.is_active:
                continue
            key = b"key-%d" % len(self._proposed)
            self._proposed.append(key)
            try:
                await log.propose(encode_write([(key, b"\x01value")]))
            except ProposalRejected:
                self._rejected.add(key)
            except ProposalOutcomeUnknown:
                self.counts["unknown outcomes"] += 1
            else:
                self._check_copy(name, {key})
                self.counts["writes"] += 1

    async def _read(self, name):
        while True:
            await asyncio.sleep(self._rng.random() / 2)
            await self._try_read(name)

    async def _try_read(self, name):
        required = set(self._visible)
        with suppress(ProposalRejected):
            await self._stores[name].log.read_index()
            self._check_copy(name, required)
            self.counts["reads"] += 1
            return True
        return False

    def _list_keys(self, name):
        return set(filter(self._stores[name].backend.get, self._proposed))

    def _check_copy(self, name, required):
        keys = self._list_keys(name)
        assert keys.isdisjoint(self._rejected), f"{name} has the rejected writes {keys & self._rejected}"
        assert required <= keys or self._has_forked, f"{name} serves without {sorted(required - keys)[:3]}"
        self._visible |= keys

    async def _wait_until_served(self, names):
        deadline = time.monotonic() + SETTLE_SECONDS_MAX
        write_count = self.counts["writes"]
        while self.counts["writes"] < write_count + 3 or not all([await self._try_read(name) for name in names]):
            assert time.monotonic() < deadline, [store.log.verifier.divergence for store in self._stores.values()]
            await asyncio.sleep(0.1)
        for store in self._stores.values():
            self.counts["repairs"] += Incident.ENTRIES_RESTORED in store.incidents.list_current()
            store.incidents.clear(Incident.ENTRIES_RESTORED)

    # Faults that lose nothing

    def _disconnect(self, name, seconds):
        self._stores[name].settings.dialect.unreachable_until = time.monotonic() + seconds
        self._database.cut_sessions(name)

    async def _cut_sessions(self):
        self._disconnect(self._rng.choice(NODES), self._rng.choice([0, 0.2, 4]))

    async def _step_down(self):
        for store in self._stores.values():
            if store.log.is_active:
                await store.log.transfer_leadership()
                return

    async def _fail_over(self):
        """Promote a lagging replica, which each node finds at its own time."""
        oldest_at = self._database.tables.renewed_at - ROLLBACK_SECONDS_MAX / 4  # a round may go back three times
        lag_seconds = self._rng.choice([0, 0.1, 1, 5]) * self._rng.random()
        while any(
            committed_at > time.monotonic() - lag_seconds and previous.renewed_at < oldest_at
            for (_, previous), (committed_at, _) in zip(
                self._database.commits, self._database.commits[1:], strict=False
            )
        ):
            lag_seconds /= 2
        self._database.promote_replica(lag_seconds)
        for name in NODES:
            self._disconnect(name, self._rng.choice([0, 0.1, 1, 7]) * self._rng.random())

    # Endings

    async def _restore_dump(self):
        """Restore recent tables under the open sessions, while one standby has not read beyond them."""
        standby = next(store for store in self._stores.values() if not store.log.is_active)
        standby.set_isolated(is_isolated=True)
        await asyncio.sleep(0.5)
        dump = self._database.tables
        await self._wait_until_served("")
        self._database.commit(**vars(dump) | {"table_id": 2})
        standby.set_isolated(is_isolated=False)
        await self._require_standstill()

    async def _promote_old_replica(self):
        await asyncio.sleep(ROLLBACK_SECONDS_MAX + 10)
        self._database.promote_replica(ROLLBACK_SECONDS_MAX + 5)
        self._database.cut_sessions()
        await self._require_standstill()

    async def _require_standstill(self):
        log = self._database.tables.log
        await asyncio.sleep(PEER_REPAIR_SECONDS + 10)
        assert self._database.tables.log == log, "the restored log was changed"
        assert all(store.log.verifier.divergence for store in self._stores.values()), "a node reports no divergence"

    async def _fork(self):
        """Lose writes that only an unreachable node has. It must keep them, and must not stop the others."""
        lost, *others = self._rng.sample(NODES, len(NODES))
        for name in others:
            self._disconnect(name, float("inf"))
        await asyncio.sleep(1)
        lagging_since = time.monotonic()
        await self._wait_until_served(lost)
        self._partitioned.add(lost)  # the others rightly wait for any entry that it reports
        for _ in range(self._rng.choice([0, 3])):  # each reconnection raises the term
            self._disconnect(lost, 0)
            await self._wait_until_served(lost)
        self._has_forked = True
        self._database.promote_replica(time.monotonic() - lagging_since)
        self._disconnect(lost, float("inf"))
        await asyncio.sleep(1)
        keys = self._list_keys(lost)
        for name in others:
            self._disconnect(name, 0)
        await self._wait_until_served(others)
        self._partitioned.clear()
        self._disconnect(lost, self._rng.choice([0, float("inf")]))
        await asyncio.sleep(10)
        self._database.promote_replica(0)
        self._database.cut_sessions()
        await self._wait_until_served(others)
        assert not await self._try_read(lost), "the forked node serves"
        assert self._list_keys(lost) == keys, "the forked copy was changed"
