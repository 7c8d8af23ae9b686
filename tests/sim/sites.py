"""Simulate two replicating sites with crashes and partitions: `make sim KIND=sites ARGS="--seeds 200 --start 0"`."""

import argparse
import logging
import os
import sys
import tempfile
import traceback
from collections import Counter
from pathlib import Path

import structlog
from sim import determinism


def parse_arguments():
    parser = argparse.ArgumentParser(prog="sim.sites", description=__doc__)
    parser.add_argument("--seeds", type=int, default=200, help="the number of schedules")
    parser.add_argument("--start", type=int, default=0, help="the first seed")
    parser.add_argument("--trace", action="store_true", help="print the faults and the nodes' logs")
    return parser.parse_args()


def main():
    if os.environ.get("PYTHONHASHSEED") != "0":  # the order of sets must be the same in every process
        command = [sys.executable, "-m", "sim.sites", *sys.argv[1:]]
        os.execve(sys.executable, command, {**os.environ, "PYTHONHASHSEED": "0"})
    options = parse_arguments()
    determinism.install()
    from sim.site_world import SiteWorld

    level = logging.INFO if options.trace else logging.CRITICAL
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(level))
    logging.getLogger("pysyncobj").setLevel(logging.CRITICAL)
    totals, failures = Counter(), 0
    for seed in range(options.start, options.start + options.seeds):
        with tempfile.TemporaryDirectory(prefix="sim-sites-") as folder:
            world = SiteWorld(seed, Path(folder), is_traced=options.trace)
            try:
                determinism.run(world.run(), seed)
            except Exception as error:
                failures += 1
                if options.trace:
                    traceback.print_exc()
                print(f"seed {seed}: {type(error).__name__}: {error}")
                print(f'  replay: make sim KIND=sites ARGS="--seeds 1 --start {seed} --trace"', flush=True)
        totals += world.counts
    print(f"{options.seeds} schedules, {failures} with a violation")
    print("\n".join(f"{name}: {count}" for name, count in sorted(totals.items())))
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
