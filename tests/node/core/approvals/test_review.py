"""What requesters and approvers see of a pending request, and what they may do with it."""

import base64

import msgspec
import pytest

from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system import control_groups

DENY = "sys/control-group/deny"


@pytest.mark.guarantee(label="G51")
async def test_approvals_by_the_requester_by_non_members_and_duplicates_do_not_count(team):
    await team.set_members("alice", "bob", "carol")
    pending = await team.defer()
    assert not await team.approve(pending, "eve", "root", "bob")
    await team.add_person("bob", "approver")
    for name, message in (("alice", "cannot be approver"), ("bob", "already authorized")):
        with pytest.raises(BadRequest, match=message):
            await team.approve(pending, name)
    await team.set_members("alice", "bob", "eve")
    assert [approver["entity_name"] for approver in (await team.show(pending))["authorizations"]] == ["bob"]


async def test_self_authorization_lets_the_requester_approve(team):
    await team.policy("gated", team.build_rule(approvals=1, extra="self_auth_allowed = true"))
    await team.set_members("alice")
    assert await team.approve(await team.defer(), "alice")


async def test_control_group_factors_of_all_policies_are_required_and_subgroup_members_can_approve(team):
    await team.policy("legal", team.build_rule("kv/*", approvals=1, group="legal", extra='ttl = "5m"'))
    await team.set_members("eve", group="counsel")
    counsel = (await team.send("root", "read", "identity/group/name/counsel")).data["id"]
    await team.root("identity/group/name/legal", member_group_ids=[counsel])
    await team.add_person("alice", "gated", "legal")
    pending = await team.defer()
    assert (pending.ttl, await team.approve(pending), await team.approve(pending, "eve")) == (300, False, True)


async def test_pending_list_has_the_requests_that_the_caller_sent_or_may_approve(team):
    entityless = await team.node.token("gated")
    own, other = await team.defer(), await team.defer(entityless)
    await team.add_person("carol", "default")  # a member without the capability
    lists = {name: set(await team.list_pending(name)) for name in ("alice", "bob", "carol", "eve", "root", entityless)}
    assert {name: accessors for name, accessors in lists.items() if accessors} == {
        "alice": {own.accessor},
        "bob": {own.accessor, other.accessor},
        entityless: {other.accessor},
    }


async def test_values_are_shown_only_to_a_caller_who_could_read_them(team):
    headers = {"X-Strongroom-Reason": "rotate%20f%C3%BCr INC-7"}
    pending = await team.defer("alice", "update", "kv/data/prod/db", data={"password": "new"}, headers=headers)
    await team.policy("reader", 'path "kv/data/prod/db" { capabilities = ["read"] }')
    await team.add_person("carol", "approver", "reader")
    views = {name: await team.show(pending, name) for name in ("alice", "bob", "carol")}
    assert [view["request_data"]["data"]["password"] for view in views.values()] == ["<redacted>", "<redacted>", "new"]
    assert [view["can_authorize"] for view in views.values()] == [False, True, True]
    assert (views["bob"]["reason"], views["bob"]["request_entity"]["name"]) == ("rotate für INC-7", "alice")


async def test_write_only_value_is_always_redacted(team):
    await team.root("sys/auth/userpass", type="userpass")
    await team.policy("gated", team.build_rule("auth/userpass/*"))
    pending = await team.defer("alice", "update", "auth/userpass/users/x", password="p", token_ttl="1h", unknown="p")
    expected = {"password": "<redacted>", "token_ttl": "1h", "unknown": "<redacted>"}
    assert (await team.show(pending, "root"))["request_data"] == expected


@pytest.mark.parametrize("policy", ['path "*" { capabilities = ["read", "update"] }', ""])
async def test_request_is_not_shown_to_a_caller_who_is_neither_its_requester_nor_a_possible_approver(team, policy):
    pending = await team.defer("alice", "update", "kv/data/prod/db", data={"password": "new"})
    await team.policy("other", policy or 'path "kv/*" { capabilities = ["read"] }')
    # Eve may have the capability but is no member, and Carol is a member without the capability.
    stranger = await team.add_person("eve" if policy else "carol", "other")
    with pytest.raises(PermissionDenied):
        await team.show(pending, stranger)
    assert (await team.show(pending, await team.add_person("alice", "default")))["is_requester"]


@pytest.mark.parametrize("namespace", ["root", "tenant"])
@pytest.mark.parametrize(
    ("path", "shown", "hidden"),
    [
        ("auth/token/create", {"policies": ["everything"], "ttl": "8760h"}, {"id": "s3cret", "meta": {"k": "v"}}),
        ("pki/issue/web", {"common_name": "bank.example.com", "alt_names": "a.example.com"}, {"unknown": {"k": "v"}}),
        ("sys/remount", {"from": "kv", "to": "open"}, {}),
        ("sys/policies/acl/x", {"policy": 'path "*" { capabilities = ["sudo"] }'}, {"name": "harmless"}),
        ("database/config/x", {"allowed_roles": "*"}, {"connection_url": "host=db password=s3cret"}),
    ],
)
async def test_approver_sees_the_safe_fields_and_nobody_sees_the_others(team, tenant, namespace, path, shown, hidden):
    team = tenant if namespace == "tenant" else team
    if (mount := path.split("/")[0]) in {"pki", "database"}:
        await team.root(f"sys/mounts/{mount}", type=mount)
    await team.policy("gated", team.build_rule(path).replace("list", "sudo"))
    pending = await team.defer("alice", "update", path, **shown, **hidden)
    for name in ("bob", "root"):
        assert (await team.show(pending, name))["request_data"] == shown | dict.fromkeys(hidden, "<redacted>")


async def test_only_the_safe_keys_of_a_map_are_shown(team):
    await team.policy("gated", team.build_rule("sys/mounts/*"))
    config = {"max_lease_ttl": "1h", "plugin_name": "https://u:s3cret@host"}
    pending = await team.defer("alice", "update", "sys/mounts/x", options={"version": "2", "k": "v"}, config=config)
    assert (await team.show(pending, "bob"))["request_data"] == {
        "options": {"version": "2", "k": "<redacted>"},
        "config": {"max_lease_ttl": "1h", "plugin_name": "https://u:<redacted>@host"},
    }


@pytest.mark.guarantee(label="G52")
@pytest.mark.parametrize(
    "options",
    [
        '{"log_raw": "true", "k": "v"}',
        base64.b64encode(b'{"log_raw": "true", "k": "v"}').decode(),
        [{"log_raw": "true", "k": "v"}],
    ],
)
async def test_requester_cannot_hide_a_map_in_another_encoding(team, options):
    await team.policy("gated", team.build_rule("sys/mounts/*"))
    pending = await team.defer("alice", "update", "sys/mounts/x", options=options)
    shown = (await team.show(pending, "bob"))["request_data"]
    assert shown == {"options": {"log_raw": "true", "k": "<redacted>"}}


async def test_requester_cannot_hide_a_policy_behind_a_credential_in_a_comment(team):
    await team.policy("gated", team.build_rule("sys/policies/acl/*"))
    policy = 'path "*" { capabilities = ["sudo"] } # ://:@'
    pending = await team.defer("alice", "update", "sys/policies/acl/x", policy=policy)
    assert (await team.show(pending, "bob"))["request_data"] == {"policy": policy}


async def test_unsafe_value_is_not_stored_for_approvers_and_is_redacted_if_an_older_node_stored_it(team):
    await team.root("sys/mounts/database", type="database")
    await team.policy("gated", team.build_rule("database/*"))
    pending = await team.defer("alice", "update", "database/config/x", connection_url="password=s3cret")
    components = team.node.core.components
    record = components.approvals.store.find_by_accessor(pending.accessor)
    assert components.approvals.store.read_data(record) == {"connection_url": "<redacted>"}
    with components.scope.view("cubbyhole/").transaction() as tx:
        tx.put(f"{record.key}/approval-data", b'{"connection_url": "password=s3cret"}')
    await tx.commit()
    assert (await team.show(pending, "root"))["request_data"] == {"connection_url": "<redacted>"}


@pytest.mark.parametrize(
    ("path", "field", "readable", "is_shown"),
    [
        ("kv/data/prod/db", "data", "kv/data/prod/db", True),
        ("kv/data/prod/db", "data", "kv/metadata/prod/db", False),
        ("kv/data/prod/db", "data", "kv/data/prod/db2", False),
        ("kv/data/prod/db", "undeclared", "kv/*", False),
        ("kv/metadata/prod/db", "custom_metadata", "kv/metadata/prod/db", True),
        ("kv/metadata/prod/db", "data", "kv/metadata/prod/db", False),
        ("kv/delete/prod/db", "data", "kv/*", False),
        ("v1/db", "any", "v1/db", True),
        ("v1/db", "any", "v1/other", False),
    ],
)
async def test_kv_value_is_shown_only_if_the_approver_could_read_it_afterwards(team, path, field, readable, is_shown):
    await team.root("sys/mounts/v1", type="kv")
    await team.policy("gated", team.build_rule(path))
    await team.policy("reader", f'path "{readable}" {{ capabilities = ["read"] }}')
    pending = await team.defer("alice", "update", path, **{field: {"k": "v"}})
    view = await team.show(pending, await team.add_person("bob", "approver", "reader"))
    assert view["request_data"] == {field: {"k": "v" if is_shown else "<redacted>"}}
    assert view["request_secret_fields"] == [field] * is_shown


async def test_request_accepts_a_limited_number_of_authorizations(team, monkeypatch):
    monkeypatch.setattr(control_groups, "AUTHORIZATIONS_MAX", 1)
    pending = await team.defer()
    await team.approve(pending, "bob")
    with pytest.raises(BadRequest, match="at most 1 authorizations"):
        await team.approve(pending, "carol")


async def test_denial_with_control_characters_in_its_reason_is_rejected(team):
    pending = await team.defer()
    with pytest.raises(BadRequest, match="the reason must be a single line"):
        await team.send("bob", "update", DENY, accessor=pending.accessor, reason="a\x1b[2Jb")
    assert (await team.show(pending))["status"] == "pending"


async def test_transaction_does_not_see_a_request_whose_wrapping_token_has_expired(team):
    store = team.node.core.components.approvals.store
    pending = store.find_by_accessor((await team.defer()).accessor)
    with store.view.transaction() as tx:
        assert store.get_in_transaction(tx, pending.key) == pending
        team.node.time += 3601
        assert store.get_in_transaction(tx, pending.key) is None


async def test_denial_is_final_and_returns_its_reason_to_the_requester(team):
    pending = await team.defer()
    await team.approve(pending)
    with pytest.raises(PermissionDenied):
        await team.send("eve", "update", DENY, accessor=pending.accessor)
    await team.send("bob", "update", DENY, accessor=pending.accessor, reason="not today")
    await team.send("carol", "update", DENY, accessor=pending.accessor, reason="too late")
    with pytest.raises(PermissionDenied, match="request was denied by bob: not today"):
        await team.unwrap(pending)
    with pytest.raises(BadRequest, match="was denied"):
        await team.approve(pending, "carol")
    state = await team.show(pending)
    assert (state["status"], state["approved"], state["denial"]["reason"]) == ("denied", False, "not today")


async def test_requester_withdraws_a_request(team):
    pending = await team.defer()
    await team.approve(pending)
    await team.send("alice", "update", DENY, accessor=pending.accessor)
    with pytest.raises(BadRequest, match="not valid"):
        await team.unwrap(pending)


async def test_listing_denying_and_withdrawing_requests_need_no_approval_or_mfa(team):
    await team.policy("gated", team.build_rule("*"))
    await team.policy("approver", 'path "sys/control-group/*" { capabilities = ["update"]\n mfa_methods = ["phone"] }')
    pending = await team.defer()
    for name in ("bob", "alice"):
        assert await team.list_pending(name) == [pending.accessor]
        await team.send(name, "update", DENY, accessor=pending.accessor)
    assert await team.list_pending("alice") == []
    await team.policy("gated", 'path "sys/control-group/pending" { capabilities = ["deny"] }')
    with pytest.raises(PermissionDenied):
        await team.list_pending("alice")


@pytest.mark.parametrize("path", ["request", "authorize", "deny"])
async def test_accessor_of_another_kind_of_token_is_invalid(team, path):
    wrapped = (await team.send("root", wrap=60.0)).wrap_info
    for accessor in (wrapped.accessor, "unknown", ""):
        with pytest.raises(BadRequest, match="accessor"):
            await team.send("bob", "update", f"sys/control-group/{path}", accessor=accessor)


async def test_every_control_group_step_emits_an_event_without_secret_values(team):
    log = team.node.core.components.node.event_log
    await log.start_recording()
    position = log.get_position()
    headers = {"X-Strongroom-Reason": "%F0%9F%94%91" * 1024}
    write = await team.defer("alice", "update", "kv/data/prod/db", data={"password": "s3cret"}, headers=headers)
    await team.approve(write)
    await team.unwrap(write)
    read = await team.defer()
    for name in ("bob", "alice"):
        await team.send(name, "update", DENY, accessor=read.accessor)
    events = [entry.event for entry in log.read_after(position, 100)]
    steps = [
        (event.metadata["operation"], event.metadata["entity_name"], event.metadata["approved"])
        for event in events
        if event.metadata["path"] == "sys/control-group/request"
    ]
    assert steps == [
        ("request", "alice", "false"),
        ("authorize", "bob", "false"),
        ("authorize", "carol", "true"),
        ("execute", "alice", "true"),
        ("request", "alice", "false"),
        ("deny", "bob", "false"),
        ("withdraw", "alice", "false"),
    ]
    assert "s3cret" not in repr([event.metadata for event in events])


async def test_record_that_a_caller_writes_to_its_own_cubbyhole_is_not_a_request(team):
    store = team.node.core.components.approvals.store
    forged = msgspec.to_builtins(store.find_by_accessor((await team.defer()).accessor))
    await team.node.request("update", "cubbyhole/approval", team.tokens["eve"], forged)
    assert store.find_by_token(team.tokens["eve"]) is None


async def test_only_approval_of_a_request_stops_counting_when_its_approver_is_disabled(team):
    await team.policy("gated", team.build_rule(approvals=1))
    pending = await team.defer()
    assert await team.approve(pending, "bob")
    await team.root("identity/entity/name/bob", disabled=True)
    with pytest.raises(BadRequest, match="needs further approval"):
        await team.unwrap(pending)


async def test_member_of_a_tenants_group_with_the_id_of_an_ancestors_approver_group_is_no_approver(team, tenant):
    await team.policy("gated", team.build_rule("a/kv/data/prod/*", approvals=1, group="owners"))
    group_id = (await tenant.send("root", "read", "identity/group/name/security")).data["id"]
    await team.root(f"sys/import/group/{group_id}", name="owners")
    pending = await tenant.defer(team.tokens["alice"])
    assert (await tenant.approve(pending, "bob"), await tenant.list_pending("bob")) == (False, [])


async def test_request_that_was_denied_or_withdrawn_after_its_lookup_cannot_be_read_or_run(team):
    approvals, wrap_info = team.node.core.components.approvals, await team.defer()
    pending = approvals.store.find_by_token(wrap_info.token)
    await team.send("bob", "update", DENY, accessor=wrap_info.accessor)
    with pytest.raises(BadRequest, match="not valid"):
        approvals.store.read_request(pending, wrap_info.token)
    await team.send("alice", "update", DENY, accessor=wrap_info.accessor)
    with pytest.raises(BadRequest, match="not valid"):
        await approvals.execute(Request(Operation.UPDATE, "sys/wrapping/unwrap"), wrap_info.token)
