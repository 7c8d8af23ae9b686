import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.namespaces.names import is_valid_name, parse_namespace_suffix, validate_name
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.tokens import ids


@pytest.mark.parametrize(
    ("name", "rule"),
    [
        ("x" * 65, "must not exceed 64 characters"),
        ("sys", "reserved"),
        ("api-lock", "reserved"),
        ("..", "reserved"),
        ("a/b", 'must not contain "/"'),
        *((name, "printable ASCII") for name in ("", "a b", "a+", "*", "a\n", "a%2F", "é")),
    ],
)
def test_invalid_namespace_name_is_rejected_with_the_violated_rule(name, rule):
    with pytest.raises(BadRequest, match=rule):
        validate_name(name)


@given(st.text(max_size=70) | st.text("aZ9-_.+/ ", max_size=4))
def test_is_valid_name_agrees_with_validate_name(name):
    try:
        validate_name(name)
    except BadRequest:
        assert not is_valid_name(name)
    else:
        assert is_valid_name(name)


def test_namespace_suffix_is_parsed_only_from_a_valid_id_after_the_last_dot():
    token = ids.generate_service_token()
    assert parse_namespace_suffix(token + ".aB3dE6") == "aB3dE6"
    assert {
        parse_namespace_suffix(text) for text in (token, "", ".", "x.aB3dE", "x.aB3dE67", "x.a/../b", "x.aB3dEé")
    } == {""}
