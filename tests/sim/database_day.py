"""Simulate 24 hours of the `database` and `aws` engines on a fake clock, against a real PostgreSQL and moto.

Accounts are created, renewed and revoked, passwords and keys are rotated, connections are cut, systems become
unreachable, and the node is sealed and unsealed. Afterwards every account must have a lease, and every lease an
account.

The seed chooses the events, but a request's progress at each event depends on the machine. `make sim KIND=database
ARGS="--seeds 10 --steps 5000"` runs days until one fails, and prints its seed.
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
from sim.outside import ExternalSystem, list_leases, running_external_systems
from support.harness.due_work import revoke_all_due
from support.harness.node import Node, running_node

from strongroom_node.core.ceremonies.bodies import UnsealBody
from strongroom_node.sdk.errors import RequestError
from strongroom_storage.errors import LogBusy, StorageError

DAY = 86400.0
IN_FLIGHT_MAX = 8
STEPS = {
    "create": 10,
    "renew": 4,
    "revoke": 4,
    "rotate": 2,
    "cut": 2,
    "outage": 1,
    "recover": 4,
    "reseal": 1,
    "expire": 4,
}


class World:
    """A node, its external systems, and the credentials that clients received."""

    def __init__(self, rng: random.Random, node: Node, systems: Sequence[ExternalSystem]) -> None:
        self.rng, self.node, self.systems = rng, node, systems
        self.request_rng = random.Random(rng.random())  # for requests, whose order depends on the machine
        self.expiry_by_lease: dict[str, float] = {}
        """The earliest expiry of each account, by lease ID."""
        self.action_counts: Counter[str] = Counter()
        self._in_flight: set[asyncio.Task[None]] = set()

    async def run(self, steps: int) -> None:
        """Simulate a day in `steps` steps, then a few minutes without faults."""
        for _ in range(steps):
            action = self.rng.choices(list(STEPS), list(STEPS.values()))[0]
            if action in {"cut", "outage", "recover", "reseal"}:
                await self.inject_fault(action)
            else:
                if len(self._in_flight) == IN_FLIGHT_MAX:
                    await asyncio.wait(self._in_flight, return_when=asyncio.FIRST_COMPLETED)
                self._in_flight.add(task := asyncio.create_task(self.request(action)))
                task.add_done_callback(self._in_flight.discard)
            if self.rng.random() < 0.5 and self._in_flight:
                # Otherwise time passes during requests in flight, and some time out.
                await asyncio.wait(self._in_flight)
            self.node.time += self.rng.uniform(0, 2 * DAY / steps)
        for system in self.systems:
            await system.relay.close()
            await system.relay.open()
        await asyncio.gather(*self._in_flight)
        for seconds in (120, 600, 660):
            self.node.time += seconds
            await revoke_all_due(self.node.core.components.expiration)

    async def inject_fault(self, action: str) -> None:
        self.action_counts[action] += 1
        relay = self.rng.choice(self.systems).relay
        if action == "cut":
            await relay.cut()
        elif action == "reseal":
            seal_manager = self.node.core.seal_manager
            await seal_manager.seal()
            while seal_manager.is_sealed:
                await asyncio.sleep(0)  # a rejected unseal may not yield
                with suppress(LogBusy):  # earlier writes are still being synced
                    await seal_manager.unseal(UnsealBody(key=self.node.share))
        else:
            await relay.close()
            if action == "recover":
                await relay.open()

    async def request(self, action: str) -> None:
        """Perform one action. It may fail; `check` verifies the resulting state."""
        system = self.request_rng.choice(self.systems)
        with suppress(RequestError, StorageError):
            await self.send_request(action, system)
            self.action_counts[action if action == "expire" else f"{action} ({system.mount})"] += 1

    async def send_request(self, action: str, system: ExternalSystem) -> None:
        request = self.node.request
        lease_id = self.request_rng.choice(
            [lease_id for lease_id in self.expiry_by_lease if lease_id.startswith(system.mount)] or [""]
        )
        if action == "create":
            began = self.node.time
            response = await request("read", f"{system.mount}/creds/{self.request_rng.choice(system.roles)}")
            self.expiry_by_lease[response.secret.lease_id] = began + response.secret.ttl
        elif action == "renew" and lease_id:
            await request(
                "update", "sys/leases/renew", lease_id=lease_id, increment=self.request_rng.choice([60, 7200])
            )
            # It may expire earlier now; `check` still verifies that it has an account.
            self.expiry_by_lease.pop(lease_id, None)
        elif action == "revoke" and lease_id:
            del self.expiry_by_lease[lease_id]
            await request("update", "sys/leases/revoke", lease_id=lease_id, sync=self.request_rng.random() < 0.5)
        elif action == "rotate":
            await system.rotate(self.node, self.request_rng)
        elif action == "expire":
            await self.node.core.components.expiration.scan_due()

    async def check(self) -> None:
        """Compare the accounts with the leases."""
        for system in self.systems:
            accounts, leases = await system.list_accounts(self.node), await list_leases(self.node, system)
            assert accounts == leases, f"without a lease: {accounts - leases}; without an account: {leases - accounts}"
            for lease_id, end in self.expiry_by_lease.items():
                is_due = end <= self.node.time or not lease_id.startswith(system.mount)
                assert is_due or lease_id in accounts, f"the account of {lease_id} was removed before its end"
            await system.check(self.node)


async def run_day(seed: int, steps: int) -> Counter[str]:
    """Simulate a day, and return the count of each action."""
    with running_external_systems() as systems:
        async with AsyncExitStack() as stack:
            for system in systems:
                await stack.enter_async_context(system.relay)
            node = await stack.enter_async_context(running_node())
            node.time = time.time()  # PostgreSQL has its own clock
            for system in systems:
                await system.prepare(node)
            world = World(random.Random(seed), node, systems)
            await world.run(steps)
            await world.check()
            return world.action_counts


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="sim.database_day", description=__doc__)
    parser.add_argument("--seeds", type=int, default=10)
    parser.add_argument("--start", type=int, default=0)
    parser.add_argument("--steps", type=int, default=5000)
    options = parser.parse_args(arguments)
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    for seed in range(options.start, options.start + options.seeds):
        try:
            action_counts = asyncio.run(run_day(seed, options.steps))
        except BaseException:
            print(f"seed {seed} fails")
            raise
        print(
            f"seed {seed}: " + ", ".join(f"{count} {action}" for action, count in sorted(action_counts.items())),
            flush=True,
        )


if __name__ == "__main__":
    main(sys.argv[1:])
