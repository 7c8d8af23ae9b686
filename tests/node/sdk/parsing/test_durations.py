"""Durations as Vault reads and writes them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.parsing.durations import DurationInvalid, format_duration, parse_duration


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("90", 90),
        ("1h30m", 5400),
        ("5d", 432000),
        ("250ms", 0.25),
        ("", 0),
        ("-1s", -1),
        ("1.5h", 5400),
        (7, 7),
        (".5s", 0.5),
        ("1.5", 1.5),
        ("+2.m", 120),
        ("٣s", 3),
    ],
)
def test_valid_duration_is_parsed(text, seconds):
    assert parse_duration(text) == pytest.approx(seconds)


@pytest.mark.parametrize("text", ["banana", "1x", "h", "1h-", "--1s", "1 h", ".s", "9" * 80, True, "1e400"])
def test_invalid_duration_is_rejected(text):
    with pytest.raises(DurationInvalid):
        parse_duration(text)


@given(st.integers(0, 10**8))
def test_formatted_duration_round_trips(seconds):
    assert parse_duration(format_duration(seconds)) == seconds


def test_duration_is_formatted_as_in_go():
    assert [format_duration(s) for s in (0, 30, 90, 3600, 2764800)] == ["0s", "30s", "1m30s", "1h0m0s", "768h0m0s"]
