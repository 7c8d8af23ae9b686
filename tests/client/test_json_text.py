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
def test_json_output_equals_that_of_the_standard_library(value: object) -> None:
    assert write_json(value) == json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    assert write_json(value, "  ") == json.dumps(value, ensure_ascii=False, indent=2)


def test_numbers_keep_their_original_text() -> None:
    text = '{"a":1.10,"b":[1E5,1e400,-0.0],"c":123456789012345678901234567890,"d":0.12345678901234567890}'
    assert write_json(read_json(text)) == text
    with pytest.raises(ValueError, match="NaN is not a valid JSON number"):
        read_json("[NaN]")


@pytest.mark.parametrize(
    ("body", "name"),
    [
        ({"data": {"a": "x", "password": "Gr\udcfcn"}}, "password"),
        ({"data": {"a": ["x", "\ud800"]}}, "a"),
        ({"Gr\udcfcn": "x"}, r"Gr\udcfcn"),
    ],
)
def test_text_that_utf8_cannot_encode_is_rejected(body: dict[str, object], name: str) -> None:
    with pytest.raises(ContentInvalid) as refused:
        encode_json(body)
    assert str(refused.value).startswith(f'The value of "{name}" is not UTF-8, so the request was not sent')


@pytest.mark.parametrize(("encoding", "is_named"), [("ISO-8859-1", True), ("UTF-8", False), ("ANSI_X3.4-1968", False)])
def test_encoding_error_names_a_locale_that_can_cause_it(monkeypatch, encoding: str, is_named: bool) -> None:
    monkeypatch.setattr("locale.getencoding", lambda: encoding)
    with pytest.raises(ContentInvalid) as refused:
        encode_json({"password": "p\udce455"})
    assert (f"locale uses {encoding}" in str(refused.value)) == is_named


def test_query_value_that_utf8_cannot_encode_is_rejected() -> None:
    with pytest.raises(ContentInvalid, match='"a" is not UTF-8'):
        encode_query({"a": "\udcff"})


@pytest.mark.integration
def test_too_deeply_nested_body_is_rejected() -> None:
    value: object = "x"
    for _ in range(100_000):
        value = [value]
    with pytest.raises(ContentInvalid, match="nested too deeply"):
        encode_json(value)
