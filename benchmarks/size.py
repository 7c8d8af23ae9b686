"""How many cores, how much memory and disk a load needs: `python -m benchmarks.size --reads 5000 --writes 100`.

The model is small, so that its figures can be read: what a request costs all nodes together, times the load, with room to spare. A test
holds it against the newest measured result. docs/size.md explains it.
"""

import argparse
import json
import math
from dataclasses import dataclass
from pathlib import Path

RESULTS = Path(__file__).with_name("results")

READ_US, WRITE_US, LOGIN_US = 90, 396, 63_000
"""Processor time of all nodes together; a read or write through any of three nodes, a login with a password."""

MIXED = 1.65
"""Reads and writes beside each other cost more than each alone: fewer writes share a sync."""

BUSY = 0.5
"""The share of a core that is planned for, since load comes in waves."""

WRITES_MAX = 2800
"""A second, in one cluster: one process orders them."""

SECRET_BYTES, VERSION_BYTES = 860, 500
"""In the store, for a secret of 200 bytes, and for each further version of it."""

MIB = 1 << 20
NODE_BYTES, WORKER_BYTES = 90 * MIB, 70 * MIB
JOURNAL_BYTES, SPOOL_BYTES = 256 * MIB, 4096 * MIB


@dataclass(frozen=True)
class Load:
    """Requests a second at the busiest time, and what is stored."""

    reads: float = 0
    writes: float = 0
    logins: float = 0
    secrets: int = 0
    versions: int = 1


@dataclass(frozen=True)
class Need:
    """Of each node, such that the others bear the load when one is away."""

    cores: int
    memory_bytes: int
    disk_bytes: int
    clusters: int


def request_us(load: Load) -> float:
    """Processor time of a mean request, over all nodes."""
    rate = load.reads + load.writes + load.logins
    alone = (load.reads * READ_US + load.writes * WRITE_US + load.logins * LOGIN_US) / rate
    return alone * (MIXED if load.reads and load.writes else 1)


def need(load: Load, nodes: int = 3) -> Need:
    """For a cluster of so many nodes."""
    rate = load.reads + load.writes + load.logins
    busy = rate * request_us(load) / 1e6 if rate else 0.0
    cores = max(2, math.ceil(busy / max(nodes - 1, 1) / BUSY))
    store = load.secrets * (SECRET_BYTES + (load.versions - 1) * VERSION_BYTES)
    workers = min(max(cores - 1, 0), 7) if cores > 2 else 0
    return Need(
        cores,
        NODE_BYTES + workers * WORKER_BYTES + store,
        3 * store + JOURNAL_BYTES + SPOOL_BYTES,
        max(1, math.ceil(load.writes / WRITES_MAX)),
    )


def measured() -> dict[str, float]:
    """Processor time by workload, in microseconds, of three nodes that are all asked; from the newest result."""
    newest = max(RESULTS.glob("*-compare.json"))
    rows = json.loads(newest.read_text())["rows"]
    wanted = {"workload", "nodes", "to"}
    return {
        row["case"]["workload"]: row["strongroom"]["cpu_us"]
        for row in rows
        if row["case"].keys() == wanted and (row["case"]["nodes"], row["case"]["to"]) == (3, "all")
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="benchmarks.size", description="What a load needs.")
    for name, text in (("reads", "a second"), ("writes", "a second"), ("logins", "with passwords, a second")):
        parser.add_argument(f"--{name}", type=float, default=0, help=text)
    parser.add_argument("--secrets", type=int, default=0, help="that are stored")
    parser.add_argument("--versions", type=int, default=1, help="of each")
    parser.add_argument("--nodes", type=int, default=3, help="of the cluster")
    given = vars(parser.parse_args())
    nodes = given.pop("nodes")
    found = need(Load(**given), nodes)
    print(
        f"each of {nodes} nodes: {found.cores} cores, {found.memory_bytes / MIB:,.0f} MiB of memory,"
        f" {found.disk_bytes / MIB:,.0f} MiB of disk"
    )
    if found.clusters > 1:
        print(f"{found.clusters} clusters: one takes some {WRITES_MAX:,} writes a second")


if __name__ == "__main__":
    main()
