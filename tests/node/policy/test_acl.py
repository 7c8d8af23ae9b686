import itertools
import sys

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from support.harness.faults.pauses import gc_disabled
from support.suites.acl_oracle import oracle_capabilities

from strongroom_node.policy import capability
from strongroom_node.policy.acl import PolicySet, compile_policies
from strongroom_node.policy.builtin import BUILTIN_POLICY_TEXTS
from strongroom_node.policy.impact import decide_without_parameters
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.patterns import segments
from strongroom_node.policy.query import Query
from strongroom_node.policy.rules import PathRule, Policy
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.request import Operation

# ACL decisions: examples, properties against a reference model, and cost.


def compile_acl(*texts, now=0.0):
    return compile_policies([parse_policy(f"p{n}", text) for n, text in enumerate(texts)], now)


def format_rule(path, *names):
    quoted = ", ".join(f'"{name}"' for name in names)
    return f'path "{path}" {{ capabilities = [{quoted}] }} '


SEGMENTS = st.sampled_from(["a", "b", "ab", "+", "", "a+", "+b", "é"])
PATTERN = st.builds(
    lambda parts, star: "/".join(parts) + star, st.lists(SEGMENTS, min_size=1, max_size=4), st.sampled_from(["", "*"])
).filter(lambda p: "+*" not in p and not p.startswith("/"))
PATH = st.lists(st.sampled_from(["a", "b", "ab", "", "abc", "+", "a+", "é"]), min_size=1, max_size=5).map("/".join)
NAMES = st.sets(st.sampled_from(["read", "list", "create", "deny", "sudo", "update"]), max_size=3)


@pytest.mark.integration
@settings(max_examples=400)
@given(st.lists(st.tuples(PATTERN, NAMES), max_size=8), PATH)
@example([("a/*", {"read"}), ("a", {"list"})], "a/")
@example([("kv/+/+", {"list"}), ("kv/+", {"read"})], "kv/a/")
@example([("a/+", {"deny"}), ("a/*", {"list"})], "a/b/")
@example([("a/b", {"deny"}), ("a/b/", {"list"})], "a/b/")
@example([("a*", {"deny"}), ("a/b/*", {"list"})], "a/b/")
def test_acl_matches_the_reference_model(rules, path):
    policies = [
        Policy(f"p{n}", (PathRule(pattern, sum(capability.BITS_BY_NAME[name] for name in names)),))
        for n, (pattern, names) in enumerate(rules)
    ]
    acl = compile_policies(policies)
    normalized = path.lstrip("/")
    assert acl.capabilities(path) == oracle_capabilities(rules, normalized)
    for operation, name in [(Operation.READ, "read"), (Operation.LIST, "list"), (Operation.CREATE, "create")]:
        names = oracle_capabilities(rules, normalized, is_list=operation is Operation.LIST)
        decision = acl.check(operation, path)
        assert decision.allowed == (name in names)
        assert decision.sudo == ("sudo" in names)


GRANTS = st.sets(st.sampled_from(["read", "list"]), min_size=1)


@pytest.mark.integration
@settings(max_examples=200)
@example([("a", set()), ("a*", {"read"})], "a/", "a")
@given(st.lists(st.tuples(PATTERN, GRANTS), max_size=6), PATH.map(lambda p: p.strip("/") + "/"), PATH)
def test_capability_below_a_mount_gives_mount_access(rules, mount, below):
    policies = [
        Policy("p", (PathRule(pattern, sum(capability.BITS_BY_NAME[name] for name in names)),))
        for pattern, names in rules
    ]
    acl = compile_policies(policies)
    if mount != "/" and acl.capabilities(mount + below) != ["deny"]:
        assert acl.has_mount_access(mount)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            format_rule("ac4/+/conf", "read")
            + format_rule("ac4/+/+/deep/*", "update")
            + format_rule("ac4/team+/x", "list"),
            {
                "ac4//conf": ["read"],
                "ac4/a/b/conf": ["deny"],
                "ac4/a/b/deep": ["deny"],
                "ac4/a/b/deep/": ["update"],
                "ac4/a/b/deep/x/y": ["update"],
                "ac4/a/conf": ["read"],
                "ac4/a/confx": ["deny"],
                "ac4/team+/x": ["list"],
                "ac4/teams/x": ["deny"],
            },
        ),
        (format_rule("a/+/b", "read") + format_rule("a/*", "list"), {"a/a/b": ["read"], "a/a/c": ["list"]}),
        (format_rule("a/a/*", "create") + format_rule("a/+/b", "read"), {"a/a/b": ["create"], "a/x/b": ["read"]}),
        (
            format_rule("a/+/+/c", "create") + format_rule("a/+/b/*", "read"),
            {"a/a/b/c": ["create"], "a/a/b/d": ["read"]},
        ),
        (
            format_rule("a/+/+/c", "create") + format_rule("a/+/b/c", "read"),
            {"a/a/b/c": ["read"], "a/a/x/c": ["create"]},
        ),
        (format_rule("a/+/b*", "create") + format_rule("a/+/bc*", "read"), {"a/q/bx": ["create"], "a/q/bcx": ["read"]}),
        (format_rule("*", "deny") + format_rule("a", "read"), {"a": ["read"], "b": ["deny"], "": ["deny"]}),
    ],
)
def test_rule_priority_matches_vault(text, expected):
    acl = compile_acl(text)
    assert {path: acl.capabilities(path) for path in expected} == expected


def test_deny_overrides_a_grant_on_the_same_pattern_in_either_policy_order():
    for texts in (("read", "deny"), ("deny", "read")):
        acl = compile_acl(*(format_rule("kv/*", name) for name in texts), format_rule("kv/s", "read"))
        assert acl.capabilities("kv/t") == ["deny"]
        assert acl.capabilities("kv/s") == ["read"]


def test_list_matches_a_rule_without_the_trailing_slash():
    for pattern in ("kv/d", "kv/d/", "kv/d/*", "kv/*", "kv/+"):
        assert compile_acl(format_rule(pattern, "list")).check(Operation.LIST, "kv/d/").allowed
    assert not compile_acl(format_rule("kv/d", "list")).check(Operation.READ, "kv/d/").allowed


def test_deny_with_or_without_trailing_slash_blocks_listing():
    grant, below = format_rule("kv/*", "list"), format_rule("kv/team/*", "list")
    assert not compile_acl(grant + format_rule("kv/+", "deny")).check(Operation.LIST, "kv/team/").allowed
    assert (
        not compile_acl(format_rule("kv/team/", "list") + format_rule("kv/team", "deny"))
        .check(Operation.LIST, "kv/team/")
        .allowed
    )
    assert compile_acl(format_rule("kv/*", "deny") + below).check(Operation.LIST, "kv/team/").allowed
    assert compile_acl(format_rule("kv/+", "deny") + below).check(Operation.LIST, "kv/team/").allowed


def test_leading_slash_does_not_bypass_a_rule():
    acl = compile_acl(format_rule("kv/*", "read") + format_rule("kv/secret", "deny"))
    assert not acl.check(Operation.READ, "/kv/secret").allowed
    assert not acl.check(Operation.READ, "///kv/secret").allowed


def test_root_policy_allows_everything_and_the_help_operation_needs_no_rule():
    root = compile_policies([Policy("root", ())])
    assert root.check(Operation.DELETE, "anything").sudo
    assert root.capabilities("x") == ["root"]
    assert root.describe_resultant_acl() == {"root": True}
    assert root.has_mount_access("kv/")
    empty = compile_policies([])
    assert empty.check(Operation.HELP, "sys/mounts").allowed
    assert not empty.check(Operation.READ, "sys/mounts").allowed
    assert compile_acl(format_rule("sys/mounts", "deny")).check(Operation.HELP, "sys/mounts").allowed


def test_root_combined_with_other_policies_grants_nothing_extra():
    acl = compile_policies([Policy("root", ()), parse_policy("p", format_rule("a", "read"))])
    assert not acl.is_root
    assert acl.capabilities("b") == ["deny"]
    assert acl.capabilities("a") == ["read"]


def test_granting_policies_are_reported_per_capability():
    acl = compile_acl(format_rule("a", "read", "list"), format_rule("a", "read"), format_rule("b", "read"))
    assert acl.check(Operation.READ, "a").granting_policies == ("p0", "p1")
    assert acl.check(Operation.LIST, "a").granting_policies == ("p0",)
    assert acl.check(Operation.RENEW, "a").granting_policies == ()


def test_wrapping_ttl_must_be_within_the_bounds():
    acl = compile_acl(
        'path "min" { capabilities = ["read"] min_wrapping_ttl = "100s" }'
        'path "max" { capabilities = ["read"] max_wrapping_ttl = 200 }'
    )

    def is_allowed(path, ttl):
        return acl.check(Operation.READ, path, {}, ttl or 0.0, ttl is not None).allowed

    assert [is_allowed("min", ttl) for ttl in (None, 99, 100)] == [False, False, True]
    assert [is_allowed("max", ttl) for ttl in (None, 200, 201)] == [False, True, False]


def test_merged_wrapping_ttl_bounds_take_the_lowest_and_may_deny_every_ttl():
    acl = compile_acl(
        'path "a" { capabilities = ["read"] min_wrapping_ttl = "10s" max_wrapping_ttl = "20s" }',
        'path "a" { capabilities = ["read"] max_wrapping_ttl = "5s" }',
    )
    assert not any(acl.check(Operation.READ, "a", {}, ttl, True).allowed for ttl in (1.0, 5.0, 10.0, 20.0))


@pytest.mark.parametrize(
    ("body", "data", "allowed"),
    [
        ('allowed_parameters = { "a" = [] "b" = ["x", "y*", 7] }', {"a": "any"}, True),
        ('allowed_parameters = { "a" = [] "b" = ["x", "y*", 7] }', {"a": "any", "b": "x"}, True),
        ('allowed_parameters = { "a" = [] "b" = ["x", "y*", 7] }', {"b": "yes"}, True),
        ('allowed_parameters = { "a" = [] "b" = ["x", "y*", 7] }', {"b": 7}, True),
        ('allowed_parameters = { "num_uses" = [1], "*" = [] }', {"num_uses": 1}, True),
        ('allowed_parameters = { "num_uses" = [1], "*" = [] }', {"num_uses": 2}, False),
        ('allowed_parameters = { "b" = [[1, 2]] }', {"b": [1, 2]}, True),
        ('allowed_parameters = { "b" = [[1, 2]] }', {"b": [True, 2]}, False),
        ('allowed_parameters = { "a" = [] "b" = ["x", "y*", 7] }', {"b": "z"}, False),
        ('allowed_parameters = { "a" = [] "b" = ["x", "y*", 7] }', {"c": "z"}, False),
        ('allowed_parameters = { "a" = [] "b" = ["x", "y*", 7] }', {"A": "z"}, True),
        ('allowed_parameters = { "b" = ["x"] "*" = [] }', {"b": "x", "c": "z"}, True),
        ('allowed_parameters = { "b" = ["x"] "*" = [] }', {"b": "w"}, False),
        ('allowed_parameters = { "b" = [true] }', {"b": True}, True),
        ('allowed_parameters = { "b" = [1] }', {"b": True}, False),
        ('allowed_parameters = { "b" = ["*x*"] }', {"b": "axb"}, True),
        ('allowed_parameters = { "b" = ["*"] }', {"b": "anything"}, False),
        ('allowed_parameters = { "b" = ["x"] }', {"b": None}, False),
        ('allowed_parameters = { "b" = ["x"] }', {"b": ["x"]}, True),
        ('allowed_parameters = { "b" = ["x"] }', {"b": ["x", "y"]}, False),
        ('allowed_parameters = { "b" = [["x", "y"]] }', {"b": ["x", "y"]}, True),
        ("allowed_parameters = {}", {"q": "w"}, True),
        ('denied_parameters = { "a" = [] "b" = ["x", "y*"] }', {"a": "any"}, False),
        ('denied_parameters = { "a" = [] "b" = ["x", "y*"] }', {"b": "yes"}, False),
        ('denied_parameters = { "a" = [] "b" = ["x", "y*"] }', {"b": "z"}, True),
        ('denied_parameters = { "a" = [] }', {"A": "z"}, False),
        ('denied_parameters = { "*" = [] }', {"c": "z"}, False),
        ('denied_parameters = { "*" = [] }', {}, True),
        ('denied_parameters = { "ttl" = [3600] }', {"ttl": 3600}, False),
        ('allowed_parameters = { "*" = [] } denied_parameters = { "a" = [] }', {"a": 1, "c": 2}, False),
        ('required_parameters = ["a", "B"]', {"a": 1}, False),
        ('required_parameters = ["a", "B"]', {"a": 1, "b": 2, "c": 3}, True),
        ('required_parameters = ["a"]', {}, False),
    ],
)
def test_parameter_constraints_apply_to_update_and_read(body, data, allowed):
    acl = compile_acl(f'path "x" {{ capabilities = ["update", "read", "delete"] {body} }}')
    assert acl.check(Operation.UPDATE, "x", data).allowed == allowed
    assert acl.check(Operation.READ, "x", data).allowed == allowed
    assert acl.check(Operation.DELETE, "x", data).allowed


def test_merged_allowed_parameters_are_a_union():
    acl = compile_acl(
        'path "x" { capabilities = ["update"] allowed_parameters = { a = ["1"] b = ["1"] } }',
        'path "x" { capabilities = ["update"] allowed_parameters = { a = ["2"] b = [] } required_parameters = ["a"] }',
    )
    assert acl.check(Operation.UPDATE, "x", {"a": "1", "b": "zzz"}).allowed
    assert acl.check(Operation.UPDATE, "x", {"a": "2"}).allowed
    assert not acl.check(Operation.UPDATE, "x", {"a": "3"}).allowed
    assert not acl.check(Operation.UPDATE, "x", {"b": "1"}).allowed


def test_pagination_limit_restricts_list_requests():
    acl = compile_acl('path "kv/" { capabilities = ["list"] pagination_limit = 10 }')
    assert acl.check(Operation.LIST, "kv/").page_limit == 10
    for limit, allowed in (("10", True), (11, False), (0, False), (-1, False), ("max", True), ("x", False)):
        assert acl.check(Operation.LIST, "kv/", {"limit": limit}).allowed == allowed


def test_expired_rule_is_dropped_and_the_next_expiry_is_reported():
    text = 'path "a" { capabilities = ["read"] expiration = 100 } path "b" { capabilities = ["read"] expiration = 200 }'
    acl = compile_acl(text, now=150.0)
    assert acl.capabilities("a") == ["deny"]
    assert acl.capabilities("b") == ["read"]
    assert acl.expires_at == 200.0


def test_resultant_acl_lists_exact_and_glob_paths():
    """Vault 2.0.1 returns the same."""
    plus = format_rule("+/a", "read") + format_rule("apps/+/shop/*", "list") + format_rule("a/+b", "deny")
    acl = compile_acl(
        format_rule("mira/x", "read", "list") + format_rule("mira/g/*", "create") + format_rule("no", "deny") + plus
    )
    assert acl.describe_resultant_acl() == {
        "root": False,
        "exact_paths": {"mira/x": {"capabilities": ["list", "read"]}, "no": {"capabilities": ["deny"]}},
        "glob_paths": {
            "mira/g/": {"capabilities": ["create"]},
            "+/a": {"capabilities": ["read"]},
            "apps/+/shop/*": {"capabilities": ["list"]},
            "a/+b": {"capabilities": ["deny"]},
        },
    }


@pytest.mark.parametrize(
    ("text", "mount", "visible"),
    [
        (format_rule("mi2/deep/*", "read"), "mi2/", True),
        (format_rule("mi2/deep", "read"), "mi2/", True),
        (format_rule("mi2/deep", "deny"), "mi2/", False),
        (format_rule("mi2/+/x", "read"), "mi2/", True),
        (format_rule("mi2/+/x", "deny"), "mi2/", False),
        (format_rule("+/x", "read"), "mi2/", True),
        (format_rule("mi*", "read"), "mi2/", True),
        (format_rule("mi", "read"), "mi2/", False),
        (format_rule("mi22/x", "read"), "mi2/", False),
        (format_rule("auth/+/login", "read"), "auth/up/", True),
        (format_rule("auth/+/login", "read"), "auth/up/sub/", False),
    ],
)
def test_mount_access_requires_a_granting_rule_below_the_mount(text, mount, visible):
    assert compile_acl(text).has_mount_access(mount) == visible


def test_very_long_path_is_evaluated_correctly_against_many_rules():
    text = "".join(format_rule(f"kv/{n}/+/x", "read") + format_rule(f"kv/{'a' * n}*", "read") for n in range(300))
    acl = compile_acl(text)
    assert acl.check(Operation.READ, "kv/" + "a" * 50_000).allowed
    assert not acl.check(Operation.READ, "k/" + "/" * 50_000).allowed


def count_calls(work):
    """Count the function calls of `work`, a measure of cost that is independent of machine load."""
    count = 0

    def on_event(_frame, event, _argument):
        nonlocal count
        count += event in {"call", "c_call"}

    with gc_disabled():  # finalizers of other tests' garbage would count as calls
        sys.setprofile(on_event)
        try:
            work()
        finally:
            sys.setprofile(None)
    return count


@pytest.mark.integration
def test_check_cost_is_independent_of_the_number_of_rules():
    small, large = (
        compile_acl("".join(format_rule(f"+/team{n}/+/x", "read") for n in range(number))) for number in (3, 3000)
    )
    for path in ("kv/team2/a/x", "kv/other/a/x", "kv/team2/a/b/c/d"):
        assert count_calls(lambda: large.check(Operation.READ, path)) == count_calls(
            lambda: small.check(Operation.READ, path)
        )


def test_check_cost_is_independent_of_the_number_of_matching_rules():
    def count_steps(limit):
        patterns = ["kv/" + "/".join(names) + "/+" for names in itertools.product("a+", repeat=9)][:limit]
        acl = compile_policies([Policy("p", tuple(PathRule(pattern, capability.READ) for pattern in patterns))])
        prefix = "kv/" + "a/" * 9
        assert acl.find_permission(Operation.READ, prefix + "x").pattern == prefix + "+"
        return count_calls(
            lambda: (
                acl.capabilities(prefix + "x"),
                acl.has_same_rules_for_children(prefix),
                acl.may_grant_below(prefix),
            )
        )

    assert count_steps(512) == count_steps(2)


@given(st.lists(st.tuples(PATTERN, NAMES), max_size=8), PATH)
def test_acl_result_does_not_depend_on_the_block_size_for_rules_with_plus_wildcards(rules, path):
    def decide():
        acl = compile_acl(*(format_rule(pattern, *names) for pattern, names in rules))
        return acl.capabilities(path), acl.has_same_rules_for_children(path + "/"), acl.has_mount_access(path + "/")

    expected = decide()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(segments, "RULES_PER_BLOCK_MAX", 2)
        assert decide() == expected


@pytest.mark.integration
def test_mount_access_cost_is_independent_of_the_number_of_rules():
    small, large = (
        compile_acl("".join(format_rule(f"+/team{n}/x", "deny", "read") for n in range(number))) for number in (3, 3000)
    )
    assert count_calls(lambda: large.has_mount_access("kv/")) == count_calls(lambda: small.has_mount_access("kv/"))


def test_acl_for_another_entity_compiles_only_the_templated_rules():
    own = format_rule("own/{{identity.entity.name}}/*", "read")
    ann, bob = IdentityContext("1", "ann"), IdentityContext("2", "bob")
    policy_sets = [
        PolicySet((parse_policy("p", own + "".join(format_rule(f"kv/{n}/*", "read") for n in range(number))),))
        for number in (3, 300)
    ]
    assert all(policy_set.compile_acl(ann, 0.0).capabilities("own/ann/x") == ["read"] for policy_set in policy_sets)
    small_cost, large_cost = (count_calls(lambda: policy_set.compile_acl(bob, 0.0)) for policy_set in policy_sets)
    assert small_cost == large_cost
    assert policy_sets[1].compile_acl(bob, 0.0).capabilities("own/ann/x") == ["deny"]
    assert policy_sets[1].compile_acl(bob, 0.0).capabilities("kv/299/x") == ["read"]


def test_templated_rule_merges_with_an_equal_literal_rule():
    own = 'path "kv/{{identity.entity.name}}" { capabilities = ["read"] } '
    ann = IdentityContext("1", "ann")
    for other, expected in (("update", ["read", "update"]), ("deny", ["deny"])):
        policies = [parse_policy("a", own), parse_policy("b", format_rule("kv/ann", other))]
        assert compile_policies(policies, identity=ann).capabilities("kv/ann") == expected


def test_default_policy_grants_the_same_as_in_vault():
    acl = compile_acl(BUILTIN_POLICY_TEXTS["default"])
    expected = {
        "auth/token/create": ["deny"],
        "auth/token/lookup-self": ["read"],
        "cubbyhole/x": ["create", "delete", "list", "read", "update"],
        "identity/oidc/provider/p/authorize": ["read", "update"],
        "sys/renew": ["deny"],
        "sys/leases/renew": ["update"],
        "sys/tools/hash/sha2-256": ["update"],
        "sys/health": ["deny"],
    }
    assert {path: acl.capabilities(path) for path in expected} == expected


def test_grant_after_a_deny_on_the_same_pattern_does_not_count_as_access():
    acl = compile_acl(format_rule("kv/a", "deny"), format_rule("kv/a", "read"))
    assert decide_without_parameters(acl, Query((Operation.READ,), "kv/a"), Operation.READ) is False
