"""The robustness test finds each bug that is put into the nodes."""

import os
import re
import subprocess
import sys

import pytest
from drills.history import Violation
from drills.robustness.runner import run_schedule
from drills.robustness.schedule import draw_schedule
from drills.robustness.site import PLANTS, list_plants
from support.harness.faults.tiny_disk import Unmountable

SEED = 1
STALE = r"not linearizable|(secret|token) (lost|revived)"
OUTAGE = r"not served|timed out waiting until all clients"  # the second, if the nodes get very little CPU time
EXIT = r"n\d exited by itself"

# By plant: the kinds of its schedule, the start of the violation, and what a node must have logged.
EXPECTED = {
    "stale-read": ("partition step-down", STALE, ""),
    "trusted-store": ("corrupt-keys change-seal", "token revived|ciphertext lost", ""),
    "no-fence": ("peers-json", f"{EXIT}|{OUTAGE}|.*the lost nodes are fenced", r"(?s)quorum recovery.*peer connected"),
}


def assert_found(folder, schedule, plant):
    _, message, logged = EXPECTED[plant]
    try:
        with pytest.raises(Violation, match=f"^({message})") as violation:
            run_schedule(schedule, SEED, folder, print, [plant])
    except Unmountable as reason:
        pytest.skip(f"NOT TESTED: {reason}")
    print(violation.value)
    assert any(re.search(logged, log.read_text()) for log in folder.glob("n*/server.log"))


@pytest.mark.integration
def test_each_plant_is_tested_and_patches_names_that_exist():
    """A node would only print the error of a plant, and run without it."""
    assert list_plants() == sorted(EXPECTED)
    environment = os.environ | {"PYTHONPATH": str(PLANTS), "DRILL_PLANTS": " ".join(EXPECTED)}
    assert subprocess.run([sys.executable, "-c", ""], env=environment, capture_output=True, check=True).stderr == b""


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("plant", EXPECTED)
def test_planted_bug_is_found(tmp_path, plant):
    assert_found(tmp_path, draw_schedule(SEED, EXPECTED[plant][0].split()), plant)
