"""Parsing of `control_group`, `mfa_methods` and `subscribe_event_types`."""

import json

import pytest

from strongroom_node.policy import capability
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.rules import ControlGroup, Factor

IDENTITY = 'identity { group_names = ["ops"]\n approvals = 2 }'
FACTOR = f'factor "ops" {{ {IDENTITY} }}'
OPS = Factor("ops", 2, ("ops",), (), capability.ALL)
JSON_IDENTITY = {"group_names": ["ops"], "approvals": 2}


def parse_block(extra):
    return parse_policy("p", f'path "x" {{ capabilities = ["read"]\n {extra} }}')


@pytest.mark.parametrize("stanza", [f"control_group = {{ {FACTOR} }}", f"control_group {{ {FACTOR} }}"])
def test_control_group_is_parsed_from_hcl(stanza):
    policy = parse_block(stanza)
    assert (policy.rules[0].control_group, policy.invalid_conditions) == (ControlGroup((OPS,)), ())


@pytest.mark.parametrize(
    "stanza",
    [
        {"factor": {"ops": {"identity": JSON_IDENTITY}}},
        {"ttl": None, "factor": {"ops": {"controlled_capabilities": [], "identity": JSON_IDENTITY}}},
        [{"factor": [{"ops": [{"identity": [JSON_IDENTITY]}]}]}],
    ],
)
def test_control_group_is_parsed_from_json(stanza):
    policy = parse_policy("p", json.dumps({"path": {"x": {"capabilities": ["read"], "control_group": stanza}}}))
    assert policy.rules[0].control_group == ControlGroup((OPS,))


@pytest.mark.parametrize("key", ["self_auth_allowed", "self_authorization"])
def test_all_control_group_stanzas_of_a_rule_apply_with_their_own_options(key):
    factor = 'factor "b" { controlled_capabilities = ["read", "delete"]\n identity { group_ids = ["i"] approvals = 1 }}'
    policy = parse_block(
        f'control_group {{ ttl = "1h"\n {FACTOR} }} control_group {{ ttl = 60 {key} = true {factor} }}'
    )
    second = Factor("b", 1, (), ("i",), capability.READ | capability.DELETE, self_authorization=True)
    assert policy.rules[0].control_group == ControlGroup((OPS, second), 60)


@pytest.mark.parametrize(
    ("extra", "reason"),
    [
        ('control_group = "yes"', "control_group must be a block"),
        ("control_group {}", "at least one factor"),
        (f'control_group "label" {{ {FACTOR} }}', 'invalid key "label"'),
        (f'control_group {{ ttl = "soon"\n {FACTOR} }}', "ttl must be a duration"),
        (f'control_group {{ ttl = "-1s"\n {FACTOR} }}', "ttl cannot be negative"),
        (f'control_group {{ self_authorization = "maybe"\n {FACTOR} }}', "true or false"),
        (f'control_group {{ {FACTOR} factor "b" {{}} }}', "exactly one identity"),
        (f"control_group {{ {FACTOR} factor {{ b = [] }} }}", "exactly one identity"),
        (f"control_group {{ factor {{ {IDENTITY} }} }}", 'invalid key "group_names"'),
        (f'control_group {{ factor "a" {{ controlled_capabilities = ["reed"] {IDENTITY} }} }}', '"reed"'),
        (f"control_group {{ {FACTOR.replace('2', '0')} }}", "positive integer"),
        (f"control_group {{ {FACTOR.replace('approvals = 2', '')} }}", "positive integer"),
        ('control_group { factor "a" { identity { approvals = 1 } } }', "group_names or group_ids"),
        (f"control_group {{ {FACTOR.replace('approvals = 2', 'approvals = 2 aprovals = 3')} }}", '"aprovals"'),
        ('mfa_methods = "phone"', "mfa_methods must be a list of names"),
        ('mfa_methods = [""]', "mfa_methods must be a list of names"),
    ],
)
def test_invalid_condition_is_parsed_as_a_deny_rule_and_listed(extra, reason):
    policy = parse_block(extra)
    assert policy.rules[0].capabilities == capability.DENY
    assert reason in policy.invalid_conditions[0]


def test_repeated_mfa_methods_lists_are_merged():
    rule = parse_block('mfa_methods = ["a"]\n mfa_methods = ["b", "a"]\n subscribe_event_types = ["kv*"]').rules[0]
    assert (rule.mfa_methods, rule.subscribe_event_types) == (("a", "b"), ("kv*",))


def test_invalid_event_types_permit_no_events_and_keep_the_capabilities():
    policy = parse_block('subscribe_event_types = "*"')
    assert (policy.rules[0].capabilities, policy.rules[0].subscribe_event_types) == (capability.READ, ())
    assert policy.invalid_conditions == (
        'path "x": subscribe_event_types must be a list of names, so this rule permits no events',
    )
