"""Which control groups apply to a request."""

import itertools

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from strongroom_node.namespaces.acl import ACLLayer, NestedACL
from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.names.canonical import PathCanonicalizer, fold_name
from strongroom_node.sdk.namespace import ROOT_NAMESPACE, Namespace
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


@pytest.mark.parametrize("capabilities", ['"deny"', ""])
@pytest.mark.parametrize("denied", ["kv/*", "kv/prod/*", "+/prod/{{identity.entity.name}}"])
@pytest.mark.parametrize("owner", ["a", "default"])
def test_rule_that_grants_nothing_exempts_no_path_from_a_control_group(owner, denied, capabilities):
    texts = {"a": build_rule("kv/*", ""), "b": build_rule("kv/prod/x"), "default": ""}
    texts[owner] += build_rule(denied, capabilities=capabilities)
    assert decide("kv/prod/x", **texts) == "approve"


def test_rule_of_default_with_the_same_or_a_broader_pattern_exempts_no_path():
    assert decide("kv/x", a=build_rule("kv/*", ""), default=build_rule("kv/*") + build_rule("*")) == "approve"


def test_exact_rule_of_default_exempts_a_list_request():
    assert decide("kv/x/", "list", a=build_rule("kv/*", ""), default=build_rule("kv/x")) == "allow"


def test_untemplated_rule_exempts_a_path_from_a_templated_control_group():
    text = build_rule("{{identity.entity.name}}/*", "") + build_rule("x/open")
    assert [decide(path, a=text) for path in ("x/open", "x/other")] == ["allow", "approve"]


CONDITIONS = [
    "",
    "",
    'mfa_methods = ["phone"]',
    'mfa_methods = "invalid"',
    'control_group { factor "f" { identity { group_names = ["g"]\n approvals = 1 } } }',
]
PATTERNS = st.builds(
    lambda segments, tail: ("/".join(segments) + tail).replace("+*", "*"),
    st.lists(st.sampled_from(["a", "A", "n", "+", "{{identity.entity.name}}"]), min_size=1, max_size=2),
    st.sampled_from(["", "", "*", "/", "/*"]),
)
GRANTS = st.builds(
    'path "{}" {{ capabilities = [{}]\n {} }}\n'.format,
    PATTERNS,
    st.sampled_from(['"read", "list"', '"read", "list"', '"update"', '"deny"', ""]),
    st.sampled_from(CONDITIONS),
)
POLICY_NAMES = ("a", "b", "default")
POLICIES = st.fixed_dictionaries(dict.fromkeys(POLICY_NAMES, st.lists(GRANTS, max_size=3).map("".join)))
PATHS = ["a", "n", "a/", "a/a", "a/n", "n/a", "a/a/", "a/a/a"]
CHILD = Namespace("child", "n/")
CANONICALIZER = PathCanonicalizer(1, fold=fold_name, mount="a/")


def build_acls(layers, entity_name):
    """Return the ACLs of the first layer and of a guest with both layers, each also with canonical names."""
    identity = IdentityContext("id", entity_name)
    home, child = (compile_policies([parse_policy(*item) for item in each.items()], 0, identity) for each in layers)
    nested = NestedACL((ACLLayer(ROOT_NAMESPACE, "n/", home), ACLLayer(CHILD, "", child)), frozenset({"a"}))
    return [home, nested, home.with_canonical_names(CANONICALIZER), nested.with_canonical_names(CANONICALIZER)]


def build_layers(**texts):
    return [dict.fromkeys(POLICY_NAMES, "") | texts, dict.fromkeys(POLICY_NAMES, "")]


@given(
    st.tuples(POLICIES, POLICIES), st.integers(0, 1), st.sampled_from(POLICY_NAMES), PATTERNS, st.sampled_from("aa+")
)
@example(build_layers(a=build_rule("a*", ""), b=build_rule("a/a")), 0, "a", "a/*", "a")
@example(build_layers(a=build_rule("a", ""), b=build_rule("n/*")), 0, "b", "a", "a")
@example(build_layers(a=build_rule("+", capabilities='"update"'), b=build_rule("n/*")), 0, "b", "a", "a")
def test_adding_a_deny_rule_never_allows_more_or_removes_a_condition(layers, layer, policy, pattern, entity_name):
    before = build_acls(layers, entity_name)
    tightened = [dict(texts) for texts in layers]
    tightened[layer][policy] += build_rule(pattern, capabilities='"deny"')
    for old_acl, new_acl in zip(before, build_acls(tightened, entity_name), strict=True):
        for operation, path in itertools.product((Operation.READ, Operation.LIST), PATHS):
            old, new = old_acl.check(operation, path), new_acl.check(operation, path)
            if new.allowed or new.is_conditional:
                assert old.is_allowed_with(new.conditions), (operation, path)


@given(PATTERNS.filter(lambda pattern: "{{" not in pattern), st.sampled_from(PATHS))
def test_overridden_grant_matches_the_paths_that_it_would_decide_alone(pattern, path):
    grant, denial = build_rule(pattern), build_rule(pattern, capabilities='"deny"')
    is_match = compile_policies([parse_policy("p", grant)]).check(Operation.READ, path).allowed
    assert compile_policies([parse_policy("p", grant + denial)]).has_matching_grant(path) == is_match
    assert not compile_policies([parse_policy("p", denial)]).has_matching_grant(path)
