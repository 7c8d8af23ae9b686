"""24 hours of the engines `database` and `aws` before a real PostgreSQL and a stand-in for AWS, with a clock that is moved.

Accounts are made, renewed and given back, passwords and keys change, connections are cut, a system is away, and the node
stops in the middle and takes over again. At the end each account has a lease, and each lease its account.

The seed decides who does what and when. How far a request is when something happens depends on the machine.
`make sim KIND=database ARGS="--seeds 10 --steps 5000"` plays days until one fails, and prints its seed.
"""

import argparse
import asyncio
import logging
import random
import sys
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import AsyncExitStack, suppress

import structlog
from sim.outside import Outside, leases_of, running_outsides
from support.harness.due_work import revoke_all_due
from support.harness.node import Node, running_node

from strongroom_node.core.ceremonies.bodies import UnsealBody
from strongroom_node.sdk.errors import RequestError
from strongroom_storage.errors import LogBusy, StorageError

DAY = 86400.0
AT_ONCE_MAX = 8
STEPS = {"make": 10, "renew": 4, "revoke": 4, "rotate": 2, "cut": 2, "away": 1, "back": 4, "take over": 1, "expire": 4}


class World:
    """A node, the systems in which it makes accounts, and what clients were answered."""

    def __init__(self, chance: random.Random, node: Node, outsides: Sequence[Outside]) -> None:
        self.chance, self.node, self.outsides = chance, node, outsides
        self.picks = random.Random(chance.random())  # for requests, whose order depends on the machine
        self.living: dict[str, float] = {}
        """By lease id: when its account ends at the earliest."""
        self.done: Counter[str] = Counter()
        self._going: set[asyncio.Task[None]] = set()

    async def play(self, steps: int) -> None:
        """A day in so many steps, then some quiet minutes."""
        for _ in range(steps):
            what = self.chance.choices(list(STEPS), list(STEPS.values()))[0]
            if what in {"cut", "away", "back", "take over"}:
                await self.disturb(what)
            else:
                if len(self._going) == AT_ONCE_MAX:
                    await asyncio.wait(self._going, return_when=asyncio.FIRST_COMPLETED)
                self._going.add(task := asyncio.create_task(self.request(what)))
                task.add_done_callback(self._going.discard)
            if self.chance.random() < 0.5 and self._going:
                await asyncio.wait(self._going)  # else time passes for requests that are under way, too much for some
            self.node.time += self.chance.uniform(0, 2 * DAY / steps)
        for outside in self.outsides:
            await outside.relay.close()
            await outside.relay.open()
        await asyncio.gather(*self._going)
        for seconds in (120, 600, 660):
            self.node.time += seconds
            await revoke_all_due(self.node.core.components.expiration)

    async def disturb(self, what: str) -> None:
        self.done[what] += 1
        relay = self.chance.choice(self.outsides).relay
        if what == "cut":
            await relay.cut()
        elif what == "take over":
            seal_manager = self.node.core.seal_manager
            await seal_manager.seal()
            while seal_manager.is_sealed:
                with suppress(LogBusy):  # writes from before are still on their way to the disk
                    await seal_manager.unseal(UnsealBody(key=self.node.share))
        else:
            await relay.close()
            if what == "back":
                await relay.open()

    async def request(self, what: str) -> None:
        """One request or round. It may be refused: what it leaves is looked at in the end."""
        outside = self.picks.choice(self.outsides)
        with suppress(RequestError, StorageError):
            await self.send_request(what, outside)
            self.done[what if what == "expire" else f"{what} ({outside.mount})"] += 1

    async def send_request(self, what: str, outside: Outside) -> None:
        ask = self.node.request
        lease_id = self.picks.choice(
            [lease_id for lease_id in self.living if lease_id.startswith(outside.mount)] or [""]
        )
        if what == "make":
            began = self.node.time
            answer = await ask("read", f"{outside.mount}/creds/{self.picks.choice(outside.roles)}")
            self.living[answer.secret.lease_id] = began + answer.secret.ttl
        elif what == "renew" and lease_id:
            await ask("update", "sys/leases/renew", lease_id=lease_id, increment=self.picks.choice([60, 7200]))
            self.living.pop(lease_id, None)  # it may end sooner now; whether it has an account is seen all the same
        elif what == "revoke" and lease_id:
            del self.living[lease_id]
            await ask("update", "sys/leases/revoke", lease_id=lease_id, sync=self.picks.random() < 0.5)
        elif what == "rotate":
            await outside.rotate(self.node, self.picks)
        elif what == "expire":
            await self.node.core.components.expiration.scan_due()

    async def check(self) -> None:
        """Compare the accounts with the leases."""
        for outside in self.outsides:
            accounts, leases = await outside.accounts(self.node), await leases_of(self.node, outside)
            assert accounts == leases, f"without a lease: {accounts - leases}; without an account: {leases - accounts}"
            for lease_id, end in self.living.items():
                is_due = end <= self.node.time or not lease_id.startswith(outside.mount)
                assert is_due or lease_id in accounts, f"the account of {lease_id} was removed before its end"
            await outside.check(self.node)


async def play(seed: int, steps: int) -> Counter[str]:
    """Play a day; how often each thing was done."""
    with running_outsides() as outsides:
        async with AsyncExitStack() as stack:
            for outside in outsides:
                await stack.enter_async_context(outside.relay)
            node = await stack.enter_async_context(running_node())
            node.time = time.time()  # PostgreSQL has its own clock
            for outside in outsides:
                await outside.prepare(node)
            world = World(random.Random(seed), node, outsides)
            await world.play(steps)
            await world.check()
            return world.done


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="sim.database_day", description=__doc__)
    parser.add_argument("--seeds", type=int, default=10)
    parser.add_argument("--start", type=int, default=0)
    parser.add_argument("--steps", type=int, default=5000)
    options = parser.parse_args(arguments)
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    for seed in range(options.start, options.start + options.seeds):
        try:
            done = asyncio.run(play(seed, options.steps))
        except BaseException:
            print(f"seed {seed} fails")
            raise
        print(f"seed {seed}: " + ", ".join(f"{count} {what}" for what, count in sorted(done.items())), flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
