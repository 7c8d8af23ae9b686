"""Cron lines, in UTC, and their windows."""

from contextlib import suppress
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.rotation.cron import Schedule, ScheduleInvalid, read_schedule

pytestmark = pytest.mark.integration

SATURDAY = datetime(2026, 1, 3, 3, 0, tzinfo=UTC).timestamp()
WEEK = 7 * 86400


@pytest.mark.parametrize(
    ("line", "after", "due"),
    [
        ("0 3 * * SAT", SATURDAY - 1, SATURDAY),
        ("0 3 * * 6", SATURDAY, SATURDAY + WEEK),
        ("0 3 ? * sat", SATURDAY + 0.5, SATURDAY + WEEK),
        ("*/15 * * * *", SATURDAY + 60, SATURDAY + 900),
        ("0 0 29 2 *", SATURDAY, datetime(2028, 2, 29, tzinfo=UTC).timestamp()),
    ],
)
def test_next_time_follows_the_cron_expression(line, after, due):
    assert read_schedule(line, 0, after).next_time(after) == due


@pytest.mark.parametrize(
    ("line", "window", "reason"),
    [
        ("", 0, "five fields"),
        ("0 3 * *", 0, "five fields"),
        ("0 0 3 * * *", 0, "five fields"),
        ("@daily", 0, "five fields"),
        ("60 3 * * *", 0, "bad minute"),
        ("0 0 30 2 *", 0, "bad day-of-month"),
        ("0 3 * * SAT", 3599, "rotation_window must be 3600 seconds or more"),
        (f"{'1,' * 200}1 * * * *", 0, "five fields"),
    ],
)
def test_invalid_schedule_is_rejected(line, window, reason):
    with pytest.raises(ScheduleInvalid, match=reason):
        read_schedule(line, window, SATURDAY)


FIELD = st.sampled_from(["*", "*/7", "0", "5", "1-4", "2,3"])


@given(st.tuples(FIELD, FIELD, FIELD.filter(lambda field: field != "0"), st.just("*"), FIELD), st.integers(0, 2**31))
def test_rotation_window_opens_at_the_scheduled_time_and_closes_after_its_duration(fields, now):
    schedule = Schedule(" ".join(fields), 3600)
    due = schedule.next_time(now)
    assert due > now
    assert schedule.is_in_window(due)
    assert schedule.is_in_window(due + 3599)
    following = schedule.next_time(due)
    assert schedule.is_in_window(due + 3600) is (following <= due + 3600)
    assert Schedule(schedule.expression).is_in_window(now)


@given(st.text("0123456789*/,-#LW? \tSATJN²", max_size=40))
def test_arbitrary_text_parses_or_raises_schedule_invalid(line):
    with suppress(ScheduleInvalid):
        assert read_schedule(line, 0, SATURDAY).next_time(SATURDAY) > SATURDAY
