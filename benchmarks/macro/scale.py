"""Measure how costs grow from a thousand to a million secrets, versions, tokens and leases, each on its own server.

All data is written through the API. The server is restarted at each size, so that no warm cache is measured.
"""

import argparse
import random
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from benchmarks import processes, results
from benchmarks.macro import rounds
from benchmarks.macro.peers import OURS, Peer, running_peer
from benchmarks.macro.workloads import encode_request
from benchmarks.progress import Progress

COUNT_MIN = 1000
VERSIONS = 100  # per secret, when measuring versions
READS = 1000  # distinct requests
PAGE = 100
FILL_CONNECTIONS = 64
SECONDS = 2.0

START_SECONDS_GROWTH_MAX = 1.0
RESIDENT_MIB_MAX = 250
READ_GROWTH_MAX = 1.5

Request = tuple[str, str, object]
"""A path, a token (empty for the root token), and a body."""


@dataclass(frozen=True, slots=True)
class RecordKind:
    """A kind of record, with the requests that write and read the n-th one."""

    name: str
    write: Callable[[int], Request]
    reads: Mapping[str, Callable[[int], Request]]


def build_secret_write(path: str) -> Request:
    return f"kv/data/load/{path}", "", {"data": {"value": "v" * 100}}


def format_token_id(number: int) -> str:
    """Return a deterministic token ID, so that tokens need not be remembered."""
    return f"bench{number:07d}"


KINDS = {
    kind.name: kind
    for kind in (
        RecordKind(
            "secrets",
            lambda n: build_secret_write(f"{n:07d}"),
            {
                "read": lambda n: (f"kv/data/load/{n:07d}", "", None),
                f"{PAGE} names": lambda n: (f"kv/metadata/load?list=true&after={n:07d}&limit={PAGE}", "", None),
            },
        ),
        RecordKind(
            "versions",
            lambda n: build_secret_write(f"{n // VERSIONS:05d}"),
            {"read": lambda n: (f"kv/data/load/{n // VERSIONS:05d}?version={n % VERSIONS + 1}", "", None)},
        ),
        RecordKind(
            "tokens",
            lambda n: ("auth/token/create", "", {"id": format_token_id(n), "policies": ["root"], "no_parent": True}),
            {"look up": lambda n: ("auth/token/lookup-self", format_token_id(n), None)},
        ),
        RecordKind(
            "leases",
            lambda _: ("auth/token/create", "", {"policies": ["default"], "ttl": "500h", "no_parent": True}),
            {
                f"{PAGE} names": lambda n: (
                    f"sys/leases/lookup/auth/token/create?list=true&after=h{n % 4096:03x}&limit={PAGE}",
                    "",
                    None,
                )
            },
        ),
    )
}
"""The `tokens` never expire and have no lease. The `leases` belong to tokens with a TTL of weeks."""


def encode_requests(peer: Peer, requests: Iterator[Request]) -> Iterator[str]:
    for path, token, body in requests:
        yield encode_request("GET" if body is None else "POST", path, token or peer.cluster.token, body)


def grow(peer: Peer, kind: RecordKind, start: int, end: int) -> float:
    """Write the records from `start` to `end`, and return the CPU microseconds per write."""
    before = peer.cpu_seconds()
    peer.send_all(encode_requests(peer, map(kind.write, range(start, end))), FILL_CONNECTIONS)
    return (peer.cpu_seconds() - before) / (end - start) * 1e6


def measure(peer: Peer, kind: RecordKind, size: int) -> dict[str, Any]:
    """Restart the node, then read random records."""
    node = peer.cluster.leader()
    peer.cluster.stop(node)
    began = time.perf_counter()
    peer.cluster.start(node)
    peer.cluster.wait(lambda: peer.cluster.health(node) == 200, "the node serves", 120)
    start_seconds = time.perf_counter() - began
    rng = random.Random(1)
    reads = {}
    for name, read in kind.reads.items():
        requests = (read(rng.randrange(size - PAGE)) for _ in range(READS))
        result = rounds.run_generator(
            peer.targets("leader"), list(encode_requests(peer, requests)), peer.cpu_seconds, SECONDS
        )
        reads[name] = rounds.compute_figures(result)["cpu_us"]
    return {
        "start_seconds": round(start_seconds, 2),
        "resident_mib": round(processes.resident_bytes(node.pid) / 2**20),
        "disk_mib": round(processes.disk_bytes(node.folder / "data") / 2**20),
        "read_cpu_us": reads,
    }


def list_missed_targets(rows: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the figures of one kind that grew more than their target, from the first row to the last."""
    first, last = rows[0], rows[-1]
    name = f"{last['count']:,} {last['kind']}"
    missed = []
    if last["start_seconds"] - first["start_seconds"] > START_SECONDS_GROWTH_MAX:
        missed.append(
            f"{name}: a start takes {last['start_seconds']} s, {first['start_seconds']} s with {first['count']:,}"
        )
    if last["resident_mib"] > RESIDENT_MIB_MAX:
        missed.append(f"{name}: {last['resident_mib']} MiB resident, wanted at most {RESIDENT_MIB_MAX}")
    for read, cpu_us in last["read_cpu_us"].items():
        if cpu_us > first["read_cpu_us"][read] * READ_GROWTH_MAX:
            missed.append(f"{name}: {read} costs {cpu_us} us, {first['read_cpu_us'][read]} us with {first['count']:,}")
    return missed


def run(kind: RecordKind, count_max: int, progress: Progress) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = []
    with tempfile.TemporaryDirectory(prefix="strongroom-scale-") as folder, running_peer(OURS, Path(folder)) as peer:
        peer.request("POST", "kv/config", {"max_versions": VERSIONS})
        start, size = 0, COUNT_MIN
        while size <= count_max:
            progress.step(f"{size:,} {kind.name}")
            write_us = grow(peer, kind, start, size)
            rows.append(
                {"kind": kind.name, "count": size, "write_cpu_us": round(write_us, 1), **measure(peer, kind, size)}
            )
            progress.print(", ".join(f"{name} {value}" for name, value in rows[-1].items()))
            start, size = size, size * 10
    return rows


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="scale", description=__doc__)
    parser.add_argument("--only", action="append", choices=list(KINDS), help="only these (repeatable)")
    parser.add_argument("--most", type=int, default=1_000_000, help="the final number of records of each kind")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    chosen = options.only or list(KINDS)
    machine = results.describe_machine()
    rows: list[dict[str, Any]] = []
    failed: list[str] = []
    with Progress(len(chosen) * (len(str(options.most // COUNT_MIN)))) as progress:
        for name in chosen:
            grown = run(KINDS[name], options.most, progress)
            rows += grown
            failed += list_missed_targets(grown)
    print("\nmissed targets:\n  " + "\n  ".join(failed) if failed else "\nall targets were met")
    if not options.no_write:
        method = {"reads": f"{READS} different ones from all over the store", "versions": f"{VERSIONS} of each secret"}
        results.write("scale", machine, method, rows=rows, missed=failed)
    return 0
