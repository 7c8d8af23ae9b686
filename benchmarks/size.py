"""Estimate the cores, memory and disk for a load: `python -m benchmarks.size --reads 5000 --writes 100`.

The model multiplies the CPU time per request of all nodes by the request rate, and adds headroom. A test compares it
with the latest measurement. docs/size.md explains it.
"""

import argparse
import json
import math
from dataclasses import dataclass
from pathlib import Path

RESULTS = Path(__file__).with_name("results")

READ_US, WRITE_US, LOGIN_US = 500, 1680, 100_000
"""CPU time of all nodes for a read or write through any of three nodes, and for a password login."""

REFERENCE_OPENBAO_US = {"kv-read": 2140, "kv-write": 8470, "kv-mixed": 2790}
"""OpenBao's CPU time on the 2 GHz Xeon of those figures. The model assumes such a slow machine."""

MIXED = 1.5
"""Mixed reads and writes cost more than each alone, because fewer writes share a sync."""

BUSY = 0.5
"""The planned utilization of a core, which leaves headroom for bursts."""

WRITES_MAX = 1000
"""Writes per second in one cluster, limited by the single process that orders them."""

SECRET_BYTES, VERSION_BYTES = 860, 500
"""Stored size of a 200-byte secret, and of each further version."""

MIB = 1 << 20
NODE_BYTES, WORKER_BYTES = 100 * MIB, 64 * MIB
PROCESSES_SHARE, CACHES_SHARE = 0.5, 0.25
"""The node's own plan (`process/memory.py`): the fractions of its memory limit for processes, and for their caches."""

LOG_BYTES = 128 * MIB
"""The most that the latest Raft entries take in memory."""

JOURNAL_BYTES, SPOOL_BYTES = 256 * MIB, 4096 * MIB


@dataclass(frozen=True)
class Load:
    """Peak requests per second, and the amount of stored data."""

    reads: float = 0
    writes: float = 0
    logins: float = 0
    secrets: int = 0
    versions: int = 1


@dataclass(frozen=True)
class Requirements:
    """The resources of each node, such that the others can carry the load when one fails."""

    cores: int
    memory_bytes: int
    disk_bytes: int
    clusters: int


def estimate_request_us(load: Load) -> float:
    """Return the mean CPU time per request, over all nodes."""
    rate = load.reads + load.writes + load.logins
    alone = (load.reads * READ_US + load.writes * WRITE_US + load.logins * LOGIN_US) / rate
    return alone * (MIXED if load.reads and load.writes else 1)


def estimate_requirements(load: Load, nodes: int = 3) -> Requirements:
    """Return the requirements for a cluster of `nodes` nodes."""
    rate = load.reads + load.writes + load.logins
    busy = rate * estimate_request_us(load) / 1e6 if rate else 0.0
    cores = max(2, math.ceil(busy / max(nodes - 1, 1) / BUSY))
    store = load.secrets * (SECRET_BYTES + (load.versions - 1) * VERSION_BYTES)
    workers = min(max(cores - 1, 0), 7) if cores > 2 else 0
    process_bytes = NODE_BYTES + workers * WORKER_BYTES
    memory_bytes = max((process_bytes + LOG_BYTES + store) / (1 - CACHES_SHARE), process_bytes / PROCESSES_SHARE)
    return Requirements(
        cores,
        math.ceil(memory_bytes),
        3 * store + JOURNAL_BYTES + SPOOL_BYTES,
        max(1, math.ceil(load.writes / WRITES_MAX)),
    )


def load_measured_costs() -> dict[str, float]:
    """Return the latest measured CPU microseconds by workload, for requests to all of three nodes.

    They are scaled to the model's machine, by OpenBao's time for the same workload.
    """
    rows = json.loads((RESULTS / "compare.json").read_text())["rows"]
    return {
        workload: row["strongroom"]["cpu_us"] * reference_us / row["openbao"]["cpu_us"]
        for workload, reference_us in REFERENCE_OPENBAO_US.items()
        for row in rows
        if row["case"] == {"workload": workload, "nodes": 3, "to": "all"}
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="benchmarks.size", description="Estimate the resources that a load needs.")
    for name, text in (("reads", "per second"), ("writes", "per second"), ("logins", "with passwords, per second")):
        parser.add_argument(f"--{name}", type=float, default=0, help=text)
    parser.add_argument("--secrets", type=int, default=0, help="the number of stored secrets")
    parser.add_argument("--versions", type=int, default=1, help="versions per secret")
    parser.add_argument("--nodes", type=int, default=3, help="nodes in the cluster")
    options = vars(parser.parse_args())
    nodes = options.pop("nodes")
    requirements = estimate_requirements(Load(**options), nodes)
    print(
        f"each of {nodes} nodes: {requirements.cores} cores, {requirements.memory_bytes / MIB:,.0f} MiB of memory,"
        f" {requirements.disk_bytes / MIB:,.0f} MiB of disk"
    )
    if requirements.clusters > 1:
        print(f"{requirements.clusters} clusters: one takes some {WRITES_MAX:,} writes a second")


if __name__ == "__main__":
    main()
