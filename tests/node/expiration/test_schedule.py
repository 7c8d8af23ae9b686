import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.expiration.schedule import ATTEMPTS_MAX, IRREVOCABLE_RETRY_SECONDS, compute_retry, plan_revocations
from strongroom_node.lease_index.index import DueEntry, build_due_key, parse_due_key


def due(at, name="x"):
    return DueEntry(at, name, "", build_due_key(at, name))


def test_what_is_due_is_taken_and_the_next_is_told():
    page = [due(1), due(2), due(3.5)]
    found = plan_revocations(page, 2.0, 10)
    assert ([entry.at for entry in found.due], found.next_at, found.is_complete) == ([1, 2], 3.5, True)
    found = plan_revocations(page, 9.0, 2)
    assert ([entry.at for entry in found.due], found.is_complete) == ([1, 2], False)
    assert plan_revocations([], 2.0, 10).next_at is None
    assert plan_revocations([due(5)], 2.0, 10).next_at == 5


@pytest.mark.integration
@given(st.lists(st.floats(0, 100), max_size=30), st.floats(0, 100), st.integers(1, 10))
def test_the_plan_is_as_the_model(times, now, limit):
    times = sorted(times)
    found = plan_revocations([due(at) for at in times[: limit + 1]], now, limit)
    ripe = [at for at in times if at <= now]
    assert [entry.at for entry in found.due] == ripe[:limit]
    assert found.is_complete == (len(ripe) <= limit)
    if found.is_complete and len(times) <= limit:
        later = [at for at in times if at > now]
        assert found.next_at == (later[0] if later else None)


def test_attempts_are_spaced_out_and_then_made_once_a_day():
    waits = [compute_retry(attempts, 100.0) for attempts in range(1, ATTEMPTS_MAX + 2)]
    assert waits == [
        *((at, False) for at in (110.0, 120.0, 140.0, 180.0, 260.0)),
        *[(100.0 + IRREVOCABLE_RETRY_SECONDS, True)] * 2,
    ]


@given(st.floats(0.001, 4e9), st.floats(0.001, 4e9))
def test_keys_sort_as_times_and_never_come_early(first, second):
    low, high = sorted((first, second))
    assert build_due_key(low, "a") <= build_due_key(high, "a")
    at, lease_id = parse_due_key(build_due_key(first, "a/b/c"))
    assert lease_id == "a/b/c"
    assert at >= first - 1e-6
    assert at - first < 0.0011
