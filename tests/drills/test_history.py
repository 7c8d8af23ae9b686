"""The drills' linearizability checker accepts valid histories and detects every kind of violation."""

import random

import pytest
from drills.history import History, Operation, Outcome, Violation


def write(value, began, ended=None, version=0, outcome=Outcome.DONE):
    return Operation("k", True, "n0", began, began + 1 if ended is None else ended, outcome, value, version)


def read(value, version, began, ended=None):
    return Operation("k", False, "n1", began, began + 1 if ended is None else ended, Outcome.DONE, value, version)


def check(*operations, final):
    History(list(operations)).check({"k": final})


FIRST = write(1, 0, version=1)
SECOND = write(2, 2, version=2)


def test_linearizable_history_passes():
    check(FIRST, SECOND, read(1, 1, 2, 9), read(2, 2, 4), final={1: 1, 2: 2})
    check(read(0, 0, 0), final={})
    check(FIRST, write(2, 2, outcome=Outcome.UNKNOWN), final={1: 1})
    check(FIRST, write(2, 2, outcome=Outcome.UNKNOWN), final={1: 1, 2: 2})
    check(FIRST, write(2, 2, outcome=Outcome.REJECTED), final={1: 1})


@pytest.mark.parametrize(
    ("operations", "final", "message"),
    [
        ([FIRST, SECOND], {1: 1}, "was lost"),
        ([FIRST, SECOND], {}, "was lost"),
        ([FIRST, write(2, 2, version=2), write(3, 2, outcome=Outcome.UNKNOWN)], {1: 1, 2: 3}, "two values"),
        ([FIRST, read(1, 1, 3), read(7, 1, 5)], {1: 1}, "two values"),
        ([FIRST], {1: 9}, "nobody wrote|two values"),
        ([write(1, 0, outcome=Outcome.REJECTED), read(1, 1, 3)], {1: 1}, "refused, and yet"),
        ([FIRST], {1: 1, 2: 1}, "happened twice"),
        ([FIRST, write(2, 2, outcome=Outcome.UNKNOWN)], {1: 1, 3: 2}, "more than were written"),
        ([FIRST, write(2, 0, version=1)], {1: 1}, "two values"),
        ([FIRST, SECOND, read(1, 1, 4)], {1: 1, 2: 2}, "not linearizable"),
        ([FIRST, SECOND, read(2, 2, 4), read(1, 1, 6)], {1: 1, 2: 2}, "not linearizable"),
        ([read(0, 0, 3), FIRST], {1: 1}, "not linearizable"),
    ],
)
def test_linearizability_violation_is_detected(operations, final, message):
    with pytest.raises(Violation, match=message):
        check(*operations, final=final)


@pytest.mark.parametrize("seed", range(50))
def test_random_linearizable_history_passes_until_a_stale_read_is_added(seed):
    """Each request takes effect at one instant between its start and its end, so the history is linearizable."""
    rng = random.Random(seed)
    version = value = 0
    operations, values = [], {}
    moments = sorted(rng.uniform(0, 100) for _ in range(60))
    for number, moment in enumerate(moments, 1):
        began, ended = moment - rng.uniform(0, 5), moment + rng.uniform(0, 5)
        if rng.random() < 0.5:
            version, value = version + 1, number
            values[version] = value
            outcome = Outcome.UNKNOWN if rng.random() < 0.2 else Outcome.DONE
            is_known = outcome is Outcome.DONE
            operations.append(write(value, began, ended, version if is_known else 0, outcome))
        else:
            operations.append(read(value, version, began, ended))
    final = {number: values[number] for number in list(values)[-10:]}
    rng.shuffle(operations)
    check(*operations, final=final)
    stale = read(values[1], 1, 200)
    with pytest.raises(Violation, match="not linearizable"):
        check(*operations, stale, final=final)
