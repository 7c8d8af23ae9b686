"""`make test` and `make integration` run each test once, and the first covers every package."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from support.pytest_plugins.parts import UNCOVERED_DIRECTORIES

pytestmark = pytest.mark.integration

TESTS = Path(__file__).parents[1]
LAYERS = {"storage", "cluster", "node", "client"}
MODULES = {
    "mixed": "def test_unit(): pass\n@pytest.mark.integration\ndef test_server(): pass",
    "sampled": "pytestmark = pytest.mark.integration\ndef test_other(): pass\n@pytest.mark.smoke\ndef test_smoke(): pass",
    "heavy": "pytestmark = [\n    pytest.mark.integration,\n]\nopen('imported', 'w').close()\ndef test_heavy(): pass",
    "misjudged": "pytestmark = pytest.mark.slow if False else []\ndef test_misjudged(): pass",
}


def collect(directory, part):
    command = [sys.executable, "-m", "pytest", "-p", "support.pytest_plugins.parts", "--co", "-q", "--part", part]
    environment = {**os.environ, "PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    output = subprocess.check_output(command, cwd=directory, env=environment, text=True)
    return {line.partition("::test_")[2] for line in output.splitlines() if "::test_" in line}


def test_each_test_is_in_one_part_and_the_main_part_imports_only_its_modules(tmp_path):
    for name, text in MODULES.items():
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\n{text}\n")
    assert collect(tmp_path, "main") == {"unit", "smoke"}
    assert not (tmp_path / "imported").exists()
    assert collect(tmp_path, "rest") == {"server", "other", "heavy", "misjudged"}


def test_make_test_covers_every_package(pytestconfig):
    if pytestconfig.option.part != "rest" or pytestconfig.args != ["tests"]:
        pytest.skip("needs the complete collection of `make integration`")
    directories = [path.relative_to(TESTS) for path in pytestconfig.stash[UNCOVERED_DIRECTORIES]]
    uncovered = sorted(str(path) for path in directories if path.parts[0] in LAYERS)
    assert not uncovered, f"mark a cheap test `smoke` in each of {uncovered}"
