"""A rule with a restriction that cannot be enforced grants nothing, and no other rule grants in its place."""

import json

import pytest
from support.harness.node import running_node, store_policy

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy
from strongroom_node.sdk.errors import PermissionDenied

FACTOR = 'factor "ops" { identity { group_names = ["ops"]\n approvals = 0 } }'
RESTRICTIONS = [f"control_group = {{ {FACTOR} }}", f"control_group {{ {FACTOR} }}", 'mfa_methods = "phone"']


def build_rule(path, extra=""):
    return f'path "{path}" {{ capabilities = ["read"]\n {extra} }}\n'


def compile_texts(*texts, now=0.0):
    return compile_policies([parse_policy(f"p{number}", text) for number, text in enumerate(texts)], now)


@pytest.mark.parametrize("restriction", RESTRICTIONS)
@pytest.mark.parametrize("other", ["unrelated", "kv/x", "kv/*", "+/x"])
def test_path_with_an_unenforced_restriction_is_denied_despite_an_equal_or_broader_rule(restriction, other):
    texts = [build_rule("kv/x", restriction), build_rule(other)]
    assert compile_texts(*texts).capabilities("kv/x") == ["deny"]
    assert compile_texts(*reversed(texts)).capabilities("kv/x") == ["deny"]


def test_more_specific_rule_overrides_a_rule_with_an_unenforced_restriction():
    acl = compile_texts(build_rule("kv/*", RESTRICTIONS[0]), build_rule("kv/x"))
    assert (acl.capabilities("kv/x"), acl.capabilities("kv/y")) == (["read"], ["deny"])


def test_rule_with_an_unenforced_restriction_stops_denying_when_it_expires():
    texts = [build_rule("kv/x", RESTRICTIONS[2] + '\n expiration = "100"'), build_rule("kv/*")]
    assert [compile_texts(*texts, now=now).capabilities("kv/x") for now in (99, 100)] == [["deny"], ["read"]]


@pytest.mark.parametrize(
    ("restriction", "expected"),
    [
        ({"mfa_methods": []}, "read"),
        ({"mfa_methods": None, "control_group": None}, "read"),
        ({"mfa_methods": "phone"}, "deny"),
        ({"control_group": {"factor": {"ops": {"identity": {"approvals": 1}}}}}, "deny"),
        ({"control_group": [{"factor": [{"ops": [{"identity": [{"approvals": 1}]}]}]}]}, "deny"),
    ],
)
def test_unenforced_restriction_in_a_json_policy_denies_only_if_it_is_not_empty(restriction, expected):
    policy = parse_policy("p", json.dumps({"path": {"kv/x": {"capabilities": ["read"], **restriction}}}))
    assert compile_policies([policy]).capabilities("kv/x") == [expected]
    assert bool(policy.invalid_conditions) == (expected == "deny")


async def test_write_rejects_an_unenforced_restriction_and_sys_explain_gives_a_stored_one_as_the_reason():
    async with running_node() as node:
        text = build_rule("secret/data/x", RESTRICTIONS[0]) + build_rule("secret/*")
        error = await node.expect_error("update", "sys/policies/acl/gated", policy=text)
        await store_policy(node.core.components, "gated", text)
        await node.request("update", "secret/data/x", data={"k": "v"})
        denial = await node.expect_error("read", "secret/data/x", await node.token("gated"))
        query = {"path": "secret/data/x", "operation": "read", "policies": ["gated"]}
        explanation = (await node.request("update", "sys/explain", "root", query)).data
    reason = "control_group is invalid (approvals must be a positive integer)"
    assert f'path "secret/data/x": {reason}, so this rule denies all access' in str(error)
    assert isinstance(denial, PermissionDenied)
    assert explanation["summary"] == (f'Denied by policy "gated", line 1: {reason}, so the rule denies all access.')
    assert not explanation["suggested_rule"]
