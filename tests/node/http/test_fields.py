"""Bodies that need no token: what they may hold, and for how long they hold the event loop."""

import time

import pytest
from support.harness.edge import decode_body

from strongroom_node.http.errors import WireError
from strongroom_node.http.fields import decode_small_body
from strongroom_node.http.forms import UNAUTHENTICATED_BYTES_MAX as FORM_BYTES_MAX
from strongroom_node.http.json_limits import UNAUTHENTICATED_BYTES_MAX
from strongroom_node.http.settings import JSONLimits

FORM = "application/x-www-form-urlencoded"
MOST = UNAUTHENTICATED_BYTES_MAX - 100


def text(piece):
    return b'{"a":"' + piece * (MOST // len(piece)) + b'"}'


def listed(piece, count=24_000):
    return b'{"a":[' + b",".join([piece] * min(count, MOST // (len(piece) + 1))) + b"]}"


WORST = {
    "letters": text(b"x"),
    "short escapes": text(b"\\n"),
    "long escapes": text(b"\\u4e2d"),
    "pairs of escapes": text(b"\\ud83d\\ude00"),
    "four bytes a letter": text("😀".encode()),
    "blanks": b'{"a":' + b" " * MOST + b"1}",
    "digits": b'{"a":1.' + b"9" * MOST + b"}",
    "many digits": listed(b"9" * 80, 11_990),
    "most digits": listed(b"9" * 4290),
    "just not too many digits": listed(b"9" * 319),
    "short numbers": listed(b"9" * 9),
    "fractions": listed(b"1." + b"9" * 70 + b"e-300", 11_990),
    "strings": listed(b'""', 12_000),
    "names": b"{" + b",".join(b'"%d":1' % number for number in range(12_000)) + b"}",
    "objects": listed(b"{}", 290),
    "quotes": b'"' * MOST,
    "lists": b"[" * MOST,
    "commas": b"," * MOST,
    "nothing": b" " * MOST,
}
WORST_FORMS = {
    "escapes": b"a=" + b"%41" * (FORM_BYTES_MAX // 3 - 1),
    "broken escapes": b"%" * FORM_BYTES_MAX,
    "blanks": b"+" * FORM_BYTES_MAX,
    "equal signs": b"=%3d" * (FORM_BYTES_MAX // 4),
    "fields": b"&" * FORM_BYTES_MAX,
}


def seconds(body, kind):
    """Processor time of the fastest of some tries."""
    found = []
    for _ in range(9):
        before = time.thread_time()
        try:
            decode_small_body(body, kind)
        except WireError as error:
            assert error.status == 400  # noqa: PT017  -- some are taken, some refused, none too slowly
        found.append(time.thread_time() - before)
    return min(found)


@pytest.mark.parametrize(
    ("body", "kind"),
    [*((body, "") for body in WORST.values()), *((body, FORM) for body in WORST_FORMS.values())],
    ids=[*WORST, *(f"form of {name}" for name in WORST_FORMS)],
)
def test_the_worst_bodies_without_a_token_take_milliseconds(body, kind):
    """Some 5 ms at most; three times that for a machine whose processors are shared."""
    assert seconds(body, kind) < 0.015


def test_many_entries_are_short():
    assert decode_small_body(listed(b"9" * 9), "")
    with pytest.raises(WireError, match="entries in a large body"):
        decode_small_body(listed(b"9" * 20), "")


def test_what_is_too_large_without_a_token():
    for body, kind in (
        (b'{"a":"' + b"x" * UNAUTHENTICATED_BYTES_MAX + b'"}', ""),
        (b"a=" + b"x" * FORM_BYTES_MAX, FORM),
    ):
        with pytest.raises(WireError) as caught:
            decode_small_body(body, kind)
        assert caught.value.status == 413
        assert decode_body(body, kind, JSONLimits())["a"]


def test_fractions():
    assert decode_body(b'{"a":[1.5,-0.0,1e3,1.9999999999999999999999e-300]}', "", JSONLimits())["a"] == [
        1.5, -0.0, 1000.0, 1.9999999999999999999999e-300,
    ]  # fmt: skip
    assert decode_small_body(b'{"a":1.5,"b":15}', "") == {"a": "1.5", "b": 15}


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (b"[" + b"1," * 9000 + b"1]", "expected an object"),
        (b"[]", "expected an object"),
        (b"abc", "invalid JSON at byte 0"),
        (b" " * 70 + b'{"a"', "unexpected EOF"),
    ],
)
def test_reasons(body, reason):
    with pytest.raises(WireError) as caught:
        decode_body(body, "", JSONLimits())
    assert caught.value.messages == (f"failed to decode JSON input: {reason}",)


def test_an_object_after_many_blanks():
    assert decode_body(b" " * 70 + b'{"a":1}', "", JSONLimits()) == {"a": 1}
    assert decode_body(b" " * 70 + b"null \n", "", JSONLimits()) == {}
