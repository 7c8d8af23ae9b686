"""Check the files that changed since a commit, and run the tests that are closest to them (`make changed`)."""

import argparse
import subprocess
import sys
from pathlib import Path

import pytest
from changed.selection import select_tests
from support.changes import find_changes

BIN = Path(sys.executable).parent
SERIAL_FILES_MAX = 12  # each worker of pytest-xdist imports everything again, which takes seconds
RELATED_CPU_SECONDS = 25  # for the integration tests of each of two workers


def run_tests(files: list[Path], *options: str) -> bool:
    if not files:
        return True
    # The smallest chunks keep the order of the tests, in which they spend a budget.
    workers = ["-n", "2", "--maxschedchunk", "1"] if len(files) > SERIAL_FILES_MAX else []
    command = [BIN / "pytest", *workers, "-m", "not slow", *options, *files]
    return subprocess.call(command) in {pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED}


def run_ruff(paths: list[Path]) -> bool:
    modules = [path for path in paths if path.suffix == ".py" and path.exists()]
    commands = (["format", "--check"], ["check"]) if modules else ()
    return not sum(subprocess.call([BIN / "ruff", *command, "--quiet", *modules]) for command in commands)


def main() -> None:
    parser = argparse.ArgumentParser(prog="make changed", description=__doc__)
    parser.add_argument("--base", required=True)
    parser.add_argument("pytest_arguments", nargs="*")
    options = parser.parse_args()
    changes = find_changes(options.base)
    paths = list(changes)
    if not paths:
        print(f"Nothing has changed since {options.base}. BASE=HEAD~1 checks the last commit.")
        return
    nearest, related = select_tests(changes)
    print(f"{len(paths)} changed files, {len(nearest)} nearest and {len(related)} related test files", flush=True)
    with subprocess.Popen([BIN / "mypy"], stdout=subprocess.PIPE, text=True) as mypy:
        results = {"ruff": run_ruff(paths), "nearest tests": run_tests(nearest, *options.pytest_arguments)}
        if results["nearest tests"]:
            budget = f"--cpu-budget={RELATED_CPU_SECONDS}"
            results["related tests"] = run_tests(related, budget, *options.pytest_arguments)
        print(mypy.communicate()[0], end="")
    results["mypy"] = mypy.returncode == 0
    if failed := [name for name, has_passed in results.items() if not has_passed]:
        sys.exit(f"FAILED: {', '.join(failed)}")


if __name__ == "__main__":
    main()
