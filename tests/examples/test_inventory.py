"""Every example of the manual is a fenced block that names its language."""

import pytest
from support.harness.manual import PROJECT, read_blocks

pytestmark = pytest.mark.pinned_table

PAGES = [PROJECT / "README.md", *sorted((PROJECT / "docs").rglob("*.md"))]


def test_no_example_is_indented_instead_of_fenced():
    indented = [f"{page}:{block.line}" for page in PAGES for block in read_blocks(page) if block.language is None]
    assert not indented, "Fence these examples and name their language, or no test can run them"
