"""The division of tests between a release and the sweep, on a small suite with the real plugins."""

import os
import re
import subprocess
import sys

import pytest
from support.pytest_plugins.stages import TESTS

pytestmark = pytest.mark.integration

CONFTEST = """
from pathlib import Path
from support.pytest_plugins import stages
from support.pytest_plugins.sweep_progress import SweepProgress

stages.TESTS = Path(__file__).parent

def pytest_addoption(parser, pluginmanager):
    pluginmanager.register(stages)
    parser.addoption("--progress")
    parser.addoption("--deadline", type=float)

def pytest_configure(config):
    config.option.stage = config.option.stage or stages.STAGES
    if config.option.progress:
        config.pluginmanager.register(SweepProgress(config))
"""
SUITE = """
from pytest import mark, param

@mark.slow
@mark.parametrize("storage", [param("mysql", marks=mark.sweep), "raft", "file"])
def test_storage(storage): assert storage != "mysql"

@mark.sweep
def test_marked(): pass

def test_fast(): pass
"""
SWEEP = {"storage[mysql]", "marked"}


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


def test_sweep_runs_the_marked_tests_and_a_release_all_others(run_suite):
    assert run_suite("--scope=sweep") == (1, SWEEP)
    assert run_suite("--scope=release") == (0, {"storage[raft]", "storage[file]", "fast"})
    assert run_suite("--scope=release", "-k", "mysql") == (0, set())


def test_gate_omits_a_fast_test_of_the_sweep(run_suite):
    assert run_suite("--stage=unit") == (0, {"fast"})


def test_sweep_continues_with_the_tests_that_were_postponed_or_have_failed(run_suite):
    options = ["--scope=sweep", "--progress=passed"]
    assert run_suite(*options, "--deadline=1") == (0, set())
    assert run_suite(*options) == (1, SWEEP)
    assert run_suite(*options) == (1, {"storage[mysql]"})
