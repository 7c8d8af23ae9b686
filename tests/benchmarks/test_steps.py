"""The profile's table of request steps refers to existing functions. A stale entry would misattribute time silently."""

from pathlib import Path

import pytest

import strongroom_node
from benchmarks.macro import steps


@pytest.mark.parametrize(("file", "function"), steps.FUNCTIONS)
def test_profiled_function_exists(file, function):
    modules = Path(strongroom_node.__file__).parent.rglob(file)
    assert any(f"def {function}(" in module.read_text() for module in modules)
