"""The division of tests between a release and the sweep, on a small suite with the real plugins."""

import os
import re
import subprocess
import sys
from types import SimpleNamespace

import pytest
from support.pytest_plugins import scopes
from support.pytest_plugins.scopes import ROTATED_FILES, ROTATION, SWEEP_FILES
from support.pytest_plugins.stages import TESTS

pytestmark = pytest.mark.integration

CONFTEST = """
from pathlib import Path
from support.pytest_plugins import scopes, stages
from support.pytest_plugins.sweep_progress import SweepProgress

scopes.TESTS = stages.TESTS = Path(__file__).parent

def pytest_addoption(parser, pluginmanager):
    pluginmanager.register(scopes)
    parser.addoption("--progress")
    parser.addoption("--deadline", type=float)

def pytest_configure(config):
    if config.option.progress:
        config.pluginmanager.register(SweepProgress(config))
"""
SUITE = """
from pytest import mark, param

@mark.slow
@mark.parametrize("storage", ["mysql", "raft"])
@mark.parametrize("fault", ["kill", ["pause"]])
def test_storage(storage, fault): assert (storage, fault) != ("mysql", "kill")

@mark.slow
@mark.parametrize("release", ["0.5.0", "0.6.0", "0.4.0"])
def test_upgrade(release): pass

@mark.slow
@mark.parametrize("kind", ["file", "mysql"])
def test_behavior(kind): pass

@mark.parametrize("seed", [0, param(1, marks=mark.slow)])
def test_gate(seed): pass

@mark.parametrize("storage", [param("raft", marks=mark.skip), param("mysql", marks=mark.slow)])
def test_impossible_in_the_gate(storage): pass
"""
SWEEP = {"storage[kill-mysql]", "storage[fault1-mysql]", "upgrade[0.4.0]", "upgrade[0.5.0]", "gate[1]"}


@pytest.fixture
def run_suite(tmp_path):
    """Return a function that returns the exit code and the tests that ran."""
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_a.py").write_text(SUITE)
    environment = {**os.environ, "PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    def run(*options):
        command = [sys.executable, "-m", "pytest", "-rpf", *options]
        result = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        return result.returncode, set(re.findall(r"(?m)^(?:PASSED|FAILED) test_a.py::test_(\S+)", result.stdout))

    return run


def test_release_runs_each_behavior_once_and_the_sweep_all_other_cases(run_suite):
    assert run_suite("--scope=sweep") == (1, SWEEP)
    assert run_suite("--scope=release") == (0, run_suite()[1] - SWEEP)
    assert run_suite("--scope=release", "-k", "test_storage and mysql") == (0, set())


def test_sweep_continues_with_the_tests_that_were_postponed_or_have_failed(run_suite):
    options = ["--scope=sweep", "--progress=passed"]
    assert run_suite(*options, "--deadline=1") == (0, set())
    assert run_suite(*options) == (1, SWEEP)
    assert run_suite(*options) == (1, {"storage[kill-mysql]"})


def test_every_file_of_the_sweep_exists():
    assert [name for name in (*SWEEP_FILES, *ROTATED_FILES) if not (TESTS / name).exists()] == []


def test_each_rotated_file_runs_in_exactly_one_release_of_a_rotation(monkeypatch):
    class Item(SimpleNamespace):
        __hash__ = object.__hash__

    names = [name + "test_a.py" * name.endswith("/") for name in ROTATED_FILES]
    items = [Item(nodeid=name, path=TESTS / name, get_closest_marker={}.get) for name in names]
    monkeypatch.setattr(scopes, "find_stage", lambda _item: "programs")
    selected = []
    for release_count in range(ROTATION):
        monkeypatch.setattr(scopes, "RELEASE_COMMITS", range(release_count))
        selected += [item.nodeid for item in scopes.select_release(items, 0)]
    assert sorted(selected) == sorted(names)
