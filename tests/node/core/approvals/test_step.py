"""A controlled request runs only after its approval, at most once, and only if it is still allowed."""

import asyncio
import json

import pytest
from support.harness.audit import wait_for_entries

from strongroom_node.core.approvals import step, store
from strongroom_node.sdk.errors import (
    BadRequest,
    DecisionPending,
    InvalidToken,
    NotFound,
    PermissionDenied,
    PreconditionFailed,
    RequestTooLarge,
    TooManyRequests,
    Unavailable,
)
from strongroom_node.sdk.request import Operation, Request

WRITE = ("alice", "update", "kv/data/prod/db")
READ_ALL = 'path "kv/*" { capabilities = ["read"] }'


async def test_control_group_request_can_be_unwrapped_only_once_and_only_after_the_last_approval(team):
    pending = await team.defer()
    assert (pending.ttl, pending.creation_path) == (3600, "kv/data/prod/db")
    for approver in ("bob", "carol"):
        with pytest.raises(DecisionPending, match="request needs further approval"):
            await team.unwrap(pending)
        assert await team.approve(pending, approver) == (approver == "carol")
    response = await team.send("eve", "update", "sys/wrapping/unwrap", token=pending.token)
    assert json.loads(response.raw.body)["data"]["data"] == {"password": "hunter2"}
    with pytest.raises(BadRequest, match="wrapping token is not valid"):
        await team.unwrap(pending)
    assert team.node.core.components.approvals.store.list_keys() == []


async def test_one_of_many_concurrent_unwraps_runs_the_write(team):
    pending = await team.defer(*WRITE, data={"password": "new"})
    await team.approve(pending)
    assert await team.read_version() == 1
    results = await asyncio.gather(*(team.unwrap(pending) for _ in range(8)), return_exceptions=True)
    assert sorted(type(result).__name__ for result in results) == ["BadRequest"] * 7 + ["dict"]
    assert await team.read_version() == 2


async def test_unwrap_returns_the_http_status_of_the_approved_request_and_consumes_the_approval(team):
    deletion, missing, deleted = [
        await team.defer("alice", operation, f"kv/data/prod/{name}")
        for operation, name in (("delete", "db"), ("read", "none"), ("read", "db"))
    ]
    for pending in (deletion, missing, deleted):
        await team.approve(pending)
    assert await team.unwrap(deletion) is None
    with pytest.raises(NotFound):
        await team.unwrap(missing)
    assert (await team.node.request("update", "sys/wrapping/unwrap", deleted.token)).raw.status == 404
    assert await team.list_pending("alice") == []


async def test_audit_log_links_the_steps_and_names_the_requester_of_the_executed_request(audited_team, tmp_path):
    team = audited_team
    pending = await team.defer()
    await team.approve(pending)
    await team.unwrap(pending)
    await wait_for_entries(team.node, tmp_path)
    text = (tmp_path / "audit.log").read_text()
    entries = [entry for entry in map(json.loads, text.splitlines()) if entry["type"] == "response"]
    deferral, first, second, execution, unwrap = entries[-6:-1]
    assert [entry["auth"]["entity_id"] for entry in (deferral, first, second, execution)] == [
        team.entities[name] for name in ("alice", "bob", "carol", "alice")
    ]
    assert first["request"]["data"]["accessor"] == deferral["response"]["wrap_info"]["accessor"]
    assert unwrap["request"]["client_token"] == deferral["response"]["wrap_info"]["token"]
    assert (execution["request"]["id"], execution["request"]["path"]) == ("r.1", "kv/data/prod/db")
    assert "hunter2" not in text


async def test_approval_covers_the_engines_own_policy_check_of_an_equivalent_path(team):
    await team.policy("gated", team.build_rule("sys/mounts/*"))
    pending = await team.defer("alice", "update", "sys/mounts/kv/data/tune", description="approved")
    await team.approve(pending)
    await team.unwrap(pending)
    assert (await team.send("root", "read", "sys/mounts/kv")).data["description"] == "approved"


async def test_control_group_denies_a_path_that_otherwise_needs_no_policy(team):
    await team.policy("gated", team.build_rule("sys/search"))
    with pytest.raises(PermissionDenied):
        await team.send("alice", "update", "sys/search", path="kv/")


async def test_secret_that_requires_control_group_approval_cannot_be_synced_or_copied(team):
    await team.policy("tools", 'path "sys/*" { capabilities = ["update"] }\n' + READ_ALL)
    await team.add_person("alice", "gated", "tools")
    with pytest.raises(PermissionDenied, match="lacks permission to read the secret"):
        await team.send(
            "alice", "update", "sys/sync/destinations/aws-sm/x/associations/set", mount="kv", secret_name="prod/db"
        )
    with pytest.raises(PermissionDenied, match="requires approval"):
        await team.send("alice", "update", "sys/move", to="kv/open", copy=True, **{"from": "kv/prod/db"})


async def test_requested_wrapping_applies_to_the_final_response(team):
    pending = await team.defer(wrap=60.0)
    await team.approve(pending)
    wrapped = (await team.unwrap(pending))["wrap_info"]
    response = await team.node.request("update", "sys/wrapping/unwrap", wrapped["token"])
    assert (wrapped["ttl"], b"hunter2" in response.raw.body) == (60, True)


async def test_wrapping_token_of_a_pending_request_allows_lookup_but_not_rewrap_or_cubbyhole_access(team):
    pending = await team.defer()
    lookup = await team.send("root", "update", "sys/wrapping/lookup", token=pending.token)
    assert lookup.data["creation_path"] == "kv/data/prod/db"
    with pytest.raises(BadRequest, match="cannot be rewrapped"):
        await team.send("root", "update", "sys/wrapping/rewrap", token=pending.token)
    for name in ("response", "approval", "approval-call", "approval-data"):
        for operation in ("read", "update"):
            with pytest.raises(PermissionDenied):
                await team.send(pending.token, operation, f"cubbyhole/{name}")
    await team.approve(pending)
    assert await team.unwrap(pending)


async def test_stored_pending_request_does_not_contain_the_requesters_token(team):
    await team.defer()
    cubbyholes = team.node.core.components.scope.view("cubbyhole/")
    records = [cubbyholes.get(key) for key in cubbyholes.walk()]
    assert len(records) == 4
    assert not any(team.tokens["alice"].encode() in record for record in records)


@pytest.mark.parametrize("change", ["revoke", "policy", "disable"])
async def test_unwrap_is_denied_once_the_requester_has_lost_access(team, change):
    pending = await team.defer()
    await team.approve(pending)
    if change == "revoke":
        await team.root("auth/token/revoke", token=team.tokens["alice"])
    elif change == "policy":
        await team.policy("gated", team.build_rule("kv/data/other"))
    else:
        await team.root("identity/entity/name/alice", disabled=True)
    with pytest.raises(PermissionDenied) as raised:
        await team.unwrap(pending)
    assert not isinstance(raised.value, InvalidToken)


async def test_bound_cidrs_of_the_requester_apply_to_the_unwrap(team):
    await team.root("auth/token/roles/people", token_bound_cidrs=["127.0.0.1/32"])
    await team.add_person("alice", "gated")
    pending = await team.defer()
    await team.approve(pending)
    with pytest.raises(PermissionDenied):
        await team.node.request("update", "sys/wrapping/unwrap", pending.token, address="192.0.2.1")
    assert await team.unwrap(pending)


@pytest.mark.parametrize("change", ["leave", "disable", "delete", "merge with approver", "merge with requester"])
async def test_approval_stops_counting_if_the_approver_leaves_the_group_or_is_disabled_deleted_or_merged(team, change):
    pending = await team.defer()
    await team.approve(pending)
    if change == "leave":
        await team.set_members("carol")
    elif change == "disable":
        await team.root("identity/entity/name/bob", disabled=True)
    elif change == "delete":
        await team.send("root", "delete", "identity/entity/name/bob")
    else:
        source = "carol" if change == "merge with approver" else "alice"
        (alias,) = (await team.send("root", "read", f"identity/entity/name/{source}")).data["aliases"]
        await team.send("root", "delete", f"identity/entity-alias/id/{alias['id']}")
        await team.root(
            "identity/entity/merge", from_entity_ids=[team.entities[source]], to_entity_id=team.entities["bob"]
        )
    with pytest.raises(BadRequest, match="needs further approval"):
        await team.unwrap(pending)
    assert (await team.show(pending, "root"))["factors"][0]["approved_by"] == 1


async def test_approved_request_is_rejected_if_the_policy_now_requires_more_approvals(team):
    pending = await team.defer()
    await team.approve(pending)
    await team.policy("gated", team.build_rule(approvals=3))
    with pytest.raises(BadRequest, match="the required approvals have changed"):
        await team.unwrap(pending)


async def test_removing_a_control_group_neither_waives_the_approval_nor_allows_a_second_unwrap(team):
    pending = await team.defer()
    await team.policy("gated", READ_ALL)
    with pytest.raises(BadRequest, match="needs further approval"):
        await team.unwrap(pending)
    await team.approve(pending)
    assert await team.unwrap(pending)
    with pytest.raises(BadRequest):
        await team.unwrap(pending)


async def test_approved_create_does_not_overwrite_a_secret(team):
    pending = await team.defer("alice", "update", "kv/data/prod/new", data={"k": "v"})
    await team.approve(pending)
    await team.root("kv/data/prod/new", data={"k": "other"})
    with pytest.raises(BadRequest, match='"create" was approved'):
        await team.unwrap(pending)


async def test_approval_does_not_apply_to_another_mount_at_the_same_path(team):
    pending = await team.defer()
    await team.approve(pending)
    await team.root("sys/remount", **{"from": "kv", "to": "old"})
    await team.root("sys/mounts/kv", type="kv-v2")
    with pytest.raises(BadRequest, match="not valid"):
        await team.unwrap(pending)


async def test_control_group_max_ttl_caps_the_ttl_of_a_pending_request(team):
    await team.policy("gated", team.build_rule(extra=""))
    assert (await team.defer()).ttl == 24 * 3600
    await team.root("sys/config/control-group", max_ttl="10m")
    assert (await team.send("root", "read", "sys/config/control-group")).data == {"max_ttl": 600}
    pending = await team.defer()
    await team.approve(pending)
    team.node.time += 601
    with pytest.raises(BadRequest, match="not valid"):
        await team.unwrap(pending)
    assert pending.accessor not in await team.list_pending("alice")
    await team.send("root", "delete", "sys/config/control-group")
    assert (await team.defer()).ttl == 24 * 3600
    assert len(team.node.core.components.approvals.store.list_keys()) == 2


async def test_pending_requests_are_limited_per_entity_and_namespace(team, monkeypatch):
    monkeypatch.setattr(store, "PENDING_PER_CLIENT_MAX", 2)
    monkeypatch.setattr(store, "PENDING_MAX", 3)
    first, _ = await team.defer(), await team.defer()
    await team.add_person("alice", "gated")
    with pytest.raises(TooManyRequests, match="a requester can have at most 2"):
        await team.defer()
    await team.add_person("dave", "gated")
    await team.defer("dave")
    with pytest.raises(TooManyRequests, match="a namespace can have at most 3"):
        await team.defer("dave")
    await team.root("auth/token/revoke-accessor", accessor=first.accessor)
    await team.defer()


async def test_invalid_request_is_rejected_instead_of_stored_for_approval(team):
    with pytest.raises(RequestTooLarge):
        await team.send(*WRITE, data={"k": "x" * step.STORED_REQUEST_BYTES_MAX})
    with pytest.raises(BadRequest):
        await team.send(*WRITE, data=7)
    for reason in ("x" * 1025, "a%1B[2Jb"):
        with pytest.raises(BadRequest, match="the reason must be a single line"):
            await team.send("alice", headers={"X-Strongroom-Reason": reason})
    assert await team.list_pending("alice") == []


@pytest.mark.parametrize("wrap", [0.0, 60.0])
async def test_request_with_the_approval_header_set_to_report_is_neither_executed_nor_stored_as_pending(team, wrap):
    headers = {"X-Strongroom-Approval": "report"}
    for call, data in [(("alice",), {}), (WRITE, {"data": {"password": "new"}})]:
        response = await team.send(*call, headers=headers, wrap=wrap, **data)
        assert (response.headers, response.wrap_info) == ({"X-Strongroom-Approval": "required"}, None)
        assert json.loads(response.raw.body)["data"] is None
    with pytest.raises(BadRequest, match="the only supported value"):
        await team.send("alice", headers={"X-Strongroom-Approval": "approved"})
    assert await team.list_pending("alice") == []
    stored = await team.node.request("read", f"{team.prefix}kv/data/prod/db", headers=headers)
    assert json.loads(bytes(stored.data["data"])) == {"password": "hunter2"}


async def test_approval_does_not_replace_sudo_and_cannot_be_used_for_sys_seal(team):
    await team.policy("gated", team.build_rule("sys/audit") + team.build_rule("sys/seal").replace("list", "sudo"))
    with pytest.raises(PermissionDenied):
        await team.send("alice", "read", "sys/audit")
    with pytest.raises(PermissionDenied, match="node-local and streaming paths"):
        await team.send("alice", "update", "sys/seal")


async def test_control_group_applies_to_every_spelling_of_a_case_insensitive_name(team):
    await team.root("sys/auth/userpass", type="userpass")
    broad_rule = 'path "auth/*" { capabilities = ["read"] }'
    await team.policy("gated", team.build_rule("auth/userpass/users/Admin") + broad_rule)
    await team.defer("alice", "read", "auth/userpass/users/aDMIN")


async def test_request_in_a_namespace_can_be_unwrapped_in_the_root_namespace(team, tenant):
    pending = await tenant.defer()
    assert (await team.list_pending("bob"), await tenant.list_pending("bob")) == ([], [pending.accessor])
    await tenant.approve(pending)
    response = await team.send("eve", "update", "sys/wrapping/unwrap", token=pending.token)
    assert b"hunter2" in response.raw.body


async def test_approver_groups_are_resolved_in_the_namespace_of_the_policy(team, tenant):
    await team.policy("gated", team.build_rule("a/kv/data/prod/*"))
    await team.policy("approver", 'path "a/sys/control-group/authorize" { capabilities = ["update"] }')
    await tenant.policy("open", READ_ALL)
    await tenant.root("identity/group/name/guests", policies=["open"], member_entity_ids=[team.entities["alice"]])
    group_id = (await tenant.send("root", "read", "identity/group/name/security")).data["id"]
    await team.send("root", "delete", "identity/group/name/security")
    await team.root(f"sys/import/group/{group_id}", name="security")  # the two groups even have the same ID
    await team.set_members("bob", "carol")
    members = [*tenant.entities.values(), team.entities["eve"]]
    await tenant.root("identity/group/name/security", member_entity_ids=members)
    pending = await tenant.defer(team.tokens["alice"])
    await tenant.approve(pending, "bob", "carol", team.tokens["eve"])
    assert (await tenant.show(pending, team.tokens["alice"]))["authorizations"] == []
    assert await tenant.approve(pending, team.tokens["bob"], team.tokens["carol"])
    assert await tenant.unwrap(pending)


async def test_control_group_of_a_tenant_applies_to_a_token_of_an_ancestor_namespace(team, tenant):
    await team.policy("gated", 'path "a/*" { capabilities = ["read"] }')
    await tenant.root("identity/group/name/guests", policies=["gated"], member_entity_ids=[team.entities["alice"]])
    pending = await tenant.defer(team.tokens["alice"])
    await tenant.approve(pending)
    assert await tenant.unwrap(pending)


async def test_approval_does_not_count_if_the_approver_leaves_the_group_during_the_unwrap(team, monkeypatch):
    pending = await team.defer()
    await team.approve(pending)

    async def remove_approver():
        await team.set_members("carol")

    await team.policy("gated", team.build_rule(approvals=1))
    monkeypatch.setattr(team.node.core.namespaces.root.pipeline._conditions, "_require_active", remove_approver)
    with pytest.raises(BadRequest, match="needs further approval"):
        await team.unwrap(pending)


async def test_replay_after_a_failover_does_not_create_a_second_pending_request(team):
    request = Request(Operation.UPDATE, "kv/data/prod/db", {"data": {}}, token=team.tokens["alice"], written=("key",))
    with pytest.raises(Unavailable):
        await team.node.core.dispatcher.handle(request)
    assert await team.list_pending("alice") == []


@pytest.mark.parametrize("operation", ["import", "sync"])
@pytest.mark.parametrize("condition", ["control group", "MFA"])
async def test_control_group_or_mfa_on_a_secret_denies_its_import_and_sync(team, condition, operation):
    path, fields = {
        "import": ("sys/import/secret/kv/prod/new", {"history": {}}),
        "sync": ("sys/sync/destinations/aws-sm/x/associations/set", {"mount": "kv", "secret_name": "prod/db"}),
    }[operation]
    await team.policy("tools", 'path "*" { capabilities = ["create", "read", "update", "sudo"] }')
    await team.add_person("alice", "gated", "tools")
    if condition == "MFA":
        await team.policy("gated", 'path "kv/data/prod/*" { capabilities = ["read"]\n mfa_methods = ["phone"] }')
    with pytest.raises(PermissionDenied):
        await team.send("alice", "update", path, **fields)
    await team.policy("gated", READ_ALL.replace("kv", "other"))
    with pytest.raises((BadRequest, NotFound)):  # the history is empty, and the destination does not exist
        await team.send("alice", "update", path, **fields)


async def test_approved_request_is_denied_by_a_new_rule_for_another_spelling_of_its_path(team):
    await team.root("sys/auth/userpass", type="userpass")
    await team.root("auth/userpass/users/admin", password="p")
    await team.policy("gated", team.build_rule("auth/userpass/*"))
    pending = await team.defer("alice", "read", "auth/userpass/users/aDMIN")
    assert (await team.show(pending, "bob"))["request_path"] == "auth/userpass/users/admin"
    await team.approve(pending)
    await team.policy("approver", 'path "auth/userpass/users/Admin" { capabilities = ["deny"] }')
    with pytest.raises(PermissionDenied):
        await team.unwrap(pending)


@pytest.mark.parametrize("change", ["none", "deny", "more approvals"])
async def test_approved_request_is_authorized_again_as_the_request_that_it_equals(team, change):
    await team.root("sys/mounts/ssh", type="ssh")
    broad_rule = 'path "ssh/*" { capabilities = ["create", "update"] }\n'
    await team.policy("gated", broad_rule + team.build_rule("ssh/config/ca"))
    pending = await team.defer("alice", "update", "ssh/issuers/import", key_type="ed25519", generate_signing_key=True)
    await team.approve(pending)
    if change == "none":
        assert (await team.unwrap(pending))["data"]["public_key"]
    elif change == "deny":
        await team.policy("gated", broad_rule + 'path "ssh/config/ca" { capabilities = ["deny"] }')
        with pytest.raises(PermissionDenied):
            await team.unwrap(pending)
    else:
        await team.policy("gated", broad_rule + team.build_rule("ssh/config/ca", approvals=3))
        with pytest.raises(BadRequest, match="the required approvals have changed"):
            await team.unwrap(pending)


async def test_precondition_is_checked_when_the_approved_request_runs(team):
    path = "auth/token/roles/web"
    await team.root(path)
    await team.policy("gated", team.build_rule(path))
    headers = {"If-Match": (await team.send("root", "read", path)).headers["ETag"]}
    first, second = [
        await team.defer("alice", "update", path, headers=headers, path_suffix=name) for name in ("one", "two")
    ]
    for pending in (first, second):
        await team.approve(pending)
    await team.unwrap(first)
    with pytest.raises(PreconditionFailed):
        await team.unwrap(second)
    assert (await team.send("root", "read", path)).data["path_suffix"] == "one"
