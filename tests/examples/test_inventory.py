"""No example of the manual escapes the tests by accident."""

import re

import pytest
from support.harness.manual import list_pages, read_blocks

pytestmark = pytest.mark.pinned_table

OTHER_LANGUAGES = {"conf", "haproxy", "hcl", "json", "ldif", "nginx", "text", "toml", "yaml"}
"""Configuration files and output. A block in any of `COMMAND_LANGUAGES` is an example that a test must run."""
COMMAND_LANGUAGES = {"console", "python", "sh"}


def test_every_example_is_fenced_and_names_its_language():
    unlabeled = [
        f"{page}:{block.line}"
        for page in list_pages()
        for block in read_blocks(page)
        if block.language not in COMMAND_LANGUAGES | OTHER_LANGUAGES
        and not (block.language == "" and page.parent.name == "design")  # a diagram
    ]
    assert not unlabeled, "Fence these blocks and name a known language, or no test can run them"


def test_no_command_is_labeled_as_text():
    blocks = [block for page in list_pages() for block in read_blocks(page) if block.language in {"", "text"}]
    assert not [f"{block.page}:{block.line}" for block in blocks if re.match(r"\$ |strongroom ", block.text)]
