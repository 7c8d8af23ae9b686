"""Which control groups apply to a request."""

import pytest

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.request import Operation


def build_rule(path, controlled=None, capabilities='"read", "update", "list"'):
    """Build a rule, with a control group unless `controlled` is None."""
    factor = f'factor "f" {{ {controlled}\n identity {{ group_names = ["g"]\n approvals = 1 }} }}'
    stanza = "" if controlled is None else f"control_group {{ {factor} }}"
    return f'path "{path}" {{ capabilities = [{capabilities}]\n {stanza} }}\n'


def decide(path, operation="read", entity_name="x", **texts):
    policies = [parse_policy(name, text) for name, text in texts.items()]
    acl = compile_policies(policies, identity=IdentityContext("id", entity_name))
    decision = acl.check(Operation(operation), path)
    assert not (decision.allowed and decision.is_conditional)
    return "allow" if decision.allowed else "approve" if decision.is_conditional else "deny"


@pytest.mark.parametrize("controlled", ["kv/x", "kv/*", "+/x", "kv/{{identity.entity.name}}"])
@pytest.mark.parametrize("other", ["kv/x", "kv/*", "*", "kv/{{identity.entity.name}}"])
def test_grant_in_another_policy_never_bypasses_a_control_group(controlled, other):
    assert decide("kv/x", a=build_rule(controlled, ""), b=build_rule(other)) == "approve"
    assert decide("kv/x", a=build_rule(other), b=build_rule(controlled, "")) == "approve"


@pytest.mark.parametrize("exemption", ["kv/x", "kv/{{identity.entity.name}}"])
def test_more_specific_rule_in_the_same_or_the_default_policy_exempts_a_path_from_a_control_group(exemption):
    controlled, exempt = build_rule("kv/*", ""), build_rule(exemption)
    assert [decide(path, a=controlled + exempt) for path in ("kv/x", "kv/y")] == ["allow", "approve"]
    assert [decide(path, a=controlled, default=exempt) for path in ("kv/x", "kv/y")] == ["allow", "approve"]


def test_control_group_does_not_override_a_deny_or_a_missing_capability():
    assert decide("kv/x", a=build_rule("kv/*", ""), b=build_rule("kv/x", capabilities='"deny"')) == "deny"
    assert decide("kv/x", "delete", a=build_rule("kv/*", "")) == "deny"


def test_factor_applies_only_to_its_controlled_capabilities():
    text = build_rule("kv/*", 'controlled_capabilities = ["read"]')
    outcomes = [decide("kv/x", operation, a=text) for operation in ("read", "header", "update", "help")]
    assert outcomes == ["approve", "approve", "allow", "allow"]


def test_control_group_on_a_path_without_a_trailing_slash_applies_to_a_list_request():
    assert decide("kv/x/", "list", a=build_rule("kv/x", ""), b=build_rule("kv/x/")) == "approve"


def test_control_group_rule_with_an_unsafe_template_value_denies():
    text = build_rule("kv/{{identity.entity.name}}", "") + build_rule("kv/*")
    assert decide("kv/x+", entity_name="x+", a=text) == "deny"
