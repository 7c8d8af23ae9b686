"""Measure latency and leader stability for 3 to 9 nodes over links of 1 to 100 ms.

`make sim KIND=links` prints a table. Time is simulated, and the consensus code is real.
"""

import argparse
import os
import sys
from dataclasses import dataclass
from statistics import quantiles

from sim import world as sim
from sim.fault_free import build_fault_free_world, wait_for_leader

from strongroom_cluster.raft.timeouts import RaftTimings

SECONDS = 30.0
SYNC_SECONDS = 0.002
NODES = (3, 5, 7, 9)
ROUND_TRIPS_MS = (1, 10, 30, 100)


@dataclass(frozen=True)
class Result:
    """`write` and `read` hold the median and p99 latency in milliseconds."""

    elections: int
    write: tuple[float, float]
    read: tuple[float, float]


def simulate(nodes: int, round_trip_ms: float, multiplier: int = 1, seconds: float = SECONDS) -> Result:
    """Simulate a cluster whose links have a mean round trip of `round_trip_ms`."""
    default_timings = sim.TIMINGS
    sim.TIMINGS = RaftTimings(tick_interval_seconds=default_timings.tick_interval_seconds).scaled(multiplier)
    try:
        world = build_fault_free_world(nodes, delay_mean=round_trip_ms / 2000, sync_mean=SYNC_SECONDS, registers=8)
        wait_for_leader(world)
        world.run_for(1)
        terms = world.counts["terms"]
        world.history.operations.clear()
        end = world.clock + seconds
        while world.clock < end:
            world.write()
            world.read()
            world.run_for(0.02)
        world.run_for(2)
        return Result(
            world.counts["terms"] - terms,
            *(
                _compute_percentiles([each for each in world.history.operations if each.is_write == kind])
                for kind in (True, False)
            ),
        )
    finally:
        sim.TIMINGS = default_timings


def _compute_percentiles(operations: list[sim.Operation]) -> tuple[float, float]:
    cuts = quantiles([(each.ended_at - each.started_at) * 1000 for each in operations], n=100)
    return cuts[49], cuts[98]


def main() -> None:
    if os.environ.get("PYTHONHASHSEED") != "0":  # the order of sets must be the same in every process
        os.execve(
            sys.executable, [sys.executable, "-m", "sim.links", *sys.argv[1:]], {**os.environ, "PYTHONHASHSEED": "0"}
        )
    parser = argparse.ArgumentParser(prog="sim.links", description="Simulate clusters over slow links.")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="simulated, for each cluster")
    seconds = parser.parse_args().seconds
    print(
        "| Round trip | Nodes | `performance_multiplier` | Write, median and 99 % | Read, median and 99 % | Elections |"
    )
    print("|---:|---:|---:|---:|---:|---:|")
    for round_trip in ROUND_TRIPS_MS:
        for nodes in NODES:
            for multiplier in (1,) if round_trip < 30 else (1, 5):
                result = simulate(nodes, round_trip, multiplier, seconds)
                times = [f"{median:.0f}, {p99:.0f} ms" for median, p99 in (result.write, result.read)]
                print(
                    f"| {round_trip} ms | {nodes} | {multiplier} | {times[0]} | {times[1]} | {result.elections} |",
                    flush=True,
                )


if __name__ == "__main__":
    main()
