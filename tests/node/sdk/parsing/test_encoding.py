"""Base64 in request bodies: exactly the input that Go accepts."""

import base64
import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.parsing.encoding import (
    Base64Invalid,
    decode_base64,
    decode_base64url,
    encode_base64,
    encode_base64url,
)


@given(st.binary(max_size=200))
def test_base64_round_trips(raw):
    assert encode_base64(raw) == base64.b64encode(raw).decode()
    assert decode_base64(encode_base64(raw)) == raw
    assert decode_base64url(encode_base64url(raw)) == raw
    assert encode_base64url(raw) == base64.urlsafe_b64encode(raw).rstrip(b"=").decode()


def test_line_breaks_are_ignored():
    raw = bytes(range(256))
    lines = base64.encodebytes(raw).decode()
    assert "\n" in lines.strip()
    assert decode_base64(lines) == decode_base64(lines.replace("\n", "\r\n")) == raw
    assert decode_base64("\r\n") == b""


@pytest.mark.parametrize(
    ("text", "at"),
    [
        ("%%", 0),
        ("not base64!", 3),
        ("aGVsbG8", 4),
        ("a", 0),
        ("=", 0),
        ("====", 0),
        ("aG=k", 2),
        ("aG k", 2),
        ("____", 0),
        ("YQ==YQ==", 2),
        ("aGk=aGk=", 3),
        ("aGk=\x00", 3),
        ("é", 0),
        ("aGé=", 2),
        ("aGk\udc80", 3),
        ("\ud800\n", 0),
    ],
)
def test_error_reports_the_offset_without_the_input(text, at):
    with pytest.raises(Base64Invalid) as caught:
        decode_base64(text)
    assert str(caught.value) == f"illegal base64 data at input byte {at}"


@pytest.mark.parametrize("text", ["+w", "/w", "_w==", "a", "%"])
def test_base64url_rejects_standard_characters_and_padding(text):
    with pytest.raises(Base64Invalid):
        decode_base64url(text)


@pytest.mark.integration
@given(st.text(max_size=40))
def test_arbitrary_text_decodes_or_raises_base64_invalid(text):
    for decode in (decode_base64, decode_base64url):
        with contextlib.suppress(Base64Invalid):
            assert isinstance(decode(text), bytes)
