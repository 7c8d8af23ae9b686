"""A harness for tokens, leases and wrapping on an in-memory store, with a manual clock."""

import asyncio

from support.harness.clocks import FakeClock

from strongroom_cluster.store import open_store
from strongroom_node.expiration.intents import IntentStore
from strongroom_node.expiration.leases import LeaseStore
from strongroom_node.expiration.tasks import TaskRunner, TaskStore
from strongroom_node.expiration.worker import ExpirationWorker
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.lease_index.lease import PendingCreation
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Secret
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.ttl import TTLLimits

ROOT_KEY = bytes(range(32))
DAY = 86400.0
LIMITS = TTLLimits(32 * DAY, 32 * DAY)
MOUNT = Mount(uuid="u1", path="db/", type="fake", accessor="fake_1234")


class CallsPerIteration:
    """Wraps a function; `counts` holds its number of calls in each iteration of the event loop."""

    def __init__(self, function):
        self.function, self.counts = function, []
        self._turn()

    def _turn(self):
        self.counts.append(0)
        asyncio.get_running_loop().call_soon(self._turn)

    def __call__(self, *given, **more):
        self.counts[-1] += 1
        return self.function(*given, **more)


class Engines:
    """The fake mount of the harness's secrets. A test may replace its methods."""

    def __init__(self, harness):
        self.harness = harness

    def is_on_hold(self):
        return False

    def is_mount_on_hold(self, accessor):
        return False

    def require_released(self):
        pass

    def mark_own_lease(self, tx, lease):
        return lease

    def is_blocked_by_hold(self, lease):
        return False

    async def revoke(self, lease):
        await self.harness.revoke_secret(lease)

    async def revoke_together(self, leases):
        return await self.harness.revoke_together(leases)

    def delete_records(self, tx, leases):
        pass


class TokenHarness:
    """One node's tokens and leases. `revoked` holds the leases that its engine revoked."""

    def __init__(self, store, clock):
        self.store, self.clock = store, clock
        self.barrier = store.barrier
        self.revoked = []
        self.failing = {}
        self.pauses = []
        self.attach()

    @classmethod
    async def open(cls):
        clock = FakeClock()
        store = open_store(None, clock=clock)
        await store.start()
        await store.barrier.keyring.initialize(ROOT_KEY)
        store.barrier.unseal(ROOT_KEY)
        harness = cls(store, clock)
        await harness.tokens.ensure_keys()
        return harness

    def attach(self):
        """Simulate a restart, which keeps only the store."""
        self.index = LeaseIndex(self.barrier)
        self.tokens = TokenStore(self.barrier, self.index, self.clock)
        self.leases = LeaseStore(self.barrier, self.index, self.tokens, self.clock, Engines(self), self.pause)
        self.tasks = TaskStore(self.index, self.clock)
        runner = TaskRunner(self.tasks, self._run_task, self.clock, self.clock, hold=Engines(self))
        self.worker = ExpirationWorker(self.leases, self.tokens, self.index, runner, self.clock)

    async def close(self):
        await self.store.close()

    async def _run_task(self, accessor, kind, name):
        return await self.run_task(accessor, kind, name)

    async def run_task(self, accessor, kind, name):
        """An engine whose tasks run once."""

    async def revoke_together(self, leases):
        return False

    async def pause(self, seconds):
        """Sleep by advancing the clock."""
        self.clock.advance(seconds)
        self.pauses.append(seconds)

    async def revoke_secret(self, lease):
        error = self.failing.get(lease.mount) or self.failing.get(lease.id)
        if error is not None:
            raise error
        self.revoked.append(lease.id)

    async def token(self, parent=None, ttl=3600.0, **more):
        """Create a token, by default of type service, and return it with its entry."""
        values = {"policies": ("default",), "path": "auth/token/create", "renewable": True, **more}
        draft = TokenEntry(
            key="",
            parent="" if parent is None else parent.key,
            creation_time=self.clock(),
            creation_ttl=ttl,
            **values,
        )
        return await self.tokens.create(draft)

    def prepare_intent(
        self,
        entry,
        path="db/creds/app",
        limits=LIMITS,
        mount=MOUNT,
        pending_creation=PendingCreation(),
        system="",
        **more,
    ):
        """Build the lease of a secret that does not exist yet."""
        request = Request(operation=Operation.READ, path=path, mount=mount, auth=entry)
        secret = Secret(kind="creds", **{"ttl": 600.0, **more})
        intents = IntentStore(self.barrier, self.index, self.tokens, self.clock, self.require_active)
        return intents.prepare_intent(
            request, secret, limits, self.require_mounted, pending_creation, system, hold=Engines(self)
        )

    async def lease(self, entry, **more):
        """Register a secret's lease, and return the response."""
        return await self.prepare_intent(entry, **more).issue_lease({"password": "x"})

    def require_mounted(self):
        """The harness never removes a mount."""

    async def require_active(self):
        """This harness has one node."""

    def records(self):
        """Return the storage keys of tokens, leases and cubbyholes, except those that every cluster has."""
        keys = [
            f"{area}/{key}" for area in ("token", "lease", "cubbyhole") for key in self.barrier.view(f"{area}/").walk()
        ]
        return [key for key in keys if key not in {"token/salt", "token/batch-key"}]
