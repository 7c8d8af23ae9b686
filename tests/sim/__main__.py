"""Run many schedules: `python -m sim --seeds 20000 --start 0 --jobs 2`, with `tests` on the path."""

import argparse
import multiprocessing
import os
import signal
import sys
import time
import traceback
from concurrent.futures import ProcessPoolExecutor

from sim.pipelining.transactions import TransactionWorld
from sim.world import World

# A schedule normally takes tens of milliseconds.
SECONDS_MAX = 20


def run_schedule(seed: int) -> tuple[int, str, dict[str, int]]:
    """Run one schedule, and return its seed, the violation ('' if none) and the event counts."""
    world = TransactionWorld(seed) if "--transactions" in sys.argv else World(seed)
    signal.signal(signal.SIGPROF, _raise_timeout)
    signal.setitimer(signal.ITIMER_PROF, SECONDS_MAX)  # CPU time, because CI runs this at the lowest priority
    try:
        world.run()
    except Exception as error:
        if "--trace" in sys.argv:
            print("\n".join(world.trace))
            traceback.print_exc()
        return seed, f"{type(error).__name__}: {error}", world.counts
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
    return seed, "", world.counts


def _raise_timeout(_signal: int, _frame: object) -> None:
    raise TimeoutError("the schedule does not end")


def main() -> int:
    if os.environ.get("PYTHONHASHSEED") != "0":  # the order of sets must be the same in every process
        os.execve(sys.executable, [sys.executable, "-m", "sim", *sys.argv[1:]], {**os.environ, "PYTHONHASHSEED": "0"})
    parser = argparse.ArgumentParser(prog="sim", description="Simulate clusters from seeds and check their invariants.")
    parser.add_argument("--seeds", type=int, default=1000, help="the number of schedules")
    parser.add_argument("--start", type=int, default=0, help="the first seed")
    parser.add_argument("--jobs", type=int, default=2, help="processes")
    parser.add_argument("--trace", action="store_true", help="print what happened in each schedule")
    parser.add_argument("--transactions", action="store_true", help="write through group commit, with pipelining")
    arguments = parser.parse_args()
    seeds = range(arguments.start, arguments.start + arguments.seeds)
    began = time.monotonic()
    totals: dict[str, int] = {}
    failed = []
    if arguments.trace:
        results = map(run_schedule, seeds)
    else:
        pool = ProcessPoolExecutor(arguments.jobs, multiprocessing.get_context("fork"))  # `__main__` is not importable
        results = pool.map(run_schedule, seeds, chunksize=max(1, min(50, arguments.seeds // arguments.jobs // 4)))
    for seed, violation, counts in results:
        for name, count in counts.items():
            totals[name] = totals.get(name, 0) + count
        if violation:
            failed.append(seed)
            options = f"--seeds 1 --start {seed} --trace" + " --transactions" * arguments.transactions
            print(f"seed {seed}: {violation}\n  replay: python -m sim {options}", flush=True)
    seconds = time.monotonic() - began
    print(f"{len(seeds)} schedules in {seconds:.1f} s, {len(failed)} with a violation; {totals}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
