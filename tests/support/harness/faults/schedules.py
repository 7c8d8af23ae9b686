"""The command line of a simulation that runs on the clock of `sim/determinism.py`."""

import argparse
import logging
import os
import pkgutil
import subprocess
import sys
import tempfile
import traceback
from collections import Counter
from pathlib import Path

import structlog
from sim import determinism


def parse_arguments(kind, description):
    parser = argparse.ArgumentParser(prog=f"sim.{kind}", description=description)
    parser.add_argument("--seeds", type=int, default=200, help="the number of schedules")
    parser.add_argument("--start", type=int, default=0, help="the first seed")
    parser.add_argument("--trace", action="store_true", help="print the faults and the nodes' logs")
    return parser.parse_args()


def run_schedules(kind, description, world_name):
    """Run one world for each seed. It is named as `module:class`, because its imports bind the clock."""
    if os.environ.get("PYTHONHASHSEED") != "0":  # the order of sets must be the same in every process
        command = [sys.executable, "-m", f"sim.{kind}", *sys.argv[1:]]
        os.execve(sys.executable, command, {**os.environ, "PYTHONHASHSEED": "0"})
    options = parse_arguments(kind, description)
    determinism.install()
    create_world = pkgutil.resolve_name(world_name)
    level = logging.INFO if options.trace else logging.CRITICAL
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(level))
    logging.getLogger("pysyncobj").setLevel(logging.CRITICAL)
    totals, failures = Counter(), 0
    for seed in range(options.start, options.start + options.seeds):
        with tempfile.TemporaryDirectory(prefix=f"sim-{kind}-") as folder:
            world = create_world(seed, Path(folder), is_traced=options.trace)
            try:
                determinism.run(world.run(), seed)
            except Exception as error:
                failures += 1
                if options.trace:
                    traceback.print_exc()
                print(f"seed {seed}: {type(error).__name__}: {error}")
                print(f'  replay: make sim KIND={kind} ARGS="--seeds 1 --start {seed} --trace"', flush=True)
        totals += world.counts
    print(f"{options.seeds} schedules, {failures} with a violation")
    print("\n".join(f"{name}: {count}" for name, count in sorted(totals.items())))
    return 1 if failures else 0


def simulate(kind, start, seeds):
    """Run schedules in another process, and return their output. None may have a violation."""
    command = [sys.executable, "-m", f"sim.{kind}", f"--start={start}", f"--seeds={seeds}"]
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[3]), "PYTHONHASHSEED": "0"}
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def parse_counts(output):
    return {name: int(count) for name, count in (line.split(": ") for line in output.splitlines()[1:])}
