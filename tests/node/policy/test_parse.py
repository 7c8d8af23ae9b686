import base64

import pytest

from strongroom_node.policy import capability as c
from strongroom_node.policy.parse import PolicyInvalid, decode_policy_text, parse_policy


def get_parse_error(text):
    with pytest.raises(PolicyInvalid) as caught:
        parse_policy("p", text)
    return str(caught.value)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('path "x" { capabilities = ["fly"] }', 'path "x": invalid capability "fly"'),
        (
            'path "x" { capabilities = ["read" }',
            "At 1:35: error parsing list, expected comma or list end, got: RBRACE",
        ),
        ('path "x" { unknown_key = 1 }', '1 error occurred:\n\t* path "x": invalid key "unknown_key" on line 1\n\n'),
        (
            'path "x" { a = 1\n b { c = 2 } }',
            '2 errors occurred:\n\t* path "x": invalid key "a" on line 1\n\t* path "x": invalid key "b" on line 0\n\n',
        ),
        ('roof "x" { capabilities = ["read"] }', '1 error occurred:\n\t* invalid key "roof" on line 0\n\n'),
        ("just words", "At 1:12: key 'just words' expected start of object ('{') or assignment ('=')"),
        ('path "x/+*" { capabilities = ["read"] }', "path \"x/+*\": invalid use of wildcards ('+*' is forbidden)"),
        (
            'path "x" { capabilities = ["read"] min_wrapping_ttl = "1h" max_wrapping_ttl = "1m" }',
            "max_wrapping_ttl cannot be less than min_wrapping_ttl",
        ),
        ('path "x\\n" { capabilities = ["re\\"ad"] }', 'path "x\\n": invalid capability "re\\"ad"'),
        ('path "x" { policy = "maybe" }', 'path "x": invalid policy "maybe"'),
        ('path "x" {', "At 1:12: object expected closing RBRACE got: EOF"),
        (
            'path "x/{{identity.entity.id" {}',
            "failed to validate policy templating: unbalanced templating characters",
        ),
        (
            'path "x" { min_wrapping_ttl = "foo" }',
            'path "x": error parsing min_wrapping_ttl: time: invalid duration "foo"',
        ),
        ('path "x" { capabilities = ["read", 5] }', 'path "x": invalid capability "5"'),
        ('path "x" { capabilities = "read" }', 'path "x": At 1:27: capabilities must be a list of strings'),
        ("path = 5", "At 1:8: path must be a block with a path as its name"),
        ('{"path": {"x": {"capabilities": ["fly"]}}}', 'path "x": invalid capability "fly"'),
        ('name = ["a"]', "At 1:8: name must be a string"),
        (
            'path "x" { expiration = "zz" }',
            'path "x": invalid expiration time: could not parse string as date and time',
        ),
    ],
)
def test_parse_errors_match_those_of_vault(text, expected):
    assert get_parse_error(text) == "failed to parse policy: " + expected


def test_typographic_quotes_get_a_hint():
    assert (
        get_parse_error("path \u201cx\u201d {}")
        == 'failed to parse policy: At 1:6: illegal char; replace typographic quotes with straight double quotes (")'
    )


def test_trailing_comma_in_json_is_ignored():
    policy = parse_policy("p", '{"path":{"a/*":{"capabilities":["read",]},}}')
    assert [rule.path for rule in policy.rules] == ["a/*"]


def test_rules_are_parsed_with_all_their_settings():
    policy = parse_policy(
        "p",
        """
        name = "ignored"
        path "/kv/*" { capabilities = ["read"] capabilities = ["list"] comment = "why" }
        path "old" { policy = "write" }
        path "none" {}
        path "off" { policy = "read" capabilities = ["deny", "fly"] min_wrapping_ttl = "x" }
        path "w" {
          capabilities = ["patch"]
          min_wrapping_ttl = 60
          max_wrapping_ttl = "2h"
          allowed_parameters { "Foo" = ["a", 1, true] foo = ["b"] }
          required_parameters = ["bar"]
        }
        """,
    )
    kv, old, none, denied, wrapped = policy.rules
    assert (kv.path, kv.capabilities) == ("kv/*", c.READ | c.LIST)
    assert old.capabilities == c.CREATE | c.READ | c.UPDATE | c.DELETE | c.LIST
    assert none.capabilities == 0
    assert denied.capabilities == c.DENY
    assert (wrapped.min_wrapping_ttl, wrapped.max_wrapping_ttl) == (60.0, 7200.0)
    assert wrapped.allowed_parameters == {"foo": ("a", 1, True, "b")}
    assert wrapped.required_parameters == ("bar",)


@pytest.mark.parametrize(
    "text",
    [
        '{"path": {"x": {"capabilities": ["read"]}}}',
        '{"path": [{"x": {"capabilities": ["read"]}}]}',
        '{"path": {"x": [{"capabilities": ["read"]}]}}',
        '"path" "x" { "capabilities" = ["read"], }',
        'path "x" { capabilities = ["read",] } # comment',
    ],
)
def test_hcl_and_json_variants_parse_to_the_same_rule(text):
    (rule,) = parse_policy("p", text).rules
    assert (rule.path, rule.capabilities) == ("x", c.READ)


def test_json_rule_with_only_nested_objects_is_parsed():
    (rule,) = parse_policy("p", '{"path": {"x": {"allowed_parameters": {"a": []}}}}').rules
    assert rule.allowed_parameters == {"a": ()}


def test_invalid_mfa_methods_value_is_parsed_and_listed():
    policy = parse_policy("p", 'path "x" { capabilities = ["read"] mfa_methods = "a" }')
    assert policy.invalid_conditions == (
        'path "x": mfa_methods must be a list of names, so this rule denies all access',
    )


def test_policy_text_is_decoded_only_if_it_is_base64():
    text = 'path "secret/bas" { capabilities = ["read"] }'
    assert decode_policy_text(base64.b64encode(text.encode()).decode()) == text
    assert decode_policy_text(text) == text
    assert decode_policy_text("") == ""


def test_deeply_nested_or_oversized_policy_is_rejected():
    assert "nested too deeply" in get_parse_error('path "x" { allowed_parameters = { a = ' + "[" * 100_000)
    assert "longer than" in get_parse_error("#" * (2 << 20))


@pytest.mark.parametrize(
    ("constraint", "message"),
    [
        ('denied_parameters = ["ttl"]', "denied_parameters must be an object"),
        ('denied_parameters = { "ttl" = "1h" }', "the values of a parameter must be a list"),
        ('max_wrapping_ttl = "-1s"', "max_wrapping_ttl: it cannot be negative"),
    ],
)
def test_malformed_constraint_is_rejected(constraint, message):
    assert message in get_parse_error(f'path "x" {{ capabilities = ["read"] {constraint} }}')
