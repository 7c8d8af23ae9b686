"""Find the lines that changed since a commit, and the test files that belong to a module.

Paths are relative to the working directory, which is the project's root.
"""

import re
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path

TESTS = Path("tests")
PACKAGES = {layer: Path(layer, f"strongroom_{layer}") for layer in ("node", "cluster", "storage", "client")}
IMPORT = re.compile(r"^ *(?:from ([\w.]+) import (\([^)]*\)|.*)|import ([\w.]+))", re.MULTILINE)
HUNK = re.compile(r"^@@ \S+ \+(\d+)(?:,(\d+))? @@", re.MULTILINE)
REMOVED_LINE = re.compile(r"^-(?!-- )(.*)", re.MULTILINE)
REMOVED_TEST = re.compile(r"^-\s*(?:async )?def test_", re.MULTILINE)


@dataclass(frozen=True)
class Change:
    """The change of one file. A deletion counts as a change of the lines around it."""

    lines: set[int] = field(default_factory=set)
    removes_test: bool = False
    removed_text: str = ""


def run_git(*arguments: str) -> str:
    result = subprocess.run(["git", *arguments], capture_output=True, text=True, errors="replace", check=False)
    if result.returncode:
        raise SystemExit(f"git {arguments[0]} failed: {result.stderr.strip()}")
    return result.stdout


def find_changes(base: str) -> dict[Path, Change]:
    """Compare the work tree, including untracked files, with the commit at which it branched from `base`."""
    commit = run_git("merge-base", base, "HEAD").strip()
    diff = run_git("diff", "--unified=0", "--no-renames", "--no-prefix", "--no-color", "--no-ext-diff", commit)
    changes = {}
    for section in re.split(r"^diff --git ", diff, flags=re.MULTILINE)[1:]:
        names = section.partition("\n")[0]  # the path twice
        lines = set()
        for start, count in HUNK.findall(section):
            lines.update(range(int(start), int(start) + (int(count or 1) or 2)))
        removed_text = "\n".join(REMOVED_LINE.findall(section))
        changes[Path(names[: len(names) // 2])] = Change(lines, bool(REMOVED_TEST.search(section)), removed_text)
    for path in map(Path, run_git("ls-files", "-z", "--others", "--exclude-standard").split("\0")):
        if path.is_file():
            changes[path] = Change(set(range(1, path.read_bytes().count(b"\n") + 2)))
    return changes


def is_test_file(path: Path) -> bool:
    return path.is_relative_to(TESTS) and path.match("test_*.py")


def find_layer(path: Path) -> str | None:
    return next((layer for layer, package in PACKAGES.items() if path.is_relative_to(package)), None)


def find_tested_modules(test_file: Path) -> set[Path]:
    """Return the module that a test file mirrors and its siblings without own tests, or else the whole package."""
    _, layer, *parts = test_file.parts
    if layer not in PACKAGES:
        return set()
    mirror = PACKAGES[layer].joinpath(*parts).with_name(test_file.name.removeprefix("test_"))
    if mirror.exists():
        return {mirror, *(sibling for sibling in mirror.parent.glob("*.py") if not find_own_tests(sibling))}
    return set(mirror.with_suffix("").rglob("*.py")) or set(mirror.parent.glob("*.py"))


def _walk_mirrors(path: Path) -> Iterator[Path]:
    """Yield where the tests of a file would be, without `test_` and `.py`, and then those of each package above it."""
    if layer := find_layer(path):
        inside = path.with_suffix("").relative_to(PACKAGES[layer])
        yield from (TESTS / layer / part for part in (inside, *inside.parents))


def _list_named_tests(mirror: Path) -> set[Path]:
    return {*mirror.parent.glob(f"test_{mirror.name}.py"), *mirror.parent.glob(f"test_{mirror.name}_*.py")}


def find_own_tests(path: Path) -> set[Path]:
    """Return the test files that are named after a module."""
    return next((_list_named_tests(mirror) for mirror in _walk_mirrors(path)), set())


def find_same_name_tests(path: Path) -> set[Path]:
    """Return the test files with a module's name anywhere in its layer, such as those of the route that uses it."""
    layer = find_layer(path)
    return set((TESTS / layer).rglob(f"test_{path.name}")) if layer else set()


def find_package_tests(path: Path) -> set[Path]:
    """Return the test files of the nearest package around a file that has any."""
    for mirror in list(_walk_mirrors(path))[1:]:
        if tests := _list_named_tests(mirror) | set(mirror.glob("test_*.py")):
            return tests
    return set()


def _get_module_name(path: Path) -> str:
    root = Path(path.parts[0]) if find_layer(path) or path.is_relative_to(TESTS) else Path()
    return ".".join(path.relative_to(root).with_suffix("").parts).removesuffix(".__init__")


def find_importing_tests(modules: Collection[Path]) -> set[Path]:
    """Return the test files that import one of the modules directly."""
    importers = defaultdict(set)
    for test_file in TESTS.rglob("test_*.py"):
        for package, names, module in IMPORT.findall(test_file.read_text()):
            for name in (package or module, *(f"{package}.{name}" for name in re.findall(r"\w+", names))):
                importers[name].add(test_file)
    return {test_file for path in modules if path.suffix == ".py" for test_file in importers[_get_module_name(path)]}
