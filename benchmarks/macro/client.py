"""The Python client: the cost of its import, and how soon many watchers learn of one write."""

import argparse
import asyncio
import resource
import statistics
import subprocess
import sys
import time
from collections.abc import Sequence

from support.harness.polling import wait_until
from support.servers.server import Server, running_dev

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_client import Client, token
from strongroom_client.settings import Settings
from strongroom_client.subscription import Subscription
from strongroom_client.watcher import Watcher

IMPORT_SECONDS_MAX = 0.4
WATCHERS_PER_TOKEN = 10
ROUNDS = 5

IMPORT = "import time; start = time.process_time(); from strongroom_client import *; print(time.process_time() - start)"


def measure_import() -> float:
    return statistics.median(float(subprocess.check_output([sys.executable, "-c", IMPORT])) for _ in range(ROUNDS))


async def measure_notification(server: Server, count: int) -> float:
    """Return the median time from the start of a write until the last watcher knows."""
    tasks: list[asyncio.Task[None]] = []
    subscriptions: list[Subscription] = []
    seconds = []
    async with Client(Settings(server.address), login=token(server.token)) as client:
        try:
            for number in range(count):
                if number % WATCHERS_PER_TOKEN == 0:
                    own_token = (await client.write("auth/token/create"))["client_token"]
                watcher = Watcher(client, token=own_token)
                tasks.append(asyncio.create_task(watcher.run()))
                subscriptions.append(watcher.watch_path("secret/data/app"))
                await subscriptions[-1].wait()
            for number in range(ROUNDS):
                await wait_until(lambda: all(subscription.is_open for subscription in subscriptions))
                started_at = time.perf_counter()
                await client.write("secret/app", {"number": number})
                await asyncio.gather(*(subscription.wait() for subscription in subscriptions))
                seconds.append(time.perf_counter() - started_at)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
    return statistics.median(seconds)


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="client", description=__doc__)
    parser.add_argument("--watchers", type=int, default=1000, help="how many watch the same secret")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    figures: list[Figure] = [("import of all public names, CPU s", measure_import(), IMPORT_SECONDS_MAX)]
    with running_dev() as server:
        seconds = asyncio.run(measure_notification(server, options.watchers))
    figures.append((f"from a write until all {options.watchers:,} watchers know, s", seconds, 0.0))
    method = f"Medians of {ROUNDS} runs. All watchers are in one process, and use one in-memory node without TLS."
    return report_figures("client", "The Python client", method, machine, figures, write=not options.no_write)
