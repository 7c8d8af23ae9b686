"""Each check of the model fails for its violation, and passes for the nearest correct record."""

from contextlib import nullcontext

import pytest
from drills.history import Operation, Outcome, Violation
from drills.robustness import model
from drills.robustness.model import FACT_KINDS, Fact, Observation, Record, Rewind, Span

RESTORE = Rewind(keeps_until=10, discards_from=20, completed_at=30)
RECOVERY = Rewind(keeps_until=10, completed_at=30)


def expect(message):
    return pytest.raises(Violation, match=message) if message else nullcontext()


def write(version, time, outcome=Outcome.DONE):
    return Operation("k", True, "n0", time, time + 1, outcome, 100 + version, version)


def read(version, time):
    return Operation("k", False, "n1", time, time + 1, Outcome.DONE, 100 + version, version)


@pytest.mark.parametrize(
    ("operations", "rewinds", "final", "message"),
    [
        ([write(2, 3), read(1, 3.5)], [], (2, 102), ""),
        ([write(2, 3), read(1, 5)], [], (2, 102), "not linearizable"),
        ([write(2, 22), read(1, 25)], [RESTORE], (1, 101), "not linearizable"),
        ([write(2, 3)], [], (1, 101), "it was lost"),
        ([write(2, 3, Outcome.UNKNOWN)], [], (2, 102), ""),
        ([write(2, 3, Outcome.REJECTED)], [], (2, 102), "yet it happened"),
        ([write(2, 8)], [RECOVERY], (1, 101), "lost beyond"),
        ([write(2, 8)], [RECOVERY], (2, 999), "lost beyond"),
        ([write(2, 9.5)], [RECOVERY], (1, 101), ""),
        ([write(2, 19.5)], [RESTORE], (2, 102), ""),
        ([write(2, 21)], [RESTORE], (2, 102), "survived"),
        ([write(2, 21)], [RECOVERY], (2, 102), ""),
        ([write(2, 3)], [Rewind(0, 0.5)], (1, 101), "it was lost"),
    ],
)
def test_register_is_linearizable_and_loses_only_what_a_rewind_reported(operations, rewinds, final, message):
    with expect(message):
        model.check_registers(Record([write(1, 1), *operations], rewinds=rewinds), {"k": final})


@pytest.mark.parametrize(
    ("kind", "created_at", "revocation", "observed_at", "holds", "message"),
    [
        *((kind, 1, None, 40, True, "") for kind in FACT_KINDS),
        *((kind, 1, None, 40, False, f"{kind} lost") for kind in FACT_KINDS),
        ("secret", 15, None, 40, False, ""),
        ("secret", 15, None, 25, False, "lost"),
        ("secret", 31, None, 40, False, "lost"),
        ("secret", 31, None, 40, True, ""),
        ("secret", 21, None, 40, True, "survived"),
        ("ciphertext", 21, None, 40, True, ""),
        ("token", 1, Span(3, 4), 40, False, ""),
        ("token", 1, Span(3, 4), 40, True, "revived"),
        ("token", 1, Span(3, 4), 3.5, True, ""),
        ("token", 1, Span(3), 8, True, ""),
        ("token", 1, Span(3), 8, False, ""),
        ("token", 1, Span(7, 8), 3, False, "lost"),
        ("token", 1, Span(15, 16), 40, True, ""),
        ("token", 1, Span(15, 16), 25, True, "revived"),
    ],
)
def test_fact_is_lost_or_revived_only_by_a_rewind(kind, created_at, revocation, observed_at, holds, message):
    fact = Fact(kind, "name", Span(created_at, created_at + 1), revocation)
    observation = Observation(fact, holds, "n0", Span(observed_at, observed_at + 1))
    with expect(message):
        model.check_facts(Record(observations=[observation], rewinds=[RESTORE]))


def test_recovered_index_covers_the_writes_up_to_it_and_the_previous_rewind():
    record = Record(commits=[(5, 1), (9, 31), (10, 32), (11, 33)], rewinds=[RESTORE])
    assert [record.find_time_covered_by(index) for index in (8, 10)] == [30, 32]


def test_acknowledged_request_needs_an_audit_record():
    record = Record(acknowledged_ids=["a", "b"])
    model.check_audit(record, {"a", "b", "c"})
    with expect("not audited"):
        model.check_audit(record, {"a", "c"})


@pytest.mark.parametrize(
    ("states", "log", "message"),
    [
        ({"n0": "match"}, "", ""),
        ({"n0": "corrupt"}, "", "differ"),
        ({}, "", "differ"),
        ({"n0": "match"}, "replicas differ", "differ"),
    ],
)
def test_replicas_must_match_without_a_repair(states, log, message):
    with expect(message):
        model.check_replicas(states, {"n0": log})


def test_run_with_too_few_acknowledged_requests_fails():
    facts = [Fact(kind, kind, Span(1, 2), Span(3, 4)) for kind in FACT_KINDS]
    record = Record([write(1, 1), read(1, 3)] * 10, facts, [Observation(facts[0], False, "n0", Span(5, 6))] * 5)
    model.check_coverage(record, 1)
    record.operations[0] = write(1, 1, Outcome.UNKNOWN)
    with expect("9 of kind write"):
        model.check_coverage(record, 1)
