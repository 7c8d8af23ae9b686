"""A few schedules with two sites. They run in a process of their own, because they replace its clock and threads."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration


def simulate(start, seeds):
    """Return the output of schedules without a violation."""
    command = [sys.executable, "-m", "sim.sites", f"--start={start}", f"--seeds={seeds}"]
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1]), "PYTHONHASHSEED": "0"}
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_secondary_always_has_the_records_that_the_primary_had_at_the_same_log_position():
    lines = simulate(start=0, seeds=5).splitlines()[1:]
    counts = {name: int(count) for name, count in (line.split(": ") for line in lines)}
    assert counts["comparisons"] > 100
    assert counts.keys() >= {"crashes", "partitions", "writes", "full copies"}


@pytest.mark.slow
def test_same_seed_reproduces_the_same_run():
    assert simulate(start=3, seeds=1) == simulate(start=3, seeds=1)
