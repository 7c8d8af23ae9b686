import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.expiration.schedule import ATTEMPTS_MAX, IRREVOCABLE_RETRY_SECONDS, compute_retry, plan_revocations
from strongroom_node.lease_index.index import DueEntry, build_due_key, parse_due_key


def build_due_entry(at, name="x"):
    return DueEntry(at, name, "", build_due_key(at, name))


def test_plan_returns_the_due_entries_and_the_next_due_time():
    page = [build_due_entry(1), build_due_entry(2), build_due_entry(3.5)]
    plan = plan_revocations(page, 2.0, 10)
    assert ([entry.due_time for entry in plan.due], plan.next_due_time, plan.is_complete) == ([1, 2], 3.5, True)
    plan = plan_revocations(page, 9.0, 2)
    assert ([entry.due_time for entry in plan.due], plan.is_complete) == ([1, 2], False)
    assert plan_revocations([], 2.0, 10).next_due_time is None
    assert plan_revocations([build_due_entry(5)], 2.0, 10).next_due_time == 5


@pytest.mark.integration
@given(st.lists(st.floats(0, 100), max_size=30), st.floats(0, 100), st.integers(1, 10))
def test_revocation_plan_matches_the_reference_model(times, now, limit):
    times = sorted(times)
    plan = plan_revocations([build_due_entry(at) for at in times[: limit + 1]], now, limit)
    expired = [at for at in times if at <= now]
    assert [entry.due_time for entry in plan.due] == expired[:limit]
    assert plan.is_complete == (len(expired) <= limit)
    if plan.is_complete and len(times) <= limit:
        later = [at for at in times if at > now]
        assert plan.next_due_time == (later[0] if later else None)


def test_retries_back_off_and_then_run_daily():
    waits = [compute_retry(attempts, 100.0) for attempts in range(1, ATTEMPTS_MAX + 2)]
    assert waits == [
        *((at, False) for at in (110.0, 120.0, 140.0, 180.0, 260.0)),
        *[(100.0 + IRREVOCABLE_RETRY_SECONDS, True)] * 2,
    ]


@given(st.floats(0.001, 4e9), st.floats(0.001, 4e9))
def test_expiry_index_keys_sort_by_time_and_never_round_the_time_down(first, second):
    low, high = sorted((first, second))
    assert build_due_key(low, "a") <= build_due_key(high, "a")
    at, lease_id = parse_due_key(build_due_key(first, "a/b/c"))
    assert lease_id == "a/b/c"
    assert at >= first - 1e-6
    assert at - first < 0.0011
