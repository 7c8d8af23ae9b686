"""Explanations agree with the ACL, and a suggested rule allows the request without changing any other decision."""

import random

import pytest

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.explain import Reason, explain
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.query import Query, is_allowed
from strongroom_node.policy.summary import describe_explanation
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.request import LISTS, Operation

OPERATIONS = [Operation(name) for name in ("read", "create", "update", "patch", "delete", "list", "scan")]
CONSTRAINTS = [
    *[""] * 8,
    'denied_parameters = { "x" = [] }',
    'allowed_parameters = { "x" = ["a*", 1, true, ["b"]], "y" = [] }',
    'required_parameters = ["y"]',
    'min_wrapping_ttl = "1.5s"',
    "pagination_limit = 5",
]
PARAMETERS = [{}, {"x": "ab"}, {"x": "z", "y": 1}, {"limit": 9}]
ANN = IdentityContext("id", "a")


def generate_policy(generator, name):
    rules = []
    for _ in range(generator.randint(1, 4)):
        segments = generator.choices(
            ["a", "b", "+", "{{identity.entity.name}}"], [4, 4, 2, 1], k=generator.randint(1, 3)
        )
        pattern = ("/".join(segments) + generator.choice(["", "/", "*", "/*", "/*"])).replace("+*", "*")
        names = (
            ["deny"] if generator.random() < 0.1 else generator.sample([*OPERATIONS, "sudo"], generator.randint(1, 4))
        )
        capabilities = ", ".join(f'"{name}"' for name in names)
        rules.append(f'path "{pattern}" {{\ncapabilities = [{capabilities}]\n{generator.choice(CONSTRAINTS)}\n}}')
    return parse_policy(name, "\n".join(rules))


def explain_text(text, operation, path, identity=None, now=0.0, **overrides):
    query = Query((Operation(operation),), path, **overrides)
    return describe_explanation(explain([parse_policy("app", text)], query, identity, now))


@pytest.mark.integration
def test_suggested_rule_allows_the_request_and_changes_no_other_decision():
    generator, suggestions = random.Random(1), 0
    for _ in range(2000):
        policies = [generate_policy(generator, name) for name in "pq"]
        operation, bare = generator.choice(OPERATIONS), "/".join(generator.choices("ab", k=generator.randint(1, 3)))
        path = bare + "/" if operation in LISTS else bare
        query = Query((operation,), path, generator.choice(PARAMETERS), needs_sudo=generator.random() < 0.1)
        before, explanation = compile_policies(policies, identity=ANN), explain(policies, query, ANN)
        assert explanation.is_allowed == is_allowed(before, query, operation)
        assert bool(explanation.rules) == (explanation.reason is not Reason.NO_RULE)
        if explanation.is_allowed or explanation.reason is Reason.EXPLICIT_DENY or explanation.violation:
            assert not explanation.suggested_rule
            continue
        permissions = (before.find_permission(operation, path), before.find_permission(Operation.LIST, bare + "/"))
        if not explanation.suggested_rule and any(each and each.nested for each in permissions):
            continue  # an exact rule would lift a nested constraint
        suggestions += 1
        after = compile_policies([*policies, parse_policy("fix", explanation.suggested_rule)], identity=ANN)
        assert is_allowed(after, query, operation), explanation
        for other_path in (bare, bare + "/", bare + "a", bare + "/a"):
            for other in OPERATIONS:
                if other in LISTS and not other_path.endswith("/"):
                    continue
                for parameters in PARAMETERS if other_path.rstrip("/") == bare else [{}]:
                    old, new = before.check(other, other_path, parameters), after.check(other, other_path, parameters)
                    assert new.allowed >= old.allowed, (explanation, other, other_path)
                    assert new.sudo >= old.sudo or not old.allowed
                    if other is not operation or other_path.rstrip("/") != bare:
                        assert new.allowed == old.allowed, (explanation, other, other_path)
    assert suggestions > 1000


def test_explanation_names_the_deciding_line_and_the_overridden_rule():
    text = 'path "kv/team/*" { capabilities = ["read"] }\r\n\r\npath "kv/team/db" { capabilities = ["list"] }'
    result = explain_text(text, "read", "kv/team/db")
    assert result["summary"] == 'Denied by policy "app", line 3: the rule lacks "read".'
    assert [(rule["line"], rule["path"]) for rule in result["overridden_rules"]] == [(1, "kv/team/*")]
    assert result["suggested_rule"] == 'path "kv/team/db" {\n  capabilities = ["read", "list"]\n}'


def test_json_policies_have_line_numbers():
    text = '{"path": {\n"a": {"capabilities": ["read"]},\n"b": {"capabilities": ["read"]}}}'
    assert explain_text(text, "read", "b")["summary"] == 'Allowed by policy "app", line 3.'


def test_explicit_deny_is_reported_without_a_suggested_rule():
    result = explain_text('path "a" { capabilities = ["read"] }\npath "a" { capabilities = ["deny"] }', "read", "a")
    assert (result["reason"], result["suggested_rule"]) == ("explicit_deny", "")
    assert ([rule["line"] for rule in result["rules"]], result["overridden_rules"][0]["line"]) == ([2], 1)


@pytest.mark.parametrize(
    ("constraint", "options", "name", "parameter"),
    [
        ('required_parameters = ["ttl"]', {}, "required_parameters", "ttl"),
        ('denied_parameters = { "*" = [] }', {"parameters": {"x": "s3cret"}}, "denied_parameters", "x"),
        ('allowed_parameters = { x = ["a"] }', {"parameters": {"x": "s3cret"}}, "allowed_parameters", "x"),
        ('min_wrapping_ttl = "1m"', {"wrap_ttl": 5}, "min_wrapping_ttl", ""),
        ('max_wrapping_ttl = "1m"', {}, "max_wrapping_ttl", ""),
    ],
)
def test_violated_parameter_constraint_is_reported_without_the_value(constraint, options, name, parameter):
    result = explain_text(f'path "a" {{\ncapabilities = ["update"]\n{constraint}\n}}', "update", "a", **options)
    assert (result["reason"], result["constraint"]) == ("constraint", {"name": name, "parameter": parameter})
    assert name in result["summary"]
    assert "s3cret" not in str(result)


def test_templates_are_shown_rendered_or_as_skipped():
    text = 'path "home/{{identity.entity.name}}/*" { capabilities = ["read"] }'
    assert explain_text(text, "read", "home/a/x", ANN)["rules"][0]["resolved_path"] == "home/a/*"
    assert explain_text(text, "read", "home/a/x")["skipped_rules"][0]["reason"] == "template"
    denied = explain_text(text.replace('"read"', '"deny"'), "read", "home/b/x", IdentityContext("id", "a/b"))
    assert (denied["reason"], denied["rules"][0]["resolved_path"]) == ("explicit_deny", "home/+/*")


def test_suggested_rule_keeps_the_expiration_of_the_rule_that_it_extends():
    text = 'path "a/*" {\ncapabilities = ["delete"]\nexpiration = "2030-01-01T00:00:00Z"\n}'
    assert 'expiration = "2030-01-01T00:00:00Z"' in explain_text(text, "read", "a/b")["suggested_rule"]
    assert explain_text(text, "delete", "a/b", now=2e9)["skipped_rules"][0]["reason"] == "expired"


@pytest.mark.parametrize("path", ["a/*", "a/+/b", "a/{{identity.entity.id}}"])
def test_no_rule_is_suggested_for_a_path_with_wildcards_or_templates(path):
    assert explain_text("", "read", path)["suggested_rule"] == ""


@pytest.mark.parametrize("path", ['a/"b\\', "a/ü b", "a/#b"])
def test_suggestion_quotes_its_path(path):
    assert explain_text(explain_text("", "read", path)["suggested_rule"], "read", path)["allowed"]
