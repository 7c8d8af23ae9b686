"""Names as segments of keys."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.identity.keys import encode_name, is_id, pack_pair, unpack_pair


@pytest.mark.integration
@given(st.text(max_size=60), st.text(max_size=60))
def test_names_share_a_key_only_if_they_differ_in_case_alone(one, other):
    if one.lower() != other.lower():
        assert encode_name(one) != encode_name(other)


@pytest.mark.integration
@given(st.text(st.characters(codec="latin-1", exclude_characters="µßÿ"), max_size=60))
def test_case_does_not_matter(name):
    assert encode_name(name) == encode_name(name.upper()) == encode_name(name.lower())


@pytest.mark.parametrize("lookalike", ["fran\u212a", "\u212bke"])
def test_what_becomes_another_letter_when_lowered_is_no_way_to_its_name(lookalike):
    """The Kelvin and the Angstrom sign: `lower()` makes them letters that somebody else has."""
    assert encode_name(lookalike) != encode_name(lookalike.lower())


@pytest.mark.integration
@given(st.text(max_size=300))
def test_a_key_is_one_harmless_segment(name):
    key = encode_name(name)
    assert key
    assert len(key) <= 200
    assert key.isascii()
    assert "/" not in key
    assert "\0" not in key
    assert key not in {".", ".."}


def test_nobody_can_choose_the_key_of_a_long_name():
    assert encode_name("x" * 300) != encode_name(encode_name("x" * 300))
    assert encode_name("!") != encode_name("")


def test_only_ids_become_parts_of_keys():
    assert is_id("11111111-2222-3333-4444-555555555555")
    for text in ("", "x", "../" * 12, "11111111-2222-3333-4444-55555555555/", "ß" * 36, "1" * 37):
        assert not is_id(text)


def test_pairs():
    first = "11111111-2222-3333-4444-555555555555"
    assert unpack_pair(pack_pair(first, "größe")) == (first, "größe")
