"""Many leases that end within a minute: how soon their secrets are gone, and what reads feel of it.

The secrets are one-time passwords for SSH, which the engine has to delete. Reads come at a steady pace, before the first end and until all is gone.
"""

import argparse
import statistics
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks import results
from benchmarks.macro import rounds
from benchmarks.macro.cases import Case
from benchmarks.macro.peers import OURS, Peer, add_configuration, running
from benchmarks.macro.workloads import as_text
from benchmarks.progress import Progress

READS = Case("kv-read", connections=4)
READS_PER_SECOND = 400.0
WINDOW_SECONDS = 4.0
QUIET_WINDOWS = 5

END_SECONDS = 60.0
"""The leases end within this time."""
GONE_SECONDS_MAX = 60.0
"""So long after the last end all have to be gone."""
RATIO_MAX = 2.0
"""How many times as long 99 of 100 reads may take meanwhile."""

CHUNK = 2000
"""Leases that end at one time."""
SPARE = 1.5
"""How many times as long as expected writing them may take."""


def make(peer: Peer, count: int, seconds: float) -> None:
    """Make leases that last so long."""
    peer.request("POST", "sys/mounts/ssh/tune", {"default_lease_ttl": f"{max(1, round(seconds))}s"})
    peer.send_all([as_text("POST", "ssh/creds/r", peer.cluster.token, {"ip": "10.0.0.1"})] * count)


def fill(peer: Peer, count: int, progress: Progress) -> float:
    """Make the leases; when the first ones end."""
    peer.request("POST", "sys/mounts/ssh", {"type": "ssh"})
    peer.request("POST", "ssh/roles/r", {"key_type": "otp", "default_user": "u", "cidr_list": "0.0.0.0/0"})
    began = time.time()
    make(peer, CHUNK, 3600)
    expected = (time.time() - began) * count / CHUNK
    peer.request("PUT", "sys/leases/revoke-prefix/ssh")
    first_end = time.time() + expected * SPARE + 2 * QUIET_WINDOWS * WINDOW_SECONDS
    progress.say(f"making {count:,} leases takes about {expected:.0f} s")
    for start in range(0, count, CHUNK):
        make(peer, min(CHUNK, count - start), first_end + END_SECONDS * start / count - time.time())
    if time.time() + QUIET_WINDOWS * WINDOW_SECONDS > first_end:
        raise SystemExit("the machine was too busy: leases ended before all were made")
    return first_end


def is_empty(peer: Peer) -> bool:
    path = "sys/leases/lookup/ssh?list=true&limit=1"
    return peer.cluster.leader().request("GET", path, None, peer.cluster.token).status == 404


def run(count: int, configuration: str, progress: Progress) -> dict[str, float]:
    """How long after the last end all were gone, and the 99th percentiles of reads in milliseconds."""

    def window() -> float:
        return rounds.measure(peer, READS, WINDOW_SECONDS, READS_PER_SECOND)["p99_us"] / 1000

    with (
        tempfile.TemporaryDirectory(prefix="strongroom-expiry-") as folder,
        running(OURS, Path(folder), configuration=configuration) as peer,
    ):
        first_end = fill(peer, count, progress)
        quiet = [window() for _ in range(QUIET_WINDOWS)]
        time.sleep(max(0.0, first_end - time.time()))
        before, busy = peer.cpu_seconds(), []
        while not is_empty(peer) and time.time() < first_end + END_SECONDS + 10 * GONE_SECONDS_MAX:
            busy.append(window())
        return {
            "leases": count,
            "gone_seconds": round(max(0.0, time.time() - first_end - END_SECONDS), 1),
            "cpu_us": round((peer.cpu_seconds() - before) / count * 1e6, 1),
            "quiet_p99_ms": round(statistics.median(quiet), 2),
            "busy_p99_ms": round(statistics.median(busy), 2),
        }


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="expiry", description=__doc__)
    parser.add_argument("--leases", type=int, default=200_000)
    parser.add_argument("--no-write", action="store_true", help="print only")
    add_configuration(parser)
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with Progress(1) as progress:
        progress.step(f"{options.leases:,} leases end")
        row = run(options.leases, options.configure, progress)
    missed = []
    if row["gone_seconds"] > GONE_SECONDS_MAX:
        missed.append(f"gone after {row['gone_seconds']} s, wanted {GONE_SECONDS_MAX:.0f}")
    if row["busy_p99_ms"] > row["quiet_p99_ms"] * RATIO_MAX:
        missed.append(
            f"p99 of reads is {row['busy_p99_ms'] / row['quiet_p99_ms']:.1f} times as long, wanted {RATIO_MAX}"
        )
    print(", ".join(f"{name} {value}" for name, value in row.items()))
    print("missed targets: " + "; ".join(missed) if missed else "all targets were met")
    if not options.no_write:
        results.write("expiry", machine, {"ends_within_seconds": END_SECONDS}, row=row, missed=missed)
    return 0
