"""A restriction inside the deciding grant applies too, although Vault's order ranks it lower."""

from itertools import product

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from support.harness.node import running_node, store_policy
from support.harness.problems import read_problems
from support.suites.acl_oracle import oracle_capabilities, oracle_is_inside, oracle_ranked_pattern

from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL, compile_policies
from strongroom_node.policy.explain import Reason, explain
from strongroom_node.policy.mistakes.rules import list_policy_mistakes
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.patterns.matching import intersect_patterns, is_inside, is_match
from strongroom_node.policy.patterns.nesting import NESTED_RESTRICTIONS_MAX
from strongroom_node.policy.query import Query, find_blocking_equivalent
from strongroom_node.policy.rules import PathRule, Policy
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.request import Operation

MFA = 'mfa_methods = ["totp"]'
NO_TTL = "denied_parameters = { ttl = [] }"
NAME = "{{identity.entity.name}}"
PROD = "kv/+/prod/*"


def rule(path, names, settings=""):
    quoted = ", ".join(f'"{name}"' for name in names.split())
    return f'path "{path}" {{\ncapabilities = [{quoted}]\n{settings}\n}}\n'


def parse(*texts):
    return [parse_policy(f"p{number}", text) for number, text in enumerate(texts)]


def compile_acl(*texts, name="ann"):
    return compile_policies(parse(*texts), identity=IdentityContext("1", name))


def list_mistakes(text):
    return list_policy_mistakes(parse_policy("p", text), {"secret/"})


@pytest.mark.parametrize("is_one_policy", [True, False])
@pytest.mark.parametrize(
    ("grant", "denial", "folder"),
    [
        ("kv/*", PROD, "kv/a/prod/"),
        ("*", "+/prod/*", "kv/prod/"),
        ("kv/+/*", "kv/+/+/prod/*", "kv/a/b/prod/"),
        ("kv/+/a*", "kv/+/ab/+/prod*", "kv/x/ab/c/prod/"),
        ("kv/c++/*", "kv/c++/+/prod/*", "kv/c++/a/prod/"),
        (f"kv/{NAME}/*", f"kv/{NAME}/+/prod/*", "kv/ann/a/prod/"),
        (f"kv/{NAME}/*", "kv/ann/+/prod/*", "kv/ann/a/prod/"),
        ("kv/*", f"kv/+/{NAME}/*", "kv/a/ann/"),
    ],
)
def test_denial_inside_a_grant_applies(grant, denial, folder, is_one_policy):
    texts = [rule(grant, "read list"), rule(denial, "deny")]
    acl = compile_acl("".join(texts)) if is_one_policy else compile_acl(*texts)
    assert not acl.check(Operation.READ, folder + "db").allowed
    assert not acl.check(Operation.LIST, folder).allowed
    assert acl.capabilities(folder + "db") == ["deny"]
    assert acl.check(Operation.READ, folder[:-2] + "x/db").allowed


def test_denial_with_an_unsafe_template_value_applies_inside_a_grant():
    denial = rule(f"kv/+/{NAME}/*", "deny")
    assert not compile_acl(rule("kv/*", "read"), denial, name="a+").check(Operation.READ, "kv/a/b/db").allowed
    assert compile_acl(rule("kv/a/*", "read"), denial, name="a+").check(Operation.READ, "kv/a/b/db").allowed


def test_grant_inside_the_denial_keeps_only_what_both_grants_allow():
    texts = rule("kv/*", "read delete"), rule(PROD, "deny")
    acl = compile_acl(*texts, rule("kv/+/prod/public/*", "read update", "expiration = 100"))
    assert acl.capabilities("kv/a/prod/public/db") == ["read"]
    assert acl.find_expiry(Operation.READ, "kv/a/prod/public/db") == 100
    assert compile_acl(*texts, rule("kv/a/prod/*", "update")).capabilities("kv/a/prod/db") == ["update"]


@pytest.mark.parametrize("is_one_policy", [True, False])
def test_condition_inside_a_grant_applies_and_adds_no_capability(is_one_policy):
    texts = [rule("kv/*", "read list"), rule(PROD, "read update", MFA) + rule("kv/+/prod/public/*", "read")]
    acl = compile_acl("".join(texts)) if is_one_policy else compile_acl(*texts)
    assert acl.check(Operation.READ, "kv/a/prod/db").mfa_methods == ("totp",)
    assert acl.check(Operation.LIST, "kv/a/prod/").mfa_methods == ("totp",)
    assert not acl.check(Operation.UPDATE, "kv/a/prod/db").is_granted
    assert acl.check(Operation.LIST, "kv/a/prod/public/").allowed


def test_condition_inside_another_condition_keeps_both():
    acl = compile_acl(rule("kv/*", "read", 'mfa_methods = ["duo"]') + rule(PROD, "read", MFA))
    assert acl.check(Operation.READ, "kv/a/prod/db").mfa_methods == ("duo", "totp")


def test_constraints_of_both_rules_apply():
    texts = rule("kv/*", "update", "denied_parameters = { a = [] }"), rule(PROD, "update delete", NO_TTL)
    acl = compile_acl(*texts)
    assert [name for name in ("a", "ttl", "b") if acl.check(Operation.UPDATE, "kv/a/prod/db", {name: 1}).allowed] == [
        "b"
    ]
    assert acl.check(Operation.UPDATE, "kv/a/dev/db", {"ttl": 1}).allowed
    assert acl.capabilities("kv/a/prod/db") == ["update"]


def test_page_limits_and_list_filters_of_both_rules_apply():
    limits = 'pagination_limit = %d\nlist_scan_response_keys_filter_path = "%s/{{ .key }}"'
    acl = compile_acl(rule("kv/*", "list", limits % (9, "a")), rule(PROD, "list", limits % (5, "b")))
    decision = acl.check(Operation.LIST, "kv/a/prod/")
    assert (decision.allowed, decision.page_limit, len(decision.list_filters)) == (False, 5, 2)


def test_equivalent_route_does_not_bypass_a_nested_constraint():
    acl = compile_acl(rule("kv/*", "update"), rule(PROD, "update", 'required_parameters = ["a"]'))
    query = Query((Operation.UPDATE,), "kv/other", equivalents=(Query((Operation.UPDATE,), "kv/a/prod/db"),))
    assert find_blocking_equivalent(acl, query, Operation.UPDATE)


def test_explanation_names_the_nested_rule_and_suggests_no_rule_that_would_lift_it():
    query = Query((Operation.UPDATE,), "kv/a/prod/db")
    denied = explain(parse(rule("kv/*", "update"), rule(PROD, "deny")), query)
    assert (denied.reason, [each[1] for each in denied.rules]) == (Reason.EXPLICIT_DENY, [PROD])
    constrained = explain(parse(rule("kv/*", "read"), rule(PROD, "update", NO_TTL)), query)
    assert ([each[1] for each in constrained.rules], constrained.suggested_rule) == (["kv/*", PROD], "")
    listed = parse(rule("kv/*", "list"), rule(PROD, "list", "pagination_limit = 5"))
    assert not explain(listed, Query((Operation.UPDATE,), "kv/a/prod")).suggested_rule


def test_request_is_denied_if_too_many_nested_restrictions_match():
    patterns = ["kv/+/" + "/".join(names) + "/*" for names in product("a+", repeat=6)]
    for count, is_allowed in ((NESTED_RESTRICTIONS_MAX, True), (NESTED_RESTRICTIONS_MAX + 1, False)):
        acl = compile_acl(rule("kv/*", "read"), "".join(rule(each, "read", NO_TTL) for each in patterns[:count]))
        assert acl.check(Operation.READ, "kv/" + "a/" * 8 + "db").allowed == is_allowed


PATTERNS = [
    "/".join([*head, last])
    for size in range(4)
    for head in product("a+", repeat=size)
    for last in ("*", "a*", "a", "+")
]
PATHS = ["/".join(each) for size in range(1, 6) for each in product(["a", "ab", "b"], repeat=size)]
SETTINGS = {"": {}, "mfa": {"mfa_methods": ("m",)}, "wrap": {"min_wrapping_ttl": 1.0}}
RULES = st.tuples(
    st.sampled_from(PATTERNS + 3 * [each for each in PATTERNS if each.endswith("*")]),
    st.sampled_from([{"deny"}, {"deny"}, {"read"}, {"list"}, {"read", "list"}, set()]),
    st.sampled_from(["", "", "", "mfa", "wrap"]),
    st.sampled_from(["default", "one", "two"]),
)


@pytest.mark.integration
@settings(max_examples=200)
@given(st.lists(RULES, min_size=2, max_size=20))
@example([("*", {"read"}, "", "one"), ("+/a/*", {"deny"}, "", "one"), ("+/a/a*", {"list"}, "", "two")])
def test_nothing_that_vaults_order_denies_becomes_allowed(rules):
    rules_by_policy = {}
    for pattern, names, kind, policy in rules:
        bits = sum(capability.BITS_BY_NAME[name] for name in names)
        rules_by_policy.setdefault(policy, []).append(PathRule(pattern, bits, **SETTINGS[kind]))
    policies = [Policy(name, tuple(each)) for name, each in rules_by_policy.items()]
    plain_rules = [each[:2] for each in rules]
    requests = [
        request
        for path in ("a", "b/a", "a/a/a", "a/b/a/ab", "a/a/a/a/a", "b/a/a/a")
        for request in ((Operation.READ, path), (Operation.LIST, path + "/"))
    ]
    acl = compile_policies(policies)
    decisions = [acl.check(*request) for request in requests]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ACL, "_find_nested", lambda *_: [])
        previous_acl = compile_policies(policies)
        for (operation, path), decision in zip(requests, decisions):
            previous = previous_acl.check(operation, path)
            pattern = oracle_ranked_pattern(plain_rules, path, operation is Operation.LIST)
            permission = previous_acl.find_permission(operation, path)
            assert (permission and permission.pattern) == pattern
            assert previous.allowed >= decision.allowed
            assert not decision.is_granted or (previous.is_granted and previous.conditions <= decision.conditions)
            assert not decision.capability_bits & ~previous.capability_bits & ~capability.DENY
    if not any(kind == "wrap" for _, _, kind, _ in rules):
        assert all(acl.capabilities(path) == oracle_capabilities(plain_rules, path) for _, path in requests)


@pytest.mark.integration
def test_containment_and_intersection_agree_with_the_matched_paths():
    paths = {each: {path for path in PATHS if is_match(each, path, path.split("/"))} for each in PATTERNS}
    for first, second in product(PATTERNS, repeat=2):
        assert is_inside(first, second) == oracle_is_inside(first, second) == (paths[first] <= paths[second])
        common = intersect_patterns(first, second)
        assert (common is None) == (not paths[first] & paths[second])
        if common is not None:
            assert paths[common[0]] <= paths[first] & paths[second]
            assert common[1] == (paths[common[0]] == paths[first] & paths[second])


@pytest.mark.parametrize(
    ("grant", "denial", "intersection", "path"),
    [
        ("secret/data/*", "secret/+/hr/*", "secret/data/hr/*", "secret/data/hr/pay"),
        ("kv/*", "+/+/prod/*", "kv/+/prod/*", "kv/a/prod/db"),
        (f"kv/{NAME}/*", PROD, f"kv/{NAME}/prod/*", "kv/ann/prod/db"),
        ("kv/app*", PROD, "kv/app/prod/*", "kv/app/prod/db"),
        ("secret/data/*", "secret/+/hr*", "secret/data/hr*", "secret/data/hr-pay"),
    ],
)
def test_denial_that_loses_to_an_overlapping_grant_needs_the_printed_rule(grant, denial, intersection, path):
    text = rule(grant, "read") + rule(denial, "deny")
    (mistake,) = list_mistakes(text)
    printed_rule = f'path "{intersection}" {{ capabilities = ["deny"] }}'
    assert printed_rule in mistake
    assert compile_acl(text).check(Operation.READ, path).allowed
    assert not list_mistakes(text + printed_rule)
    assert not compile_acl(text + printed_rule).check(Operation.READ, path).allowed
    assert not list_mistakes(text + rule(intersection, "read"))


@pytest.mark.parametrize(("grant", "denial"), [("auth/*", "+/+/config"), ("system/*", "+/data/hr/*")])
def test_denial_that_can_mean_the_paths_of_an_overlapping_grant_is_a_mistake(grant, denial):
    assert list_mistakes(rule(grant, "read") + rule(denial, "deny"))


def test_rule_for_other_paths_does_not_settle_an_overlap():
    assert list_mistakes(rule("kv/a/*", "read") + rule(PROD, "deny") + rule("kv/a/dev/*", "deny"))


def test_star_before_the_last_segment_is_a_name_in_an_intersection():
    assert intersect_patterns("a*/+", "+/prod") == ("a*/prod", True)


@pytest.mark.parametrize("restriction", [MFA, NO_TTL])
def test_condition_or_constraint_that_loses_to_an_overlapping_grant_is_a_mistake(restriction):
    (mistake,) = list_mistakes(rule("kv/a/*", "update") + rule(PROD, "update", restriction))
    assert '"kv/a/prod/*"' in mistake
    assert not list_mistakes(rule("kv/a/*", "update", restriction) + rule(PROD, "update", restriction))


@pytest.mark.parametrize(
    "text",
    [
        rule("kv/*", "read") + rule(PROD, "deny"),
        rule("kv/a/prod/public/*", "read") + rule(PROD, "deny"),
        rule("kv/+/db", "read") + rule(PROD, "deny"),
        rule("kv/a/*", "read") + rule(PROD, "update"),
        rule("+/a/*", "read") + rule(PROD, "deny"),
        rule("kv/a/*", "read") + rule("kv/a/*", "deny") + rule(PROD, "deny"),
        rule("kv/a/*", "read") + rule("kv/a/p*", "deny") + rule(PROD, "deny"),
        rule("kv/*", "read") + rule("kv/+/p*", "deny") + rule("+/+/prod/*", "deny"),
        rule("secret/metadata/hr/", "deny"),
        *(rule(f"{name}/*", "read") + rule("+/data/hr/*", "deny") for name in ("auth", "cubbyhole", "identity", "sys")),
        rule("secret/data/hr/", "deny") + rule("secret/data/hr/*", "deny"),
    ],
)
def test_effective_restriction_is_no_mistake(text):
    assert not list_mistakes(text)


@pytest.mark.parametrize("path", ["secret/data/hr/", "secret/data/+/prod/", "secret/destroy/hr/"])
def test_denial_of_a_kv_folder_without_a_star_is_a_mistake(path):
    (mistake,) = list_mistakes(rule(path, "deny"))
    assert mistake.endswith(f'"{path}*"')


async def test_suggested_denial_protects_the_secrets_and_is_a_note():
    async with running_node() as node:
        await store_policy(node.core.components, "wide", rule("secret/data/*", "read"))
        await node.policy("prod", rule("secret/data/+/prod/*", "deny") + rule("secret/data/+/key", "deny"))
        await node.policy("mfa", rule("secret/data/+/hr/*", "read", MFA))
        await node.request("update", "secret/data/shop/prod/db", data={"a": "1"})
        assert await node.request("read", "secret/data/shop/prod/db", await node.token("wide"))
        await node.expect_error("read", "secret/data/shop/prod/db", await node.token("wide", "prod"))
        (note,) = await read_problems(node.core, "restriction_nested")
        assert (note["subject"], note["severity"]) == ("sys/policies/acl/prod", "note")
        assert note["summary"].endswith("secret/data/+/prod/* inside secret/data/* of wide")
        await node.request("delete", "sys/policies/acl/wide")
        assert not await read_problems(node.core, "restriction_nested")
