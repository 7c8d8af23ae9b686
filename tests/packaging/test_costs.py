"""The record of the tests' costs, and what the gate, a release and `make changed` select with it."""

import os
import re
import subprocess
import sys

import pytest
from support.pytest_plugins.stages import TESTS

pytestmark = pytest.mark.integration

CONFTEST = """
from pathlib import Path
import pytest
from support.pytest_plugins import cpu_budget, stages
from support.pytest_plugins.cost_record import CostRecorder

stages.TESTS = Path(__file__).parent / "tests"
spent = []
cpu_budget.measure_cpu_seconds = lambda: sum(spent)

def pytest_addoption(parser, pluginmanager):
    pluginmanager.register(stages)
    parser.addoption("--record-costs", action="store_true")
    parser.addoption("--cpu-budget", type=float)

def pytest_configure(config):
    if config.option.record_costs:
        config.pluginmanager.register(CostRecorder(config))
    if config.option.cpu_budget:
        config.pluginmanager.register(cpu_budget.CPUBudget(config))

@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    report.cost = [0.01 if "cheap" in item.name else 5]
    if call.when == "call":
        spent.extend(report.cost)
    return report
"""
SUITE = """
from pytest import mark

def test_unit(): pass

@mark.integration
@mark.parametrize("storage", ["raft", "mysql"])
def test_costly(storage): pass

@mark.integration
def test_cheap(): pass

@mark.integration
@mark.guarantee
def test_guarantee(): pass

@mark.integration
@mark.smoke
def test_smoke(): pass

@mark.integration
@mark.pinned_table
def test_table(): pass

@mark.integration
def test_failed(): assert False
"""
COSTLY = {"costly[raft]", "costly[mysql]"}
GATE = {"unit", "cheap", "guarantee", "smoke", "table", "failed"}
GATE_OPTIONS = ("--stage=unit", "--stage=integration")


def run_suite(root, *options):
    """Return the tests that ran, in their order."""
    environment = {**os.environ, "PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-B", "-m", "pytest", "-v", "--rootdir=.", *options]
    result = subprocess.run(command, cwd=root, env=environment, capture_output=True, text=True, check=False)
    return re.findall(r"(?m)^tests/\S+::test_(\S+) (?:PASSED|FAILED)", result.stdout)


@pytest.fixture
def suite(tmp_path):
    """Return a measured test file."""
    path = tmp_path / "tests/test_a.py"
    path.parent.mkdir()
    path.write_text(SUITE)
    (tmp_path / "conftest.py").write_text(CONFTEST)
    run_suite(tmp_path, "--record-costs")
    return path


@pytest.mark.usefixtures("suite")
def test_release_runs_every_test_that_leaves_the_gate(tmp_path):
    assert set(run_suite(tmp_path, *GATE_OPTIONS)) == GATE
    assert set(run_suite(tmp_path, "--stage=costly", "--scope=release")) == COSTLY


def test_new_or_edited_test_and_any_test_without_a_record_runs_in_the_gate(tmp_path, suite):
    suite.write_text(SUITE + "@mark.integration\ndef test_new(): pass\n")
    assert set(run_suite(tmp_path, *GATE_OPTIONS)) == GATE | {"new"}
    suite.write_text(SUITE.replace("(storage): pass", "(storage): assert storage"))
    assert set(run_suite(tmp_path, *GATE_OPTIONS)) == GATE | COSTLY
    suite.write_text(SUITE)
    (tmp_path / "tests/costs.txt").unlink()
    assert set(run_suite(tmp_path, *GATE_OPTIONS)) == GATE | COSTLY


def test_renewal_keeps_the_costs_of_other_files_until_they_are_deleted(tmp_path, suite):
    def renew_other_file():
        run_suite(tmp_path, "--record-costs", "tests/test_other.py")
        return re.findall(r"(?m)^tests/(\S+)", (tmp_path / "tests/costs.txt").read_text())

    (tmp_path / "tests/test_other.py").write_text(SUITE)
    assert renew_other_file() == ["test_a.py", "test_other.py"]
    suite.unlink()
    assert renew_other_file() == ["test_other.py"]


def test_budget_is_spent_in_the_order_of_the_files_and_limits_no_fast_test(tmp_path, suite):
    (tmp_path / "tests/test_z.py").write_text(
        "import pytest\n@pytest.mark.integration\ndef test_first(): pass\ndef test_fast(): pass"
    )
    files = ("tests/test_z.py", suite)
    assert run_suite(tmp_path, "--cpu-budget=1", *files) == ["fast", "unit", "first"]
    assert run_suite(tmp_path, "--cpu-budget=6", *files) == ["fast", "unit", "first", "costly[raft]"]
