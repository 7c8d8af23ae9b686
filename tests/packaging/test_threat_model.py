"""Every guarantee of the threat model has a label, and every label is the marker of an enabled test."""

import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.pinned_table

PAGE = Path(__file__).parents[2] / "docs/concepts/threat-model.md"
TESTS = Path(__file__).parents[1]
MARKER = re.compile(r'^@pytest\.mark\.guarantee\(label="(.*)"\)$', re.MULTILINE)
LABEL = re.compile(r"\[(G\d+)\]")
PROMISE = re.compile(
    r"\b(cannot|never|neither|nothing|only|no|prevents|detects|proves|rejects|rejected)\b", re.IGNORECASE
)

NOT_GUARANTEES = (
    "`-dev` mode, which has",
    "Put nothing secret",
    "only a comparison with an external copy",
    "A missing end",
    "repeats only the archived",
    "A rehearsal is",
    "use `tls_disable` only",
    "no forward secrecy",
    "need no `sudo`",
    "only as you would grant",
    "generate one only when",
    "no limits until",
    "only a root token is exempt",
    "An ACME client needs no",
    "only a rate-limit quota bounds",
    "Revocation ends neither",
    "cannot be complete",
    "only as far as its policies",
    "only the last step of unsealing",
    "no token at all",
    "only when the threshold is reached",
    "avoid interference only",
    "only the address in them",
    "nothing; a re-enabled",
    "never recorded",
    "proves nothing about",
    "no debugging privileges",
    "covers only the file",
    "CPython does not guarantee",
    "The wheel contains only",
    "It pins only",
    "`--no-deps`",
)
"""Parts of the sentences that match `PROMISE`, but state a limitation or give advice."""


def list_unlabeled_promises(text):
    """Return the sentences that read like a promise, and the cells of the column "cannot", that have no label."""
    overview = text.partition("## Overview")[2].partition("\n## ")[0]
    cells = [row.split("|")[3] for row in overview.strip().splitlines()[2:]]
    sentences = re.split(r"(?<=\.)\**\s+|\n|\|", text.replace(overview, "\n"))
    return [each.strip() for each in (*cells, *filter(PROMISE.search, sentences)) if not LABEL.search(each)]


@pytest.fixture(scope="module")
def marked_tests():
    """Return the source of each definition that has the marker, with its decorators."""
    sources = (file.read_text() for file in TESTS.rglob("test_*.py"))
    blocks = (block for source in sources if "mark.guarantee" in source for block in source.split("\n\n\n"))
    return list(filter(MARKER.search, blocks))


def is_enabled_test(source):
    return "def test_" in source and not re.search(r"mark\.(skip|xfail)\b", source)


def list_problems(text, tests):
    promises = list_unlabeled_promises(text)
    problems = [f"no label: {each}" for each in promises if not any(part in each for part in NOT_GUARANTEES)]
    problems += [f"unused exemption: {part}" for part in NOT_GUARANTEES if not any(part in each for each in promises)]
    labels = set(LABEL.findall(text))
    markers = [(label, test) for test in tests for label in MARKER.findall(test)]
    problems += [f"unknown label: {label}" for label, _ in markers if label not in labels]
    problems += [f"disabled test: {label}" for label, test in markers if not is_enabled_test(test)]
    return problems + [f"no test: {label}" for label in sorted(labels - {label for label, _ in markers})]


def test_every_guarantee_has_an_enabled_test(marked_tests):
    problems = list_problems(PAGE.read_text(), marked_tests)
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("## Network\n", "## Network\nA peer cannot lie.\n", "no label: A peer cannot lie."),
        ("## Network\n", "## Network\nA peer cannot lie [G999].\n", "no test: G999"),
        ("decrypt a value [G1]", "decrypt a value", "no label: decrypt a value"),
        ("[G2]", "[G1]", "unknown label: G2"),
    ],
)
def test_guarantee_without_a_label_or_a_test_is_reported(marked_tests, old, new, problem):
    assert problem in list_problems(PAGE.read_text().replace(old, new), marked_tests)


@pytest.mark.parametrize(
    "definition", ["@pytest.mark.skip\ndef test_a():", "@pytest.mark.xfail\ndef test_a():", "def a():"]
)
def test_marker_on_a_disabled_test_is_reported(marked_tests, definition):
    disabled_test = f'@pytest.mark.guarantee(label="G1")\n{definition}'
    assert "disabled test: G1" in list_problems(PAGE.read_text(), [*marked_tests, disabled_test])
