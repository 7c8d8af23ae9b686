"""No example of the manual escapes the tests by accident."""

import re
from collections import Counter

import pytest
from support.harness.manual import PROJECT, list_pages, read_blocks
from support.pytest_plugins.example_inventory import (
    EXAMPLE_LANGUAGES,
    RUN,
    RUN_OTHERWISE,
    list_assigned_examples,
    list_keys,
)

pytestmark = pytest.mark.pinned_table

OTHER_LANGUAGES = {"conf", "haproxy", "hcl", "json", "ldif", "nginx", "sql", "text", "toml", "yaml"}
"""Configuration files, statements for other programs, and output."""


def test_every_example_is_fenced_and_names_its_language():
    unlabeled = [
        str(block)
        for page in list_pages()
        for block in read_blocks(page)
        if block.language not in EXAMPLE_LANGUAGES | OTHER_LANGUAGES
        and not (block.language == "" and page.parent.name == "design")  # a diagram
    ]
    assert not unlabeled, "Fence these blocks and name a known language, or no test can run them"


def test_no_command_is_labeled_as_text():
    blocks = [block for page in list_pages() for block in read_blocks(page) if block.language in {"", "text"}]
    assert not [str(block) for block in blocks if re.match(r"\$ |strongroom ", block.text)]


def test_every_example_has_one_test_or_a_reason():
    counts = Counter(list_assigned_examples(list_keys()))
    examples = [block for page in list_pages() for block in read_blocks(page) if block.language in EXAMPLE_LANGUAGES]
    key_counts = {str(block): counts[block] for block in examples if counts[block] != 1}
    assert not key_counts, "Give each of these examples one key in tests/support/pytest_plugins/example_inventory.py"


def test_every_key_selects_an_example():
    assert [key for key in list_keys() if not list_assigned_examples([key])] == []


def test_every_listed_test_exists():
    for test in RUN:
        file, *_, name = test.split("::")
        assert f"def {name}(" in (PROJECT / "tests" / file).read_text(), test
    for file in RUN_OTHERWISE:
        assert (PROJECT / "tests" / file).exists(), file
