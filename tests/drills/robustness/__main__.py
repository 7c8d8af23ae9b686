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

from drills.robustness import model
from drills.robustness.disk import Ext4Disk
from drills.robustness.runner import run_schedule
from drills.robustness.schedule import DISK_KINDS, KINDS, Round, draw_schedule, format_schedule
from drills.robustness.site import list_plants
from drills.robustness.storages import STORAGES
from support.harness.faults.tiny_disk import Unmountable
from support.pytest_plugins.skips import is_skip_allowed
from support.servers.debian import fetch
from support.servers.hosts.name_server import MISSING_PRIVILEGE, can_run_name_server


def run_seed(seed: int, schedule: Sequence[Round], options: argparse.Namespace) -> bool:
    """Return whether a seed passes. If not, print how to repeat it, and keep its logs."""
    folder = Path(tempfile.mkdtemp(prefix=f"strongroom-robustness-{seed}-"))
    started_at = time.monotonic()

    def log(line: str) -> None:
        line = f"{time.strftime('%T', time.gmtime())} {time.monotonic():.1f} {line}"  # the logs' and history's clocks
        print(line, flush=True)
        with (folder / "steps.log").open("a") as file:
            print(line, file=file)

    log(f"seed {seed} in {folder}")
    try:
        record = run_schedule(schedule, seed, folder, log, options.plant, STORAGES[options.storage])
    except Exception:
        arguments = [f"--storage {options.storage}", f"--seed {seed}", *["--short"] * options.short]
        arguments += [f"--{name} {' '.join(values)}" for name in ("only", "plant") if (values := vars(options)[name])]
        log(f"seed {seed} FAILED\n{traceback.format_exc()}\n{format_schedule(schedule)}")
        log(f'the logs are in {folder}; repeat with: make robustness ARGS="{" ".join(arguments)}"')
        return False
    log(f"acknowledged: {dict(record.count_acknowledged())}")
    log(f"longest wait: {model.check_service(record):.1f} s; peaks in MiB: {model.check_usage(record)}")
    log(f"lists of problems checked during an outage: {model.check_diagnosis(record.samples)}")
    log(f"seed {seed} passed in {time.monotonic() - started_at:.0f} s")
    shutil.rmtree(folder)
    return True


def find_obstacles(kinds: Sequence[str]) -> dict[str, str]:
    """Return the kinds that this user or machine cannot run, with the reasons."""
    obstacles = {}
    if "change-addresses" in kinds and not can_run_name_server():
        obstacles["change-addresses"] = MISSING_PRIVILEGE
    disk_kinds = [kind for kind in kinds if kind in DISK_KINDS]
    with tempfile.TemporaryDirectory() as folder:
        try:
            if disk_kinds:
                Ext4Disk(Path(folder, "disk"), 16).close()
        except Unmountable as error:
            obstacles |= dict.fromkeys(disk_kinds, str(error))
    return obstacles


def create_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="robustness", description=__doc__)
    parser.add_argument("--storage", choices=STORAGES, default="raft", help="the nodes' storage (default: raft)")
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6), help="the first seed (default: random)")
    parser.add_argument("--minutes", type=float, default=0, help="start the following seeds until then")
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument("--short", action="store_true", help="run one round")
    selection.add_argument("--only", nargs="+", choices=KINDS, help="draw only these faults and actions")
    parser.add_argument(
        "--plant", nargs="+", default=(), choices=list_plants(), help="put bugs into the nodes, which must fail the run"
    )
    return parser


def main() -> int:
    parser = create_parser()
    options = parser.parse_args()
    storage = STORAGES[options.storage]
    if unsupported := [kind for kind in options.only or () if kind not in storage.kinds]:
        parser.error(f"--storage {options.storage} does not draw {', '.join(unsupported)}")
    draw = storage.draw_short_schedule if options.short else draw_schedule
    # A plant applies only to this version.
    kinds = options.only or [kind for kind in storage.kinds if kind != "upgrade" or not options.plant]
    drawn_kinds = {step.kind for steps in draw(options.seed, kinds) for step in steps}
    if not drawn_kinds:
        parser.error("--only needs at least one action, such as step-down")
    for kind in sorted(set(options.only or ()) - drawn_kinds):
        print(f"LEFT OUT: {kind}: seed {options.seed} has no round for it; name more actions")
    for program in storage.programs:
        if isinstance(reason := fetch(program), str):
            sys.exit(f"{program} is missing: {reason}")
    obstacles = find_obstacles(sorted(drawn_kinds))
    for kind, reason in obstacles.items():
        print(f"LEFT OUT: {kind}: {reason}")
    kinds = [kind for kind in kinds if kind not in obstacles]
    if not all(map(is_skip_allowed, obstacles.values())):
        sys.exit("CI=true does not allow these to be left out")
    if not any(draw(options.seed, kinds)):
        sys.exit("no action is left")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stop the nodes, which have their own sessions
    deadline = time.monotonic() + 60 * options.minutes
    failed_seeds = []
    for seed in itertools.count(options.seed):
        if not run_seed(seed, draw(seed, kinds), options):
            failed_seeds.append(seed)
        if time.monotonic() >= deadline:
            break
    print(f"seeds {options.seed} to {seed}; failed: {failed_seeds or 'none'}")
    return 1 if failed_seeds else 0


if __name__ == "__main__":
    sys.exit(main())
