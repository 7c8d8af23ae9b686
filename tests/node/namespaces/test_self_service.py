"""`sys/watch`, `sys/explain` and `sys/search` in namespaces, for their own tokens and for those of ancestors."""

import asyncio

import msgspec
import pytest
from support.harness.kv_tools import build_policy
from support.harness.namespaces import create_namespaces, create_token

from strongroom_node.sdk.errors import NamespaceLocked, PermissionDenied, TooManyRequests
from strongroom_node.system.events.watch import NAMESPACES_MAX
from strongroom_node.watch import registry
from strongroom_node.watch.protocol import NAMESPACE_LOCKED

DENIED = "permission denied"


async def watch(node, prefix, token, **fields):
    response = await node.request("update", f"{prefix}sys/watch", token, wait="30s", **fields)
    try:
        return msgspec.json.decode(b"".join([chunk async for chunk in response.stream.pieces]))["data"]
    finally:
        response.stream.pieces.close()


async def start_watch(node, prefix, token, name, field="paths"):
    """Return the task of a watch that waits for the next change."""
    current = (await watch(node, prefix, token, **{field: {name: None}}))["changed"]
    assert current[name]
    count, task = (
        len(node.core.components.watchers),
        asyncio.create_task(watch(node, prefix, token, **{field: current})),
    )
    while len(node.core.components.watchers) == count:
        assert not task.done(), task.result()
        await asyncio.sleep(0)
    return task


@pytest.mark.parametrize(
    ("home", "prefix", "path"), [("a/c/", "a/c/", "kv/x"), ("", "a/c/", "kv/x"), ("a/", "a/", "c/kv/x")]
)
async def test_watch_reports_a_change_even_after_its_namespace_is_evicted_from_the_cache(node, home, prefix, path):
    token = await create_token(node, home)
    task, sibling = await start_watch(node, prefix, token, path), await start_watch(node, "b/", "root", "kv/x")
    node.core.namespaces.evict(node.ids["a/c"])
    await node.request("update", "a/c/kv/x", value="new")
    assert await task == await watch(node, prefix, token, paths={path: None})
    assert not sibling.done()
    await node.request("delete", "b/kv/x")
    assert (await sibling)["changed"] == {"kv/x": 0}


@pytest.mark.parametrize(("home", "prefix"), [("a/c/", "a/c/"), ("a/", "a/c/"), ("a/", "a/")])
async def test_a_watch_reports_a_revoked_lease(node, home, prefix):
    token = await create_token(node, home)
    lease_id = (await node.request("read", "a/c/accounts/creds", token)).secret.lease_id
    task = await start_watch(node, prefix, token, lease_id, "leases")
    await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert (await task)["changed"] == {lease_id: 0}


async def test_a_watch_needs_the_permission_in_the_namespace_of_the_path(node):
    token = await create_token(node, "a/", build_policy({"kv/*": "read"}))
    result = await watch(node, "a/", token, paths=dict.fromkeys(("kv/x", "c/kv/x", "../b/kv/x")))
    assert (list(result["changed"]), result["refused"]) == (["kv/x"], dict.fromkeys(("c/kv/x", "../b/kv/x"), DENIED))
    assert (await watch(node, "a/c/", token, paths={"kv/x": None}))["refused"] == {"kv/x": DENIED}
    assert isinstance(await node.expect_error("update", "b/sys/watch", token, paths={"kv/x": None}), PermissionDenied)


async def test_locking_or_deleting_a_namespace_terminates_its_watches(node):
    inside, above = await start_watch(node, "a/c/", "root", "kv/x"), await start_watch(node, "", "root", "a/kv/x")
    await node.request("update", "sys/namespaces/api-lock/lock/a")
    assert ((await inside)["ended"], (await above)["refused"]) == (NAMESPACE_LOCKED, {"a/kv/x": DENIED})
    assert isinstance(await node.expect_error("update", "sys/explain", path="a/kv/x"), NamespaceLocked)
    deleted = await start_watch(node, "b/", "root", "kv/x")
    await node.request("delete", "sys/namespaces/b")
    assert (await deleted)["refused"] == {"kv/x": DENIED}


async def test_watch_loads_a_limited_number_of_namespaces(node):
    names = [f"n{number}" for number in range(NAMESPACES_MAX + 1)]
    await create_namespaces(node, *names)
    before = node.core.namespaces.opened_count
    node.core.namespaces.open_max = 100
    result = await watch(node, "", "root", paths={f"{name}/kv/x": None for name in names})
    assert len(result["refused"]) == len(names)
    assert node.core.namespaces.opened_count - before == NAMESPACES_MAX


async def create_guest(node, root_rules: dict[str, str], group_rules: dict[str, str]) -> str:
    """Return a token of root whose entity is in a group of `a`."""
    await node.policy("home", build_policy(root_rules))
    await node.request("update", "auth/token/roles/r", allowed_entity_aliases=["ann"], allowed_policies=["home"])
    auth = (await node.request("update", "auth/token/create/r", entity_alias="ann")).auth
    await node.request("update", "a/sys/policies/acl/team", policy=build_policy(group_rules))
    await node.request("update", "a/identity/group", name="g", policies=["team"], member_entity_ids=[auth.entity_id])
    return auth.client_token


@pytest.mark.parametrize(
    ("root_rules", "group_rules", "reason", "rule"),
    [
        ({"a/c/kv/*": "read"}, {"other": "read"}, "granted", ("home", "a/c/kv/*")),
        ({"kv/*": "read"}, {"c/kv/*": "read"}, "granted", ("team", "c/kv/*")),
        ({"a/*": "read"}, {"c/kv/x": "deny"}, "explicit_deny", ("team", "c/kv/x")),
        ({"a/*": "deny"}, {"c/kv/x": "read"}, "explicit_deny", ("home", "a/*")),
        ({"kv/*": "read"}, {"c/kv/x": "list"}, "missing_capability", ("team", "c/kv/x")),
        ({"kv/*": "read"}, {"kv/*": "read"}, "no_rule", None),
    ],
)
async def test_explain_reports_the_deciding_rule_for_a_token_from_an_ancestor_namespace(
    node, root_rules, group_rules, reason, rule
):
    token = await create_guest(node, root_rules, group_rules)
    data = (await node.request("update", "sys/explain", token, path="a/c/kv/x")).data
    assert (data["path"], data["reason"]) == ("a/c/kv/x", reason)
    assert [(each["policy"], each["path"]) for each in data["rules"]] == ([rule] if rule else [])
    assert data["policies"] == ["a/team", "default", "home"]
    assert any(hint.startswith("The rules belong to") for hint in data["hints"])
    if data["allowed"]:
        assert (await node.request("read", "a/c/kv/x", token)).data.keys() == {"owner"}
        assert (await node.request("update", "a/c/sys/explain", token, path="kv/x")).data == {**data, "path": "kv/x"}
    else:
        assert isinstance(await node.expect_error("read", "a/c/kv/x", token), PermissionDenied)


async def test_explain_in_a_namespace_accepts_only_its_own_tokens(node):
    admin, reader = await create_token(node, "a/"), await create_token(node, "a/", build_policy({"kv/*": "read"}), "r")

    async def explain(**fields):
        return (await node.request("update", "a/sys/explain", admin, **{"path": "kv/x", **fields})).data

    assert (await explain(token=reader))["allowed"]
    assert (await explain(policies=["r"]))["allowed"]
    assert not (await explain(policies=["root"]))["allowed"]
    assert 'path "c/kv/x"' in (await explain(token=reader, path="c/kv/x"))["suggested_rule"]
    assert (await explain(token=reader, path="c/kv/x", proposed_policies={"p": build_policy({"c/*": "read"})}))[
        "allowed"
    ]
    for token in ("root", await create_token(node, "b/")):
        assert (await explain(token=token))["reason"] == "invalid_token"


async def test_search_covers_one_namespace_and_applies_the_policies_of_its_ancestors(node):
    for path in ("a/kv/open", "a/kv/hidden", "b/kv/open-b", "kv/open-root", "a/c/kv/open-c"):
        await node.request("update", path, value="v")
    guest = await create_guest(node, {"a/kv/hidden": "deny"}, {"kv/*": "list"})
    for token, expected in ((await create_token(node, "a/"), ["hidden", "open", "x"]), (guest, ["open", "x"])):
        results = (await node.request("update", "a/sys/search", token)).data["results"]
        assert [result["path"] for result in results] == [f"kv/{name}" for name in expected]


@pytest.mark.parametrize(("limit", "value"), [("WATCHES_MAX", 4), ("PATH_CHARACTERS_MAX", 4 * len("kv/x"))])
async def test_tenant_cannot_use_up_the_watch_slots_of_others(node, monkeypatch, limit, value):
    monkeypatch.setattr(registry, limit, value)
    await create_namespaces(node, "d", "e")
    for prefix in ("d/", "e/"):
        await node.request("update", f"{prefix}sys/mounts/kv", type="kv")
        await node.request("update", f"{prefix}kv/x", v="1")
    tasks = {"a/": await start_watch(node, "a/", "root", "kv/x")}
    for prefix in ("a/", "a/c/"):
        with pytest.raises(TooManyRequests, match="top-level namespace"):
            await start_watch(node, prefix, "root", "kv/x")
    tasks |= {prefix: await start_watch(node, prefix, "root", "kv/x") for prefix in ("b/", "d/")}
    with pytest.raises(TooManyRequests, match="other than root"):
        await start_watch(node, "e/", "root", "kv/x")
    tasks[""] = await start_watch(node, "", "root", "kv/x")
    await node.request("update", "a/kv/x", v="2")
    await tasks.pop("a/")
    tasks["a/c/"] = await start_watch(node, "a/c/", "root", "kv/x")
    for prefix, task in tasks.items():
        await node.request("update", f"{prefix}kv/x", v="2")
        await task
    tasks = [await start_watch(node, "", "root", "kv/x") for _ in range(4)]
    await node.request("update", "kv/x", v="3")
    await asyncio.gather(*tasks)
