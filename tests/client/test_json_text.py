import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_client.errors import ContentInvalid
from strongroom_client.json_text import read_json, write_json
from strongroom_client.request import encode_json, encode_query

VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=8,
)


@pytest.mark.integration
@given(VALUES)
def test_it_writes_what_the_standard_library_writes(value: object) -> None:
    assert write_json(value) == json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    assert write_json(value, "  ") == json.dumps(value, ensure_ascii=False, indent=2)


def test_numbers_stay_as_they_were_written() -> None:
    text = '{"a":1.10,"b":[1E5,1e400,-0.0],"c":123456789012345678901234567890,"d":0.12345678901234567890}'
    assert write_json(read_json(text)) == text
    with pytest.raises(ValueError, match="NaN is no number in JSON"):
        read_json("[NaN]")


@pytest.mark.parametrize(
    ("body", "name"),
    [
        ({"data": {"a": "x", "password": "Gr\udcfcn"}}, "password"),
        ({"data": {"a": ["x", "\ud800"]}}, "a"),
        ({"Gr\udcfcn": "x"}, r"Gr\udcfcn"),
    ],
)
def test_nothing_is_sent_in_place_of_what_utf8_cannot_hold(body: dict[str, object], name: str) -> None:
    with pytest.raises(ContentInvalid) as refused:
        encode_json(body)
    assert str(refused.value).startswith(f'The value of "{name}" is not UTF-8 and would be changed')


def test_a_query_is_refused_as_a_body_is() -> None:
    with pytest.raises(ContentInvalid, match='"a" is not UTF-8'):
        encode_query({"a": "\udcff"})


@pytest.mark.integration
def test_a_body_nested_too_deeply_is_refused() -> None:
    value: object = "x"
    for _ in range(100_000):
        value = [value]
    with pytest.raises(ContentInvalid, match="nested too deeply"):
        encode_json(value)
