"""Filters follow go-bexpr, and any text is either a filter or a clear error."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.events.event import Event, PluginInfo
from strongroom_node.events.filter import parse_filter
from strongroom_node.sdk.errors import BadRequest

METADATA = {"data_path": "secret/data/a b", "operation": "data-write"}
EVENT = Event("", 0, "kv-v2/data-write", metadata=METADATA, plugin=PluginInfo("secret", "kv_1", "secret/", "kv"))

MATCHES = {
    'data_path == "secret/data/a b"': True,
    "data_path==secret/data/a": False,
    "source_plugin_mount != secret/": False,
    '"/operation" == `data-write`': True,
    'event_type contains "\\u002f"': True,
    "event_type not contains kv": False,
    "write in operation": True,
    '"write" not in operation': False,
    "namespace is empty": True,
    "namespace is not empty": False,
    r"data_path matches `^secret/\w+/a\s`": True,
    r"data_path matches `^secret/data/[\w-]{1,64}/[\w-]{1,64}$`": False,
    "data_path matches `^secret/data/[^/]{1,32}$`": True,
    "data_path matches `^secret/[^/]{1,128}/.{1,255}$`": True,
    r"data_path matches `^[\pL\pN/ ]+$`": True,
    'data_path not matches "a.b$"': False,
}

WORDS = 'and or not in is empty contains matches == != ( ) " ` \\ operation "/namespace" "(a" `[` a 1.5 \ud800'

expressions = st.recursive(
    st.sampled_from([text for text in MATCHES if "matches" not in text]).map(lambda text: (text, str(MATCHES[text]))),
    lambda operands: st.tuples(st.sampled_from(["{} and {}", "{} or {}", "not {}", "({})"]), operands, operands).map(
        lambda node: tuple(node[0].format(left, right) for left, right in zip(*node[1:], strict=True))
    ),
    max_leaves=8,
)


@pytest.mark.parametrize(("text", "expected"), MATCHES.items())
def test_each_filter_operator_evaluates_to_the_expected_result(text, expected):
    assert parse_filter(text)(EVENT) is expected


@pytest.mark.parametrize(
    ("plugin", "event_type", "path", "data_path"),
    [
        ("kv", "kv-v2/data-delete", "a/b/data/x", "a/b/data/x"),
        ("kv", "kv-v2/destroy", "a/b/destroy/delete/x", "a/b/data/delete/x"),
        ("kv", "kv-v2/expire", "a/b/delete/x", "a/b/data/x"),
        ("kv", "kv-v2/metadata-delete", "a/b/metadata/x", "a/b/metadata/x"),
        ("kv", "kv-v1/delete", "a/b/delete/x", "a/b/delete/x"),
        ("kv", "kv-v2/unmount", "", ""),
        ("database", "database/role-delete", "a/b/roles/x", ""),
    ],
)
def test_filter_derives_the_data_path_of_a_kv_event_that_has_none(plugin, event_type, path, data_path):
    event = Event("", 0, event_type, metadata={"path": path}, plugin=PluginInfo("secret", "kv_1", "a/b/", plugin))
    assert parse_filter(f'data_path == "{data_path}"')(event)


@given(expressions)
def test_operators_have_the_usual_precedence(expression):
    text, python_text = expression
    assert parse_filter(text)(EVENT) is eval(python_text)


@given(st.text() | st.lists(st.sampled_from([*WORDS.split(), *MATCHES]), max_size=8).map(" ".join))
def test_arbitrary_filter_text_parses_or_raises_bad_request(text):
    with suppress(BadRequest):
        assert isinstance(parse_filter(text)(EVENT), bool)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("path == a", "unknown field 'path'"),
        ("operation ==", "end of the expression, expected a value"),
        ("operation not == a", "unexpected operator"),
        ('operation == "a', "unterminated string"),
        ('operation == "\\w"', "invalid escape"),
        ("(operation == a", "unmatched parentheses"),
        ("operation == a b", "unexpected 'b'"),
        ("(" * 500, "nested more than"),
        ("operation == " + "a" * 1024, "longer than"),
        ("operation matches `(`", "is invalid"),
        ("operation matches `.{999}`", "too large"),
        (" or ".join(2 * ["operation matches `.{300}`"]), "exceed the limit of 4096"),
        (" or ".join(5 * ["operation matches a"]), "more than 4 regular expressions"),
    ],
    ids=lambda value: value[:30],
)
def test_invalid_filter_is_rejected(text, message):
    with pytest.raises(BadRequest, match=message):
        parse_filter(text)
