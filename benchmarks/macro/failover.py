"""Measure failover on three nodes: from SIGKILL of the active node to the first acknowledged write.

OpenBao is measured empty, and Strongroom both empty and with many secrets and leases.
"""

import argparse
import statistics
import tempfile
import threading
import time
from collections.abc import Sequence
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

from support.harness.clusters.cluster import Node, NoResponse

from benchmarks import results
from benchmarks.macro.peers import OURS, THEIRS, Peer, running_peer
from benchmarks.macro.scale import KINDS, grow
from benchmarks.progress import Progress

MEDIAN_MS_TARGET, MAX_MS_TARGET = 600, 1000
REST_SECONDS = 1.0
SECONDS_MAX = 60.0
REQUEST_TIMEOUT_SECONDS = 5.0


def write_until_acknowledged(peer: Peer, node: Node, deadline: float, finished: threading.Event) -> None:
    while time.monotonic() < deadline:
        if finished.is_set():
            return
        try:
            if (
                node.request("POST", "kv/data/probe", {"data": {}}, peer.token, seconds=REQUEST_TIMEOUT_SECONDS).status
                == 200
            ):
                return
        except NoResponse:
            continue
    raise SystemExit(f"{peer.name}: no write was acknowledged within {SECONDS_MAX:.0f} s")


def fail_over(peer: Peer) -> float:
    """Kill the active node, and return the milliseconds until another node acknowledges a write. Then restart it."""
    leader, others = peer.cluster.leader(), peer.cluster.standbys()
    finished = threading.Event()
    with ThreadPoolExecutor(len(others)) as clients:
        began = time.monotonic()
        peer.cluster.kill(leader)
        writes = [
            clients.submit(write_until_acknowledged, peer, node, began + SECONDS_MAX, finished) for node in others
        ]
        done, _ = wait(writes, return_when=FIRST_COMPLETED)
        took = time.monotonic() - began
        finished.set()
        for write in done:
            write.result()
    peer.cluster.start(leader)
    peer.cluster.wait(lambda: peer.cluster.health(leader) == 429, f"{leader.name} follows")
    time.sleep(REST_SECONDS)
    return round(took * 1000, 1)


def measure(peer: Peer, secrets: int, times: int, progress: Progress) -> dict[str, Any]:
    gaps = []
    for number in range(times):
        progress.step(f"{peer.name}, {secrets:,} secrets: {number + 1} of {times}")
        gaps.append(fail_over(peer))
    row = {
        "peer": peer.name,
        "secrets": secrets,
        "median_ms": statistics.median(gaps),
        "max_ms": max(gaps),
        "times": times,
    }
    progress.print(
        f"{peer.name:<12} {secrets:>10,} secrets: median {row['median_ms']:.0f} ms, longest {row['max_ms']:.0f} ms"
    )
    return row


def list_missed_targets(rows: Sequence[dict[str, Any]]) -> list[str]:
    return [
        f"{row['secrets']:,} secrets: {name} {row[name]:.0f}, wanted below {target}"
        for row in rows
        if row["peer"] == OURS
        for name, target in (("median_ms", MEDIAN_MS_TARGET), ("max_ms", MAX_MS_TARGET))
        if row[name] >= target
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="failover", description=__doc__)
    parser.add_argument("--secrets", type=int, default=300_000, help="the number of stored secrets")
    parser.add_argument("--leases", type=int, default=60_000, help="the number of stored leases")
    parser.add_argument("--times", type=int, default=7, help="failovers per configuration")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    rows = []
    with Progress(options.times * 3) as progress, tempfile.TemporaryDirectory(prefix="strongroom-failover-") as folder:
        with running_peer(THEIRS, Path(folder) / THEIRS, 3) as peer:
            rows.append(measure(peer, 0, options.times, progress))
        with running_peer(OURS, Path(folder) / OURS, 3) as peer:
            rows.append(measure(peer, 0, options.times, progress))
            for kind, count in (("secrets", options.secrets), ("leases", options.leases)):
                progress.label(f"writing {count:,} {kind}")
                grow(peer, KINDS[kind], 0, count)
            rows.append(measure(peer, options.secrets, options.times, progress))
    failed = list_missed_targets(rows)
    print("\nmissed targets:\n  " + "\n  ".join(failed) if failed else "\nall targets were met")
    if not options.no_write:
        method = {"kill": "SIGKILL", "clients": "one on each other node", "leases": options.leases}
        results.write("failover", machine, method, rows=rows, missed=failed)
    return 0
