"""`sys/offboard/` revokes and counts only what its caller could revoke and count with the ordinary tools."""

import pytest
from support.harness.kv_tools import create_token

from strongroom_node.core.offboarding import service
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.system.offboarding import handlers

PLANNER = {
    "sys/offboard/*": "read update sudo",
    "identity/entity/*": "read update",
    "sys/leases/owners/*": "read list sudo",
}
REVOKER = {**PLANNER, "sys/leases/revoke-owner/*": "update sudo"}
AUDITOR = {**PLANNER, "sys/audit-find": "update sudo"}
TEAM = {"team/sys/leases/*": "read list update sudo"}
MFA = 'path "%s" { capabilities = ["read", "update", "sudo"]\n mfa_methods = ["totp"] }'
NOTHING = dict.fromkeys(("tokens", "leases", "child_tokens", "wrapped_responses", "shares", "requests", "approvals"))


async def read_plan(people, token="root"):
    return (await people.node.request("read", f"sys/offboard/{people.ann.entity_id}", token)).data


async def read_state(people, token="root"):
    return (await people.node.request("read", f"sys/offboard/{people.ann.entity_id}/status", token)).data["state"]


async def acquire_one_of_each(people):
    """Give Ann a child token, two leases, a wrapped response, a share and an orphan token in each namespace."""
    ann = people.ann.client_token
    batch_token = (await people.log_in("ann", type="batch")).client_token
    for prefix in ("", "team/"):
        await people.node.request("read", prefix + "db/creds", ann)
        await people.node.request("read", prefix + "db/creds", batch_token)
        await people.node.request("read", prefix + "kv/data/db", ann, wrap=600)
        await people.share(ann, prefix)
        await people.create_token(ann, prefix + "auth/token/create")
        await people.create_token(ann, prefix + "auth/token/create-orphan")


async def test_plan_counts_the_holdings_and_changes_nothing(people):
    await acquire_one_of_each(people)
    plan = await read_plan(people)
    counts = {"tokens": 2, "leases": 4, "child_tokens": 1, "wrapped_responses": 2, "shares": 2}
    assert plan["holdings"] == {**counts, "requests": 0, "approvals": 0}
    assert (plan["name"], plan["state"], plan["is_self"]) == ("ann", "none", False)
    assert await people.is_valid(people.ann.client_token)


async def test_offboarding_is_complete_when_it_responds_and_can_be_repeated(people):
    await acquire_one_of_each(people)
    for _ in range(2):
        response = await people.offboard(people.ann)
        assert (response.data["state"], response.warnings) == ("complete", [])
    await people.run_due_work()
    assert set((await read_plan(people))["holdings"].values()) == {0}
    assert await read_state(people) == "complete"
    assert not people.accounts.existing


async def test_slow_revocation_is_reported_as_revoking_until_the_task_completes_it(people, monkeypatch):
    monkeypatch.setattr(service, "RESPONSE_WAIT_SECONDS", 0)
    assert (await people.offboard(people.ann)).data["state"] == await read_state(people) == "revoking"
    await people.run_due_work(60)
    assert await read_state(people) == "complete"


async def test_administrator_of_a_namespace_offboards_its_entity_but_not_an_ancestors(people):
    carol = await people.log_in("carol", "team/")
    admin = (await people.log_in("admin", "team/")).client_token
    assert (await people.offboard(carol, admin, "team/")).data["state"] == "complete"
    assert not people.is_stored(carol.client_token)
    with pytest.raises(NotFound):
        await people.offboard(people.ann, admin, "team/")


@pytest.mark.parametrize("child_fields", [None, {}, {"type": "batch"}])
async def test_offboarding_oneself_needs_force_and_warns(people, child_fields):
    # The `default` policy grants only `read` on one's own entity.
    token = (await people.log_in("ann", no_default_policy=True)).client_token
    if child_fields is not None:
        await people.write("auth/token/roles/apps", allowed_entity_aliases=["*"])
        token = await people.create_token(token, "auth/token/create/apps", entity_alias="app", **child_fields)
    assert (await read_plan(people, token))["is_self"]
    with pytest.raises(BadRequest, match="this would offboard you"):
        await people.offboard(people.ann, token)
    response = await people.write(f"sys/offboard/{people.ann.entity_id}", token, force=True)
    assert "You have offboarded yourself" in response.warnings[-1]
    assert not await people.is_valid(token)


@pytest.mark.parametrize(
    ("changes", "extra"),
    [
        ({"identity/entity/*": "read"}, ""),
        ({"identity/entity/id/*": "deny"}, ""),
        ({"identity/entity/name/ANN": "deny"}, ""),
        ({}, MFA % "identity/entity/name/ann"),
        (
            {"identity/entity/*": "read"},
            'path "identity/entity/id/*" { capabilities = ["update"]\n denied_parameters = { "disabled" = [] } }',
        ),
        ({"sys/leases/revoke-owner/*": "update"}, ""),
        ({"sys/leases/revoke-owner/*": "read sudo"}, ""),
        ({}, MFA % "sys/leases/revoke-owner/*"),
        ({"sys/leases/revoke/auth/token/create/people/*": "deny"}, ""),
        ({"sys/leases/revoke-prefix/db/*": "deny"}, ""),
        ({"sys/leases/revoke/kv/*": "deny"}, ""),
        ({"sys/leases/revoke/sys/wrapping/*": "deny"}, ""),
    ],
)
async def test_caller_that_could_not_disable_or_revoke_otherwise_changes_nothing(people, changes, extra):
    await acquire_one_of_each(people)
    with pytest.raises(PermissionDenied):
        await people.offboard(people.ann, await create_token(people.node, REVOKER | changes, extra))
    assert await people.is_valid(people.ann.client_token)
    assert (await people.offboard(people.ann, await create_token(people.node, REVOKER))).data["state"] == "complete"


async def test_person_with_only_batch_tokens_needs_the_permission_to_revoke_too(people):
    carol = await people.log_in("carol", type="batch")
    with pytest.raises(PermissionDenied, match="revoke-owner"):
        await people.offboard(carol, await create_token(people.node, PLANNER))


async def test_deny_on_the_owner_of_one_token_rejects_the_offboarding(people):
    owners = (await people.node.request("list", "sys/leases/owners")).data["key_info"]
    [owner_id] = [key for key, owner in owners.items() if owner["entity_name"] == "ann"]
    token = await create_token(people.node, REVOKER | {f"sys/leases/revoke-owner/{owner_id}": "deny"})
    with pytest.raises(PermissionDenied, match="deny revoking"):
        await people.offboard(people.ann, token)


@pytest.mark.parametrize("suffix", ["", "/status"])
async def test_caller_that_may_not_read_entities_cannot_tell_whether_one_exists(people, suffix):
    token = await create_token(people.node, {"sys/offboard/*": "read sudo"})
    for entity_id in (people.ann.entity_id, "unknown"):
        error = await people.node.expect_error("read", f"sys/offboard/{entity_id}{suffix}", token)
        assert isinstance(error, PermissionDenied)
    assert isinstance(await people.node.expect_error("read", f"sys/offboard/unknown{suffix}"), NotFound)


@pytest.mark.parametrize(
    ("team_rules", "is_locked", "is_withdrawn"),
    [({}, False, False), (TEAM, False, True), (TEAM, True, False), (TEAM | {"team/db/*": "deny"}, False, False)],
)
async def test_shares_in_a_child_namespace_are_withdrawn_only_with_permission_there(
    people, team_rules, is_locked, is_withdrawn
):
    await acquire_one_of_each(people)
    link = await people.share(people.ann.client_token, "team/")
    child = await people.create_token(people.ann.client_token, "team/auth/token/create")
    if is_locked:
        await people.write("sys/namespaces/api-lock/lock/team")
    response = await people.offboard(people.ann, await create_token(people.node, REVOKER | team_rules))
    await people.run_due_work(60)
    assert (people.is_stored(link), people.is_stored(child)) == (not is_withdrawn, False)
    assert any("team/" in warning for warning in response.warnings) == ("team/db/*" in team_rules)


async def test_repetition_with_fewer_permissions_does_not_narrow_a_pending_revocation(people):
    link = await people.share(people.ann.client_token, "team/")
    await people.start(people.ann)
    await people.offboard(people.ann, await create_token(people.node, REVOKER))
    assert not people.is_stored(link)


@pytest.mark.parametrize("change", ["rename", "merge", "delete"])
async def test_entity_that_changes_after_the_permission_check_is_not_offboarded(people, monkeypatch, change):
    async def change_entity(*_arguments):
        path = f"identity/entity/id/{people.ann.entity_id}"
        if change == "merge":
            other = (await people.write("identity/entity", name="other")).data["id"]
            await people.write("identity/entity/merge", to_entity_id=people.ann.entity_id, from_entity_ids=[other])
        else:
            await (people.write(path, name="boss") if change == "rename" else people.node.request("delete", path))
        return [], []

    monkeypatch.setattr(handlers, "_authorize_revocation", change_entity)
    with pytest.raises(BadRequest, match="during the request"):
        await people.offboard(people.ann)


@pytest.mark.parametrize(
    ("rules", "counts", "orphan_paths"),
    [
        (AUDITOR | {"sys/leases/owners/*": "read list"}, None, []),
        (PLANNER | TEAM, [2, 2], []),
        (PLANNER | {"db/*": "deny", "auth/token/create/people": "deny"}, [1, 0], []),
        (AUDITOR, [2, 2, 0, 1, 1, 0, 0], ["auth/token/create-orphan"]),
        (AUDITOR | {"sys/leases/owners/*": "list sudo"}, [2, 2, 0, 1, 1, 0, 0], []),
        (AUDITOR | TEAM, [2, 4, 1, 2, 2, 0, 0], ["auth/token/create-orphan", "team/auth/token/create-orphan"]),
        (
            AUDITOR | TEAM | {"team/kv/*": "deny", "team/auth/*": "deny"},
            [2, 4, 0, 1, 1, 0, 0],
            ["auth/token/create-orphan"],
        ),
    ],
)
async def test_plan_counts_only_what_the_caller_could_count_with_other_tools(people, rules, counts, orphan_paths):
    await acquire_one_of_each(people)
    plan = await read_plan(people, await create_token(people.node, rules))
    assert plan["holdings"] == NOTHING | dict(zip(NOTHING, counts or (), strict=False))
    assert [row["path"] for row in plan["surviving_credentials"]] == orphan_paths


async def test_surviving_token_can_be_revoked_by_the_lease_id_in_the_report(people):
    orphan = await people.create_token(people.ann.client_token, "auth/token/create-orphan")
    await people.offboard(people.ann)
    [row] = (await read_plan(people))["surviving_credentials"]
    await people.write("sys/leases/revoke", lease_id=row["lease_id"], sync=True)
    assert not await people.is_valid(orphan)


@pytest.mark.parametrize(
    ("rules", "prefix", "is_warned"),
    [
        ({"*": "read list update sudo"}, "", False),
        (REVOKER | {"sys/namespaces/": "list"}, "team/", False),
        (REVOKER | {"sys/namespaces/": "list", "team/sys/namespaces/": "list"}, "", True),
        (REVOKER, "team/", True),  # the caller may not learn that `team/` has no children
    ],
)
async def test_warning_about_child_namespaces_is_omitted_if_none_was_skipped(people, rules, prefix, is_warned):
    token = await create_token(people.node, {prefix + path: rule for path, rule in rules.items()})
    response = await people.offboard(await people.log_in("cy", prefix), token, prefix)
    assert ["child namespaces" in warning for warning in response.warnings] == [True] * is_warned
