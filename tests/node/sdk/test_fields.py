"""Weak typing of fields: the values that Vault's clients send, and those that are rejected."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.http.settings import JSONLimits
from strongroom_node.sdk import fields
from strongroom_node.sdk.errors import BadRequest

json_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=20),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
    max_leaves=6,
)
ALL = {kind.__name__: kind() for kind in fields.Field.__subclasses__()}


@pytest.mark.integration
@given(st.sampled_from(sorted(ALL)), json_values)
def test_any_json_value_is_coerced_or_rejected(name, value):
    message = name
    try:
        fields.coerce_fields(ALL, {name: value})
    except BadRequest as error:
        message = str(error)
    assert name in message


@pytest.mark.parametrize(
    ("field", "value", "expected"),
    [
        (fields.Text(), 5, "5"),
        (fields.Text(), True, "1"),
        (fields.Int(), "0x10", 16),
        (fields.Int(), 3.0, 3),
        (fields.Bool(), "t", True),
        (fields.Bool(), 0, False),
        (fields.Duration(), "1h30m", 5400.0),
        (fields.Duration(), "5d", 432000.0),
        (fields.StringList(), "a, b,,c", ["a", "b", "c"]),
        (fields.StringList(), ["a", 1], ["a", "1"]),
        (fields.KeyValue(), "a=1,b=2", {"a": "1", "b": "2"}),
        (fields.StringList(), ["a", None], ["a", ""]),
        (fields.KeyValue(), {"a": 1, "b": None}, {"a": "1", "b": ""}),
        (fields.KeyValue(), "address=1 Main St, Springfield", {"address": "1 Main St, Springfield"}),
        (fields.KeyValue(), ["a=1, x", "b=2"], {"a": "1, x", "b": "2"}),
        (fields.KeyValue(), [{"a": 1}, {"b": 2}], {"a": "1", "b": "2"}),
        (fields.Map(), [{"a": [1]}, {"b": 2}], {"a": [1], "b": 2}),
        (fields.Map(), '{"a": [1]}', {"a": [1]}),
    ],
)
def test_value_is_coerced_to_the_field_type(field, value, expected):
    assert field.coerce(value) == expected


@pytest.mark.parametrize(
    ("field", "bad"),
    [
        (fields.Int(), "12x"),
        (fields.Int(), 1 << 63),
        (fields.Int(), "9" * 5000),
        (fields.Bool(), "maybe"),
        (fields.Duration(), "-1s"),
        (fields.Duration(), "9" * 70),
        (fields.Duration(), float("nan")),
        (fields.KeyValue(), ["no separator"]),
        (fields.Map(), "not a map"),
        (fields.Map(), r'{"a": "\ud800"}'),
        (fields.KeyValue(), r'{"\ud800": "a"}'),
        (fields.Text(), {}),
    ],
)
def test_invalid_value_is_rejected_with_the_field_name(field, bad):
    with pytest.raises(BadRequest) as raised:
        fields.coerce_fields({"f": field}, {"f": bad})
    assert '"f"' in str(raised.value)


@pytest.mark.parametrize(("opening", "closing"), [("[", "]"), ('{"a":', "}")])
def test_map_in_a_string_has_the_depth_limit_of_a_request_body(opening, closing):
    def build_text(depth):
        return '{"a":' + opening * (depth - 1) + "1" + closing * (depth - 1) + "}"

    depth = JSONLimits().depth
    assert fields.Map().coerce(build_text(depth))
    with pytest.raises(fields.FieldInvalid, match=f"nested more than {depth} levels"):
        fields.Map().coerce(build_text(depth + 1))


def test_unknown_fields_are_dropped():
    assert fields.coerce_fields({"a": fields.Text()}, {"b": 1}) == {}


@pytest.mark.parametrize("kind", [fields.Number(), fields.Duration(), fields.Int()])
def test_huge_number_is_invalid_instead_of_a_server_error(kind):
    with pytest.raises(fields.FieldInvalid):
        kind.coerce(10**400)
