"""Limits on unauthenticated bodies, and on the time that decoding them blocks the event loop."""

import time

import pytest
from support.harness.edge import decode_body

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.fields import decode_unauthenticated_body
from strongroom_node.http.forms import UNAUTHENTICATED_BYTES_MAX as FORM_BYTES_MAX
from strongroom_node.http.json_limits import UNAUTHENTICATED_BYTES_MAX
from strongroom_node.http.settings import JSONLimits

FORM = "application/x-www-form-urlencoded"
BODY_BYTES = UNAUTHENTICATED_BYTES_MAX - 100


def build_string_body(item):
    return b'{"a":"' + item * (BODY_BYTES // len(item)) + b'"}'


def build_list_body(item, count=24_000):
    return b'{"a":[' + b",".join([item] * min(count, BODY_BYTES // (len(item) + 1))) + b"]}"


WORST = {
    "letters": build_string_body(b"x"),
    "short escapes": build_string_body(b"\\n"),
    "long escapes": build_string_body(b"\\u4e2d"),
    "pairs of escapes": build_string_body(b"\\ud83d\\ude00"),
    "four bytes a letter": build_string_body("😀".encode()),
    "blanks": b'{"a":' + b" " * BODY_BYTES + b"1}",
    "digits": b'{"a":1.' + b"9" * BODY_BYTES + b"}",
    "many digits": build_list_body(b"9" * 80, 11_990),
    "most digits": build_list_body(b"9" * 4290),
    "just not too many digits": build_list_body(b"9" * 319),
    "short numbers": build_list_body(b"9" * 9),
    "fractions": build_list_body(b"1." + b"9" * 70 + b"e-300", 11_990),
    "strings": build_list_body(b'""', 12_000),
    "names": b"{" + b",".join(b'"%d":1' % number for number in range(12_000)) + b"}",
    "objects": build_list_body(b"{}", 290),
    "quotes": b'"' * BODY_BYTES,
    "lists": b"[" * BODY_BYTES,
    "commas": b"," * BODY_BYTES,
    "nothing": b" " * BODY_BYTES,
}
WORST_FORMS = {
    "escapes": b"a=" + b"%41" * (FORM_BYTES_MAX // 3 - 1),
    "broken escapes": b"%" * FORM_BYTES_MAX,
    "blanks": b"+" * FORM_BYTES_MAX,
    "equal signs": b"=%3d" * (FORM_BYTES_MAX // 4),
    "fields": b"&" * FORM_BYTES_MAX,
}


def measure_decoding(body, content_type):
    """Return the CPU time of the fastest of several attempts. The decoder is native code, with no calls to count."""
    durations = []
    for _ in range(9):
        before = time.thread_time()
        try:
            decode_unauthenticated_body(body, content_type)
        except HTTPLayerError as error:
            assert error.status == 400  # noqa: PT017  -- some are taken, some refused, none too slowly
        durations.append(time.thread_time() - before)
    return min(durations)


@pytest.mark.parametrize(
    ("body", "content_type"),
    [*((body, "") for body in WORST.values()), *((body, FORM) for body in WORST_FORMS.values())],
    ids=[*WORST, *(f"form of {name}" for name in WORST_FORMS)],
)
@pytest.mark.usefixtures("without_gc")
def test_worst_case_unauthenticated_bodies_decode_in_milliseconds(body, content_type):
    """The target is 5 ms. The limit is three times that, for machines with shared CPUs."""
    assert measure_decoding(body, content_type) < 0.015


def test_large_unauthenticated_body_cannot_have_many_entries():
    assert decode_unauthenticated_body(build_list_body(b"9" * 9), "")
    with pytest.raises(HTTPLayerError, match="entries in a large unauthenticated request"):
        decode_unauthenticated_body(build_list_body(b"9" * 20), "")


def test_oversized_body_is_rejected_only_without_a_token():
    for body, content_type in (
        (b'{"a":"' + b"x" * UNAUTHENTICATED_BYTES_MAX + b'"}', ""),
        (b"a=" + b"x" * FORM_BYTES_MAX, FORM),
    ):
        with pytest.raises(HTTPLayerError) as raised:
            decode_unauthenticated_body(body, content_type)
        assert raised.value.status == 413
        assert decode_body(body, content_type, JSONLimits())["a"]


def test_json_fractions_decode_as_floats_but_as_strings_in_unauthenticated_requests():
    assert decode_body(b'{"a":[1.5,-0.0,1e3,1.9999999999999999999999e-300]}', "", JSONLimits())["a"] == [
        1.5, -0.0, 1000.0, 1.9999999999999999999999e-300,
    ]  # fmt: skip
    assert decode_unauthenticated_body(b'{"a":1.5,"b":15}', "") == {"a": "1.5", "b": 15}


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (b"[" + b"1," * 9000 + b"1]", "expected an object"),
        (b"[]", "expected an object"),
        (b"abc", "invalid JSON at byte 0"),
        (b" " * 70 + b'{"a"', "unexpected EOF"),
    ],
)
def test_invalid_json_is_rejected_with_its_reason(body, reason):
    with pytest.raises(HTTPLayerError) as raised:
        decode_body(body, "", JSONLimits())
    assert raised.value.messages == (f"failed to decode JSON input: {reason}",)


def test_json_after_long_leading_whitespace_is_decoded():
    assert decode_body(b" " * 70 + b'{"a":1}', "", JSONLimits()) == {"a": 1}
    assert decode_body(b" " * 70 + b"null \n", "", JSONLimits()) == {}
