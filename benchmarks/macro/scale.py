"""How each cost grows with what is stored: from a thousand to a million secrets, versions, tokens and leases, each on a server of its own.

Everything is written over the API. At each size the server is stopped and started, so that nothing is measured that only a warm process has.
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
from benchmarks.macro.peers import OURS, Peer, running
from benchmarks.macro.workloads import as_text
from benchmarks.progress import Progress

LEAST = 1000
VERSIONS = 100  # that each secret keeps, where versions are counted
READS = 1000  # different ones
PAGE = 100
FILL_CONNECTIONS = 64
SECONDS = 2.0

START_SECONDS_GROWTH_MAX = 1.0
RESIDENT_MIB_MAX = 250
READ_GROWTH_MAX = 1.5

Request = tuple[str, str, object]
"""A path, a token if it is not the root's, and a body."""


@dataclass(frozen=True, slots=True)
class Kind:
    """What there are many of: how the n-th is written, and what is read of it."""

    name: str
    write: Callable[[int], Request]
    reads: Mapping[str, Callable[[int], Request]]


def secret(path: str) -> Request:
    return f"kv/data/load/{path}", "", {"data": {"value": "v" * 100}}


def token_of(number: int) -> str:
    """An id that the test chooses, so that it need not be kept."""
    return f"bench{number:07d}"


KINDS = {
    kind.name: kind
    for kind in (
        Kind(
            "secrets",
            lambda n: secret(f"{n:07d}"),
            {
                "read": lambda n: (f"kv/data/load/{n:07d}", "", None),
                f"{PAGE} names": lambda n: (f"kv/metadata/load?list=true&after={n:07d}&limit={PAGE}", "", None),
            },
        ),
        Kind(
            "versions",
            lambda n: secret(f"{n // VERSIONS:05d}"),
            {"read": lambda n: (f"kv/data/load/{n // VERSIONS:05d}?version={n % VERSIONS + 1}", "", None)},
        ),
        Kind(
            "tokens",
            lambda n: ("auth/token/create", "", {"id": token_of(n), "policies": ["root"], "no_parent": True}),
            {"look up": lambda n: ("auth/token/lookup-self", token_of(n), None)},
        ),
        Kind(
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
"""Tokens here never end and have no lease; leases are those of tokens that end after weeks."""


def texts(peer: Peer, wanted: Iterator[Request]) -> Iterator[str]:
    for path, token, body in wanted:
        yield as_text("GET" if body is None else "POST", path, token or peer.cluster.token, body)


def grow(peer: Peer, kind: Kind, start: int, end: int) -> float:
    """Write the missing ones; CPU microseconds of each."""
    before = peer.cpu_seconds()
    peer.send_all(texts(peer, map(kind.write, range(start, end))), FILL_CONNECTIONS)
    return (peer.cpu_seconds() - before) / (end - start) * 1e6


def measure(peer: Peer, kind: Kind, size: int) -> dict[str, Any]:
    """Start anew, then read from all over the store."""
    node = peer.cluster.leader()
    peer.cluster.stop(node)
    began = time.perf_counter()
    peer.cluster.start(node)
    peer.cluster.wait(lambda: peer.cluster.health(node) == 200, "the node serves", 120)
    start_seconds = time.perf_counter() - began
    chosen = random.Random(1)
    reads = {}
    for name, read in kind.reads.items():
        wanted = (read(chosen.randrange(size - PAGE)) for _ in range(READS))
        result = rounds.play(peer.targets("leader"), list(texts(peer, wanted)), peer.cpu_seconds, SECONDS)
        reads[name] = rounds.figures(result)["cpu_us"]
    return {
        "start_seconds": round(start_seconds, 2),
        "resident_mib": round(processes.resident_bytes(node.pid) / 2**20),
        "disk_mib": round(processes.disk_bytes(node.folder / "data") / 2**20),
        "read_cpu_us": reads,
    }


def missed(rows: Sequence[Mapping[str, Any]]) -> list[str]:
    """What grows more than was promised, from the first to the last row of one kind."""
    first, last = rows[0], rows[-1]
    name = f"{last['count']:,} {last['kind']}"
    found = []
    if last["start_seconds"] - first["start_seconds"] > START_SECONDS_GROWTH_MAX:
        found.append(
            f"{name}: a start takes {last['start_seconds']} s, {first['start_seconds']} s with {first['count']:,}"
        )
    if last["resident_mib"] > RESIDENT_MIB_MAX:
        found.append(f"{name}: {last['resident_mib']} MiB resident, wanted at most {RESIDENT_MIB_MAX}")
    for read, cpu_us in last["read_cpu_us"].items():
        if cpu_us > first["read_cpu_us"][read] * READ_GROWTH_MAX:
            found.append(f"{name}: {read} costs {cpu_us} us, {first['read_cpu_us'][read]} us with {first['count']:,}")
    return found


def run(kind: Kind, most: int, progress: Progress) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = []
    with tempfile.TemporaryDirectory(prefix="strongroom-scale-") as folder, running(OURS, Path(folder)) as peer:
        peer.request("POST", "kv/config", {"max_versions": VERSIONS})
        start, size = 0, LEAST
        while size <= most:
            progress.step(f"{size:,} {kind.name}")
            write_us = grow(peer, kind, start, size)
            rows.append(
                {"kind": kind.name, "count": size, "write_cpu_us": round(write_us, 1), **measure(peer, kind, size)}
            )
            progress.say(", ".join(f"{name} {value}" for name, value in rows[-1].items()))
            start, size = size, size * 10
    return rows


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="scale", description=__doc__)
    parser.add_argument("--only", action="append", choices=list(KINDS), help="only these (repeatable)")
    parser.add_argument("--most", type=int, default=1_000_000, help="how many of each at last")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    chosen = options.only or list(KINDS)
    machine = results.describe_machine()
    rows: list[dict[str, Any]] = []
    failed: list[str] = []
    with Progress(len(chosen) * (len(str(options.most // LEAST)))) as progress:
        for name in chosen:
            grown = run(KINDS[name], options.most, progress)
            rows += grown
            failed += missed(grown)
    print("\nmissed targets:\n  " + "\n  ".join(failed) if failed else "\nall targets were met")
    if not options.no_write:
        method = {"reads": f"{READS} different ones from all over the store", "versions": f"{VERSIONS} of each secret"}
        results.write("scale", machine, method, rows=rows, missed=failed)
    return 0
