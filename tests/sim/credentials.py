"""Simulate dynamic credentials while nodes are killed, paused and replaced at random instants.

Time is simulated, and a seeded generator chooses the events. The external systems behave like PostgreSQL: they close a
session after 5 idle seconds, and a statement takes at most 5 seconds, even if its caller is gone.

`make sim KIND=credentials ARGS="--seeds 3000"` runs schedules until one fails, and prints its seed.
"""

import argparse
import asyncio
import heapq
import itertools
import logging
import random
import sys
from collections import Counter
from unittest.mock import patch

import structlog
from support.harness.clocks import FakeClock
from support.harness.tokens import DAY, LIMITS, TokenHarness

from strongroom_node.expiration.tasks import build_task_key, decode_task
from strongroom_node.lease_index import lease as lease_module
from strongroom_node.lease_index.index import build_records
from strongroom_node.lease_index.lease import PendingCreation, decode_lease
from strongroom_node.lease_index.time_slices import TimeSliceRateLimiter
from strongroom_node.sdk.errors import RequestError, SystemUnreachable
from strongroom_node.sdk.response import Response, Secret
from strongroom_node.sdk.tasks import Task
from strongroom_storage.errors import NotActive, StorageError
from strongroom_storage.view import StorageView

SESSION_SECONDS = 5.0
STATEMENT_SECONDS = 5.0
PENDING_CREATION = PendingCreation(wait_seconds=SESSION_SECONDS + STATEMENT_SECONDS)
SYSTEMS = ("pg", "my", "aws")


class ExternalSystem:
    """A system with accounts, each marked with its lease ID."""

    def __init__(self, world):
        self.world = world
        self.accounts = {}
        self.expiries = {}
        """The time at which each account expires, unless it is removed earlier."""
        self.passwords = {"static": [0]}
        """The password history of each account."""
        self.is_unreachable = False
        self.is_rejecting = False

    def require_available(self):
        if self.is_unreachable:
            raise SystemUnreachable("cannot be reached")
        if self.is_rejecting:
            raise RuntimeError("permission denied")

    async def create_account(self, user, lease_id, expiry, since):
        """Create an account and commit in one message, in a session that has been idle since `since`."""
        self.require_available()
        if self.world.clock() - since >= SESSION_SECONDS:
            raise RuntimeError("the session was ended")
        await self.world.later(
            self.world.rng.uniform(0, STATEMENT_SECONDS), lambda: self._apply_creation(user, lease_id, expiry)
        )

    def _apply_creation(self, user, lease_id, expiry):
        self.accounts[user], self.expiries[user] = lease_id, expiry

    async def extend_account(self, user, expiry, since):
        self.require_available()
        if self.world.clock() - since >= SESSION_SECONDS:
            raise RuntimeError("the session was ended")
        await self.world.later(
            self.world.rng.uniform(0, STATEMENT_SECONDS), lambda: self.expiries.__setitem__(user, expiry)
        )

    async def set_password(self, user, password, since):
        self.require_available()
        if self.world.clock() - since >= SESSION_SECONDS:
            raise RuntimeError("the session was ended")
        await self.world.later(
            self.world.rng.uniform(0, STATEMENT_SECONDS), lambda: self.passwords[user].append(password)
        )

    async def remove(self, user, lease_id):
        self.require_available()
        await self.world.later(self.world.rng.uniform(0, 1), lambda: self._apply_removal(user, lease_id))

    def _apply_removal(self, user, lease_id):
        if self.accounts.get(user) == lease_id:
            expiry = self.world.expiry_by_lease.get(lease_id)
            assert expiry is None or expiry <= self.world.clock(), f"{lease_id} was removed before its end"
            del self.accounts[user]


class Fence:
    """One node's view of the barrier, which rejects writes unless the node is active."""

    def __init__(self, node, barrier):
        self._node, self._barrier = node, barrier

    def __getattr__(self, name):
        return getattr(self._barrier, name)

    def view(self, prefix):
        return StorageView(self, prefix)

    def require_writable(self, prefix):
        if self._node.world.active is not self._node:
            raise NotActive("another node is active")
        self._barrier.require_writable(prefix)


class Node(TokenHarness):
    """A server process. While it is paused, none of its messages reach an external system."""

    def __init__(self, world):
        super().__init__(world.store, world.clock)
        self.world = world
        self.is_resumed = asyncio.Event()
        self.is_resumed.set()
        self.running_tasks = {}  # a dict, for a deterministic order
        self.barrier = Fence(self, world.store.barrier)
        self.attach()

    def start(self, work, *arguments):
        task = asyncio.get_running_loop().create_task(self._guarded(work, arguments))
        self.running_tasks[task] = None
        task.add_done_callback(lambda _: self.running_tasks.pop(task, None))

    async def _guarded(self, work, arguments):
        try:
            await work(*arguments)
        except RequestError, StorageError, RuntimeError:
            pass  # the client receives this error
        except Exception as error:
            self.world.faults.append(error)

    async def kill(self):
        """Stop the node so that none of its pending work has an effect."""
        self.is_resumed.clear()
        for task in list(self.running_tasks):
            task.cancel()
        await asyncio.gather(*self.running_tasks, return_exceptions=True)
        await self.worker.stop()

    async def call(self, step, *arguments):
        """Send one message to an external system. The node may be paused before the message or before the response."""
        await self.world.yield_loop(self.world.rng.randrange(3))
        await self.is_resumed.wait()
        result = await step(*arguments)
        await self.is_resumed.wait()
        return result

    # --- the harness's hooks

    async def pause(self, seconds):
        await self.world.later(seconds, lambda: None)

    async def require_active(self):
        if self.world.active is not self:
            raise NotActive("another node is active")

    async def revoke_secret(self, lease):
        await self.call(self.world.systems[lease.system].remove, lease.internal["user"], lease.id)

    async def run_task(self, accessor, system, name):
        """Rotate a password: record the next one, set it, and record the completion."""
        view = self.barrier.view("logical/static/")

        async def record(suffix, value):
            with view.transaction() as tx:
                tx.put(system + suffix, b"%d" % value)
            await tx.commit()

        current = int(view.get(system) or 0)
        following = int(view.get(system + "-next") or 0)
        if following <= current:
            following = current + 1
            await record("-next", following)
        await self.call(self.world.yield_loop, 1)
        since = self.clock()
        await self.require_active()
        await self.call(self.world.systems[system].set_password, name, following, since)
        await record("", following)
        return self.clock() + 2 * self.world.scan_interval

    # --- requests

    async def create_account(self, owner, system, ttl):
        user = f"u{next(self.world.numbers)}"
        intent = self.prepare_intent(
            owner, system=system, pending_creation=PENDING_CREATION, ttl=ttl, internal={"user": user}
        )
        await intent.begin()
        self.world.intents.append(intent.lease_id)
        await self.call(self.world.yield_loop, 1)
        since = self.clock()
        await intent.check()
        await self.call(self.world.systems[system].create_account, user, intent.lease_id, intent.expire_time, since)
        response = await intent.issue_lease({"user": user})
        if intent.lease_id not in self.world.revoked:
            assert self.world.systems[system].accounts[user] == response.secret.lease_id
            self.world.expiry_by_lease[intent.lease_id] = intent.expire_time
        self.world.created += 1

    async def renew(self, lease_id, ttl):
        before = self.world.expiry_by_lease[lease_id]
        self.world.expiry_by_lease[lease_id] = (
            0.0  # until the renewal responds, the lease may expire at the old or the new time
        )

        async def renew_secret(_lease, _increment):
            await self.call(self.world.yield_loop, 1)
            return Response(secret=Secret(kind="creds", ttl=ttl))

        async def extend(lease, expiry):
            since = self.clock()
            await self.require_active()
            await self.call(self.world.systems[lease.system].extend_account, lease.internal["user"], expiry, since)

        try:
            response = await self.leases.renew(lease_id, ttl, renew_secret, lambda _: LIMITS, extend)
            assert response.secret.lease_id == lease_id
            if lease_id not in self.world.revoked:
                self.world.expiry_by_lease[lease_id] = self.leases.get(lease_id).expire_time
        except RequestError, StorageError:
            self.world.expiry_by_lease[lease_id] = min(before, self.clock())
            raise

    async def revoke(self, lease_id):
        self.world.expiry_by_lease[lease_id] = 0.0
        self.world.revoked.add(lease_id)
        await self.leases.revoke(lease_id)

    async def run_duties(self):
        self.worker.on_became_active()
        while self.world.active is self:
            next_due_time = await self.worker.scan_due() or 0.0
            await self.world.later(min(self.world.scan_interval, max(0.5, next_due_time - self.clock())), lambda: None)


class World:
    """One schedule. `rng` is a `random.Random` or an object with the same methods."""

    def __init__(self, rng):
        self.rng = rng
        self.clock = FakeClock()
        self.numbers = itertools.count()
        self.events = []
        self.systems = {name: ExternalSystem(self) for name in SYSTEMS}
        self.expiry_by_lease = {}
        """The expiry time of each issued credential, or a past time if it may expire immediately."""
        self.intents = []
        self.revoked = set()
        self.created = 0
        self.action_counts = Counter()
        self.stopped = []
        self.faults = []
        self.may_reject = rng.random() < 0.5  # otherwise there are only outages, and no lease may become irrevocable
        self.has_rejected = False
        self.scan_interval = 30.0  # seconds between two scans for due work

    async def yield_loop(self, count):
        for _ in range(count):
            await asyncio.sleep(0)

    async def settle(self):
        """Run all tasks until they block. Commits take real time, especially on a busy machine."""
        index = -1
        while index != self.store.applied_index:
            index = self.store.applied_index
            await self.yield_loop(12)
            await self.store.group_commit.drain()

    async def later(self, seconds, effect):
        """Wait in simulated time. The effect occurs even if the waiter is cancelled."""
        done = asyncio.get_running_loop().create_future()
        heapq.heappush(self.events, (self.clock() + seconds, next(self.numbers), effect, done))
        await done

    async def advance(self, seconds):
        deadline = self.clock() + seconds
        while self.events and self.events[0][0] <= deadline:
            at, _, effect, done = heapq.heappop(self.events)
            self.clock.now = max(self.clock.now, at)
            effect()
            if not done.done():
                done.set_result(None)
            await self.settle()
        self.clock.now = deadline
        await self.settle()

    # --- a schedule

    async def run(self, steps):
        harness = await TokenHarness.open()
        self.store, harness.clock.now = harness.store, self.clock.now
        _, self.owner = await harness.token(ttl=30 * DAY)
        with harness.barrier.view("lease/").transaction() as tx:
            for name in SYSTEMS:
                harness.tasks.put(
                    tx, build_task_key("fake_1234", name, "static"), Task(at=self.clock() + 60, system=name)
                )
        await tx.commit()
        self.active = None
        self.replace()
        try:
            for _ in range(steps):
                await self.step()
            await self.heal()
            self.check()
        finally:
            for node in (*self.stopped, self.active):
                await node.kill()
            await harness.close()

    def replace(self):
        self.active = Node(self)
        self.active.start(self.active.run_duties)

    async def step(self):
        rng, node = self.rng, self.active
        action = rng.choice(
            ["create"] * 8
            + [
                "renew",
                "revoke",
                "interrupt",
                "interrupt",
                "kill",
                "kill",
                "stop",
                "stop",
                "resume",
                "outage",
                "recover",
                "reject",
            ]
            + ["wait"] * 6
        )
        self.action_counts[action] += 1
        live_leases = [lease_id for lease_id, expiry in self.expiry_by_lease.items() if expiry > self.clock()]
        if action == "create":
            node.start(node.create_account, self.owner, rng.choice(SYSTEMS), rng.choice([1, 20, 100, 1000]))
        elif action == "renew" and live_leases:
            node.start(node.renew, rng.choice(live_leases), rng.choice([5, 200]))
        elif action == "revoke" and live_leases:
            node.start(node.revoke, rng.choice(live_leases))
        elif action == "interrupt" and self.intents:
            node.start(node.revoke, self.intents[-1])
        elif action == "kill":
            self.replace()
            await node.kill()
        elif action == "stop":
            node.is_resumed.clear()
            self.stopped.append(node)
            self.replace()
        elif action == "resume" and self.stopped:
            self.stopped[rng.randrange(len(self.stopped))].is_resumed.set()
        elif action in {"outage", "recover"}:
            self.systems[rng.choice(SYSTEMS)].is_unreachable = action == "outage"
        elif action == "reject" and self.may_reject:
            system = self.systems[rng.choice(SYSTEMS)]
            system.is_rejecting = not system.is_rejecting
            self.has_rejected = True
        elif action == "wait":
            await self.advance(rng.choice([0.1, 1.0, 3.0, 10.0, 70.0, 600.0]))
        await self.yield_loop(rng.randrange(12))

    async def heal(self):
        """End all outages, and resume the paused nodes."""
        for system in self.systems.values():
            system.is_unreachable = system.is_rejecting = False
        for node in self.stopped:
            node.is_resumed.set()
        for _ in range(90):  # in small steps, so that the clock does not outrun a busy node
            await self.advance(2)
        if self.has_rejected:  # an irrevocable lease is retried once a day
            self.scan_interval = DAY / 24
            await self.advance(1.1 * DAY)

    def check(self):
        assert not self.faults
        self.check_leases()
        for name, system in self.systems.items():
            stored = int(self.store.barrier.view("logical/static/").get(name))
            passwords = system.passwords["static"]
            assert passwords == sorted(passwords), f"an old password of {name} came back"
            assert passwords[-1] in {stored, stored + 1}, f"the password of {name} is lost"
            task = self.store.barrier.view("lease/").get_cached(f"task/fake_1234/{name}/static", decode_task)
            assert task.at > self.clock() - 60, f"the rotation of {name} was forgotten"

    def check_leases(self):
        view = self.store.barrier.view("lease/")
        leases = {}
        for lease_id in view.walk("id"):
            lease = decode_lease(view.get("id/" + lease_id))
            if not lease.is_token:
                leases[lease_id] = lease
        for system in self.systems.values():
            for user, lease_id in system.accounts.items():
                assert lease_id in leases, f"{user} was forgotten"
        for lease_id, expiry in self.expiry_by_lease.items():
            if expiry > self.clock():
                lease = leases[lease_id]
                user, system = lease.internal["user"], self.systems[lease.system]
                assert system.accounts[user] == lease_id, f"{lease_id} has no account"
                assert system.expiries[user] >= lease.expire_time, f"{user} ends before its lease"
        for lease in leases.values():
            assert lease.intent is None, f"{lease.id} is neither created nor removed"
            assert lease.due > self.clock() - 60, f"{lease.id} expired long ago"
            assert self.has_rejected or not (lease.attempts or lease.is_irrevocable), f"{lease.id} is irrevocable"
        stored = {key for lease in leases.values() for key in build_records(lease)}
        actual = {key for key in view.walk() if key.split("/")[0] in {"held", "irrevocable", "token"} or key in stored}
        assert actual == stored


def run_schedule(rng, steps=60):
    """Run a schedule. The same numbers from `rng` give the same schedule."""
    world = World(rng)
    with (
        patch.object(lease_module, "random_base62", lambda length: f"{next(world.numbers):0{length}}"),
        patch.object(TimeSliceRateLimiter.__init__, "__defaults__", (0.0,)),  # do not wait in real time between slices
    ):
        asyncio.run(world.run(steps))
    return world


def main(arguments):
    parser = argparse.ArgumentParser(prog="sim.credentials", description=__doc__)
    parser.add_argument("--seeds", type=int, default=3000)
    parser.add_argument("--start", type=int, default=0)
    options = parser.parse_args(arguments)
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    total, created = Counter(), 0
    for seed in range(options.start, options.start + options.seeds):
        try:
            world = run_schedule(random.Random(seed))
        except BaseException:
            print(f"seed {seed} fails")
            raise
        total += world.action_counts
        created += world.created
        played = seed - options.start + 1
        if played % 100 == 0 or played == options.seeds:
            print(
                f"{played} schedules, {total['kill']} kills, {total['stop']} stops, {created} credentials created",
                flush=True,
            )
    print("all held")


if __name__ == "__main__":
    main(sys.argv[1:])
