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


def run_tests(files: set[Path], *options: str) -> bool:
    if not files:
        return True
    workers = ["-n", "2", "--dist", "worksteal"] if len(files) > SERIAL_FILES_MAX else []
    command = [BIN / "pytest", *workers, "-m", "not slow", *options, *sorted(files)]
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
    paths = list(find_changes(options.base))
    if not paths:
        print(f"Nothing has changed since {options.base}. BASE=HEAD~1 checks the last commit.")
        return
    nearest, related = select_tests(paths)
    print(f"{len(paths)} changed files, {len(nearest)} nearest and {len(related)} related test files", flush=True)
    with subprocess.Popen([BIN / "mypy"], stdout=subprocess.PIPE, text=True) as mypy:
        results = {"ruff": run_ruff(paths), "nearest tests": run_tests(nearest, *options.pytest_arguments)}
        if results["nearest tests"]:
            results["related tests"] = run_tests(related, "--in-process", *options.pytest_arguments)
        print(mypy.communicate()[0], end="")
    results["mypy"] = mypy.returncode == 0
    if failed := [name for name, has_passed in results.items() if not has_passed]:
        sys.exit(f"FAILED: {', '.join(failed)}")


if __name__ == "__main__":
    main()
