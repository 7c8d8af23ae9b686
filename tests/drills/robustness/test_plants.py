"""The robustness test finds each bug that is put into the nodes."""

import os
import re
import subprocess
import sys

import pytest
from drills.history import Violation
from drills.robustness.runner import run_schedule
from drills.robustness.schedule import draw_schedule, draw_short_schedule
from drills.robustness.site import PLANTS, list_plants
from support.harness.faults.tiny_disk import Unmountable

SEED = 1
STALE = r"not linearizable|(secret|token) (lost|revived)"
OUTAGE = r"not served|timed out waiting until all clients"  # the second, if the nodes get very little CPU time
EXIT = r"n\d exited by itself"
LOST_JOURNAL = r"journal replayed: applied_index=0\n|(latest files|entries) are missing"

# By plant: the kinds of its schedule, the start of the violation, and what a node must have logged.
EXPECTED = {
    "stale-read": ("partition step-down", STALE, ""),
    "shared-read-index": ("slow-link step-down", STALE, ""),
    "trusted-store": ("corrupt-keys change-seal", "token revived|ciphertext lost", ""),
    "exact-restore": ("kill restore", "(token|login) revived", ""),
    "no-fence": ("peers-json", f"{EXIT}|{OUTAGE}|.*the lost nodes are fenced", r"(?s)quorum recovery.*peer connected"),
    "unsynced-journal": ("blackout", f"{OUTAGE}|{STALE}", LOST_JOURNAL),
    "exit-on-repair": ("corrupt-running step-down", EXIT, "planted exit"),
    "pinned-replay": ("backlog blackout", r"the store of n\d has grown", ""),
    "admitted-copies": ("copied-nodes step-down", f"{STALE}|{EXIT}", "address change ignored|tried to overwrite"),
    "dated-ca": ("clock-ahead step-down", OUTAGE, "certificate is not yet valid"),
    "system-clock": ("clock-ahead step-down", "token lost", ""),
    "kept-connections": ("partition step-down", r"not served .*: (keep-alive \w+ \d, )+at", ""),
    "mild-problems": ("kill long-outage", "no critical problem is listed .*quorum_lost", ""),
}
SHORT_RUN_PLANTS = ("unsynced-journal", "exit-on-repair", "shared-read-index")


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
@pytest.mark.sweep
@pytest.mark.timeout(900)
@pytest.mark.parametrize("plant", EXPECTED)
def test_planted_bug_is_found(tmp_path, plant):
    assert_found(tmp_path, draw_schedule(SEED, EXPECTED[plant][0].split()), plant)


@pytest.mark.slow
@pytest.mark.sweep
@pytest.mark.timeout(900)
@pytest.mark.parametrize("plant", SHORT_RUN_PLANTS)
def test_short_run_finds_a_bug_in_the_syncs_the_repair_or_the_read_index(tmp_path, plant):
    assert_found(tmp_path, draw_short_schedule(SEED), plant)
