"""Every guarantee of the threat model has a label, and every label names tests that exist."""

import re
from pathlib import Path

import pytest

PAGE = Path(__file__).parents[2] / "docs/concepts/threat-model.md"
TESTS_HEADING = "\n## Tests of the guarantees\n"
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
    "warns that it cannot",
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


def is_enabled_test(file, name):
    source = file.read_text() if file.is_file() else ""
    definitions = [block for block in source.split("\n\n\n") if f"def {name}(" in block]
    return bool(definitions) and not re.search(r"mark\.(skip|xfail)\b", definitions[0])


def list_problems(page):
    text, _, table = page.partition(TESTS_HEADING)
    promises = list_unlabeled_promises(text)
    problems = [f"no label: {each}" for each in promises if not any(part in each for part in NOT_GUARANTEES)]
    problems += [f"unused exemption: {part}" for part in NOT_GUARANTEES if not any(part in each for each in promises)]
    labels = set(LABEL.findall(text))
    for label, cell in re.findall(r"^\| (G\d+) \|.+\|(.*)\|$", table, re.MULTILINE):
        if label not in labels:
            problems.append(f"unused or repeated row: {label}")
        tests = re.findall(r"\[`(test_\w+)`\]\((.+?)\)", cell)
        problems += [f"missing test: {name}" for name, file in tests if not is_enabled_test(PAGE.parent / file, name)]
        if tests:
            labels.discard(label)
    return problems + [f"no test: {label}" for label in sorted(labels)]


def test_every_guarantee_names_a_test_that_exists():
    problems = list_problems(PAGE.read_text())
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("## Network\n", "## Network\nA peer cannot lie.\n", "no label: A peer cannot lie."),
        ("## Network\n", "## Network\nA peer cannot lie [G999].\n", "no test: G999"),
        ("decrypt a value [G1]", "decrypt a value", "no label: decrypt a value"),
        ("`test_backend_stores_only_ciphertext`", "`test_backend`", "missing test: test_backend"),
        ("| G2 |", "| G1 |", "unused or repeated row: G1"),
    ],
)
def test_guarantee_without_a_label_or_a_test_is_reported(old, new, problem):
    assert problem in list_problems(PAGE.read_text().replace(old, new))
