"""Events: how soon many subscribers of one node receive a write."""

import argparse
import asyncio
import resource
import statistics
import time
from collections.abc import Sequence
from urllib.parse import urlsplit

import uvloop
from support.harness.clients.subscriber import format_policy
from support.servers.server import Server, running_dev

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_client import Client, token
from strongroom_client.settings import Settings

DELIVERY_MILLISECONDS_MAX = 100.0
SUBSCRIBERS_PER_TOKEN = 10
PAUSE_SECONDS = 0.1
TIMEOUT_SECONDS = 60.0

HANDSHAKE = (
    "GET /v1/sys/events/subscribe/kv*?json=true HTTP/1.1\r\nHost: node\r\nX-Vault-Token: {token}\r\n"
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
)


class Receiver(asyncio.Protocol):
    """Notes when the handshake and each event arrive. It decodes nothing, so that the clients cost little."""

    def __init__(self, arrivals: asyncio.Queue[float]) -> None:
        self._arrivals = arrivals

    def data_received(self, data: bytes) -> None:
        if data.startswith(b"HTTP/1.1 101") or b'"specversion"' in data:
            self._arrivals.put_nowait(time.perf_counter())


async def measure_delivery(server: Server, count: int, writes: int) -> list[float]:
    """Return the milliseconds from the start of each write until each subscriber has its event."""
    url, loop = urlsplit(server.address), asyncio.get_running_loop()
    arrivals: asyncio.Queue[float] = asyncio.Queue()
    transports, milliseconds = [], []
    async with Client(Settings(server.address), login=token(server.token)) as client:
        await client.write("sys/policies/acl/events", {"policy": format_policy()})
        for number in range(count):
            if number % SUBSCRIBERS_PER_TOKEN == 0:
                own_token = (await client.write("auth/token/create", {"policies": ["events"]}))["client_token"]
            transport, _ = await loop.create_connection(lambda: Receiver(arrivals), url.hostname or "", url.port or 0)
            transport.write(HANDSHAKE.format(token=own_token).encode())
            transports.append(transport)
            await asyncio.wait_for(arrivals.get(), TIMEOUT_SECONDS)
        for number in range(writes):
            await asyncio.sleep(PAUSE_SECONDS)
            started_at = time.perf_counter()
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await client.write("secret/app", {"number": number})
                milliseconds += [1000 * (await arrivals.get() - started_at) for _ in range(count)]
    for transport in transports:
        transport.abort()
    return milliseconds


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="events", description=__doc__)
    parser.add_argument("--subscribers", type=int, default=1000, help="how many receive each event")
    parser.add_argument("--writes", type=int, default=200, help="how many events are measured")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    with running_dev() as server:
        milliseconds = uvloop.run(measure_delivery(server, options.subscribers, options.writes))
    subject = f"from a write to its delivery, {options.subscribers:,} subscribers"
    figures: list[Figure] = [
        (f"{subject}, median ms", statistics.median(milliseconds), 0.0),
        (f"{subject}, p99 ms", statistics.quantiles(milliseconds, n=100)[-1], DELIVERY_MILLISECONDS_MAX),
    ]
    method = (
        f"{options.writes} writes, one at a time, to one in-memory node without TLS. Every subscriber receives every "
        "event after a policy check. Times start before the write is sent, so they exceed those from its commit."
    )
    return report_figures("events", "Events", method, machine, figures, write=not options.no_write)
