"""Clusters of 3 to 9 nodes over links of 1 to 100 ms: how long a write and a read take, and whether leaders stay.

`make sim KIND=links`; the table is in docs/size.md. Time is simulated, the consensus is the real one.
"""

import argparse
import os
import sys
from dataclasses import dataclass
from statistics import quantiles

from sim import world as sim
from sim.calm import calm, elected

from strongroom_cluster.raft.timeouts import RaftTimings

SECONDS = 30.0
SYNC_SECONDS = 0.002
NODES = (3, 5, 7, 9)
ROUND_TRIPS_MS = (1, 10, 30, 100)


@dataclass(frozen=True)
class Result:
    """`write` and `read` are the median and the time within which 99 of 100 are answered, in milliseconds."""

    elections: int
    write: tuple[float, float]
    read: tuple[float, float]


def play(nodes: int, round_trip_ms: float, multiplier: int = 1, seconds: float = SECONDS) -> Result:
    """A cluster whose links all have this round trip, half of them slower than that."""
    usual = sim.TIMINGS
    sim.TIMINGS = RaftTimings(tick_seconds=usual.tick_seconds).scaled(multiplier)
    try:
        world = calm(nodes, delay_mean=round_trip_ms / 2000, sync_mean=SYNC_SECONDS, registers=8)
        elected(world)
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
            *(_spread([each for each in world.history.operations if each.is_write == kind]) for kind in (True, False)),
        )
    finally:
        sim.TIMINGS = usual


def _spread(operations: list[sim.Operation]) -> tuple[float, float]:
    cuts = quantiles([(each.ended - each.began) * 1000 for each in operations], n=100)
    return cuts[49], cuts[98]


def main() -> None:
    if os.environ.get("PYTHONHASHSEED") != "0":  # sets have an order of their own in each process, but for this one
        os.execve(
            sys.executable, [sys.executable, "-m", "sim.links", *sys.argv[1:]], {**os.environ, "PYTHONHASHSEED": "0"}
        )
    parser = argparse.ArgumentParser(prog="sim.links", description="Play clusters over links of other lengths.")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="simulated, for each cluster")
    seconds = parser.parse_args().seconds
    print(
        "| Round trip | Nodes | `performance_multiplier` | Write, median and 99 % | Read, median and 99 % | Elections |"
    )
    print("|---:|---:|---:|---:|---:|---:|")
    for round_trip in ROUND_TRIPS_MS:
        for nodes in NODES:
            for multiplier in (1,) if round_trip < 30 else (1, 5):
                found = play(nodes, round_trip, multiplier, seconds)
                times = [f"{median:.0f}, {most:.0f} ms" for median, most in (found.write, found.read)]
                print(
                    f"| {round_trip} ms | {nodes} | {multiplier} | {times[0]} | {times[1]} | {found.elections} |",
                    flush=True,
                )


if __name__ == "__main__":
    main()
