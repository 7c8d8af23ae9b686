"""Measure how fast leases that expire within one minute are revoked, and the effect on read latency.

The secrets are SSH one-time passwords, which the engine must delete. Reads arrive at a constant rate, from before the
first expiry until the last revocation.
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
from benchmarks.macro.peers import OURS, Peer, add_configuration_option, running_peer
from benchmarks.macro.workloads import encode_request
from benchmarks.progress import Progress

READS = Case("kv-read", connections=4)
READS_PER_SECOND = 400.0
WINDOW_SECONDS = 4.0
QUIET_WINDOWS = 5

EXPIRY_PERIOD_SECONDS = 60.0
"""All leases expire within this period."""
REVOCATION_SECONDS_MAX = 60.0
"""Target for the time from the last expiry to the last revocation."""
RATIO_MAX = 2.0
"""Target for the ratio of the p99 read latency during the revocations to that before them."""

CHUNK = 2000
"""The number of leases that expire together."""
SAFETY_FACTOR = 1.5
"""Safety factor for the estimated time to create the leases."""


def create_leases(peer: Peer, count: int, seconds: float) -> None:
    """Create `count` leases with a TTL of `seconds`."""
    peer.request("POST", "sys/mounts/ssh/tune", {"default_lease_ttl": f"{max(1, round(seconds))}s"})
    peer.send_all([encode_request("POST", "ssh/creds/r", peer.cluster.token, {"ip": "10.0.0.1"})] * count)


def fill(peer: Peer, count: int, progress: Progress) -> float:
    """Create all leases, and return the time of the first expiry."""
    peer.request("POST", "sys/mounts/ssh", {"type": "ssh"})
    peer.request("POST", "ssh/roles/r", {"key_type": "otp", "default_user": "u", "cidr_list": "0.0.0.0/0"})
    began = time.time()
    create_leases(peer, CHUNK, 3600)
    expected = (time.time() - began) * count / CHUNK
    peer.request("PUT", "sys/leases/revoke-prefix/ssh")
    first_expiry = time.time() + expected * SAFETY_FACTOR + 2 * QUIET_WINDOWS * WINDOW_SECONDS
    progress.print(f"making {count:,} leases takes about {expected:.0f} s")
    for start in range(0, count, CHUNK):
        create_leases(
            peer, min(CHUNK, count - start), first_expiry + EXPIRY_PERIOD_SECONDS * start / count - time.time()
        )
    if time.time() + QUIET_WINDOWS * WINDOW_SECONDS > first_expiry:
        raise SystemExit("the machine was too busy: leases ended before all were made")
    return first_expiry


def is_empty(peer: Peer) -> bool:
    path = "sys/leases/lookup/ssh?list=true&limit=1"
    return peer.cluster.leader().request("GET", path, None, peer.cluster.token).status == 404


def run(count: int, configuration: str, progress: Progress) -> dict[str, float]:
    """Return the time from the last expiry to the last revocation, and the p99 read latencies in milliseconds."""

    def measure_window() -> float:
        return rounds.measure(peer, READS, WINDOW_SECONDS, READS_PER_SECOND)["p99_us"] / 1000

    with (
        tempfile.TemporaryDirectory(prefix="strongroom-expiry-") as folder,
        running_peer(OURS, Path(folder), configuration=configuration) as peer,
    ):
        first_expiry = fill(peer, count, progress)
        quiet = [measure_window() for _ in range(QUIET_WINDOWS)]
        time.sleep(max(0.0, first_expiry - time.time()))
        before, busy = peer.cpu_seconds(), []
        while not is_empty(peer) and time.time() < first_expiry + EXPIRY_PERIOD_SECONDS + 10 * REVOCATION_SECONDS_MAX:
            busy.append(measure_window())
        return {
            "leases": count,
            "gone_seconds": round(max(0.0, time.time() - first_expiry - EXPIRY_PERIOD_SECONDS), 1),
            "cpu_us": round((peer.cpu_seconds() - before) / count * 1e6, 1),
            "quiet_p99_ms": round(statistics.median(quiet), 2),
            "busy_p99_ms": round(statistics.median(busy), 2),
        }


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="expiry", description=__doc__)
    parser.add_argument("--leases", type=int, default=200_000)
    parser.add_argument("--no-write", action="store_true", help="print only")
    add_configuration_option(parser)
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with Progress(1) as progress:
        progress.step(f"{options.leases:,} leases end")
        row = run(options.leases, options.configure, progress)
    missed = []
    if row["gone_seconds"] > REVOCATION_SECONDS_MAX:
        missed.append(f"gone after {row['gone_seconds']} s, wanted {REVOCATION_SECONDS_MAX:.0f}")
    if row["busy_p99_ms"] > row["quiet_p99_ms"] * RATIO_MAX:
        missed.append(
            f"p99 of reads is {row['busy_p99_ms'] / row['quiet_p99_ms']:.1f} times as long, wanted {RATIO_MAX}"
        )
    print(", ".join(f"{name} {value}" for name, value in row.items()))
    print("missed targets: " + "; ".join(missed) if missed else "all targets were met")
    if not options.no_write:
        results.write("expiry", machine, {"ends_within_seconds": EXPIRY_PERIOD_SECONDS}, row=row, missed=missed)
    return 0
