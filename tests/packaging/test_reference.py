"""The generated reference pages match the declarations."""

import re

import pytest

from docs.generate import REFERENCE, build_pages


@pytest.mark.integration
def test_generated_pages_are_current() -> None:
    outdated = [path.name for path, text in build_pages().items() if path.read_text(encoding="utf-8") != text]
    assert not outdated, "run `make docs`"


def test_cli_reference_lists_every_variable_that_the_cli_reads() -> None:
    package = REFERENCE.parents[1] / "node" / "strongroom_node"
    source = "\n".join(path.read_text() for name in ("cli", "client") for path in (package / name).rglob("*.py"))
    variables = set(re.findall(r'\b(?:variable|is_true)\([\w.]+, "(\w+)"\)', source))
    listed = set(re.findall(r"^\| `VAULT_(\w+)`", (REFERENCE / "cli.md").read_text(), re.MULTILINE))
    assert variables
    assert not variables - listed
