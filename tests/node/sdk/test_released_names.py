"""Every public name in `sdk` and in the client of release 0.4.0 still resolves, directly or through an alias.

Each line of the vector has a module and its definitions: `name`, `Class.member`, or either with `(keyword,...)`.
"""

import importlib
import inspect
from pathlib import Path

import pytest

LINES = (Path(__file__).parents[2] / "vectors" / "released_names.txt").read_text().splitlines()
DEFINITIONS_BY_MODULE = {module: definitions for module, *definitions in map(str.split, LINES)}


def is_available(module, definition):
    dotted_name, _, keywords = definition.removesuffix(")").partition("(")
    class_name, _, name = dotted_name.rpartition(".")
    owner = getattr(module, class_name, None) if class_name else module
    if not hasattr(owner, name):  # a field without a default value is only an annotation
        return any(name in inspect.get_annotations(base) for base in getattr(owner, "__mro__", ()))
    return not keywords or set(keywords.split(",")) <= inspect.signature(getattr(owner, name)).parameters.keys()


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_released_names_and_keywords_are_still_available():
    missing = [
        f"{module_name}.{definition}"
        for module_name, definitions in DEFINITIONS_BY_MODULE.items()
        for definition in definitions
        if not is_available(importlib.import_module(module_name), definition)
    ]
    assert not missing
