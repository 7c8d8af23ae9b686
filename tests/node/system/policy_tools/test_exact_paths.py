"""No tool reports an empty result, without comment, for a path that it has not understood."""

import re

import pytest
from support.harness.audit import run_audited_node
from support.harness.usage import rule

from strongroom_node.policy.assertions import PolicyTestsInvalid, run_policy_tests
from strongroom_node.sdk.errors import BadRequest

FOLDER_BY_REQUEST = {
    "read secret/pay/": "secret/pay/",
    "read secret/data/pay/": "secret/data/pay/",
    "write secret/data/pay/*": "secret/data/pay/",
    "read secret/data/pay*": "secret/data/",
    "read secret/data/pay/+": "secret/data/pay/",
    "read secret/data/+/db": "secret/data/",
    "read secret/data/*/db": "secret/data/",
    "read secret/data/{{identity.entity.name}}/db": "secret/data/",
    "list secret/metadata/pay/*": "secret/metadata/pay/",
    "read *": "",
}
EXACT_REQUESTS = [
    "list secret/metadata/pay/",
    "scan secret/metadata/",
    "read secret/data/c++",
    "read secret/data/a*b",
    "read sys/events/subscribe/kv*",
    "read sys/internal/ui/mounts/secret/",
    "write sys/leases/revoke-prefix/database/creds/",
    "write sys/revoke-force/database/",
]
APPROVAL = 'control_group { factor "lead" { identity { group_names = ["leads"] \n approvals = 1 } } }'


async def send(node, tool, request):
    operation, path = request.split()
    return await node.request("update", tool, operation=operation, path=path)


def list_failures(policy, expected, request):
    test = f'test "t" {{ policies = ["app"]\n {expected} = ["{request}"] }}'
    return run_policy_tests({"app.hcl": policy, "t.hcl": test}, 0)["failures"]


@pytest.mark.parametrize("tool", ["sys/who", "sys/explain"])
async def test_folder_or_pattern_is_rejected_with_the_command_for_folders(node, tool):
    for request, folder in FOLDER_BY_REQUEST.items():
        with pytest.raises(BadRequest, match=re.escape(f"run: strongroom policy review {folder}".strip()) + "$"):
            await send(node, tool, request)
    for request in (*EXACT_REQUESTS, "delete sys/mounts/secret/", "write sys/auth/people/"):
        assert (await send(node, tool, request)).data["path"]


def test_policy_test_rejects_a_denied_folder_or_pattern_below_which_a_path_is_allowed():
    paths = ("secret/pay/db", "secret/data/pay/db", "secret/metadata/pay/db/", "sys/events/subscribe/kv-v2/data-write")
    policy = "".join(rule(path, "read", "list", "update") for path in paths)
    for request in FOLDER_BY_REQUEST:
        with pytest.raises(PolicyTestsInvalid, match="one exact path"):
            list_failures(policy, "deny", request)
    for request in EXACT_REQUESTS:
        assert list_failures(policy, "deny", request) == []


def test_policy_test_rejects_a_controlled_pattern_only_if_a_path_below_it_needs_no_approval():
    controlled = rule("kv/*", "read", extra=APPROVAL)
    assert list_failures(controlled + rule("kv/db", "deny"), "needs_approval", "read kv/*") == []
    with pytest.raises(PolicyTestsInvalid, match="one exact path"):
        list_failures(controlled + rule("kv/db", "read"), "needs_approval", "read kv/*")


@pytest.mark.parametrize(
    ("policy", "expected", "failure_count"),
    [
        (rule("kv/app/*", "read"), "deny", 0),
        (rule("kv/*", "read") + rule("kv/hr/*", "deny"), "deny", 0),
        (rule("kv/hr/db", "update"), "deny", 0),
        (rule("kv/*", "read"), "deny", 1),
        (rule("kv/hr/*", "read") + rule("kv/hr/db", "read", extra=APPROVAL), "allow", 0),
    ],
)
def test_policy_test_accepts_a_folder_or_pattern_that_hides_no_access(policy, expected, failure_count):
    for request in ("read kv/hr/", "read kv/hr/*", "read kv/hr/+/db"):
        assert len(list_failures(policy, expected, request)) == failure_count


async def test_folder_in_a_child_namespace_is_named_with_its_namespace(node):
    await node.request("update", "sys/namespaces/team")
    with pytest.raises(BadRequest, match=r"run in the namespace team/: strongroom policy review kv/pay/$"):
        await send(node, "sys/explain", "read team/kv/pay/")


@pytest.mark.parametrize(
    ("path", "warnings"),
    [("team/kv/db", ["in the namespace team/"]), ("secrets/data/db", ["No mount serves"]), ("secret/data/db", [])],
)
async def test_who_warns_of_a_path_that_no_mount_of_its_namespace_serves(node, path, warnings):
    await node.request("update", "sys/namespaces/team")
    await node.policy("app", rule("secret/*", "read"))
    text = " ".join((await send(node, "sys/who", f"read {path}")).warnings)
    assert re.findall("in the namespace team/|No mount serves", text) == warnings


async def test_audit_search_rejects_a_path_that_it_would_take_literally(tmp_path):
    async with run_audited_node(tmp_path) as node:
        for path in ("secret/data/+/db", "secret/data/*/db", "secret/data/+/*"):
            with pytest.raises(BadRequest, match=r"search for secret/data/\*$"):
                await node.request("update", "sys/audit-find", path=path)
        with pytest.raises(BadRequest, match='must not start with "v1/"'):
            await node.request("update", "sys/audit-find", path="/v1/secret/data/db")
        await node.request("update", "sys/mounts/v1", type="kv")
        for path in ("v1/db", "secret/data/*", "secret/c++", "*"):
            assert (await node.request("update", "sys/audit-find", path=path)).data["device"] == "file/"


async def test_stale_report_says_when_its_path_has_no_secret_to_check(node):
    await node.request("update", "secret/data/pay/db", data={"k": "v"})
    for path in ("secret/pay/", "secret/data/pay/", "secret/pay/*", "secrets/"):
        response = await node.request("read", "sys/usage/stale", path=path)
        assert ("Nothing was checked" in " ".join(response.warnings)) == (path != "secret/pay/")
