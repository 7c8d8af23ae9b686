"""Run real nodes under traffic, overlapping faults and operator actions, and check what the clients saw."""

import argparse
import itertools
import secrets
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Sequence
from pathlib import Path

from drills.robustness.runner import run_schedule
from drills.robustness.schedule import KINDS, SHORT_KINDS, draw_schedule, format_schedule
from drills.robustness.site import PLANTS
from support.harness.faults.tiny_disk import TinyDisk, Unmountable


def run_seed(seed: int, kinds: Sequence[str], plant: str) -> bool:
    """Return whether a seed passes. If not, print how to repeat it, and keep its logs."""
    schedule = draw_schedule(seed, kinds)
    folder = Path(tempfile.mkdtemp(prefix=f"strongroom-robustness-{seed}-"))
    started_at = time.monotonic()

    def log(line: str) -> None:
        line = f"{time.strftime('%T', time.gmtime())} {time.monotonic():.1f} {line}"  # the logs' and history's clocks
        print(line, flush=True)
        with (folder / "steps.log").open("a") as file:
            print(line, file=file)

    log(f"seed {seed} in {folder}")
    try:
        counts = run_schedule(schedule, seed, folder, log, plant)
    except Exception:
        options = f"--seed {seed}" + f" --plant {plant}" * bool(plant) + f" --only {' '.join(kinds)}" * (kinds != KINDS)
        log(f"seed {seed} FAILED\n{traceback.format_exc()}\n{format_schedule(schedule)}")
        log(f'the logs are in {folder}; repeat with: make robustness ARGS="{options}"')
        return False
    log(f"seed {seed} passed in {time.monotonic() - started_at:.0f} s; acknowledged: {dict(counts)}")
    shutil.rmtree(folder)
    return True


def list_possible_kinds(plant: str) -> tuple[str, ...]:
    reasons = {"upgrade": "a plant applies only to this version"} if plant else {}
    with tempfile.TemporaryDirectory() as folder:
        try:
            TinyDisk(Path(folder), 1).close()
        except Unmountable as error:
            reasons["full-disk"] = str(error)
    for kind, reason in reasons.items():
        print(f"LEFT OUT: {kind}: {reason}")
    return tuple(kind for kind in KINDS if kind not in reasons)


def main() -> int:
    parser = argparse.ArgumentParser(prog="robustness", description=__doc__)
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6), help="the first seed (default: random)")
    parser.add_argument("--minutes", type=float, default=0, help="start the following seeds until then")
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument("--short", dest="only", action="store_const", const=SHORT_KINDS, help="run one round")
    selection.add_argument("--only", nargs="+", choices=KINDS, help="draw only these faults and actions")
    plants = sorted(path.name for path in PLANTS.iterdir())
    parser.add_argument("--plant", choices=plants, help="put a bug into the nodes, which must fail the run")
    options = parser.parse_args()
    kinds = options.only or list_possible_kinds(options.plant)
    if not draw_schedule(options.seed, kinds):
        parser.error("--only needs at least one action, such as step-down")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stop the nodes, which have their own sessions
    deadline = time.monotonic() + 60 * options.minutes
    failed_seeds = []
    for seed in itertools.count(options.seed):
        if not run_seed(seed, kinds, options.plant):
            failed_seeds.append(seed)
        if time.monotonic() >= deadline:
            break
    print(f"seeds {options.seed} to {seed}; failed: {failed_seeds or 'none'}")
    return 1 if failed_seeds else 0


if __name__ == "__main__":
    sys.exit(main())
