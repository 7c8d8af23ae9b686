"""Overload drill: open-loop clients with timeouts send three times what a thread pool can complete.

All clients share one address. The load is a multiple of the capacity that was measured just before.
"""

import asyncio
import itertools
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial

import aiohttp
from drills.stage import Drill
from drills.stalls import count_leaderships, list_slow_events
from support.harness.clusters.cluster import Node

CAPACITY_SECONDS = 3
LOAD_SECONDS = 20
TIMEOUT_SECONDS = 5
LOAD_FACTOR = 3
REQUESTS_PER_SECOND_MAX = 1000
PROBE_INTERVAL_SECONDS = 0.5

SETUP = (
    ("sys/mounts/pki", {"type": "pki"}),
    ("pki/root/generate/internal", {"common_name": "R", "key_type": "ec", "ttl": "700h"}),
    ("pki/roles/r", {"allow_any_name": True, "key_type": "rsa", "ttl": "24h"}),
    ("sys/auth/apps", {"type": "userpass"}),
    ("sys/auth/people", {"type": "userpass"}),
    ("auth/people/users/admin", {"password": "right"}),
)
# Each request is a path, a body, and the status that shows that it was served.
FLOODS = {
    "issue": ("pki/issue/r", {"common_name": "a.test"}, 200),
    "login": ("auth/apps/login/user{}", {"password": "wrong"}, 400),
}
PROBES = (
    ("sys/health?standbyok=true", None, 200),
    ("pki/roles/r", None, 200),
    ("auth/people/login/admin", {"password": "right"}, 200),
)

Send = Callable[[], Awaitable[str]]
_user_numbers = itertools.count()


async def send_request(
    session: aiohttp.ClientSession, token: str, path: str, body: dict[str, str] | None, status: int
) -> str:
    """Send a request, and return its outcome."""
    url = "/v1/" + path.format(next(_user_numbers))
    headers = {} if path.startswith("auth/") else {"X-Vault-Token": token}
    try:
        async with (
            asyncio.timeout(TIMEOUT_SECONDS),
            session.request("POST" if body else "GET", url, json=body, headers=headers) as response,
        ):
            await response.read()
    except TimeoutError:
        return "timed out"
    if response.status == 503 and "Retry-After" in response.headers:
        return "rejected"
    assert response.status == status, f"{path}: status {response.status}"
    return "served"


async def measure_capacity(send: Send) -> float:
    """Return the requests per second that eight closed-loop clients complete."""
    started_at = time.monotonic()
    outcomes = []

    async def run_client() -> None:
        while time.monotonic() < started_at + CAPACITY_SECONDS:
            outcomes.append(await send())

    await asyncio.gather(*(run_client() for _ in range(8)))
    return outcomes.count("served") / (time.monotonic() - started_at)


async def offer_load(send: Send, rate: float) -> list[str]:
    """Start requests on a fixed schedule, whatever happens to earlier ones."""

    async def send_later(delay: float) -> str:
        await asyncio.sleep(delay)
        return await send()

    return await asyncio.gather(*(send_later(number / rate) for number in range(int(rate * LOAD_SECONDS))))


async def run_probe(send: Send) -> list[str]:
    """Send one request at a time, so that the probe cannot overload a slow host itself."""
    deadline = time.monotonic() + LOAD_SECONDS
    outcomes = []
    while time.monotonic() < deadline:
        outcomes.append(await send())
        await asyncio.sleep(PROBE_INTERVAL_SECONDS)
    return outcomes


async def flood_node(drill: Drill, node: Node, flood: str, label: str) -> None:
    async with aiohttp.ClientSession(node.address, connector=aiohttp.TCPConnector(limit=0)) as session:
        send = partial(send_request, session, drill.cluster.token)
        send_flood = partial(send, *FLOODS[flood])
        await measure_capacity(send_flood)  # the first requests also import the engine and open connections
        capacity = min(await measure_capacity(send_flood), REQUESTS_PER_SECOND_MAX / LOAD_FACTOR)
        outcomes, *probes = await asyncio.gather(
            offer_load(send_flood, LOAD_FACTOR * capacity),
            *(run_probe(partial(send, *probe)) for probe in PROBES),
        )
    # Even an unprotected pool serves the first and the last requests, so those do not count.
    steady_outcomes = outcomes[len(outcomes) * 2 // 5 : len(outcomes) * 9 // 10]
    goodput = LOAD_FACTOR * steady_outcomes.count("served") / len(steady_outcomes)
    probe_share = min(probe.count("served") / len(probe) for probe in probes)
    drill.log(f"{label}: capacity {capacity:.1f}/s, {dict(Counter(outcomes))}")
    drill.report.figures[f"{label} % of capacity"] = round(100 * goodput)
    drill.report.figures[f"{label} % of probes"] = round(100 * probe_share)
    assert set(outcomes) != {"served"}, f"{label}: there was no overload, so the drill has shown nothing"
    assert goodput >= 0.5, f"{label}: only {goodput:.0%} of the capacity was served"
    assert probe_share >= 0.9, f"{label}: other clients were not served: {[Counter(probe) for probe in probes]}"


async def overload_pools(drill: Drill) -> None:
    """Overload key generation and then logins, through a standby and on the active node in turn."""
    leader = await drill.leader()
    for path, fields in SETUP:
        await asyncio.to_thread(drill.cluster.root, leader, "POST", path, fields)
    leader = await drill.leader()
    nodes = [*(await asyncio.to_thread(drill.cluster.standbys))[:1], leader]
    leaderships = count_leaderships(drill)
    for number in drill.rounds():
        node = nodes[number % len(nodes)]
        for flood in FLOODS:
            await flood_node(drill, node, flood, f"{'direct' if node is leader else 'forwarded'} {flood}")
    assert count_leaderships(drill) == leaderships, "the overload caused an election"
    slow_events = list_slow_events(drill.cluster)
    assert not slow_events, f"a busy node counted as slow: {slow_events}"
