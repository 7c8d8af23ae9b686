"""Every released name in `sdk` and in the client still resolves, and the SDK grows only by what plugins need.

Each line of the vector has a module and its definitions: `name`, `Class.member`, or either with `(keyword,...)`.
"""

import ast
import importlib
import inspect
import re
from pathlib import Path

import pytest
from support.suites.sdk_names import SDK_DIRECTORY, list_current_definitions, read_released_definitions

from strongroom_node.sdk import api
from strongroom_node.sdk.deprecation import MOVED_MODULES

pytestmark = pytest.mark.pinned_table

PROJECT = Path(__file__).parents[3]
GUIDE = PROJECT / "docs" / "writing-an-engine.md"
DEFINITIONS_BY_MODULE = read_released_definitions()
ALIASING_FUNCTION = re.compile(r"keep_released_names|add_deprecated_aliases|renamed_\w+")
ALIASES_MAX = 283  # old names, keywords and module paths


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


def find_undescribed_names(current, guide):
    """Return the unreleased names that the guide does not have in its code or in backticks.

    A word such as `read` may mean something else there, so a name that `sdk.api` lacks must come with its module.
    """
    described = set(re.findall(r"\w+", " ".join(re.findall(r"(?s)```.*?```|`[^`]+`", guide))))
    undescribed = []
    for module, definitions in current.items():
        released = {definition.partition("(")[0] for definition in DEFINITIONS_BY_MODULE.get(module, ())}
        new_names = {definition.partition("(")[0] for definition in definitions} - released
        for name in sorted(new_names):
            is_importable = "." in name or name in api.__all__ or module.removeprefix("strongroom_node.") in guide
            if not is_importable or name.rpartition(".")[2] not in described:
                undescribed.append(f"{module}.{name}")
    return undescribed


def test_plugin_guide_describes_every_name_that_the_next_release_would_pin():
    undescribed = find_undescribed_names(list_current_definitions(), GUIDE.read_text())
    assert not undescribed, (
        f"start the name or its module with an underscore, or export it from sdk.api and describe it in {GUIDE.name}"
    )


@pytest.mark.parametrize(
    ("module", "guide", "undescribed"),
    [
        ("tool.py", "A Tool can help.", ["Tool", "Tool.help"]),
        ("tool.py", "Use `Tool` from `sdk.tool`.", ["Tool.help"]),
        ("tool.py", "Use `Tool.help`.", ["Tool"]),
        ("tool.py", "Use `sdk.tool.Tool.help`.", []),
        ("_tool.py", "", []),
    ],
)
def test_new_name_must_be_private_or_described(tmp_path, module, guide, undescribed):
    (tmp_path / module).write_text("class Tool:\n  def help(self, topic): ...\n  def _work(self): ...")
    current = list_current_definitions(tmp_path)
    del current["strongroom_node.sdk.api"]
    assert find_undescribed_names(current, guide) == [f"strongroom_node.sdk.tool.{name}" for name in undescribed]


def test_number_of_aliases_does_not_grow():
    count = len(MOVED_MODULES)
    for path in (*SDK_DIRECTORY.parent.rglob("*.py"), *(PROJECT / "storage").rglob("*.py")):
        if ALIASING_FUNCTION.search(source := path.read_text()):
            for node in ast.walk(ast.parse(source)):
                if isinstance(node, ast.Call) and ALIASING_FUNCTION.fullmatch(getattr(node.func, "id", "")):
                    count += len(node.keywords) + (node.func.id == "renamed_method")
    assert count <= ALIASES_MAX, "every alias stays forever: keep the released name instead"
