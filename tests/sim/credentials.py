"""Accounts in other systems, made and removed by nodes that are killed, stopped and replaced at any instant.

Time is simulated; who does what, and when, comes from a random generator. Other systems are as strict as PostgreSQL: they
end a session after 5 silent seconds, and a statement takes at most 5 seconds, also if nobody waits for it any more.

`make sim KIND=credentials ARGS="--seeds 3000"` plays schedules until one fails, and prints its seed.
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
from support.harness.tokens import DAY, LIMITS, Clock, TokenHarness

from strongroom_node.expiration.tasks import build_task_key, decode_task
from strongroom_node.lease_index import lease as lease_module
from strongroom_node.lease_index import time_slices
from strongroom_node.lease_index.index import build_records
from strongroom_node.lease_index.lease import PendingCreation, decode_lease
from strongroom_node.sdk.errors import RequestError, SystemUnreachable
from strongroom_node.sdk.response import Response, Secret
from strongroom_node.sdk.tasks import Task
from strongroom_storage.errors import NotActive, StorageError
from strongroom_storage.view import StorageView

SESSION_SECONDS = 5.0
STATEMENT_SECONDS = 5.0
MAKING = PendingCreation(wait_seconds=SESSION_SECONDS + STATEMENT_SECONDS)
SYSTEMS = ("pg", "my", "aws")


class System:
    """Accounts with the lease that is noted beside each."""

    def __init__(self, world):
        self.world = world
        self.accounts = {}
        self.ends = {}
        """When each account ends by itself, if it is not removed before."""
        self.passwords = {"static": [0]}
        """Each password that an account had."""
        self.is_away = False
        self.refuses = False

    def require(self):
        if self.is_away:
            raise SystemUnreachable("cannot be reached")
        if self.refuses:
            raise RuntimeError("permission denied")

    async def make(self, user, lease_id, end, since):
        """The one message that makes the account and commits, in a session that has been silent `since` then."""
        self.require()
        if self.world.clock() - since >= SESSION_SECONDS:
            raise RuntimeError("the session was ended")
        await self.world.later(self.world.chance.uniform(0, STATEMENT_SECONDS), lambda: self._made(user, lease_id, end))

    def _made(self, user, lease_id, end):
        self.accounts[user], self.ends[user] = lease_id, end

    async def prolong(self, user, end, since):
        self.require()
        if self.world.clock() - since >= SESSION_SECONDS:
            raise RuntimeError("the session was ended")
        await self.world.later(
            self.world.chance.uniform(0, STATEMENT_SECONDS), lambda: self.ends.__setitem__(user, end)
        )

    async def set_password(self, user, password, since):
        self.require()
        if self.world.clock() - since >= SESSION_SECONDS:
            raise RuntimeError("the session was ended")
        await self.world.later(
            self.world.chance.uniform(0, STATEMENT_SECONDS), lambda: self.passwords[user].append(password)
        )

    async def remove(self, user, lease_id):
        self.require()
        await self.world.later(self.world.chance.uniform(0, 1), lambda: self._removed(user, lease_id))

    def _removed(self, user, lease_id):
        if self.accounts.get(user) == lease_id:
            end = self.world.living.get(lease_id)
            assert end is None or end <= self.world.clock(), f"{lease_id} was removed before its end"
            del self.accounts[user]


class Fence:
    """The barrier as one node sees it: whoever is not the active node writes nothing."""

    def __init__(self, node, barrier):
        self._node, self._barrier = node, barrier

    def __getattr__(self, name):
        return getattr(self._barrier, name)

    def view(self, prefix):
        return StorageView(self, prefix)

    def admit(self, prefix):
        if self._node.world.active is not self._node:
            raise NotActive("another node is active")
        self._barrier.admit(prefix)


class Node(TokenHarness):
    """A process. While it is stopped, nothing of it reaches another system."""

    def __init__(self, world):
        super().__init__(world.store, world.clock)
        self.world = world
        self.goes_on = asyncio.Event()
        self.goes_on.set()
        self.going = {}  # in an order that is the same each time
        self.barrier = Fence(self, world.store.barrier)
        self.attach()

    def start(self, work, *arguments):
        task = asyncio.get_running_loop().create_task(self._guarded(work, arguments))
        self.going[task] = None
        task.add_done_callback(lambda _: self.going.pop(task, None))

    async def _guarded(self, work, arguments):
        try:
            await work(*arguments)
        except (RequestError, StorageError, RuntimeError):
            pass  # the caller is answered with it
        except Exception as error:
            self.world.faults.append(error)

    async def kill(self):
        """Nothing that it would still do has an effect."""
        self.goes_on.clear()
        for task in list(self.going):
            task.cancel()
        await asyncio.gather(*self.going, return_exceptions=True)
        await self.worker.stop()

    async def call(self, step, *arguments):
        """One message to another system; the node may be stopped before it, and before it knows of the answer."""
        await self.world.turns(self.world.chance.randrange(3))
        await self.goes_on.wait()
        answer = await step(*arguments)
        await self.goes_on.wait()
        return answer

    # --- what the harness asks of its surroundings

    async def pause(self, seconds):
        await self.world.later(seconds, lambda: None)

    async def require_active(self):
        if self.world.active is not self:
            raise NotActive("another node is active")

    async def revoke_secret(self, lease):
        await self.call(self.world.systems[lease.system].remove, lease.internal["user"], lease.id)

    async def run_task(self, accessor, system, name):
        """Change a password: note the next one, set it, note that it is set."""
        view = self.barrier.view("logical/static/")

        async def note(suffix, value):
            with view.transaction() as tx:
                tx.put(system + suffix, b"%d" % value)
            await tx.commit()

        now = int(view.get(system) or 0)
        following = int(view.get(system + "-next") or 0)
        if following <= now:
            following = now + 1
            await note("-next", following)
        await self.call(self.world.turns, 1)
        since = self.clock()
        await self.require_active()
        await self.call(self.world.systems[system].set_password, name, following, since)
        await note("", following)
        return self.clock() + 2 * self.world.rest

    # --- requests

    async def make(self, owner, system, ttl):
        user = f"u{next(self.world.numbers)}"
        intent = self.intend(owner, system=system, pending_creation=MAKING, ttl=ttl, internal={"user": user})
        await intent.begin()
        self.world.begun.append(intent.lease_id)
        await self.call(self.world.turns, 1)
        since = self.clock()
        await intent.check()
        await self.call(self.world.systems[system].make, user, intent.lease_id, intent.expire_time, since)
        answer = await intent.settle({"user": user})
        if intent.lease_id not in self.world.revoked:
            assert self.world.systems[system].accounts[user] == answer.secret.lease_id
            self.world.living[intent.lease_id] = intent.expire_time
        self.world.made += 1

    async def renew(self, lease_id, ttl):
        before = self.world.living[lease_id]
        self.world.living[lease_id] = 0.0  # it may end at either time until that is answered

        async def renewing(_lease, _increment):
            await self.call(self.world.turns, 1)
            return Response(secret=Secret(kind="creds", ttl=ttl))

        async def prolong(lease, end):
            since = self.clock()
            await self.require_active()
            await self.call(self.world.systems[lease.system].prolong, lease.internal["user"], end, since)

        try:
            answer = await self.leases.renew(lease_id, ttl, renewing, lambda _: LIMITS, prolong)
            assert answer.secret.lease_id == lease_id
            if lease_id not in self.world.revoked:
                self.world.living[lease_id] = self.leases.get(lease_id).expire_time
        except (RequestError, StorageError):
            self.world.living[lease_id] = min(before, self.clock())
            raise

    async def revoke(self, lease_id):
        self.world.living[lease_id] = 0.0
        self.world.revoked.add(lease_id)
        await self.leases.revoke(lease_id)

    async def duties(self):
        self.worker.on_became_active()
        while self.world.active is self:
            next_at = await self.worker.scan_due() or 0.0
            await self.world.later(min(self.world.rest, max(0.5, next_at - self.clock())), lambda: None)


class World:
    """One schedule. `chance` is a `random.Random`, or what behaves like one."""

    def __init__(self, chance):
        self.chance = chance
        self.clock = Clock()
        self.numbers = itertools.count()
        self.events = []
        self.systems = {name: System(self) for name in SYSTEMS}
        self.living = {}
        """When each credential that was answered ends; a past time for one that may end at once."""
        self.begun = []
        self.revoked = set()
        self.made = 0
        self.done = Counter()
        self.stopped = []
        self.faults = []
        self.may_refuse = chance.random() < 0.5  # else nothing but outages, and no lease may be given up
        self.has_refused = False
        self.rest = 30.0  # seconds between two looks at what is due

    async def turns(self, count):
        for _ in range(count):
            await asyncio.sleep(0)

    async def settle(self):
        """Let everybody do what they can now. Commits take real time, and on a busy machine more of it."""
        index = -1
        while index != self.store.applied_index:
            index = self.store.applied_index
            await self.turns(12)
            await self.store.group.drain()

    async def later(self, seconds, effect):
        """Wait in simulated time. The effect comes also if nobody waits any more."""
        done = asyncio.get_running_loop().create_future()
        heapq.heappush(self.events, (self.clock() + seconds, next(self.numbers), effect, done))
        await done

    async def pass_(self, seconds):
        end = self.clock() + seconds
        while self.events and self.events[0][0] <= end:
            at, _, effect, done = heapq.heappop(self.events)
            self.clock.at = max(self.clock.at, at)
            effect()
            if not done.done():
                done.set_result(None)
            await self.settle()
        self.clock.at = end
        await self.settle()

    # --- a schedule

    async def play(self, steps):
        harness = await TokenHarness.open()
        self.store, harness.clock.at = harness.store, self.clock.at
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
            await self.calm()
            self.check()
        finally:
            for node in (*self.stopped, self.active):
                await node.kill()
            await harness.close()

    def replace(self):
        self.active = Node(self)
        self.active.start(self.active.duties)

    async def step(self):
        chance, node = self.chance, self.active
        what = chance.choice(
            ["make"] * 8
            + [
                "renew",
                "revoke",
                "interrupt",
                "interrupt",
                "kill",
                "kill",
                "stop",
                "stop",
                "go on",
                "away",
                "back",
                "refuse",
            ]
            + ["wait"] * 6
        )
        self.done[what] += 1
        living = [lease_id for lease_id, end in self.living.items() if end > self.clock()]
        if what == "make":
            node.start(node.make, self.owner, chance.choice(SYSTEMS), chance.choice([1, 20, 100, 1000]))
        elif what == "renew" and living:
            node.start(node.renew, chance.choice(living), chance.choice([5, 200]))
        elif what == "revoke" and living:
            node.start(node.revoke, chance.choice(living))
        elif what == "interrupt" and self.begun:
            node.start(node.revoke, self.begun[-1])
        elif what == "kill":
            self.replace()
            await node.kill()
        elif what == "stop":
            node.goes_on.clear()
            self.stopped.append(node)
            self.replace()
        elif what == "go on" and self.stopped:
            self.stopped[chance.randrange(len(self.stopped))].goes_on.set()
        elif what in {"away", "back"}:
            self.systems[chance.choice(SYSTEMS)].is_away = what == "away"
        elif what == "refuse" and self.may_refuse:
            system = self.systems[chance.choice(SYSTEMS)]
            system.refuses = not system.refuses
            self.has_refused = True
        elif what == "wait":
            await self.pass_(chance.choice([0.1, 1.0, 3.0, 10.0, 70.0, 600.0]))
        await self.turns(chance.randrange(12))

    async def calm(self):
        """Everything answers again, and whoever was stopped goes on."""
        for system in self.systems.values():
            system.is_away = system.refuses = False
        for node in self.stopped:
            node.goes_on.set()
        for _ in range(90):  # in small steps, so that time does not run ahead of a node with much to do
            await self.pass_(2)
        if self.has_refused:  # what was given up is tried once a day
            self.rest = DAY / 24
            await self.pass_(1.1 * DAY)

    def check(self):
        assert not self.faults
        self.check_leases()
        for name, system in self.systems.items():
            stored = int(self.store.barrier.view("logical/static/").get(name))
            passwords = system.passwords["static"]
            assert passwords == sorted(passwords), f"an old password of {name} came back"
            assert passwords[-1] in {stored, stored + 1}, f"nobody knows the password of {name}"
            task = self.store.barrier.view("lease/").get_checked(f"task/fake_1234/{name}/static", decode_task)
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
        for lease_id, end in self.living.items():
            if end > self.clock():
                lease = leases[lease_id]
                user, system = lease.internal["user"], self.systems[lease.system]
                assert system.accounts[user] == lease_id, f"{lease_id} has no account"
                assert system.ends[user] >= lease.expire_time, f"{user} ends before its lease"
        for lease in leases.values():
            assert lease.intent is None, f"{lease.id} is neither made nor removed"
            assert lease.due > self.clock() - 60, f"{lease.id} ended long ago"
            assert self.has_refused or not (lease.attempts or lease.is_irrevocable), f"{lease.id} was given up"
        stored = {key for lease in leases.values() for key in build_records(lease)}
        known = {key for key in view.walk() if key.split("/")[0] in {"held", "irrevocable", "token"} or key in stored}
        assert known == stored


def play(chance, steps=60):
    """Play a schedule. The same numbers from `chance` make the same schedule."""
    world = World(chance)
    with (
        patch.object(lease_module, "random_base62", lambda length: f"{next(world.numbers):0{length}}"),
        patch.object(time_slices, "SLICE_INTERVAL_SECONDS", 0.0),  # of real time, which nobody waits for here
    ):
        asyncio.run(world.play(steps))
    return world


def main(arguments):
    parser = argparse.ArgumentParser(prog="sim.credentials", description=__doc__)
    parser.add_argument("--seeds", type=int, default=3000)
    parser.add_argument("--start", type=int, default=0)
    options = parser.parse_args(arguments)
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    total, made = Counter(), 0
    for seed in range(options.start, options.start + options.seeds):
        try:
            world = play(random.Random(seed))
        except BaseException:
            print(f"seed {seed} fails")
            raise
        total += world.done
        made += world.made
        played = seed - options.start + 1
        if played % 100 == 0 or played == options.seeds:
            print(
                f"{played} schedules, {total['kill']} kills, {total['stop']} stops, {made} credentials made", flush=True
            )
    print("all held")


if __name__ == "__main__":
    main(sys.argv[1:])
