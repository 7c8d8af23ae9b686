"""Disable one guard at a time, and report those that no in-process test needs (`make guards`)."""

import argparse
import os
import tempfile
from collections import Counter
from pathlib import Path

import pytest
from guards.switch import Switch
from guards.trials import Trials
from support import changes
from support.servers.network_namespace import enter_loopback_only

TEXT_LENGTH_MAX = 140


def find_area_modules(area: str) -> set[Path]:
    """Return the modules of a file or directory, given from the root or from a package: `core/approvals`."""
    for path in (Path(area), *(package / area for package in changes.PACKAGES.values())):
        modules = {module for module in (path, *path.rglob("*.py")) if module.is_file() and changes.find_layer(module)}
        if modules:
            return modules
    raise SystemExit(f"AREA={area} is neither a package nor a module")


def choose_lines(changed: dict[Path, changes.Change]) -> dict[Path, set[int] | None]:
    """Return the changed lines of each module, or None for all lines of a module that has lost a test."""
    lines = {
        path: change.lines
        for path, change in changed.items()
        if changes.find_layer(path) and path.suffix == ".py" and path.exists()
    }
    for path, change in changed.items():
        if change.removes_test and changes.is_test_file(path):
            lines |= dict.fromkeys(changes.find_tested_modules(path))
    return lines


def group_tests(modules: set[Path], candidates: set[Path], *, is_exact: bool) -> list[set[Path]]:
    """Group test files by their distance from the modules. With `is_exact`, return no other files than `candidates`."""
    own = {test for module in modules for test in changes.find_own_tests(module)}
    nearby = {test for module in modules for test in changes.find_package_tests(module)}
    groups = [own, nearby & candidates, nearby, changes.find_importing_tests(modules), candidates]
    groups = [group.difference(*groups[:position]) for position, group in enumerate(groups)]
    return [group & candidates if is_exact else group for group in groups]


def list_test_files(names: list[str]) -> set[Path]:
    paths = [Path(os.path.relpath(name)) for name in names]
    if missing := [str(path) for path in paths if not path.exists()]:
        raise SystemExit(f"TESTS names what does not exist: {' '.join(missing)}")
    return {file for path in paths for file in (path.rglob("test_*.py") if path.is_dir() else [path])}


def run_trials(switch: Switch, groups: list[set[Path]], pytest_arguments: list[str]) -> Trials:
    with tempfile.TemporaryDirectory(prefix="guards-") as directory:
        trials = Trials(switch, groups, Path(directory).resolve())
        if files := sorted(map(str, set().union(*groups))):
            tempfile.tempdir = directory
            switch.install()
            options = ["-qq", "--tb=line", "-p", "no:randomly", "-m", "not slow", "-o", f"cache_dir={directory}/cache"]
            status = pytest.main([*options, *pytest_arguments, *files], plugins=[trials])
            if status not in {pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED}:
                raise SystemExit(status)
    return trials


def describe_verdict(trials: Trials, index: int) -> str:
    if index in trials.timeouts:
        return f"undecided, because {trials.timeouts[index]} times out"
    if trials.triggering[index]:
        return f"survives {trials.survived[index]} of {trials.triggering[index]} test(s)"
    return "never rejects"


def print_report(switch: Switch, trials: Trials) -> None:
    survivors = sorted(set(range(len(switch.guards))) - trials.noticed)
    for index in survivors:
        guard = switch.guards[index]
        print(f"{guard.path}:{guard.line}: {describe_verdict(trials, index)}: {guard.text[:TEXT_LENGTH_MAX]}")
    for test, outcome in trials.outcomes.items():
        if outcome == "failed":
            print(f"ignored, because it fails with all guards: {test}")
    outcomes = Counter(trials.outcomes.values())
    tried = sum(1 for index in survivors if trials.triggering[index])
    undecided = len(trials.timeouts.keys() - trials.noticed)
    print(
        f"{len(switch.guards)} guards: {len(trials.noticed)} tested, {tried - undecided} survive when disabled, "
        f"{undecided} undecided, {len(survivors) - tried} never reject. "
        f"Ran {outcomes['passed']} tests; skipped {outcomes['skipped']}, such as those that start a process."
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="make guards", description=__doc__)
    parser.add_argument("--base", help="try the lines changed since this commit (default without --area: main)")
    parser.add_argument("--area", nargs="*", default=[], help="try only these packages or modules")
    parser.add_argument("--tests", nargs="*", default=[], help="run only these test files or directories")
    parser.add_argument("pytest_arguments", nargs="*")
    options = parser.parse_args()
    area = {module for name in options.area for module in find_area_modules(name)}
    changed = changes.find_changes(options.base or "main") if options.base or not area else None
    lines = dict.fromkeys(area) if changed is None else choose_lines(changed)
    switch = Switch({module: chosen for module, chosen in lines.items() if module in area or not area})
    modules = {guard.path for guard in switch.guards}
    changed_tests = {path for path in changed or () if changes.is_test_file(path) and path.exists()}
    groups = group_tests(modules, list_test_files(options.tests) or changed_tests, is_exact=bool(options.tests))
    print_report(switch, run_trials(switch, groups if modules else [], options.pytest_arguments))


if __name__ == "__main__":
    enter_loopback_only("guards")
    main()
