"""Every list in a policy has a limit, which applies when a policy is written and to all policies of a token."""

import json
import tracemalloc
from pathlib import Path

import pytest
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node

from strongroom_node.namespaces.acl import require_layers_within_limits
from strongroom_node.policy import acl, conditions, event_types, limits, parse
from strongroom_node.policy.acl import PolicySet, compile_policies
from strongroom_node.policy.acl_cache import (
    ACLCache,
    PolicyCacheBudgets,
    PolicyLimitExceeded,
    PolicyNotCompiled,
    StoredPolicy,
)
from strongroom_node.policy.limits import LIMITS, count_lists
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.table import RuleTable, estimate_table_bytes, list_conditional_policies
from strongroom_node.policy.template import GroupContext, IdentityContext
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Operation

MANUAL = Path(__file__).parents[3] / "docs/reference/limits.md"
SCALAR_KEYS = {
    *("name", "comment", "policy", "min_wrapping_ttl", "max_wrapping_ttl", "pagination_limit", "expiration"),
    *("ttl", "self_auth_allowed", "self_authorization", "approvals", "list_scan_response_keys_filter_path"),
    "require_passkey",
}


def format_rule(path="kv/*", extra=""):
    return f'path "{path}" {{ capabilities = ["read", "list", "subscribe"]\n {extra} }}\n'


def format_names(key, numbers):
    return f"{key} = {json.dumps([f'n{number}' for number in numbers])}\n"


def format_factors(numbers, identity='group_names = ["g"]'):
    factors = "".join(f'factor "f{number}" {{ identity {{ {identity}\n approvals = 1 }} }}\n' for number in numbers)
    return f"control_group {{ {factors} }}"


CONDITIONS = {
    "control group factors": format_factors,
    "approver groups": lambda numbers: format_factors([0], format_names("group_ids", numbers)),
    "distinct MFA methods": lambda numbers: format_names("mfa_methods", numbers),
}
EXTRAS = {
    **CONDITIONS,
    "distinct event types": lambda numbers: format_names("subscribe_event_types", numbers),
}
MAXIMUM = {limit.name: limit.maximum for limit in LIMITS}


async def store_unchecked(node, name, text):
    """Store a policy as an earlier release did."""
    policies = node.core.components.policies
    with node.core.components.barrier.view("sys/policy/acl/").transaction() as tx:
        policies.put_in_transaction(tx, name, text)
    await tx.commit()


def create_cache(texts, tenant="tenant"):
    async def run_inline(work, *args):
        return work(*args)

    records = {name: StoredPolicy(name, text) for name, text in texts.items()}

    def load_policies(names):
        return [records[name] for name in names if name in records]

    return ACLCache(load_policies, int, float, PolicyCacheBudgets(), run_inline, tenant), records


def test_every_policy_key_has_a_limit_or_takes_a_single_value():
    keys = parse._TOP_KEYS | parse._PATH_KEYS
    keys |= conditions._GROUP_KEYS | conditions._FACTOR_KEYS | conditions._IDENTITY_KEYS
    assert sorted(key for limit in LIMITS for key in limit.keys) == sorted(keys - SCALAR_KEYS)


def test_manual_has_every_limit():
    text = MANUAL.read_text().lower()
    assert [limit.name for limit in LIMITS if f"| {limit.name.lower()} | {limit.maximum:,} |" not in text] == []


def test_each_list_is_counted_over_all_policies():
    parameters = 'allowed_parameters = { a = [1, [2, {b = 3}]] }\n denied_parameters = { c = ["x"] }\n'
    names = format_names("required_parameters", [1]) + format_names("mfa_methods", [1, 2])
    names += format_names("subscribe_event_types", range(3))
    factors = format_factors(range(2), 'group_names = ["g", "h"]\n group_ids = ["i"]')
    text = format_rule("a/{{x}}/{{y}}/b", parameters + names + factors) + format_rule("b", factors)
    policies = [parse_policy("a", text), parse_policy("b", text), parse_policy("c", "")]
    assert dict(zip(MAXIMUM, count_lists(policies), strict=True)) == {
        "policies": 3,
        "characters": 2 * len(text),
        "rules": 4,
        "segments in one path": 4,
        "templates": 4,
        "parameters": 6,
        "parameter values": 12,
        "policies with a control group or MFA": 2,
        "control group factors": 4,
        "approver groups": 12,
        "distinct MFA methods": 2,
        "distinct event types": 3,
    }


@pytest.mark.parametrize("name", [*EXTRAS, "segments in one path"])
async def test_policy_is_accepted_at_a_limit_and_rejected_above_it(name):
    def format_policy(count):
        return format_rule(extra=EXTRAS[name](range(count))) if name in EXTRAS else format_rule("+/" * (count - 1))

    maximum = MAXIMUM[name]
    async with running_node() as node:
        await node.policy("p", format_policy(maximum))
        error = await node.expect_error("update", "sys/policies/acl/p", policy=format_policy(maximum + 1))
        assert (await node.request("read", "sys/policies/acl/p")).data["policy"] == format_policy(maximum)
    assert isinstance(error, BadRequest)
    assert error.messages[0] == f"the policy is too large: {maximum + 1} {name} exceed the limit of {maximum}"


@pytest.mark.parametrize("name", EXTRAS)
async def test_token_whose_policies_exceed_a_limit_together_is_denied_until_one_shrinks(name):
    maximum = MAXIMUM[name]
    reason = f"{maximum + 1} {name} exceed the limit of {maximum}"
    async with running_node() as node:
        await node.policy("a", format_rule(extra=EXTRAS[name](range(maximum))))
        await node.policy("b", format_rule(extra=EXTRAS[name]([maximum])))
        await node.policy("self", format_rule("auth/token/lookup-self"))
        token = await node.token("a", "b", "self")
        for _ in range(2):
            assert reason in (await node.expect_error("read", "auth/token/lookup-self", token)).messages[0]
        query = {"path": "kv/x", "operation": "read", "policies": ["a", "b"]}
        explanation = await node.request("update", "sys/explain", "root", query)
        assert explanation.data["summary"] == f"Denied, because the policies are too large: {reason}."
        await node.policy("b", format_rule())
        assert await node.request("read", "auth/token/lookup-self", token)


def test_acl_of_policies_above_a_limit_denies_everything():
    rejected = compile_policies([parse_policy("a", format_rule("*")), parse_policy("b", format_rule("a/" * 256))])
    assert rejected.check(Operation.READ, "kv/x").capabilities == ("deny",)
    assert rejected.check(Operation.READ, "kv/x").capability_bits, "a deny, which wins over other namespaces' grants"


def test_nonexistent_policies_count_towards_the_limit_and_repeated_ones_do_not():
    cache, _ = create_cache({"p": format_rule()})
    names = ("p", *map(str, range(limits.POLICIES.maximum - 1)))
    assert cache.get_acl((*names, "p")).check(Operation.READ, "kv/x").allowed
    with pytest.raises(PolicyLimitExceeded, match="5001 policies"):
        cache.get_acl((*names, "other"))


@pytest.mark.parametrize("name", CONDITIONS)
@pytest.mark.parametrize("pattern", ["kv/*", "kv/{{identity.entity.name}}*"])
def test_stored_conditions_above_a_limit_deny_and_no_other_policy_overrides_them(name, pattern):
    text = format_rule(pattern, CONDITIONS[name](range(MAXIMUM[name] + 1))) + format_rule("kv/x/open")
    policies = [parse_policy("old", text), parse_policy("other", format_rule("kv/x/a") + format_rule("b"))]
    compiled = compile_policies(policies, identity=IdentityContext("id", "x"))
    decisions = {path: compiled.check(Operation.READ, path) for path in ("kv/x", "kv/x/a", "kv/x/open", "b")}
    assert [path for path, each in decisions.items() if each.allowed or each.is_conditional] == ["kv/x/open", "b"]
    assert [policy for policy, _ in compiled.list_conditional_patterns()] == ["old"], "a child token must inherit it"


async def test_stored_event_types_above_the_limit_permit_no_events_and_keep_the_capabilities():
    async with running_node() as node:
        await store_unchecked(node, "old", format_rule(extra=format_names("subscribe_event_types", range(129))))
        decision = node.core.components.policies.get_acl(("old",)).check(Operation.LIST, "kv/x")
    assert decision.allowed
    assert not decision.event_types.matches("n1")


def test_limits_apply_to_the_policies_of_all_namespaces_of_a_guest_together(monkeypatch):
    layer = compile_policies([parse_policy("p", format_rule("a/" * 200, format_factors(range(256))))])
    require_layers_within_limits({"": layer, "a/": layer, "a/b/": acl.NO_RULES})
    with pytest.raises(PolicyLimitExceeded, match="768 control group factors"):
        require_layers_within_limits({"": layer, "a/": layer, "a/b/": layer})
    monkeypatch.setattr("strongroom_node.namespaces.acl.TENANT_BYTES_MAX", layer.size_bytes)
    require_layers_within_limits({"": layer, "a/": layer})
    with pytest.raises(PolicyLimitExceeded, match="memory limit"):
        require_layers_within_limits({"a/": layer, "a/b/": layer})


async def test_guest_whose_policies_in_two_namespaces_exceed_a_limit_together_is_denied():
    text = format_rule("*", format_factors(range(300))).replace("*", "x") + format_rule("*")
    async with running_node() as node:
        await create_namespaces(node, "a")
        await node.policy("p", text)
        await node.request("update", "a/sys/policies/acl/p", policy=text)
        await node.request("update", "auth/token/roles/people", allowed_entity_aliases=["*"])
        auth = (await node.request("update", "auth/token/create/people", entity_alias="e", policies=["p"])).auth
        assert await node.request("list", "a/sys/policies/acl", auth.client_token)
        await node.request("update", "a/identity/group", member_entity_ids=[auth.entity_id], policies=["p"])
        assert isinstance(await node.expect_error("list", "a/sys/policies/acl", auth.client_token), PolicyLimitExceeded)
        query = {"path": "a/sys/policies/acl", "operation": "list", "token": auth.client_token}
        assert (
            "600 control group factors" in (await node.request("update", "sys/explain", "root", query)).data["summary"]
        )


def test_default_policy_is_compiled_twice_however_many_policies_have_conditions(monkeypatch):
    compiled_rules, merge = [], acl.Permission.merge
    monkeypatch.setattr(acl.Permission, "merge", lambda *args: compiled_rules.append(args[2]) or merge(*args))
    default = "".join(format_rule(f"d{number}") for number in range(9)) + format_rule("{{identity.entity.id}}")
    policies = [parse_policy(f"p{number}", format_rule(extra='mfa_methods = ["m"]')) for number in range(50)]
    compile_policies([parse_policy("default", default), *policies], identity=IdentityContext("id", "name"))
    assert compiled_rules.count("default") == 2 * 10


@pytest.mark.parametrize(
    ("pattern", "extra"),
    [
        ("kv/N", ""),
        ("+/aN/bN/*", ""),
        ("kv/+/N", 'mfa_methods = ["m"]'),
        ("kv/N", 'allowed_parameters = { a = ["b"] }\n subscribe_event_types = ["a"]'),
    ],
)
def test_estimate_before_compiling_is_close_to_the_compiled_size_and_not_below_it(pattern, extra):
    policy = parse_policy("p", "".join(format_rule(pattern.replace("N", str(number)), extra) for number in range(200)))
    rules = [("p", rule.path, rule) for rule in policy.rules]
    names = list_conditional_policies(rules)
    size_bytes = RuleTable(rules).compile_conditional_tables(names).size_bytes
    assert size_bytes <= estimate_table_bytes(rules, names) < 1.1 * size_bytes


async def test_policies_above_the_memory_limit_are_rejected_before_they_are_compiled(monkeypatch):
    monkeypatch.setattr(limits, "TENANT_BYTES_MAX", 100_000)
    texts = {name: "".join(format_rule(f"{name}/{number}") for number in range(20)) for name in "abcdefghijk"}
    assert create_cache(texts, tenant="")[0].get_acl(tuple(texts)).check(Operation.READ, "a/1").allowed
    cache, records = create_cache(texts)
    assert cache.get_acl(("a",)).check(Operation.READ, "a/1").allowed
    monkeypatch.delattr(acl.Permission, "merge")
    for names in (("a", "b"), tuple(texts)):
        with pytest.raises(PolicyLimitExceeded, match="memory limit"):
            await cache.precompile(names)
        with pytest.raises(PolicyLimitExceeded, match="memory limit"):
            cache.get_acl(names, inline=False)
    assert records["k"].policy is None, "parsing stops at the limit"


async def test_tenant_cannot_write_a_policy_above_its_memory_limit(monkeypatch):
    monkeypatch.setattr(limits, "TENANT_BYTES_MAX", 100_000)
    text = "".join(format_rule(str(number)) for number in range(50))
    async with running_node() as node:
        await create_namespaces(node, "a")
        await node.policy("p", text)
        assert "memory limit" in (await node.expect_error("update", "a/sys/policies/acl/p", policy=text)).messages[0]


@pytest.mark.integration
def test_many_policies_with_conditions_beside_a_large_default_policy_take_little_memory():
    texts = {f"p{number}": format_rule(extra='mfa_methods = ["m"]') for number in range(150)}
    texts["default"] = "".join(format_rule(f"d/{number}") for number in range(1000))
    cache, _ = create_cache(texts)
    tracemalloc.start()
    try:
        assert cache.get_acl(tuple(texts)).check(Operation.READ, "kv/x").mfa_methods == ("m",)
        assert tracemalloc.get_traced_memory()[1] < 5 << 20
    finally:
        tracemalloc.stop()


def test_rendered_templates_count_towards_the_memory_limit():
    policy_set = PolicySet((parse_policy("p", format_rule("{{identity.entity.name}}" * 100)),), 100_000)
    assert not policy_set.compile_acl(IdentityContext("id", "x"), 0).limit_violation
    assert "memory limit" in policy_set.compile_acl(IdentityContext("id", "x" * 500), 0).limit_violation


def test_cached_identity_counts_towards_the_memory_limit(monkeypatch):
    monkeypatch.setattr(limits, "TENANT_BYTES_MAX", 100_000)
    cache, _ = create_cache({"p": format_rule("{{identity.entity.id}}")})
    with pytest.raises(PolicyLimitExceeded, match="memory limit"):
        cache.get_acl(("p",), IdentityContext("id", "x", {"key": "x" * 100_000}))


@pytest.mark.parametrize(
    "identity",
    [IdentityContext("id", "x" * 2000), IdentityContext("id", "x", groups=(GroupContext("g", "g"),) * 300)],
    ids=["long value", "many groups"],
)
def test_short_policy_that_is_slow_to_render_is_not_compiled_on_the_event_loop(identity):
    cache, _ = create_cache({"p": format_rule("{{identity.entity.name}}" * 100)})
    assert cache.get_acl(("p",), IdentityContext("other", "x"), inline=False).check(Operation.READ, "x" * 100).allowed
    with pytest.raises(PolicyNotCompiled):
        cache.get_acl(("p",), identity, inline=False)


def test_acl_with_many_conditional_policies_caches_its_latest_lookups(monkeypatch):
    text = format_rule(extra=format_factors([0]).replace("identity", 'controlled_capabilities = ["read"]\n identity'))
    compiled = compile_policies([parse_policy(f"p{number}", text + format_rule("kv/open")) for number in range(16)])
    lookups, find = [], acl.ACL._find_policy_permissions
    monkeypatch.setattr(acl.ACL, "_find_policy_permissions", lambda *args: lookups.append(args[3]) or find(*args))
    requests = [(Operation.READ, "kv/x"), (Operation.LIST, "kv/x"), (Operation.READ, "kv/open")]
    assert [compiled.check(*request).allowed for request in requests * 2] == [False, True, True] * 2
    assert len(lookups) == 3
    for path in (*(f"kv/{number}" for number in range(8)), "kv/x"):
        compiled.check(Operation.READ, path)
    assert lookups[-1] == "kv/x"


def test_event_type_is_matched_once_for_all_checks_of_a_rule(monkeypatch):
    calls, matches_any = [], event_types.matches_any
    monkeypatch.setattr(event_types, "matches_any", lambda *args: calls.append(args[0]) or matches_any(*args))
    extra = f'pagination_limit = 5\n subscribe_event_types = ["{"*" * 50}k*v*", "other"]'
    compiled = compile_policies([parse_policy("p", format_rule(extra=extra))])
    results = [compiled.check(Operation.LIST, "kv/x").event_types.matches(name) for name in ("kv", "kv", "vk", "kv")]
    assert (results, calls) == ([True, True, False, True], ["kv", "vk", "kv"])
