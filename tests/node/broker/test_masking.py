"""Masking against a model that sees the whole stream."""

import json
from urllib.parse import quote, quote_plus

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.broker.masking import StreamMasker, mask_secrets


def build_texts(min_size, max_size):
    """Two letters make overlapping and partial occurrences common."""
    return st.text("ab", min_size=min_size, max_size=max_size).map(str.encode)


SECRETS = st.lists(build_texts(1, 5), max_size=3)
CHUNKS = st.lists(build_texts(0, 7), max_size=8)


def mask_by_position(data, secrets):
    hidden = {
        start + offset
        for secret in secrets
        for start in range(len(data))
        if data.startswith(secret, start)
        for offset in range(len(secret))
    }
    return bytes(ord("*") if index in hidden else byte for index, byte in enumerate(data))


@given(SECRETS, CHUNKS)
def test_output_hides_exactly_the_occurrences_however_the_stream_is_split(secrets, chunks):
    masker = StreamMasker(secrets)
    output = b"".join(map(masker.mask_chunk, chunks)) + masker.finish()
    assert output == mask_by_position(b"".join(chunks), secrets) == mask_secrets(b"".join(chunks), secrets)
    assert not any(secret in output for secret in secrets)


@given(SECRETS, st.lists(st.text("ab\r\n", max_size=7).map(str.encode), max_size=8))
def test_delay_depends_only_on_the_length_of_the_secrets_and_of_the_last_line(secrets, chunks):
    masker = StreamMasker(secrets)
    received = sent = b""
    for chunk in chunks:
        received += chunk
        sent += masker.mask_chunk(chunk)
        last_line = received.replace(b"\r", b"\n").rpartition(b"\n")[2]
        assert len(received) - len(sent) == min(len(last_line), max(map(len, secrets), default=1) - 1)


def escape_json(text):
    return json.dumps(text)[1:-1]


def escape_characters(text, characters, template):
    return "".join(template % ord(character) if character in characters else character for character in text)


ENCODERS = {
    "none": str,
    "JSON": escape_json,
    "JSON in UTF-8": lambda key: json.dumps(key, ensure_ascii=False)[1:-1],
    "JSON of a Latin-1 header": lambda key: escape_json(key.encode().decode("latin-1")),
    "JSON of PHP": lambda key: escape_json(key).replace("/", "\\/"),
    "JSON of Gson": lambda key: escape_characters(escape_json(key), "<>&='", "\\u%04x"),
    "JSON of .NET": lambda key: escape_characters(escape_json(key), "<>&+'", "\\u%04X"),
    "URL path": quote,
    "URL component": lambda key: quote(key, safe=""),
    "URL of a Latin-1 header": lambda key: quote(key.encode().decode("latin-1")),
    "URL with all punctuation in lower case": lambda key: escape_characters(key, "-_/+=<%", "%%%02x"),
    "form": quote_plus,
    "URL in JSON": lambda key: quote(key).replace("/", "\\/"),
}


@pytest.mark.parametrize("encode", ENCODERS.values(), ids=ENCODERS)
@pytest.mark.parametrize("key", ["sk-a_b", "/wJal+r/K7==", '<a "b" c\\', "a%25b%", "p\u00e4\U0001f511", "+/"])
def test_escaped_key_is_masked_however_the_stream_is_split(key, encode):
    echo = encode(key).encode()
    data = b"[%s]" % echo
    masked = b"[%s]" % (b"*" * len(echo))
    assert mask_secrets(data, [key.encode()]) == masked
    for size in (1, 2, 7):
        masker = StreamMasker([key.encode()])
        chunks = [masker.mask_chunk(data[start : start + size]) for start in range(0, len(data), size)]
        assert b"".join(chunks) + masker.finish() == masked


@pytest.mark.parametrize("data", [b"key%2Ea", b"key%2Fb", b"key\\u002ea", b"key\\a", b"KEY%2Fa"])
def test_escaped_text_that_is_not_the_key_is_unchanged(data):
    assert mask_secrets(data, [b"key/a"]) == data


@pytest.mark.parametrize(("part", "echo"), [(b"\\", b"\\\\"), (b'\\"', b'\\\\"')])
def test_near_miss_of_a_key_with_many_backslashes_does_not_take_exponential_time(part, echo):
    data = b"key" + echo * 200 + b"b"
    assert mask_secrets(data, [b"key" + part * 200 + b"a"]) == data
