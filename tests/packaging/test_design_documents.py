"""Decision records describe today's product, and the manual does not depend on the design pages."""

import re
from pathlib import Path

import pytest

PROJECT = Path(__file__).resolve().parents[2]
ADR_DIRECTORY = PROJECT / "docs" / "adr"
RECORDS = sorted(ADR_DIRECTORY.glob("[0-9]*.md"))
SOURCE_DIRECTORIES = ("benchmarks", "client", "cluster", "demo", "deploy", "docs", "node", "storage", "tests")
REFERENCE = re.compile(r"ADRs?\s+\d{4}(?:(?:,|\s+and)\s+\d{4})*|adr/\d{4}")
CHANGE_NOTE = re.compile(
    r"^> |\bsupersede|\bpartly out of date"
    r"|\b(?:amends|changes|extends|replaces|(?:amended|changed|extended|replaced) by) (?:[\w ]+ (?:of|in) )?"
    r"(?:\[|\[?ADR )\d{4}",
    re.IGNORECASE | re.MULTILINE,
)


def test_index_lists_each_record_once_under_its_title() -> None:
    rows = re.findall(r"^\| \[(\d+)\]\((.+?)\) \| (.+) \|$", (ADR_DIRECTORY / "README.md").read_text(), re.MULTILINE)
    listed = sorted((name, f"# {number}: {title}") for number, name, title in rows)
    assert listed == [(path.name, path.read_text().splitlines()[0]) for path in RECORDS]
    assert sorted({number for number, _, _ in rows}) == [path.name[:4] for path in RECORDS]


def test_no_record_has_a_note_that_it_changes_another() -> None:
    notes = {path.name: match[0] for path in RECORDS if (match := CHANGE_NOTE.search(path.read_text()))}
    assert not notes, "rewrite the earlier record, or merge the two"


@pytest.mark.integration
def test_every_cited_record_exists() -> None:
    numbers = {path.name[:4] for path in RECORDS}
    paths = [*PROJECT.glob("*.md"), PROJECT / ".ci" / "run", PROJECT / "Makefile"]
    for directory in SOURCE_DIRECTORIES:
        paths += (path for path in (PROJECT / directory).rglob("*") if path.suffix in {".js", ".md", ".py"})
    dangling = [
        f"{path.relative_to(PROJECT)}: {reference}"
        for path in paths
        for reference in REFERENCE.findall(path.read_text())
        if not numbers.issuperset(re.findall(r"\d{4}", reference))
    ]
    assert not dangling


def test_manual_does_not_link_to_design_pages() -> None:
    pages = [page for name in ("docs", "deploy") for page in (PROJECT / name).rglob("*.md")]
    violations = [page for page in pages if page.parent != ADR_DIRECTORY and "DESIGN.md" in page.read_text()]
    assert not violations, "an installation has no design pages: put behavior and limits into the manual"
