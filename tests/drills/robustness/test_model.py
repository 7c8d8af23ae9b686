"""Each check of the model fails for its violation, and passes for the nearest correct record."""

from contextlib import nullcontext
from dataclasses import replace

import pytest
from drills.history import Operation, Outcome, Violation
from drills.robustness import model
from drills.robustness.model import FACT_KINDS, Fact, Observation, ProblemList, Record, Rewind, Sample, Span, Usage

RESTORE = Rewind(keeps_until=10, discards_from=20, completed_at=30)
RECOVERY = Rewind(keeps_until=10, completed_at=30)
EMPTY = ProblemList({})
CRITICAL = ProblemList({"quorum_lost": "critical", "not_checked": "unknown"})
NO_RESPONSE = ProblemList({"no_response": "critical"})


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
        ([write(2, 15, Outcome.UNKNOWN)], [RECOVERY], (2, 102), ""),
        ([write(2, 15, Outcome.REJECTED)], [RECOVERY], (2, 102), "rejected or never written"),
        ([write(2, 15)], [RESTORE], (2, 999), "rejected or never written"),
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


@pytest.mark.parametrize("kind", ["token", "login"])
def test_restore_revives_no_credential(kind):
    observation = Observation(Fact(kind, "name", Span(1, 2), Span(21, 22)), True, "n0", Span(40, 41))
    with expect(f"{kind} revived"):
        model.check_facts(Record(observations=[observation], rewinds=[Rewind(10, 30, 20, keeps_credentials=True)]))


@pytest.mark.parametrize("holds", [False, True])
@pytest.mark.parametrize("kind", ["token", "login", "ciphertext", "secret"])
def test_restore_removes_later_secrets_and_no_later_credential(kind, holds):
    observation = Observation(Fact(kind, "name", Span(21, 22)), holds, "n0", Span(40, 41))
    with expect(("survived" if holds else "") if kind == "secret" else ("" if holds else f"{kind} lost")):
        model.check_facts(Record(observations=[observation], rewinds=[Rewind(10, 30, 20, keeps_credentials=True)]))


def test_recovered_index_covers_the_writes_up_to_it_and_the_previous_rewind():
    record = Record(commits=[(5, 1), (9, 31), (10, 32), (11, 33)], rewinds=[RESTORE])
    assert [record.find_time_covered_by(index) for index in (8, 10)] == [30, 32]


def test_acknowledged_request_needs_an_audit_record():
    record = Record(acknowledged_ids=["a", "b"])
    model.check_audit(record, {"a", "b", "c"})
    with expect("not audited"):
        model.check_audit(record, {"a", "c"})


@pytest.mark.parametrize(("states", "message"), [({"n0": "match"}, ""), ({"n0": "corrupt"}, "differ"), ({}, "differ")])
def test_replicas_must_match(states, message):
    with expect(message):
        model.check_replicas(states, ["n0"])


@pytest.mark.parametrize(
    ("nodes", "damaged", "message"),
    [
        ("n0:match,n1:match,n2:corrupt", [], "replicas differ"),
        ("n0:match,n1:match,n2:corrupt", ["n2"], ""),
        ("n0:match,n1:match,n2:corrupt", ["n1"], "replicas differ"),
        ("n0:match,n1:corrupt,n2:corrupt", ["n2"], "replicas differ"),
        ("n0:unreachable,n1:disputed,n2:disputed", ["n2"], ""),
        ("n0:unreachable,n1:disputed,n2:disputed", ["n0"], "replicas differ"),
    ],
)
def test_only_a_damaged_replica_may_have_differed(nodes, damaged, message):
    with expect(message):
        model.check_differences({"n0": f"started\nreplicas differ: index=7 nodes={nodes}\n", "n1": ""}, damaged)


@pytest.mark.parametrize(
    ("members", "healthy", "closed_links", "has_majority"),
    [
        ("abc", "ab", [], True),
        ("abc", "a", [], False),
        ("abc", "abc", ["bc"], True),
        ("abc", "ab", ["bc"], True),
        ("abc", "bc", ["bc"], False),
        ("abcd", "ab", [], False),
        ("a", "a", [], True),
        ("a", "", [], False),
    ],
)
def test_majority_needs_healthy_members_that_one_of_them_reaches(members, healthy, closed_links, has_majority):
    def are_connected(*names):
        return "".join(sorted(names)) not in closed_links

    assert model.has_connected_majority(members, healthy, are_connected) is has_majority


@pytest.mark.parametrize(
    ("intervals", "message"),
    [
        ([(20, "a"), (5, "a")], ""),
        ([(20, "a"), (5.1, "a")], "healthy majority is connected: a,"),
        ([(20, "ab"), (1, "b"), (20, "ab")], "healthy majority is connected: b,"),
        ([(20, "a"), (1, ""), (20, "a")], ""),
        ([(20, "a"), (0, "a"), (6, "a")], "not served"),
    ],
)
def test_each_client_is_served_in_time_however_well_the_others_are(intervals, message):
    samples = [Sample(100 * number, seconds, clients) for number, (seconds, clients) in enumerate(intervals)]
    with expect(message):
        model.check_run_so_far(Record(samples=samples))


def build_outage(before, problem_list, after):
    """Return the samples around one list. The intervals `before` and `after` it have their seconds and failing clients."""
    samples = [Sample(0, seconds, "", clients) for seconds, clients in (*before, *after)]
    samples[len(before) - 1] = replace(samples[len(before) - 1], problem_lists=[problem_list])
    return samples


@pytest.mark.parametrize(
    ("problem_list", "message"),
    [
        (CRITICAL, ""),
        (EMPTY, "no critical problem is listed .*: a, .* empty"),
        (ProblemList({"frequent_elections": "warning"}), "frequent_elections"),
        (ProblemList({"not_checked": "unknown"}), "not_checked"),
    ],
)
@pytest.mark.parametrize("seconds", [15, 30])
def test_list_has_a_critical_problem_while_a_client_fails(problem_list, message, seconds):
    samples = build_outage([(seconds, "a")], problem_list, [(10.1, "a"), (1, "a")])
    with expect(message):
        model.check_run_so_far(Record(samples=samples))
    assert message or model.check_diagnosis(samples) == 1


@pytest.mark.parametrize(
    ("before", "problem_list", "after"),
    [
        ([(14.9, "a")], EMPTY, [(60, "a")]),
        ([(10, "a"), (10, "b")], EMPTY, [(60, "ab")]),
        ([(30, "a")], EMPTY, [(10, "a")]),
        ([(30, "a")], EMPTY, [(1, "b"), (60, "ab")]),
        ([(30, "a")], NO_RESPONSE, [(60, "a")]),
    ],
)
def test_list_does_not_count_at_the_start_or_end_of_an_outage_or_without_a_response(before, problem_list, after):
    assert model.check_diagnosis(build_outage(before, problem_list, after)) == 0


def test_long_outage_lasts_while_one_client_fails_and_needs_checked_lists():
    assert model.measure_outage(build_outage([(5, "a"), (2, "b")], EMPTY, [(1, "ab")])) == 3
    model.check_long_outage(3)
    with expect("only 2 lists"):
        model.check_long_outage(2)


@pytest.mark.parametrize("resource", ["store", "directory", "memory"])
def test_usage_may_not_exceed_its_limit_even_briefly(resource):
    at_limits = Usage("n1", model.STORE_BYTES_MAX, model.DIRECTORY_BYTES_MAX, model.MEMORY_BYTES_MAX)
    model.check_run_so_far(Record(usages=[at_limits]))
    above = replace(at_limits, **{f"{resource}_bytes": getattr(at_limits, f"{resource}_bytes") + 1})
    with expect(f"the {resource} of n1 has grown"):
        model.check_run_so_far(Record(usages=[above, at_limits]))


def test_stale_read_is_found_without_the_final_state():
    model.check_run_so_far(Record([write(1, 1), read(2, 3)]))  # the second write is in flight
    with expect("not linearizable"):
        model.check_run_so_far(Record([write(1, 1), write(2, 3), read(1, 5)]))


@pytest.fixture
def sufficient_record():
    facts = [Fact(kind, kind, Span(1, 2), Span(3, 4)) for kind in FACT_KINDS]
    observations = [Observation(facts[0], False, "n0", Span(5, 6))] * 5
    operations = [write(1, 1), read(1, 3)] * 10
    samples = [Sample(1, 0.25, "a", problem_lists=[EMPTY])]
    record = Record(operations, facts, observations, samples=samples, usages=[Usage("n0", 1, 1, 1)])
    model.check_coverage(record, 1)
    return record


def test_run_with_too_few_acknowledged_requests_fails(sufficient_record):
    sufficient_record.operations[0] = write(1, 1, Outcome.UNKNOWN)
    with expect("9 of kind write"):
        model.check_coverage(sufficient_record, 1)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"samples": [Sample(1, 0.25, "")]}, "wait"),
        ({"samples": [Sample(1, 0, "a")]}, "wait"),
        ({"samples": [Sample(1, 0.25, "a", problem_lists=[NO_RESPONSE])]}, "list of problems"),
        ({"usages": [Usage("n0", 0, 1, 1)]}, "store"),
        ({"usages": [Usage("n0", 1, 0, 1)]}, "directory"),
        ({"usages": [Usage("n0", 1, 1, 0)]}, "memory"),
    ],
)
def test_run_fails_if_a_limited_quantity_was_never_measured(sufficient_record, changes, message):
    with expect(f"{message} was measured"):
        model.check_coverage(replace(sufficient_record, **changes), 1)


@pytest.mark.parametrize(("count", "message"), [(6, "n1 had 6 database connections"), (0, "of n1 was measured")])
def test_node_with_too_many_or_no_database_connections_is_a_violation(count, message):
    model.check_connections({"n0": 5, "n1": 1}, 5)
    with pytest.raises(Violation, match=message):
        model.check_connections({"n0": 5, "n1": count}, 5)
