"""Encoding of names as storage key segments."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.identity.keys import encode_name, is_id, pack_pair, unpack_pair


@pytest.mark.integration
@given(st.text(max_size=60), st.text(max_size=60))
def test_names_share_a_storage_key_only_if_they_differ_in_case_alone(first, second):
    if first.lower() != second.lower():
        assert encode_name(first) != encode_name(second)


@pytest.mark.integration
@given(st.text(st.characters(codec="latin-1", exclude_characters="µßÿ"), max_size=60))
def test_name_encoding_ignores_case(name):
    assert encode_name(name) == encode_name(name.upper()) == encode_name(name.lower())


@pytest.mark.parametrize("lookalike", ["fran\u212a", "\u212bke"])
def test_unicode_lookalike_does_not_share_a_storage_key_with_its_lowercase_form(lookalike):
    """`lower()` maps the Kelvin and Angstrom signs to letters that another user's name may contain."""
    assert encode_name(lookalike) != encode_name(lookalike.lower())


@pytest.mark.integration
@given(st.text(max_size=300))
def test_encoded_name_is_one_safe_segment(name):
    key = encode_name(name)
    assert key
    assert len(key) <= 200
    assert key.isascii()
    assert "/" not in key
    assert "\0" not in key
    assert key not in {".", ".."}


def test_name_equal_to_the_hashed_key_of_a_long_name_gets_a_different_key():
    assert encode_name("x" * 300) != encode_name(encode_name("x" * 300))
    assert encode_name("!") != encode_name("")


def test_is_id_accepts_only_uuids():
    assert is_id("11111111-2222-3333-4444-555555555555")
    for text in ("", "x", "../" * 12, "11111111-2222-3333-4444-55555555555/", "ß" * 36, "1" * 37):
        assert not is_id(text)


def test_packed_id_and_name_pair_round_trips():
    first = "11111111-2222-3333-4444-555555555555"
    assert unpack_pair(pack_pair(first, "größe")) == (first, "größe")
