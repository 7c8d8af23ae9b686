"""The robustness test finds each bug that is put into the nodes."""

import pytest
from drills.history import Violation
from drills.robustness.runner import run_schedule
from drills.robustness.schedule import draw_schedule

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

SEED = 1


@pytest.mark.parametrize(
    ("plant", "kinds", "message"),
    [
        ("stale-read", ["partition", "step-down"], "not linearizable|(secret|token) (lost|revived)"),
        ("trusted-store", ["corrupt-keys", "step-down"], "token revived|ciphertext lost"),
        ("no-fence", ["peers-json"], "(?s)exited by itself.*tried to overwrite entry|the lost nodes are fenced"),
    ],
    ids=["stale-read", "trusted-store", "no-fence"],
)
def test_planted_bug_is_found(tmp_path, plant, kinds, message):
    with pytest.raises(Violation, match=message) as violation:
        run_schedule(draw_schedule(SEED, kinds), SEED, tmp_path, print, plant)
    print(violation.value)
