"""The policy tools distinguish requests that need approval or MFA from those that are allowed or denied."""

import pytest
from support.harness.usage import create_person, rule

from strongroom_node.cli.formats.hcl_format import format_hcl
from strongroom_node.policy.assertions import run_policy_tests
from strongroom_node.policy.parse import parse_policy

PATH = "secret/data/prod/db"
GROUP = """control_group = { factor "two" { controlled_capabilities = ["read"]
identity { group_names = ["security"]
approvals = 2 } } }"""
PLAIN = rule("secret/*", "read", "update", "create")
APPROVED = rule("secret/*", "read", "update", "create", extra=GROUP)
MFA = rule("secret/*", "read", extra='mfa_methods = ["phone"]')
FACTOR = {"name": "two", "approvals": 2, "group_names": ["security"], "group_ids": []}


@pytest.fixture(autouse=True)
async def _policies(node):
    for name, text in {"plain": rule(PATH, "read"), "approved": APPROVED, "mfa": MFA}.items():
        await node.policy(name, text)


async def explain(node, *policies, **fields):
    return (await node.request("update", "sys/explain", "root", {"path": PATH, "policies": policies, **fields})).data


async def test_explanation_names_the_rule_that_requires_approval_even_if_another_policy_grants_access(node):
    data = await explain(node, "plain", "approved")
    assert (data["allowed"], data["reason"], data["factors"]) == (False, "needs_approval", [FACTOR])
    assert data["summary"] == 'Needs approval by 2 members of "security", as required by policy "approved", line 1.'
    assert (await explain(node, "approved", operation="write"))["reason"] == "granted"
    data = await explain(node, "mfa")
    assert (data["reason"], data["mfa_methods"]) == ("needs_mfa", ["phone"])


async def test_explain_suggests_no_rule_that_would_bypass_a_control_group(node):
    data = await explain(node, "approved", operation="delete")
    assert (data["reason"], data["suggested_rule"]) == ("missing_capability", "")


async def test_policy_explanation_for_a_child_namespace_path_includes_conditions_of_parent_policies(node):
    await node.request("update", "sys/namespaces/team")
    await node.policy("parent", APPROVED.replace("secret/", "team/secret/"))
    data = await explain(node, "parent", path=f"team/{PATH}")
    assert (data["reason"], data["condition_rules"][0]["policy"]) == ("needs_approval", "parent")


async def test_sys_who_shows_whether_access_needs_approval_or_mfa_for_each_policy_and_entity(node):
    await create_person(node, "ann", "plain", "approved")
    data = (await node.request("update", "sys/who", "root", {"path": PATH})).data
    accesses = {policy["name"]: policy["access"] for policy in data["policies"]}
    assert accesses == {"plain": "allowed", "approved": "needs_approval", "mfa": "needs_mfa"}
    assert [holder["access"] for holder in data["holders"]] == ["needs_approval"]


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (PLAIN, APPROVED, [("denied", "Needs approval")]),
        (PLAIN, MFA, [("denied", "Needs MFA")]),
        (APPROVED, PLAIN, [("allowed", "Allowed by")]),
        (APPROVED, APPROVED.replace("= 2", "= 3"), [("denied", "Needs approval")]),
        (rule("other", "read"), APPROVED, [("allowed", "Needs approval")]),
        (APPROVED, APPROVED + rule("other", "read"), []),
    ],
)
async def test_policy_try_reports_an_added_or_removed_condition(node, before, after, expected):
    await node.policy("app", before)
    requests = [{"operation": "read", "path": PATH, "policies": ["app"]}]
    response = await node.request("update", "sys/policies/try", proposed_policies={"app": after}, requests=requests)
    changes = response.data["changes"]
    assert [(change["effect"], " ".join(change["summary"].split()[:2])) for change in changes] == expected


OWN_FOLDER = rule("secret/{{identity.entity.name}}/*", "read", extra=GROUP)
EACH_DB = rule("secret/+/+/db", "read", extra=GROUP)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (APPROVED, APPROVED + rule(PATH, "read"), {PATH: ["approval"]}),
        (APPROVED, APPROVED + rule("secret/data/+/db", "read"), {"secret/data/+/db": ["approval"]}),
        (MFA, PLAIN, {"secret/*": ["MFA"]}),
        (APPROVED, "", {"secret/*": ["approval"]}),
        (OWN_FOLDER, "", {"secret/{{identity.entity.name}}/*": ["approval"]}),
        *(
            (EACH_DB, EACH_DB + rule(pattern, "read"), {pattern: ["approval"]})
            for pattern in (
                "secret/data/prod/*",
                "secret/data/*",
                "secret/data/pr*",
                "secret/data/prod/d*",
                "secret/data/prod/+",
            )
        ),
        *(
            (EACH_DB, EACH_DB + rule(pattern, "read"), {})
            for pattern in ("secret/*", "secret/data/prod/x*", "secret/data/+")
        ),
        (APPROVED, APPROVED + rule(PATH, "read", extra=GROUP), {}),
        (APPROVED, APPROVED + rule(PATH, "deny"), {}),
        (APPROVED, APPROVED + rule("secret/*", "delete"), {}),
        (APPROVED, APPROVED + rule("secrets/a", "read"), {}),
    ],
)
async def test_policy_try_reports_a_lifted_condition_without_any_request(node, before, after, expected):
    await node.policy("app", before)
    response = await node.request("update", "sys/policies/try", proposed_policies={"app": after})
    assert {row["path"]: row["conditions"] for row in response.data["lifted_conditions"]} == expected


@pytest.mark.parametrize("may_read", [False, True])
async def test_lifted_conditions_are_reported_only_to_a_reader_of_the_policy(node, may_read):
    on_policy = rule("sys/policies/acl/approved", "update", *["read"] * may_read)
    await node.policy("reviewer", rule("sys/policies/try", "update", "sudo") + on_policy)
    token = await node.token("reviewer")
    response = await node.request("update", "sys/policies/try", token, proposed_policies={"approved": ""})
    assert bool(response.data["lifted_conditions"]) == may_read


@pytest.mark.parametrize(
    ("text", "outcome"), [(PLAIN, "allow"), (APPROVED, "needs_approval"), (MFA, "needs_mfa"), (rule("x"), "deny")]
)
def test_request_passes_exactly_one_of_the_assertions_allow_deny_needs_approval_and_needs_mfa(text, outcome):
    outcomes = {"allow", "deny", "needs_approval", "needs_mfa"}
    assertions = "\n".join(f'{name} = ["read {PATH}"]' for name in outcomes)
    report = run_policy_tests({"p.hcl": text, "t.hcl": f'test "t" {{ policies = ["p"]\n{assertions} }}'}, 0)
    assert {failure["expected"] for failure in report["failures"]} == outcomes - {outcome}


async def test_resultant_acl_has_the_conditions_of_a_rule(node):
    auth = (await node.request("update", "auth/token/create", policies=["approved", "mfa"])).auth
    response = await node.request("read", "sys/internal/ui/resultant-acl", auth.client_token)
    description = response.data["glob_paths"]["secret/"]
    assert description["factors"] == [{**FACTOR, "controlled_capabilities": ["read"]}]
    assert description["mfa_methods"] == ["phone"]


async def test_policy_write_warns_until_the_approver_group_exists(node):
    response = await node.request("update", "sys/policies/acl/approved", policy=APPROVED)
    assert response.warnings == ['control_group: no identity group is named "security" yet']
    await node.request("update", "identity/group", name="security")
    assert await node.request("update", "sys/policies/acl/approved", policy=APPROVED) is None


def test_policy_formatting_preserves_control_groups_and_mfa_methods():
    assert parse_policy("p", format_hcl(APPROVED + MFA)).rules == parse_policy("p", APPROVED + MFA).rules
