"""Measure latency against the round trip between nodes, beside OpenBao. Loopback relays delay the cluster ports.

All kinds of requests arrive together, at random times, whether or not earlier ones have completed.
"""

import argparse
import asyncio
import random
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack
from pathlib import Path
from typing import Any

import aiohttp
from support.harness.clusters.cluster import Node
from support.servers.relay import ShapedRelay

from benchmarks import results
from benchmarks.macro.cost import BEFORE
from benchmarks.macro.generator import compute_percentiles
from benchmarks.macro.peers import OURS, THEIRS, Peer, add_configuration_option, running_peer
from benchmarks.macro.rounds import RequestsFailed
from benchmarks.macro.source_tree import export_commit, prepare_source

RATES = {"read_leader": 30, "read_standby": 30, "write_leader": 20, "write_standby": 5}
"""Requests per second, by operation and receiving node."""
STANDBY_START_SECONDS = 20.0  # until then, a standby of OpenBao may forward reads that it later rejects
WARM_SECONDS = 3.0
"""The unmeasured load after each change of the links, during which the nodes measure them."""
SECRET = {"data": {"value": "x" * 1024}}

TARGET_ROUND_TRIP_MS = 70
TARGET_ROUND_TRIPS_MAX = 1.25
TARGET_KINDS = ("read_leader", "read_standby", "write_leader")


async def measure_kind(
    session: aiohttp.ClientSession, kind: str, address: tuple[str, int], seconds: float
) -> dict[str, float]:
    """Send one kind of request at its rate, and return the median and p99 in milliseconds."""
    url = f"http://{address[0]}:{address[1]}/v1/kv/data"
    rng = random.Random(kind)
    latencies = []
    measure_from = time.monotonic() + WARM_SECONDS

    async def send() -> None:
        started_at = time.monotonic()
        if kind.startswith("read"):
            request = session.get(f"{url}/probe")
        else:  # to distinct paths, because OpenBao locks a path until its write commits
            request = session.post(f"{url}/{rng.getrandbits(32)}", json=SECRET)
        async with request as response:
            body = await response.text()
        if not response.ok:
            raise RequestsFailed(f"{kind}: {response.status} {body}")
        if started_at >= measure_from:
            latencies.append(time.monotonic() - started_at)

    async with asyncio.TaskGroup() as requests:
        while time.monotonic() < measure_from + seconds:
            requests.create_task(send())
            await asyncio.sleep(rng.expovariate(RATES[kind]))
    percentiles = compute_percentiles(latencies)
    return {f"{name}_ms": round(percentiles[name] / 1000, 1) for name in ("p50", "p99")}


async def measure_kinds(peer: Peer, seconds: float) -> dict[str, dict[str, float]]:
    """Measure all kinds of requests at the same time."""
    addresses = {kind: (await asyncio.to_thread(peer.targets, kind.partition("_")[2]))[0] for kind in RATES}
    async with aiohttp.ClientSession(headers={"X-Vault-Token": peer.token}) as session:
        figures = await asyncio.gather(*(measure_kind(session, kind, addresses[kind], seconds) for kind in RATES))
    return dict(zip(RATES, figures, strict=True))


def wait_for_standbys(peer: Peer) -> None:
    """Wait until every node serves reads. OpenBao's standbys reject them on a new KV mount for a while."""
    if peer.name == THEIRS:
        time.sleep(STANDBY_START_SECONDS)
    peer.cluster.wait(
        lambda: all(node.request("GET", "kv/data/probe", None, peer.token).status == 200 for node in peer.cluster),
        "all nodes serve reads",
    )


async def measure_server(
    name: str, folder: Path, prefix: tuple[str, ...], options: argparse.Namespace
) -> list[dict[str, Any]]:
    """Start a cluster behind relays, and return a row for each round trip."""
    loop = asyncio.get_running_loop()
    relays = []
    rows = []
    async with AsyncExitStack() as stack:

        def add_relay(node: Node) -> None:
            relay = ShapedRelay(node.cluster_port)
            asyncio.run_coroutine_threadsafe(stack.enter_async_context(relay), loop).result()
            node.relay_port = relay.port
            relays.append(relay)

        program, configuration = (THEIRS, "") if name == THEIRS else (OURS, options.configure)
        prefixes = [prefix] * options.nodes
        cluster = running_peer(program, folder, options.nodes, configuration, prefixes, prepare_node=add_relay)
        servers = ExitStack()
        peer = await asyncio.to_thread(servers.enter_context, cluster)
        stack.push_async_callback(asyncio.to_thread, servers.close)
        await asyncio.to_thread(wait_for_standbys, peer)
        for round_trip_ms in options.round_trips:
            for relay in relays:
                relay.round_trip_seconds = round_trip_ms / 1000
            figures = await measure_kinds(peer, options.seconds)
            rows.append({"server": name, "round_trip_ms": round_trip_ms, **figures})
            medians = "  ".join(f"{kind} {figures[kind]['p50_ms']:>5.1f}" for kind in RATES)
            print(f"{name:<11}{round_trip_ms:>4} ms:  {medians}", flush=True)
    return rows


def list_missed_targets(rows: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return a line for each of our medians that exceeds the target."""
    limit_ms = TARGET_ROUND_TRIP_MS * TARGET_ROUND_TRIPS_MAX
    return [
        f"{kind}: {row[kind]['p50_ms']} ms, wanted {limit_ms} ms"
        for row in rows
        for kind in TARGET_KINDS
        if (row["server"], row["round_trip_ms"]) == (OURS, TARGET_ROUND_TRIP_MS) and row[kind]["p50_ms"] > limit_ms
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="round-trips", description=__doc__)
    parser.add_argument("--round-trips", type=int, nargs="+", default=[2, 20, 70], metavar="MS", help="between nodes")
    parser.add_argument("--nodes", type=int, default=3, help="voters")
    parser.add_argument("--seconds", type=float, default=8.0, help="for each server and round trip")
    parser.add_argument("--before", metavar="COMMIT", help="also measure the server of this commit; print only")
    parser.add_argument("--no-peer", action="store_true", help="omit OpenBao; print only")
    parser.add_argument("--no-write", action="store_true", help="print only")
    add_configuration_option(parser)
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    rows = []
    with tempfile.TemporaryDirectory(prefix="strongroom-round-trips-") as folder:
        prefixes: dict[str, tuple[str, ...]] = {OURS: ()} if options.no_peer else {OURS: (), THEIRS: ()}
        if options.before:
            prefixes[BEFORE] = prepare_source(export_commit(options.before, Path(folder, "source")))
        for name, prefix in prefixes.items():
            rows += asyncio.run(measure_server(name, Path(folder, name), prefix, options))
    missed = list_missed_targets(rows)
    for line in missed:
        print(f"missed target: {line}")
    if not (options.no_write or options.no_peer or options.before):
        method = {name: getattr(options, name) for name in ("nodes", "seconds", "configure")}
        results.write("round-trips", machine, method | {"rates": RATES}, rows=rows, missed=missed)
    return 0
