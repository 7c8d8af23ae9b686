"""The `-k` filters of the make targets and of CI select existing tests. A rename can empty a long target."""

import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.pinned_table

PROJECT = Path(__file__).resolve().parents[2]
FILTER = re.compile(r"""-k ("[^"]+"|'[^']+'|\w+)""")


def test_every_name_in_a_filter_is_part_of_a_test_name():
    scripts = "".join((PROJECT / name).read_text() for name in ("Makefile", "tests/full.mk", ".ci/stages.sh"))
    # Words without an underscore are operators, or the IDs of parameters.
    fragments = set(re.findall(r"\w+_\w+", " ".join(FILTER.findall(scripts))))
    sources = "".join(module.read_text() for module in (PROJECT / "tests").rglob("*.py"))
    test_names = " ".join(re.findall(r"def (test_\w+)", sources))
    assert fragments
    assert not {fragment for fragment in fragments if fragment not in test_names}
