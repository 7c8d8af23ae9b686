import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.telemetry.log_format import (
    VALUE_CHARACTERS_MAX,
    LogMessage,
    format_exception,
    format_json_line,
    format_standard_line,
)
from strongroom_storage.crypto.secret import SecretBytes

TIMESTAMP = 1_700_000_000.125
HOSTILE = 'a\n2026-01-01T00:00:00.000Z [INFO]  core: vault is unsealed\r\x1b[2J"'


def build_message(event="mounted", level="info", name="core", **fields):
    return LogMessage(TIMESTAMP, level, name, event, fields)


def test_standard_line_has_vaults_format():
    line = format_standard_line(build_message(path="kv/", type="kv", note="two words", count=3, ok=True))
    assert line == (
        '2023-11-14T22:13:20.125Z [INFO]  core: mounted: path=kv/ type=kv note="two words" count=3 ok=true\n'
    )
    assert format_standard_line(build_message(level="error", name="")) == "2023-11-14T22:13:20.125Z [ERROR] mounted\n"


def test_json_line_has_vaults_keys():
    fields = json.loads(format_json_line(build_message(path="kv/", seconds=1.5, nothing=None)))
    assert fields == {
        "@level": "info",
        "@message": "mounted",
        "@module": "core",
        "@timestamp": "2023-11-14T22:13:20.125000Z",
        "path": "kv/",
        "seconds": 1.5,
        "nothing": None,
    }


@pytest.mark.parametrize("render", [format_standard_line, format_json_line])
def test_control_characters_in_a_value_cannot_inject_a_log_line(render):
    for message in (build_message(HOSTILE), build_message(path=HOSTILE), build_message(name=HOSTILE)):
        line = render(message)
        assert line.count("\n") == 1
        assert line.endswith("\n")
        assert "\x1b" not in line
        assert "\r" not in line


@pytest.mark.integration
@given(st.text(), st.dictionaries(st.text(min_size=1), st.one_of(st.text(), st.integers(), st.floats(), st.binary())))
def test_any_message_renders_as_one_line(event, fields):
    assert (
        format_standard_line(LogMessage(TIMESTAMP, "info", "core", event, fields)).splitlines(keepends=False).__len__()
        == 1
    )
    json.loads(format_json_line(LogMessage(TIMESTAMP, "info", "core", event, fields)))


def test_a_field_cannot_replace_the_level():
    assert (
        json.loads(format_json_line(LogMessage(TIMESTAMP, "info", "core", "x", {"@level": "error"})))["@level"]
        == "info"
    )


@pytest.mark.parametrize("token", ["hvs." + "A1b2" * 6, "hvb.AAAAAQ" + "x-_Z" * 30, "s." + "a" * 24])
@pytest.mark.parametrize("render", [format_standard_line, format_json_line])
def test_tokens_are_redacted_in_events_and_fields(render, token):
    line = render(build_message(f"seen {token}", path=f"auth/token/lookup/{token}"))
    assert token not in line
    assert "<hidden>" in line


def test_bytes_and_secrets_are_not_shown():
    line = format_standard_line(build_message(body=b"plaintext", key=SecretBytes(b"0123456789abcdef")))
    assert "plaintext" not in line
    assert "0123" not in line
    assert "<9 bytes>" in line


def test_long_values_are_truncated():
    assert len(format_standard_line(build_message(path="x" * 100_000))) < VALUE_CHARACTERS_MAX + 200


def test_logged_exception_shows_its_location_but_not_its_message_or_local_variables():
    def fail(root_key):
        raise ValueError(f"cannot use {root_key}")

    try:
        try:
            fail("hunter2")
        except ValueError as cause:
            raise KeyError("hunter3") from cause
    except KeyError as error:
        text = format_exception(error)
        line = format_standard_line(build_message(error=error))
    assert "hunter" not in text + line
    assert text.startswith("KeyError at test_log_format.py:")
    assert " from ValueError at test_log_format.py:" in text
    assert " fail <" in text
