"""The form parser, compared with the standard library's slower `parse_qsl`."""

from urllib.parse import parse_qsl

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_node.http.forms import FIELDS_MAX, parse_form_pairs

PIECES = st.sampled_from(
    [
        "a",
        "é",
        "=",
        "&",
        "+",
        " ",
        "%",
        "%4",
        "%41",
        "%3D",
        "%3d",
        "%26",
        "%25",
        "%2B",
        "%c3%A9",
        "%zz",
        "\n",
        "\r",
        "_",
    ]
)


@pytest.mark.integration
@settings(max_examples=1000)
@given(st.lists(PIECES, max_size=12).map("".join))
def test_form_parser_matches_parse_qsl(text):
    try:
        expected = parse_qsl(text, keep_blank_values=True, errors="strict")
    except ValueError:
        with pytest.raises(ValueError, match=r"."):
            parse_form_pairs(text.encode())
    else:
        assert parse_form_pairs(text.encode()) == expected


@pytest.mark.parametrize("text", [b"&" * FIELDS_MAX, b"a=%ff", b"a=\xff", b"a=" + b"%zz" * 5000])
def test_form_with_too_many_fields_or_invalid_escapes_is_rejected(text):
    with pytest.raises(ValueError, match=r"."):
        parse_form_pairs(text)
