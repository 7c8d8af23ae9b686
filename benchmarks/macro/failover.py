"""How long writes stop when the active node of three is killed: from SIGKILL to the first one acknowledged by another node.

Beside OpenBao, and on ours again with many secrets and leases.
"""

import argparse
import statistics
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

from support.harness.clusters.cluster import Node, Unanswered

from benchmarks import results
from benchmarks.macro.peers import OURS, THEIRS, Peer, running
from benchmarks.macro.scale import KINDS, grow
from benchmarks.progress import Progress

MEDIAN_MS_WANTED, MAX_MS_WANTED = 600, 1000
REST_SECONDS = 1.0
SECONDS_MAX = 60.0
ANSWER_SECONDS_MAX = 5.0


def first_write(peer: Peer, node: Node, until: float) -> None:
    """Write through a node again and again until it is acknowledged."""
    while time.monotonic() < until:
        try:
            if (
                node.request("POST", "kv/data/probe", {"data": {}}, peer.token, seconds=ANSWER_SECONDS_MAX).status
                == 200
            ):
                return
        except Unanswered:
            continue
    raise SystemExit(f"{peer.name}: no write was acknowledged within {SECONDS_MAX:.0f} s")


def fail_over(peer: Peer) -> float:
    """Kill the active node; milliseconds until a client of any other node has written. The killed one is back at the end."""
    leader, others = peer.cluster.leader(), peer.cluster.standbys()
    with ThreadPoolExecutor(len(others)) as clients:
        began = time.monotonic()
        peer.cluster.kill(leader)
        writes = [clients.submit(first_write, peer, node, began + SECONDS_MAX) for node in others]
        done, _ = wait(writes, return_when=FIRST_COMPLETED)
        took = time.monotonic() - began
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
    progress.say(
        f"{peer.name:<12} {secrets:>10,} secrets: median {row['median_ms']:.0f} ms, longest {row['max_ms']:.0f} ms"
    )
    return row


def missed(rows: Sequence[dict[str, Any]]) -> list[str]:
    return [
        f"{row['secrets']:,} secrets: {name} {row[name]:.0f}, wanted below {wanted}"
        for row in rows
        if row["peer"] == OURS
        for name, wanted in (("median_ms", MEDIAN_MS_WANTED), ("max_ms", MAX_MS_WANTED))
        if row[name] >= wanted
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="failover", description=__doc__)
    parser.add_argument("--secrets", type=int, default=300_000, help="how many are many")
    parser.add_argument("--leases", type=int, default=60_000, help="and of these")
    parser.add_argument("--times", type=int, default=7, help="failovers of each")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    rows = []
    with Progress(options.times * 3) as progress, tempfile.TemporaryDirectory(prefix="strongroom-failover-") as folder:
        with running(THEIRS, Path(folder) / THEIRS, 3) as peer:
            rows.append(measure(peer, 0, options.times, progress))
        with running(OURS, Path(folder) / OURS, 3) as peer:
            rows.append(measure(peer, 0, options.times, progress))
            for kind, count in (("secrets", options.secrets), ("leases", options.leases)):
                progress.label(f"writing {count:,} {kind}")
                grow(peer, KINDS[kind], 0, count)
            rows.append(measure(peer, options.secrets, options.times, progress))
    failed = missed(rows)
    print("\nmissed targets:\n  " + "\n  ".join(failed) if failed else "\nall targets were met")
    if not options.no_write:
        method = {"kill": "SIGKILL", "clients": "one on each other node", "leases": options.leases}
        results.write("failover", machine, method, rows=rows, missed=failed)
    return 0
