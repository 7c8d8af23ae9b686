"""The report names what policies decide differently in the target, and is silent about ordinary policies."""

import sys
from itertools import product

import pytest
from support.handback.policies import FOREIGN_TEXTS, MFA, PORTABLE_TEXTS, TEAM, rule
from support.handback.result import hand_back_node
from support.harness.node import store_policy

from strongroom_node.handback.converters.policies import store
from strongroom_node.handback.converters.policies.listing import iter_listing_denials
from strongroom_node.handback.converters.policies.rules import deny, iter_bypasses
from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.request import Operation

PREFIX = "sys/policies/acl/"
ALL = "create read update patch delete list sudo"
TARGETS = pytest.mark.parametrize("target", ["vault", "openbao"])


async def write_policies(node, texts):
    for name, text in texts.items():
        await node.request("update", PREFIX + name, policy=text)


def select_policies(entries):
    return {path.removeprefix(PREFIX): reason for path, reason in entries.items() if path.startswith(PREFIX)}


@TARGETS
async def test_only_a_notation_that_the_target_may_misread_is_rewritten(node, tmp_path, target):
    texts = FOREIGN_TEXTS | PORTABLE_TEXTS
    await write_policies(node, texts)
    texts["event-type-text"] = rule("sys/mounts", "read") + rule("a", "read", 'subscribe_event_types = "a"')
    await store_policy(node.core.components, "event-type-text", texts["event-type-text"])
    returned = await hand_back_node(node, tmp_path, target)
    written = {name: returned.read_json(f"sys/policy/{name}")["Raw"] for name in texts}
    assert {name for name in texts if written[name] == texts[name]} == PORTABLE_TEXTS.keys()
    for name in texts.keys() - PORTABLE_TEXTS.keys():
        assert compile_policies([parse_policy(name, written[name])]).check(Operation.READ, "sys/mounts").allowed, name
        assert not any(text in written[name] for text in ("\ue123", "filter_path", "time.now")), name


@TARGETS
async def test_ordinary_policies_keep_their_text_and_get_no_entry(node, tmp_path, target):
    for kind in ("kv-v2", "pki", "transit", "database"):
        await node.request("update", f"sys/mounts/{kind}", type=kind)
    await node.request("update", "sys/auth/approle", type="approle")
    texts = {
        "admin": rule("*", ALL),
        "operator": "".join(rule(path, ALL) for path in ("sys/mounts/*", "sys/auth/*", "auth/*", f"{PREFIX}*")),
        "shop": rule("kv-v2/data/shop/*", "read") + rule("kv-v2/metadata/shop/*", "read list"),
        "limited": rule("kv-v2/data/*", "read list") + rule("kv-v2/data/hr/*", "deny") + rule("sys/audit/*", "deny"),
        "home": rule("kv-v2/+/users/{{identity.entity.id}}/*", ALL),
        "app": rule("transit/encrypt/shop", "update") + rule("database/creds/shop", "read"),
        "issuer": rule("pki/issue/web", "update", "allowed_parameters = { common_name = [] }"),
        "deployer": rule("auth/approle/role/shop/*", ALL) + rule("auth/token/create/shop", "update"),
    }
    await write_policies(node, texts)
    returned = await hand_back_node(node, tmp_path, target)
    assert returned.omitted == {}
    assert list(select_policies(returned.changed)) == [""]  # one entry says that requests must keep their case
    assert {name: returned.read_json(f"sys/policy/{name}")["Raw"] for name in texts} == texts


async def test_openbao_report_names_lockouts_and_follows_rules_into_namespaces(node, tmp_path):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "sys/mounts/kv", type="kv-v2")
    for name in ("ann+x@shop.test", "bob@shop.test"):
        await node.request("update", "identity/entity", name=name)
    for name, is_sensitive in (("exact", True), ("folded", False)):
        await node.request("update", f"sys/auth/{name}", type="ldap")
        await node.request("update", f"auth/{name}/config", url="ldap://127.0.0.1", case_sensitive_names=is_sensitive)
        await write_policies(node, {name: rule(f"auth/{name}/groups/ops", "deny")})
    texts = {"barred": rule(f"kv/metadata/{TEAM}/*", "deny"), "parent": rule("team/sys/mounts/kv", "deny")}
    await write_policies(node, texts)
    returned = await hand_back_node(node, tmp_path, "openbao")
    locked_out = {path for path, reason in returned.changed.items() if "rejects every request" in reason}
    assert locked_out == {f"{PREFIX}barred", "identity/entity/name/ann+x@shop.test"}
    assert select_policies(returned.omitted).keys() == {"parent/slash", "folded/case"}
    assert f"kv/detailed-metadata/{TEAM}/*" in returned.read_json("sys/policy/barred")["Raw"]


@pytest.mark.parametrize("team", ["a", "a" * 99])
def test_no_template_value_lets_a_grant_override_a_former_condition(team):
    identity = IdentityContext("id", "name", {"team": team})
    for name in ("production", "p" * 60):
        patterns = [f"kv/+/{TEAM}/+/*", f"kv/+/+/{name}/*", f"kv/+/{TEAM}/{name}/db", f"kv/+/+/{name}/d*"]
        path = f"kv/eu/{team}/{name}/db"
        for binding, grant, own in product(patterns, patterns, [*patterns, "other"]):
            exempt = [own] * (own != binding)
            denials = "".join(rule(each, "deny") for each in (binding, *iter_bypasses(binding, exempt, [grant, own])))
            before, after = (
                compile_policies(
                    [parse_policy("own", text + rule(own, "read")), parse_policy("other", rule(grant, "read"))],
                    identity=identity,
                ).check(Operation.READ, path)
                for text in (rule(binding, "read", MFA), denials)
            )
            assert before.allowed or not after.allowed, (binding, grant, own)


@pytest.mark.parametrize(("binding", "grant"), [(f"kv/{TEAM}/*", "kv/pay"), ("kv/pay/*", f"kv/{TEAM}")])
def test_templated_rule_does_not_list_a_folder_that_had_a_condition(binding, grant):
    ours = parse_policy("own", rule(binding, "list", MFA)).rules
    assert list(iter_listing_denials(ours, [deny(binding)], [grant], "OpenBao")) == ["kv/pay/"]


@pytest.mark.integration
async def test_work_grows_linearly_with_the_number_of_policies(node, tmp_path, monkeypatch):
    counts = []
    convert_policies = store.convert_policies

    def count_call(*_):
        counts[-1] += 1

    def convert_and_count(namespace):
        counts.append(0)
        sys.setprofile(count_call)
        try:
            convert_policies(namespace)
        finally:
            sys.setprofile(None)

    await node.request("update", "sys/mounts/kv", type="kv-v2")
    for step in range(4):
        for number in range(100 + 5 * step, 105 + 5 * step):
            own = f"kv/metadata/t{number}"
            text = rule(f"{own}/*", "list") + rule(f"{own}/a/*", "deny") + rule(f"{own}/b/*", "list", MFA)
            await write_policies(node, {f"t{number}": text})
        await hand_back_node(node, tmp_path, "openbao")
        monkeypatch.setattr(store, "convert_policies", convert_and_count)  # the first run only imports modules
    assert counts[2] - counts[1] <= 1.05 * (counts[1] - counts[0])


@TARGETS
async def test_rule_that_a_slash_after_a_secret_escapes_needs_consent(node, tmp_path, target):
    escaped = {
        "denied": rule("@/*", "read") + rule("@/metadata/a", "deny"),
        "future": rule("@/+/not/yet", "deny"),
        "segment": rule("@/*", "delete") + rule("@/metadata/+", "read list"),
        "template": rule("@/*", "read") + rule(f"@/metadata/{TEAM}", "deny"),
        "conditional": rule("@/*", "read") + rule("@/metadata/a", "read", MFA),
        "read-only": rule("@/*", ALL) + rule("@/metadata/a", "read list"),
        "namesake": rule("@/metadata/a/*", "delete"),
        "any-namesake": rule("@/metadata/+/*", "delete"),
        "nested-namesake": rule("@/metadata/+/c/*", "delete"),
        "policy": rule(f"{PREFIX}a", "deny"),
        "system": rule("sys/host-info", "deny"),
    }
    others = {
        "both": rule("@/*", "read") + rule("@/metadata/a", "deny") + rule("@/metadata/a/", "deny"),
        "folder": rule("@/metadata/ab", "list") + rule("@/metadata/ab/*", ALL),
        "any-folder": rule("@/metadata/+/a/*", ALL),
        "own-folder": rule("@/metadata/{{identity.entity.id}}/*", ALL),
        "granted": rule("@/metadata/a", ALL) + rule("@/metadata/a/*", ALL),
        "invalid": rule(f"@/metadata/{'a' * 600}/*", "read") + rule("@/metadata/../*", "read"),
    }
    (escaped if target == "openbao" else others)["data"] = rule("@/*", ALL) + rule("@/data/a", "deny")
    for name, text in (escaped | others).items():
        await node.request("update", f"sys/mounts/{name}", type="kv-v2")
        for secret in ("a", "b/c"):
            await node.request("update", f"{name}/data/{secret}", data={"value": "1"})
        await write_policies(node, {name: text.replace("@", name)})
    consents = select_policies((await hand_back_node(node, tmp_path, target)).omitted)
    assert {path.removesuffix("/slash") for path in consents if path.endswith("/slash")} == escaped.keys()
