"""A hung teardown fails its test instead of blocking the test run."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration

HANGING_TEST = """
import threading
import pytest

@pytest.fixture
def hanging():
    yield
    threading.Event().wait()

def test_failure(hanging):
    raise AssertionError
"""


def test_teardown_of_a_failed_test_times_out(tmp_path):
    (tmp_path / "test_hanging.py").write_text(HANGING_TEST)
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1]), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    plugins = ["-p", "pytest_timeout", "-p", "support.pytest_plugins.teardown_timeout"]
    command = [sys.executable, "-m", "pytest", *plugins, "--timeout=1", "-rE"]
    result = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert "ERROR test_hanging.py::test_failure - Failed: Timeout" in result.stdout
