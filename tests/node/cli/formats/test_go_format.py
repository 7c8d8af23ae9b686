import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.cli.formats.go_format import (
    format_go_value,
    format_quoted_list,
    format_seconds,
    is_duration_name,
    wrap_text,
)


def test_values_are_formatted_as_go_prints_them() -> None:
    assert format_go_value({"b": [1, "x", {"c": None}], "a": True}) == "map[a:true b:[1 x map[c:<nil>]]]"
    assert format_go_value(1.5) == "1.5"
    assert format_go_value(None) == "<nil>"
    assert format_quoted_list(["default", 'a"b']) == '["default" "a\\"b"]'
    assert format_quoted_list(None) == "[]"


def test_duration_fields_are_recognized_and_formatted() -> None:
    assert format_seconds(2764800) == "768h"
    assert format_seconds("1h") == "1h"
    assert format_seconds(True) == "true"
    names = ["ttl", "secret_id_ttl", "period", "token_period", "lock_duration"]
    assert all(is_duration_name(name) for name in names)
    assert not any(is_duration_name(name) for name in ["creation_time", "ttlx", "expiration", "periodic"])


@pytest.mark.integration
@given(st.text(alphabet="ab \n", max_size=200), st.integers(0, 8))
def test_wrap_text_preserves_words_and_respects_the_width(text: str, indent: int) -> None:
    wrapped = wrap_text(text, indent, 20)
    assert wrapped.split() == text.split()
    for line in wrapped.split("\n"):
        assert len(line) <= 20 or len(line.split()) == 1
