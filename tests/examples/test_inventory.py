"""Every example of the manual is a fenced block that names its language."""

import pytest
from markdown_it import MarkdownIt
from support.harness.manual import PROJECT

pytestmark = pytest.mark.pinned_table

PAGES = [PROJECT / "README.md", *sorted((PROJECT / "docs").rglob("*.md"))]


def test_no_example_is_indented_instead_of_fenced():
    parser = MarkdownIt("commonmark").disable("inline")
    indented = [
        f"{page.relative_to(PROJECT)}:{token.map[0] + 1}"
        for page in PAGES
        for token in parser.parse(page.read_text())
        if token.type == "code_block"
    ]
    assert not indented, "Fence these examples and name their language, or no test can run them"
