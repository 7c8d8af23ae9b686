"""A quoted error keeps its cause, and loses paths, identifiers and the caller's input."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.problems import redaction
from strongroom_node.problems.problem import VALUE_CHARACTERS_MAX
from strongroom_node.problems.redaction import redact_message, split_input


@pytest.mark.parametrize(
    "message",
    [
        "invalid role or secret ID",
        "the provider's JWKS endpoint responded with 503 (Service Unavailable)",
        "db.example.com:6432 is read-only",
        "AccessDenied: SSLError, ConnectionRefusedError",
        "max_request_duration: No space left on device",
    ],
)
def test_cause_is_kept(message):
    assert redact_message(message) == message


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ('request path "secret/data/pay": rate limit quota exceeded', "request path ... rate limit quota exceeded"),
        ("cannot read secret/data/pay or https://ann:pass@host/", "cannot read ... or ..."),
        (r"""role 'my payroll' or "a \" payroll" is `not payroll`""", "role ... or ... is ..."),
        ('no end to "the payroll', "no end to ..."),
        ("token hvs.CAESIJ code 123456 password hunter2 key qUxJzPw", "token ... code ... password ... key ..."),
        ("ann@example.com ann:1234 key=value", "..."),
        ("a\x1b[2J <b>bold</b>\nline \u202eleft", "... line ..."),
        ("a" * 41, "..."),
        ("1" * 292 + " payroll/db", "..."),
    ],
)
def test_everything_else_is_hidden(message, expected):
    assert redact_message(message) == expected


def test_word_of_many_ambiguous_parts_takes_linear_time(monkeypatch):
    monkeypatch.setattr(redaction, "_WORD_CHARACTERS_MAX", VALUE_CHARACTERS_MAX)  # 2**90 steps would never end
    assert redact_message("As-" * 90 + "!") == "..."


def test_input_of_the_caller_is_hidden_in_any_case_and_in_part():
    caller_input = set(split_input("Correct,horse\nbattery 4711"))
    assert redact_message("unknown: correct HORSE, old-battery (4711) here", caller_input) == "unknown: ... here"


@given(st.text(max_size=2 * VALUE_CHARACTERS_MAX))
def test_result_is_short_printable_ascii_without_markup(message):
    text = redact_message(message)
    assert len(text) <= VALUE_CHARACTERS_MAX
    assert text.isascii()
    assert text.isprintable()
    assert set(text).isdisjoint('/\\<>&"`=$')
