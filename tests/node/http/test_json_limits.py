"""JSON limits, compared with a simple loop over all tokens."""

import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_node.http import json_limits
from strongroom_node.http.json_limits import (
    ESCAPES_MAX,
    JSONLimitExceeded,
    check_json_limits,
    check_unauthenticated_limits,
)
from strongroom_node.http.settings import JSONLimits

MARK = re.compile(rb'"[^"\\]*+(?:\\.[^"\\]*+)*+"?|[\[\]{},]', re.DOTALL)


def exceeds_limits(body, limits):
    """Check the limits one token at a time, as the reference implementation."""
    depth = strings = containers = commas = 0
    for match in MARK.finditer(body):
        mark = match[0][:1]
        strings += mark == b'"'
        containers += mark in b"[{"
        commas += mark == b","
        depth += (mark in b"[{") - (mark in b"]}")
        if depth > limits.depth or strings > limits.strings > 0 or max(commas, containers) > limits.entries > 0:
            return True
    return False


def is_rejected(body, limits):
    try:
        for _ in check_json_limits(body, limits):
            pass
    except JSONLimitExceeded:
        return True
    return False


STRING = st.text(st.sampled_from('a"\\,[]{}'), max_size=6).map(
    lambda text: '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
)
DOCUMENT = st.recursive(
    st.one_of(STRING, st.just("1")),
    lambda inner: st.one_of(
        st.lists(inner, max_size=4).map(lambda parts: "[" + ",".join(parts) + "]"),
        st.lists(st.tuples(STRING, inner), max_size=4).map(
            lambda pairs: "{" + ",".join(f"{name}:{value}" for name, value in pairs) + "}"
        ),
    ),
    max_leaves=12,
)


@pytest.mark.integration
@settings(max_examples=300)
@given(DOCUMENT, st.integers(1, 4), st.integers(0, 9), st.integers(0, 9), st.integers(1, 9))
def test_limit_check_matches_the_reference_implementation(document, depth, strings, entries, size):
    limits, body = JSONLimits(depth, strings, entries), document.encode()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(json_limits, "_SPLIT_CHUNK_BYTES", size)
        patch.setattr(json_limits, "_COUNT_CHUNK_BYTES", size)
        assert is_rejected(body, limits) == exceeds_limits(body, limits)


@pytest.mark.integration
def test_too_many_escapes_are_rejected():
    assert is_rejected(b'{"a":"' + b"\\n" * (ESCAPES_MAX + 1) + b'"}', JSONLimits())
    assert not is_rejected(b'{"a":"' + b"\\n" * (ESCAPES_MAX - 1) + b'"}', JSONLimits())


@pytest.mark.integration
def test_json_limits_of_a_large_body_are_checked_incrementally():
    assert len(list(check_json_limits(b'{"a":"' + b"x" * (32 << 20) + b'"}', JSONLimits()))) > 10


@pytest.mark.parametrize("mark", [b"[", b"{", b",", b'"'])
def test_unauthenticated_body_has_a_limited_number_of_json_tokens(mark):
    check_unauthenticated_limits(b'{"jwt":"' + b"x" * 100_000 + b'"}')
    with pytest.raises(JSONLimitExceeded):
        check_unauthenticated_limits(mark * 51_000)


def test_number_of_very_long_integers_is_limited():
    modulus = b"9" * 1233  # the length of a 4096-bit RSA modulus
    assert not is_rejected(b'{"a":[' + b",".join([modulus] * 100) + b"]}", JSONLimits())
    assert not is_rejected(b'{"a":"' + b"9" * 4_000_000 + b'"}', JSONLimits())
    assert is_rejected(b'{"a":[' + b",".join([modulus] * 2000) + b"]}", JSONLimits())


@pytest.mark.parametrize("offset", range(32))
def test_overlong_number_is_detected_at_any_offset(offset):
    check_unauthenticated_limits(b"x" * offset + b"9" * 319 + b"x" * 99)
    with pytest.raises(JSONLimitExceeded):
        check_unauthenticated_limits(b"x" * offset + b"9" * 320 + b"x" * 99)


@pytest.mark.parametrize(
    ("body", "memory_bytes"),
    [(b'{"a":"' + b"[," * 50 + b'"}', 229), (b'{"a":[' + b"1," * 9 + b"1]}", 377), (b'{"a":[{},{}]}', 361)],
)
def test_body_is_rejected_one_byte_above_the_memory_limit(body, memory_bytes):
    assert not is_rejected(body, JSONLimits(memory_bytes=memory_bytes))
    assert is_rejected(body, JSONLimits(memory_bytes=memory_bytes - 1))
