"""Choose the test files for a set of changed files."""

from collections.abc import Collection
from pathlib import Path

from support.changes import TESTS, find_importing_tests, find_own_tests, find_package_tests, is_test_file

# These compare the whole tree with a table or a convention, so that almost any change can break them.
PINNED_TABLES = {
    Path("tests/compat/test_struct_fields.py"),
    Path("tests/node/core/test_declarations.py"),
    Path("tests/node/core/test_route_treatment.py"),
    Path("tests/node/core/test_sudo.py"),
    Path("tests/node/sdk/test_released_names.py"),
    Path("tests/node/system/test_access_declarations.py"),
    Path("tests/packaging/test_filters.py"),
    Path("tests/packaging/test_reference.py"),
    Path("tests/packaging/test_tidy.py"),
}


def select_tests(paths: Collection[Path]) -> tuple[set[Path], set[Path]]:
    """Return the nearest test files, which run whole, and the related ones, whose tests may start no process."""
    nearest = {path for path in paths if is_test_file(path) and path.exists()}
    related = PINNED_TABLES | find_importing_tests(paths)
    for path in paths:
        if own_tests := find_own_tests(path):
            nearest |= own_tests
        elif path.name == "conftest.py" and path.parent != TESTS:  # all tests would take a quarter of an hour
            related.update(path.parent.rglob("test_*.py"))
        else:
            related |= find_package_tests(path)
    return nearest, related - nearest
