"""The design pages are listed, and the code's references to them resolve."""

import re
from pathlib import Path

import pytest
from support.harness.manual import list_anchors

PROJECT = Path(__file__).resolve().parents[2]
PAGES = {path.name: path for path in (PROJECT / "docs/design").glob("*.md")}
SOURCE_DIRECTORIES = (".ci", "benchmarks", "client", "cluster", "demo", "node", "packager", "storage", "tests")
REFERENCE = re.compile(r"docs/design/([\w-]+\.md(?:#[\w-]+)?)")


def test_architecture_lists_each_design_page():
    index = (PROJECT / "ARCHITECTURE.md").read_text().partition("## Design pages")[2]
    assert sorted(REFERENCE.findall(index)) == sorted(PAGES)


@pytest.mark.integration
def test_every_section_that_the_code_cites_exists():
    targets = set(PAGES) | {f"{name}#{anchor}" for name, page in PAGES.items() for anchor in list_anchors(page)}
    references = {
        reference: path
        for directory in SOURCE_DIRECTORIES
        for path in (PROJECT / directory).rglob("*")
        if path.suffix in {".js", ".py", ".sh"}
        for reference in REFERENCE.findall(path.read_text())
    }
    assert references
    assert {reference: path for reference, path in references.items() if reference not in targets} == {}
