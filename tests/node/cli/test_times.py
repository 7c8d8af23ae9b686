"""Flags that hold a point in time."""

import pytest


@pytest.mark.parametrize(
    "words",
    [
        ("audit", "find", "-to=24:00", "secret/db"),
        ("audit", "find", "-from=24:00:00", "secret/db"),
        ("kv", "undo", "-to=24:00", "-yes", "secret/db"),
    ],
)
def test_hour_24_is_rejected_instead_of_meaning_the_start_of_today(strongroom, vault, words):
    outcome = strongroom(*words)
    assert (outcome.code, "such as 14:00" in outcome.err) == (1, True)
    assert {request.method for request in vault.requests} <= {"GET"}


@pytest.mark.parametrize("time", ["0:00", "09:30", "19:00:01", "23:59"])
def test_time_of_day_is_accepted(strongroom, vault, time):
    strongroom("audit", "find", f"-to={time}", "secret/db")
    assert vault.requests[-1].json["to"]
