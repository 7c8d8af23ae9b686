"""`last_used` and `last_active` are a day, empty if there was no such request, or "unknown"."""

import pytest
from support.harness.node import running_node
from support.harness.usage import FOLDER, fetch_review, log_in, pass_time, rule, select_columns, send

from strongroom_node.usage.last_activity import Actor, LastActivity
from strongroom_node.usage.rollup import DAY
from strongroom_node.usage.totals import ANONYMOUS, Caller, CounterKey, PathKind, Total

TODAY = "2023-11-14"
ROLE = Caller("", "auth/approle/", "web")
AUDITOR = rule("sys/policies/*", "read", "update", "list", "sudo") + rule("auth/*", "list")


async def list_role_dates(node, token="root"):
    return select_columns(await fetch_review(node, token=token), "path", "last_used", "last_active", kind="role")


async def log_in_member(node):
    """Log in with the role `web`, whose entity has the same policy. Return the token and the entity's ID."""
    await node.policy("pay", rule(FOLDER + "*", "read"))
    token = await log_in(node, "web", "pay")
    entity_id = node.core.components.tokens.lookup(token).entity_id
    await node.request("update", f"identity/entity/id/{entity_id}", policies=["pay"])
    return token, entity_id


async def pass_days(node, days):
    """Let days pass on a server that has other requests, without which no maintenance runs."""
    for seconds in (days * DAY, 1):
        await node.request("read", "sys/mounts")
        await pass_time(node, seconds)


async def test_last_used_counts_only_allowed_requests_that_the_row_covers(node):
    await node.policy("pay", rule(FOLDER + "used/*", "read") + rule(FOLDER + "idle/*", "read") + rule("kv/*", "read"))
    await node.policy("write", rule(FOLDER + "used/*", "delete") + rule(FOLDER + "idle/locked", "deny"))
    token = await log_in(node, "web", "pay", "write")
    await send(node, "read", FOLDER + "used/db", token)
    await send(node, "read", FOLDER + "idle/locked", token)
    await send(node, "read", FOLDER + "idle/db", "root")
    await pass_days(node, 1)
    await send(node, "read", "kv/elsewhere", token)
    assert select_columns(await fetch_review(node), "path", "policy", "last_used", "last_active", kind="role") == [
        (FOLDER + "idle/*", "pay", None, "2023-11-15"),
        (FOLDER + "used/*", "pay", TODAY, "2023-11-15"),
        (FOLDER + "used/*", "write", None, "2023-11-15"),
    ]


@pytest.mark.guarantee(label="G53")
@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        (rule("secret/metadata/*", "list"), TODAY),
        ("", "unknown"),
        (rule("secret/metadata/*", "list") + rule(FOLDER + "db", "deny"), None),
    ],
)
async def test_last_used_ignores_paths_that_the_token_may_not_see(node, rules, expected):
    token, _ = await log_in_member(node)
    await send(node, "read", FOLDER + "db", token)
    await node.policy("auditor", AUDITOR + rules)
    assert await list_role_dates(node, await node.token("auditor")) == [(FOLDER + "*", expected, TODAY)]


@pytest.mark.parametrize(
    ("caller", "path", "kind", "expected"),
    [
        (ROLE, "secret/", PathKind.OVERFLOW, "unknown"),
        (ROLE, "secret/", PathKind.PREFIX, "unknown"),
        (ANONYMOUS, "secret/", PathKind.OVERFLOW, "unknown"),
        (ANONYMOUS, FOLDER + "db", PathKind.EXACT, "unknown"),
        (ANONYMOUS, "secret/", PathKind.PREFIX, None),
        (ROLE, "", PathKind.PREFIX, None),
        (ROLE, "kv/", PathKind.OVERFLOW, None),
    ],
)
async def test_access_is_not_reported_as_unused_if_a_counter_lacks_its_path_or_caller(
    node, caller, path, kind, expected
):
    await log_in_member(node)
    total = Total(1, int(node.time), int(node.time))
    await node.core.components.usage.counters.append([(CounterKey(caller, "read", path, kind, True), total)])
    assert await list_role_dates(node) == [(FOLDER + "*", expected, TODAY)]


async def test_dates_are_unknown_without_usage_tracking():
    async with running_node(tracks_usage=False) as node:
        await log_in_member(node)
        assert await list_role_dates(node) == [(FOLDER + "*", "unknown", "unknown")]


async def test_user_has_the_dates_of_its_entity_and_a_group_mapping_has_none(node):
    await node.policy("pay", rule(FOLDER + "*", "read"))
    await node.request("update", "sys/auth/ldap", type="ldap")
    for path in ("users/bob", "groups/ops"):
        await node.request("update", f"auth/ldap/{path}", policies=["pay"])
    accessor = node.core.components.mounts.get("auth/ldap/").accessor
    alias = await node.request("update", "identity/entity-alias", name="bob", mount_accessor=accessor)
    key = CounterKey(Caller(alias.data["canonical_id"], "auth/ldap/"), "read", FOLDER + "db", PathKind.EXACT, True)
    await node.core.components.usage.counters.append([(key, Total(1, int(node.time), int(node.time)))])
    assert await list_role_dates(node) == [(FOLDER + "*", "unknown", "unknown")]
    assert select_columns(await fetch_review(node), "identity", "last_used", "last_active") == [("bob", TODAY, TODAY)]


async def test_last_active_outlives_the_counters_and_a_move_of_the_mount_but_not_an_erasure(node):
    token, _ = await log_in_member(node)
    await send(node, "read", FOLDER + "db", token)
    await pass_days(node, 90)
    await node.request("update", "sys/remount", "root", {"from": "auth/approle", "to": "auth/apps"})
    assert await list_role_dates(node) == [(FOLDER + "*", None, TODAY)]
    await node.request("delete", "sys/usage/counters")
    assert await list_role_dates(node) == [(FOLDER + "*", None, None)]


async def test_last_active_is_stored_from_hours_that_the_previous_release_merged(node, monkeypatch):
    token, _ = await log_in_member(node)
    await send(node, "read", FOLDER + "db", token)
    with monkeypatch.context() as patch:
        patch.setattr(LastActivity, "iter_actors", lambda *_: ())
        await pass_days(node, 3)
    node.time += 30 * DAY  # the day has expired, but is not deleted yet
    assert await list_role_dates(node) == [(FOLDER + "*", None, TODAY)]
    await pass_days(node, 1)
    assert await list_role_dates(node) == [(FOLDER + "*", None, TODAY)]


async def test_last_activity_is_written_only_by_maintenance_and_deleted_with_its_entity_or_role(node):
    token, entity_id = await log_in_member(node)
    await send(node, "read", FOLDER + "db", token)
    components = node.core.components
    actors = [Actor("", entity_id), Actor(components.mounts.get("auth/approle/").accessor, "web")]
    await node.core.usage.flush()
    assert components.scope.view("counters/active/").walk() == []
    await pass_days(node, 1)
    await node.request("delete", f"identity/entity/id/{entity_id}")
    await node.request("delete", "auth/approle/role/web")
    await pass_days(node, 1)
    assert all(map(components.usage.last_activity.get, actors))
    await pass_days(node, 31)
    assert components.scope.view("counters/active/").walk() == []


async def test_older_counter_does_not_replace_a_later_activity(node):
    stored = node.core.components.usage.last_activity
    key = CounterKey(Caller("id"), "read", FOLDER, PathKind.EXACT, True)
    for day in (2, 1):
        await stored.record([(key, Total(1, day * DAY, day * DAY))])
    assert stored.get(Actor("", "id")) == 2 * DAY


@pytest.mark.parametrize(
    ("folder", "pattern", "operation", "path"),
    [
        ("auth/approle/role/Web/", "auth/approle/role/web/*", "read", "auth/approle/role/WEB/role-id"),
        ("sys/", "sys/mounts/+", "read", "sys/mounts/secret"),
        ("secret/metadata/", "secret/metadata/pay", "list", "secret/metadata/pay/"),
    ],
)
async def test_request_counts_as_a_use_in_any_spelling_that_the_rule_allows(node, folder, pattern, operation, path):
    await node.policy("pay", rule(pattern, operation))
    assert await send(node, operation, path, await log_in(node, "web", "pay"))
    assert ("pay", TODAY) in select_columns(await fetch_review(node, folder), "policy", "last_used", kind="role")
