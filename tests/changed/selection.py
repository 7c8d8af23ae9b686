"""Choose the test files for a set of changed files."""

import re
from collections.abc import Collection
from pathlib import Path

from support.changes import (
    TESTS,
    find_importing_tests,
    find_own_tests,
    find_package_tests,
    find_same_name_tests,
    is_test_file,
)

PINNED_TABLE_MARK = re.compile(r"^(?:@|pytestmark = (?:\[[^]]*)?)pytest\.mark\.pinned_table\b", re.MULTILINE)


def find_pinned_tables() -> set[Path]:
    """Return the test files with the marker `pinned_table`. Collecting all tests instead would take a minute."""
    return {path for path in TESTS.rglob("test_*.py") if PINNED_TABLE_MARK.search(path.read_text())}


def select_tests(paths: Collection[Path]) -> tuple[set[Path], set[Path]]:
    """Return the nearest test files, which run whole, and the related ones, which may start only the dev server."""
    nearest = {path for path in paths if is_test_file(path) and path.exists()}
    related = find_pinned_tables() | find_importing_tests(paths)
    for path in paths:
        related |= find_same_name_tests(path)
        if own_tests := find_own_tests(path):
            nearest |= own_tests
        elif path.name == "conftest.py" and path.parent != TESTS:  # all tests would take a quarter of an hour
            related.update(path.parent.rglob("test_*.py"))
        else:
            related |= find_package_tests(path)
    return nearest, related - nearest
