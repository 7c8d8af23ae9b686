"""Policies after a handback grant nothing that was denied or conditional before."""

import time
from itertools import product

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from support.handback.result import hand_back_node

from strongroom_node.handback.converters.policies import store
from strongroom_node.handback.converters.policies.listing import is_listable, iter_listing_denials
from strongroom_node.handback.converters.policies.rules import deny, format_rule, iter_bypasses
from strongroom_node.policy import capability
from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.builtin import DEFAULT_TEXT, DENY_ALL_TEXT
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.rules import PathRule, Policy
from strongroom_node.sdk.request import Operation
from strongroom_storage.codec import pack

PATTERNS = st.builds(
    lambda head, last: "/".join([*head, last]),
    st.lists(st.sampled_from(["a", "ab", "+"]), max_size=2),
    st.sampled_from(["a", "ab", "+", "*", "a*", "ab*"]),
)
PATHS = ["/".join(segments) for count in range(1, 5) for segments in product(["a", "ab", "x"], repeat=count)]


def is_readable(acl, path):
    return acl.check(Operation.READ, path, {}, 0, False, {}).allowed


@pytest.mark.guarantee(label="G25")
@settings(max_examples=60)
@given(PATTERNS, st.lists(PATTERNS, max_size=2), st.lists(PATTERNS, max_size=3))
def test_no_grant_of_another_policy_overrides_a_former_condition(binding, exempt, grants):
    exempt = [pattern for pattern in exempt if pattern != binding]
    own = [PathRule(pattern, capability.READ) for pattern in exempt]
    other = Policy("other", tuple(PathRule(pattern, capability.READ) for pattern in grants))
    before = compile_policies([Policy("own", (*own, PathRule(binding, capability.READ, mfa_methods=("m",)))), other])
    denials = map(deny, (binding, *iter_bypasses(binding, exempt, [*exempt, *grants])))
    after = compile_policies([Policy("own", (*own, *denials)), other])
    assert [path for path in PATHS if is_readable(after, path) and not is_readable(before, path)] == []


@pytest.mark.parametrize(
    ("grant", "expected"),
    [
        ("kv/*", []),
        ("other/a", []),
        ("kv/a/*", ["kv/a/key"]),
        ("kv/{{identity.entity.id}}/*", ["kv/{{identity.entity.id}}/key"]),
    ],
)
def test_only_the_overlap_with_a_more_specific_grant_is_denied(grant, expected):
    assert list(iter_bypasses("kv/+/key", [], [grant])) == expected


async def convert(node, tmp_path, target, **texts):
    """Return the result, and the capability bits of each returned policy's rules."""
    for name, text in texts.items():
        await node.request("update", f"sys/policies/acl/{name}", policy=text)
    returned = await hand_back_node(node, tmp_path, target)
    policies = [parse_policy(name, returned.read_json(f"sys/policy/{name}")["Raw"]) for name in texts]
    return returned, {policy.name: {rule.path: rule.capabilities for rule in policy.rules} for policy in policies}


async def test_rules_that_vault_cannot_enforce_grant_nothing(node, tmp_path):
    await node.request("update", "sys/policies/acl/expiring", policy='path "e" { capabilities = ["read"] }', ttl="1h")
    await node.request("update", "sys/auth/Users", type="userpass")
    filtered = 'list_scan_response_keys_filter_path = "f/{{key}}"'.replace("key}", " .key }")
    returned, rules = await convert(
        node,
        tmp_path,
        "vault",
        paged='path "p/" { capabilities = ["list"] pagination_limit = 5 }',
        filtered=f'path "f/" {{ capabilities = ["list"] {filtered} }}',
        idle='path "i" { capabilities = ["read"] pagination_limit = 0 }',
        cased='path "auth/Users/users/Admin" { capabilities = ["deny"] }',
        lost=DENY_ALL_TEXT,
    )
    assert (rules["paged"], rules["filtered"]) == ({"p/": capability.DENY}, {"f/": capability.DENY})
    assert rules["cased"].keys() == {"auth/Users/users/Admin", "auth/Users/users/admin"}
    assert {"*", "e", "i"} <= rules["lost"].keys()
    assert "pagination_limit" not in returned.read_json("sys/policy/idle")["Raw"]
    assert "capabilities = []" in returned.read_json("sys/policy/expiring")["Raw"]
    assert returned.read_json("sys/policy/default")["Raw"] == DEFAULT_TEXT
    assert "sys/policies/acl/default" not in returned.changed
    assert "cannot enforce an expiry" in returned.changed["sys/policies/acl/expiring"]


@pytest.mark.guarantee(label="G25")
@pytest.mark.parametrize("target", ["vault", "openbao"])
async def test_rule_that_needs_approval_or_mfa_becomes_a_denial(node, tmp_path, target):
    factor = 'factor "f" { identity { group_names = ["g"] approvals = 1 } }'
    conditions = {"approval": f"control_group {{ {factor} }}", "mfa": 'mfa_methods = ["m"]'}
    texts = {name: f'path "kv/*" {{ capabilities = ["read"] {each} }}' for name, each in conditions.items()}
    _, rules = await convert(node, tmp_path, target, other='path "kv/db" { capabilities = ["read"] }', **texts)
    for name in conditions:
        assert rules[name]["kv/*"] == rules[name]["kv/db"] == capability.DENY


async def test_policy_with_an_unknown_setting_denies_everything(node, tmp_path):
    with node.core.components.barrier.view("sys/policy/acl/").transaction() as tx:
        tx.put("newer", pack({"name": "newer", "text": 'path "a" { capabilities = ["read"] }', "future": 1}))
    await tx.commit()
    returned = await hand_back_node(node, tmp_path)
    rules = parse_policy("newer", returned.read_json("sys/policy/newer")["Raw"]).rules
    assert rules == (deny("*"), deny("a"))
    assert "sys/policies/acl/newer" in returned.omitted


async def test_restriction_extends_to_openbaos_other_paths(node, tmp_path):
    for name, kind in (("ssh", "ssh"), ("kv", "kv-v2")):
        await node.request("update", f"sys/mounts/{name}", type=kind)
    returned, rules = await convert(
        node,
        tmp_path,
        "openbao",
        hidden='path "kv/metadata/team/*" { capabilities = ["deny"] }',
        signer='path "ssh/*" { capabilities = ["read", "update"] }\npath "ssh/config/*" { capabilities = ["read"] }',
        admin='path "*" { capabilities = ["read", "update", "delete", "list", "sudo"] }',
        paged='path "p/" { capabilities = ["list"] pagination_limit = 5 }',
    )
    assert rules["hidden"]["kv/detailed-metadata/team/*"] == capability.DENY
    if "ssh/" in returned.mounts:
        assert rules["signer"]["ssh/issuers/import"] == capability.DENY
    assert not {"sys/policies/acl/admin", "sys/policies/acl/paged"} & returned.changed.keys()


@pytest.mark.parametrize(
    "rule",
    ['capabilities = ["deny"]', "capabilities = []", 'capabilities = ["read"] expiration = "2099-01-01T00:00:00Z"'],
)
async def test_only_a_permanent_grant_exempts_a_path_from_its_policys_conditions(node, tmp_path, rule):
    guarded = f'path "kv/*" {{ capabilities = ["read"] mfa_methods = ["m"] }}\npath "kv/a/*" {{ {rule} }}'
    _, rules = await convert(
        node, tmp_path, "openbao", guarded=guarded, other='path "kv/a/b" { capabilities = ["read"] }'
    )
    assert rules["guarded"]["kv/a/b"] == capability.DENY


FOLDER_PATTERNS = st.one_of(PATTERNS, PATTERNS.filter(lambda pattern: "*" not in pattern).map("{}/".format))


@settings(max_examples=150, derandomize=True)
@example("a/a/+", "a*", False, "Vault")  # a `+` also matches the empty segment after the slash
@example("ab/ab/+/", "ab/+/ab*", False, "Vault")
@given(FOLDER_PATTERNS, FOLDER_PATTERNS, st.booleans(), st.sampled_from(["Vault", "OpenBao"]))
def test_no_folder_becomes_listable_in_the_target(restricted, granted, has_conditions, product):
    own = PathRule(restricted, capability.LIST, mfa_methods=("m",)) if has_conditions else deny(restricted)
    grant = PathRule(granted, capability.LIST)
    before = compile_policies([Policy("own", (own,)), Policy("other", (grant,))])
    rules = [deny(restricted), *map(deny, iter_bypasses(restricted, [], [granted] * has_conditions))]
    rules += map(deny, list(iter_listing_denials([own], rules, [granted], product)))
    listable = [path for path in PATHS if is_listable([*rules, grant], path, product)]
    assert [path for path in listable if not before.check(Operation.LIST, f"{path}/").allowed] == []


async def test_restriction_that_a_policys_text_loses_in_vault_needs_consent(node, tmp_path):
    await node.request("update", "sys/auth/userpass", type="userpass")
    texts = {
        "folder": 'path "kv/*" { capabilities = ["list"] }\npath "kv/team/*" { capabilities = ["deny"] }',
        "denied": 'path "auth/userpass/users/admin" { capabilities = ["deny"] }',
        "narrow": 'path "sys/policy/*" { capabilities = ["update"] }\npath "sys/policy/a" { capabilities = ["read"] }',
        "named": 'path "home/{{identity.entity.name}}/*" { capabilities = ["read"] }',
        "by-id": 'path "home/{{identity.entity.id}}/*" { capabilities = ["read"] }',
        "nameless": 'path "sys/policies/acl/*" { capabilities = ["deny"] }',
    }
    returned, _ = await convert(node, tmp_path, "vault", **texts)
    lost = {path.removeprefix("sys/policies/acl/") for path in returned.omitted}
    assert lost == {"folder/listing", "denied/case", "narrow/case", "named/templates"}
    assert "kv/team/" in returned.omitted["sys/policies/acl/folder/listing"]
    assert {name: returned.read_json(f"sys/policy/{name}")["Raw"] for name in texts} == texts
    assert {path.rpartition("/")[2] for path in (await hand_back_node(node, tmp_path, "openbao")).omitted} == {"case"}


async def test_expired_policy_does_not_return_and_an_expired_default_grants_nothing(node, tmp_path):
    for name in ("default", "brief"):
        await node.request("update", f"sys/policies/acl/{name}", policy='path "a" {capabilities=["read"]}', ttl="1h")
    returned = await hand_back_node(node, tmp_path, now=lambda: time.time() + 7200)
    assert "sys/policy/brief" not in returned.records
    assert "path" not in returned.read_json("sys/policy/default")["Raw"]


async def test_policy_whose_new_text_would_lose_a_rule_denies_everything(node, tmp_path, monkeypatch):
    monkeypatch.setattr(store, "format_rule", lambda rule: "" if rule.path == "lost" else format_rule(rule))
    text = 'path "lost" { capabilities = ["deny"] }\npath "a" { capabilities = ["scan"] }'
    returned, rules = await convert(node, tmp_path, "vault", broken=text)
    assert rules["broken"]["*"] == capability.DENY
    assert "cannot be written" in returned.omitted["sys/policies/acl/broken"]
