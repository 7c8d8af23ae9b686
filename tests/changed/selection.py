"""Choose the test files for a set of changed files."""

import itertools
import math
import re
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from support.changes import (
    TESTS,
    Change,
    find_importing_tests,
    find_own_tests,
    find_package_tests,
    find_same_name_tests,
    is_test_file,
)

PINNED_TABLE_MARK = re.compile(r"^(?:@|pytestmark = (?:\[[^]]*)?)pytest\.mark\.pinned_table\b", re.MULTILINE)
SLOW_FILE_MARK = re.compile(r"^pytestmark = (?:\[[^]]*)?pytest\.mark\.(?:slow|interop)\b", re.MULTILINE)
DEFINITION = re.compile(r" {0,4}(?:async def|def|class) ")
WORD = re.compile(r"[A-Za-z_]\w{2,}")
SIMILAR_FILES_MAX = 20  # see docs/design/structure.md#selecting-tests


def find_pinned_tables() -> set[Path]:
    """Return the test files with the marker `pinned_table`. Collecting all tests instead would take a minute."""
    return {path for path in TESTS.rglob("test_*.py") if PINNED_TABLE_MARK.search(path.read_text())}


def list_changed_words(path: Path, change: Change) -> set[str]:
    """Return the words of a module's removed lines, and of each definition that has a changed line."""
    lines = path.read_text().splitlines() if path.exists() else []
    starts = [number for number, line in enumerate(lines) if DEFINITION.match(line)]
    words = set(WORD.findall(change.removed_text))
    for start, end in itertools.pairwise([0, *starts, len(lines)]):
        if not change.lines.isdisjoint(range(start + 1, end + 1)):
            words.update(WORD.findall("\n".join(lines[start:end])))
    return words


def score_similarity(words: set[str]) -> Counter[Path]:
    """Score the fast test files that share a word. A word weighs the square of its inverse document frequency."""
    texts = {path: path.read_text() for path in sorted(TESTS.rglob("test_*.py"))}
    shared = {path: words & set(WORD.findall(text)) for path, text in texts.items() if not SLOW_FILE_MARK.search(text)}
    file_counts = Counter(itertools.chain.from_iterable(shared.values()))
    weights = {word: math.log(len(shared) / count) ** 2 for word, count in file_counts.items()}
    return +Counter({path: math.fsum(map(weights.get, common)) for path, common in shared.items()})


def select_tests(changes: Mapping[Path, Change]) -> tuple[list[Path], list[Path]]:
    """Return the nearest test files, which run whole, and the related ones, with the most similar first."""
    nearest = find_pinned_tables() | {path for path in changes if is_test_file(path) and path.exists()}
    related = find_importing_tests(changes)
    words = set()
    for path, change in changes.items():
        if path.suffix == ".py" and not is_test_file(path):
            words |= list_changed_words(path, change)
        related |= find_same_name_tests(path)
        if own_tests := find_own_tests(path):
            nearest |= own_tests
        elif path.name == "conftest.py" and path.parent != TESTS:  # all tests would take a quarter of an hour
            related.update(path.parent.rglob("test_*.py"))
        else:
            related |= find_package_tests(path)
    scores = score_similarity(words)
    related.update([path for path, _ in scores.most_common() if path not in nearest][:SIMILAR_FILES_MAX])
    return sorted(nearest), sorted(related - nearest, key=lambda path: (-scores[path], path))
