import pytest

from strongroom_node.ha.drill_record import DrillRecord, Standbys, find_cooldown_blocker, find_failure_tolerance_blocker


def build_record(state="completed"):
    return DrillRecord(id="kv_1", kind="silence", fault_duration_seconds=8, node_id="n0", start_time=1000, state=state)


@pytest.mark.guarantee(label="G56")
@pytest.mark.parametrize(
    ("state", "now", "blocker"),
    [
        ("running", 1001, "another drill is running; retry in 69 s"),
        ("completed", 1069.5, "the last drill was less than a minute ago; retry in 1 s"),
        ("aborted", 1010, "the last drill was less than a minute ago; retry in 60 s"),
        ("completed", 1070, ""),
        ("running", 1070, ""),
    ],
)
def test_the_cooldown_lasts_a_minute_from_the_end_of_the_fault(state, now, blocker):
    assert find_cooldown_blocker(build_record(state), now) == blocker


def test_drill_cooldown_is_ignored_after_a_large_backward_clock_step():
    assert find_cooldown_blocker(build_record(), 995)
    assert not find_cooldown_blocker(build_record(), 100)


def test_failure_tolerance_check_needs_enough_standbys_and_names_the_missing_ones():
    standbys = Standbys({"a": "a:1", "b": "b:1", "c": "c:1", "d": "d:1"}, required=3)
    assert find_failure_tolerance_blocker(standbys, {"a", "b", "d"}) == ""
    assert find_failure_tolerance_blocker(standbys, {"a", "c"}).endswith(
        "it has 2 (down, sealed or unhealthy: b at b:1, d at d:1)"
    )
