"""A namespace's usage tools see only that namespace, and its counters are deleted with it."""

import pytest
from support.harness.namespaces import Accounts, create_namespaces, create_token, list_keys, run_due_work
from support.harness.node import running_node
from support.harness.usage import pass_time, rule, send

from strongroom_node.usage.rollup import DAY

READ = rule("kv/*", "read")


@pytest.fixture
async def node():
    async with running_node() as running:
        Accounts().install(running)
        running.ids = await create_namespaces(running, "a", "b")
        for name in "ab":
            await running.request("update", f"{name}/sys/mounts/kv", type="kv")
            await running.request("update", f"{name}/kv/of-{name}", value="x")
        yield running


async def collect_reports(node, prefix, token, path):
    names = ("callers", "growth", "stale", "denials", "paths")
    reports = {name: await node.request("read", f"{prefix}sys/usage/{name}", token) for name in names}
    reports["who"] = await node.request("update", f"{prefix}sys/who", token, path=path)
    reports["try"] = await node.request("update", f"{prefix}sys/policies/try", token, proposed_policies={"app": ""})
    return reports


async def test_usage_reports_of_a_namespace_show_its_requests_and_no_names_from_other_namespaces(node):
    own = await create_token(node, "a/", READ, "app", display_name="own")
    sibling = await create_token(node, "b/", READ, "app", display_name="marked")
    guest = await create_token(node, "", rule("a/kv/*", "read"), "app", display_name="marked")
    for operation in ("read", "delete"):
        await send(node, operation, "a/kv/of-a", own)
        await send(node, operation, "a/kv/of-a", guest)
        await send(node, operation, "b/kv/of-b", sibling)
        await send(node, operation, "secret/data/marked", guest)
    reports = await collect_reports(node, "a/", await create_token(node, "a/"), "kv/of-a")
    text = repr([report.data for report in reports.values()])
    assert not any(name in text for name in ("marked", "of-b", "secret/", "[root]"))
    assert {caller["name"]: caller["requests"] for caller in reports["who"].data["callers"]} == {
        "auth/token/ token-own [app, default]": 1,
        "token of an ancestor namespace": 1,
    }
    assert [(change["path"], change["requests"]) for change in reports["try"].data["changes"]] == [("kv/of-a", 1)]
    assert "ancestor namespaces" in reports["try"].warnings[-1]
    assert {denial["reason"] for denial in reports["denials"].data["denials"]} == {"missing_capability", "unknown"}
    assert reports["stale"].data["results"] == []


@pytest.mark.parametrize("token_type", ["service", "batch"])
async def test_lease_owner_from_an_ancestor_namespace_is_anonymized(node, token_type):
    await node.request("update", "a/sys/mounts/accounts", type="accounts")
    guest = await create_token(node, "", rule("a/accounts/creds", "read"), "marked", type=token_type)
    await node.request("read", "a/accounts/creds", guest)
    callers = (await node.request("read", "a/sys/usage/callers")).data["callers"]
    owners = (await node.request("list", "a/sys/leases/owners")).data["key_info"].values()
    assert [(caller["name"], caller["live_secrets"]) for caller in callers] == [("token of an ancestor namespace", 1)]
    assert [owner["name"] for owner in owners] == ["token of an ancestor namespace"]


async def test_policy_change_that_affects_a_child_namespace_is_not_reported_as_safe(node):
    text = rule("a/kv/*", "read")
    await send(node, "read", "a/kv/of-a", await create_token(node, "", text, "app"))
    for proposal, effects in ((rule("a/kv/other", "read"), ["unknown"]), (text + rule("secret/*", "read"), [])):
        data = (await node.request("update", "sys/policies/try", proposed_policies={"app": proposal})).data
        assert [change["effect"] for change in data["changes"]] == effects


async def test_deleting_a_namespace_removes_its_usage_counters_and_the_paths_that_they_record(node):
    await node.request("read", "a/kv/of-a")
    await pass_time(node, DAY)
    assert list_keys(node, f"ns/{node.ids[0]}/counters/reads/")
    await node.request("read", "a/kv/of-a")  # still in memory at the deletion
    await node.request("delete", "sys/namespaces/a")
    await run_due_work(node)
    await pass_time(node, DAY)
    assert "of-a" not in repr((await node.core.components.usage.counters.load(0, iter)).totals)
    await node.request("delete", "sys/trash/namespaces/a")
    assert list_keys(node, f"ns/{node.ids[0]}/") == []


async def test_usage_tracking_opens_no_idle_namespace_and_schedules_no_work_in_a_busy_one(node):
    await pass_time(node, 0)
    await run_due_work(node, DAY)
    idle, due = list_keys(node, f"ns/{node.ids[1]}/"), list_keys(node, "namespaces/due/")
    await node.request("read", "a/kv/of-a")
    opened = node.core.namespaces.opened_count
    await pass_time(node, 40 * DAY)
    assert node.core.namespaces.opened_count == opened
    assert (list_keys(node, f"ns/{node.ids[1]}/"), list_keys(node, "namespaces/due/")) == (idle, due)
