"""A pytest plugin that divides the tests between `make test` (`--part main`) and `make integration` (`--part rest`).

One predicate selects the first part and its negation the second, so every test is in exactly one of them.
"""

import functools
import re
from pathlib import Path

import pytest

UNCOVERED_DIRECTORIES = pytest.StashKey[set[Path]]()
"""The directories that have collected tests, but none in the main part."""

_MODULE_MARKS = re.compile(r"^pytestmark = (?:\[[^]]*|.*)", re.MULTILINE)


@functools.cache
def may_have_main_tests(path: Path) -> bool:
    """Judge a test module by its text, so that `make test` does not import the modules that it has no use for."""
    text = path.read_text(encoding="utf-8")
    marks = re.findall(r"pytest\.mark\.(\w+)", "".join(_MODULE_MARKS.findall(text)))
    return "mark.smoke" in text or {"integration", "slow", "interop"}.isdisjoint(marks)


def is_main(item: pytest.Item) -> bool:
    marks = {mark.name for mark in item.iter_markers()}
    return may_have_main_tests(item.path) and ("smoke" in marks or "integration" not in marks)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", choices=("main", "rest"), help="select the tests of `make test`, or all others")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if config.option.part == "main" and collection_path.match("test_*.py") and not may_have_main_tests(collection_path):
        return True
    return None


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.option.part:
        return
    parts: dict[str, list[pytest.Item]] = {"main": [], "rest": []}
    for item in items:
        parts["main" if is_main(item) else "rest"].append(item)
    covered = {item.path.parent for item in parts["main"]}
    config.stash[UNCOVERED_DIRECTORIES] = {item.path.parent for item in parts["rest"]} - covered
    items[:] = parts.pop(config.option.part)
    config.hook.pytest_deselected(items=parts.popitem()[1])
