"""Measure the share of the capacity that an overloaded cluster serves, beside 0.8.0 and OpenBao. Needs Go."""

import argparse
import statistics
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from support.harness.open_loop.generator import SERVER_PREFIX, OpenLoop, build_generator, slow_down_servers
from support.servers.released import RELEASE_COMMITS

from benchmarks import results
from benchmarks.macro.peers import LABELS, OURS, THEIRS, Peer, running_peer
from benchmarks.macro.source_tree import export_commit, prepare_source
from benchmarks.progress import Progress

BASELINE = "0.8.0"  # the last release without early rejection, which the report compares
NODES = 3
BASE_LOAD = 0.4
WARM_SECONDS = 2
TIMEOUT_SECONDS = 2.0


@dataclass(frozen=True)
class Load:
    """`multiple` refers to each server's own capacity. `connections_max` is the client's `MaxConnsPerHost`."""

    title: str
    multiple: float
    is_write: bool = True
    connections_max: int = 0


LOADS = (
    Load("Writes at the capacity", 1),
    Load("Writes at twice the capacity", 2),
    Load("The same with a pool of 64 connections", 2, connections_max=64),
    Load("Writes at five times the capacity", 5),
    Load("Reads at twice the capacity", 2, is_write=False),
)


def create_client(peer: Peer, generator: Path, load: Load) -> OpenLoop:
    request = ("kv/data/w{}", "PUT", '{"data": {"value": "x"}}') if load.is_write else ("kv/data/a",)
    ((_, port),) = peer.targets("leader", tls=True)
    return OpenLoop(
        generator, port, peer.token, *request, timeout=TIMEOUT_SECONDS, connections_max=load.connections_max
    )


def measure_load(client: OpenLoop, load: Load, seconds: int) -> dict[str, Any]:
    client.measure_capacity()  # warms the server up
    capacity = client.measure_capacity()
    outcomes = client.run((WARM_SECONDS, BASE_LOAD * capacity), (seconds, load.multiple * capacity))
    second_half = outcomes[-seconds // 2 :]
    return {
        "load": load.title,
        "capacity": capacity,
        "offered": round(statistics.mean(second.total() - second["not sent"] for second in second_half)),
        "served": round(statistics.mean(second["served"] for second in second_half)),
    }


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="overload", description=__doc__)
    parser.add_argument("--seconds", type=int, default=16, help="duration of each load")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    rows = []
    with tempfile.TemporaryDirectory(prefix="strongroom-overload-") as name, Progress(3 * len(LOADS)) as progress:
        directory = Path(name)
        generator = build_generator(directory)
        release_prefix = prepare_source(export_commit(RELEASE_COMMITS[BASELINE], directory / "release"))
        servers = (LABELS[OURS], OURS, ()), (BASELINE, OURS, release_prefix), (LABELS[THEIRS], THEIRS, ())
        for number, load in enumerate(LOADS):
            for label, server, prefix in servers:
                progress.step(f"{label}: {load.title}")
                # Each load gets a new cluster, because an earlier overload may leave a backlog.
                prefixes = [(*SERVER_PREFIX, *prefix)] * NODES
                with running_peer(server, directory / f"{label}-{number}", NODES, prefixes=prefixes) as peer:
                    peer.enable_audit()
                    peer.request("POST", "kv/data/a", {"data": {"value": "x" * 1024}})
                    client = create_client(peer, generator, load)
                    with slow_down_servers(NODES):
                        row = {"server": label, **measure_load(client, load, options.seconds)}
                progress.print(f"{label}: {load.title}: {row['served']} of {row['capacity']:.0f} requests a second")
                rows.append(row)
    if not options.no_write:
        results.write("overload", machine, {"seconds": options.seconds, "timeout_seconds": TIMEOUT_SECONDS}, rows=rows)
    return 0
