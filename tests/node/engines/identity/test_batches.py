"""Changes of many memberships take several transactions, and never grant access in between."""

import pytest
from support.costs.tenant import Administrator
from support.harness.node import running_node
from support.samples.crowds import create_ids, fill_scim_users

from strongroom_node.engines.identity import entity, group, merge
from strongroom_node.engines.identity.scim import groups as scim_groups
from strongroom_node.engines.identity.scim.clients import release_resources
from strongroom_node.identity import groups
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(entity, "_MEMBERSHIP_BATCH_SIZE", 2)
    monkeypatch.setattr(group, "_MEMBERSHIP_BATCH_SIZE", 2)
    monkeypatch.setattr(group, "_PARTIAL_BATCH_SIZE", 2)
    monkeypatch.setattr(group, "_REMOVAL_BATCH_SIZE", 2)
    async with running_node() as node:
        yield node


def observe_commits(monkeypatch, observe):
    """Return a list of what `observe` returns after each commit, which is the state that a failover would leave."""
    states = []
    commit = Transaction.commit

    async def commit_and_observe(tx):
        result = await commit(tx)
        states.append(observe())
        return result

    monkeypatch.setattr(Transaction, "commit", commit_and_observe)
    return states


async def test_entity_whose_deletion_is_interrupted_is_disabled_and_can_be_deleted_again(node):
    identity = node.core.components.identity
    [entity_id] = await create_ids(node, "identity/entity", 1)
    group_ids = await create_ids(node, "identity/group", 5, {"member_entity_ids": [entity_id]})
    with identity.view.transaction() as tx:
        assert entity._remove_excess_memberships(tx, [identity.get_entity(entity_id)])
    await tx.commit()
    assert not identity.is_active(entity_id)
    await node.request("delete", f"identity/entity/id/{entity_id}")
    assert identity.get_entity(entity_id) is None
    assert not any(groups.list_members(identity.view, each) for each in group_ids)


async def test_member_groups_are_replaced_and_unlinked_in_batches(node):
    ids = sorted(await create_ids(node, "identity/group", 8))
    for children in (ids[:5], ids[3:]):
        await node.request("update", "identity/group/name/g", member_group_ids=children)
        await node.expect_error("update", "identity/group/name/g", member_group_ids=[*ids, "unknown"])
        assert (await node.request("read", "identity/group/name/g")).data["member_group_ids"] == children
    await node.request("delete", "identity/group/name/g")
    assert groups.list_ancestors(node.core.components.identity.view, ids) == []


async def test_ancestor_that_is_reached_on_several_paths_counts_once_toward_the_limit(node, monkeypatch):
    children = await create_ids(node, "identity/group", 1)
    parents = await create_ids(node, "identity/group", 2, {"member_group_ids": children})
    await node.request("update", "identity/group", member_group_ids=parents)
    monkeypatch.setattr(groups, "GROUPS_MAX", 4)
    await node.request("update", "identity/group", member_group_ids=children)
    assert "limit of 4" in str(await node.expect_error("update", "identity/group", member_group_ids=children))


@pytest.mark.parametrize("field", ["member_entity_ids", "member_group_ids"])
async def test_departing_members_never_get_the_new_policies_nor_joining_ones_the_old(node, monkeypatch, field):
    identity = node.core.components.identity
    ids = entity_ids = await create_ids(node, "identity/entity", 10)
    if field == "member_group_ids":
        ids = [(await create_ids(node, "identity/group", 1, {"member_entity_ids": [each]}))[0] for each in entity_ids]
    await node.request("update", "identity/group/name/g", policies=["old"], **{field: ids[:5]})
    states = observe_commits(monkeypatch, lambda: [identity.get_policies(each) for each in entity_ids])
    await node.request("update", "identity/group/name/g", policies=["new"], **{field: ids[5:]})
    assert [state for state in states if ("new",) in state[:5] or ("old",) in state[5:]] == []
    assert states[-1] == [()] * 5 + [("new",)] * 5


async def test_invalid_update_of_a_large_group_removes_no_member(node):
    ids = sorted(await create_ids(node, "identity/entity", 5))
    [group_id] = await create_ids(node, "identity/group", 1, {"member_entity_ids": ids})
    await node.request("update", "identity/group/name/taken")
    for fields in (
        {"name": "taken"},
        {"type": "external"},
        {"member_entity_ids": ["unknown"]},
        {"member_group_ids": ["unknown"]},
        {"member_group_ids": [group_id]},
    ):
        body = {"policies": ["new"], "member_entity_ids": [], **fields}
        await node.expect_error("update", f"identity/group/id/{group_id}", **body)
        assert groups.list_members(node.core.components.identity.view, group_id) == ids, fields


@pytest.mark.parametrize("is_root_namespace", [True, False])
async def test_merge_moves_memberships_and_limits_them_only_for_a_tenant(node, monkeypatch, is_root_namespace):
    admin = await Administrator(node).set_up(is_root_namespace=is_root_namespace)
    identity = admin.components.identity
    target, source = await create_ids(admin, "identity/entity", 2)
    group_ids = await create_ids(admin, "identity/group", 1, {"member_entity_ids": [source], "policies": ["moved"]})
    group_ids += await create_ids(admin, "identity/group", 1, {"member_entity_ids": [source, target]})
    monkeypatch.setattr(merge, "TENANT_RECORDS_MAX", 2)
    if not is_root_namespace:
        with pytest.raises(BadRequest, match="at most 2 entities and group memberships"):
            await admin.request("update", "identity/entity/merge", to_entity_id=target, from_entity_ids=[source])
        monkeypatch.setattr(merge, "TENANT_RECORDS_MAX", 3)
    assert identity.get_policies(target) == ()
    await admin.request("update", "identity/entity/merge", to_entity_id=target, from_entity_ids=[source])
    assert identity.get_policies(target) == ("moved",)
    assert groups.list_direct_groups(identity.view, source) == []
    for group_id in group_ids:
        assert groups.list_members(identity.view, group_id) == [target]
        assert groups.count_members(identity.view, group_id) == 1


@pytest.mark.parametrize(
    ("path", "body"), [("v2/Users/{}", {}), ("client/model", {"delete-linked-resources": True})], ids=["user", "client"]
)
async def test_scim_deactivates_a_user_and_then_removes_its_memberships_in_batches(node, monkeypatch, path, body):
    monkeypatch.setattr(scim_groups, "MEMBERSHIP_BATCH_SIZE", 2)
    admin = await Administrator(node).set_up()
    identity = admin.components.identity
    await fill_scim_users(admin, 1)
    user_id = identity.get_entity_by_name("u0").id
    document = {"schemas": ["urn:ietf:params:scim:schemas:core:2.0:Group"], "members": [{"value": user_id}]}
    for name in "abcd":
        await admin.send("update", "identity/scim/v2/Groups", {**document, "displayName": name})
    states = observe_commits(monkeypatch, lambda: (len(identity.list_groups(user_id)), identity.is_active(user_id)))
    await admin.send("delete", "identity/scim/" + path.format(user_id), body)
    await release_resources(admin.components.router.find("identity/").engine, "model")
    assert set(states) - {(4, True)} == {(2, False), (0, False)}
    assert identity.get_generation(user_id) == 1


def record_paths(monkeypatch, owner, *methods):
    """Return a list of the paths that are passed to these methods from now on."""
    paths = []
    for name in methods:

        def record(self, path, *arguments, original=vars(owner)[name], **options):
            paths.append(path)
            return original(self, path, *arguments, **options)

        monkeypatch.setattr(owner, name, record)
    return paths


@pytest.mark.parametrize("kind", ["entity", "group"])
async def test_rewriting_a_long_member_list_looks_up_only_the_new_members(node, monkeypatch, kind):
    ids = await create_ids(node, f"identity/{kind}", 7)
    await node.request("update", "identity/group/name/team", **{f"member_{kind}_ids": ids[:-1]})
    paths = record_paths(monkeypatch, StorageView, "get_cached", "get_modify_index")
    await node.request("update", "identity/group/name/team", **{f"member_{kind}_ids": ids[1:]})
    assert [each for each in ids[1:] if any(each in path for path in paths)] == ids[-1:]


async def test_group_limit_is_exact_without_listing_the_groups_at_each_addition(node, monkeypatch):
    monkeypatch.setattr(groups, "GROUPS_MAX", 4)
    [entity_id] = await create_ids(node, "identity/entity", 1)
    paths = record_paths(monkeypatch, Transaction, "list_page")
    group_ids = await create_ids(node, "identity/group", 2, {"member_entity_ids": [entity_id]})
    assert not any(entity_id in path for path in paths)
    group_ids += await create_ids(node, "identity/group", 1)
    with node.core.components.identity.view.transaction() as tx:
        groups.add_member(tx, group_ids[2], entity_id)  # as a login or an older node does
        for _ in range(3):  # a SCIM client may repeat an addition
            groups.change_members(tx, group_ids[0], [(entity_id, True)])
    await tx.commit()
    await node.request("update", "identity/group", member_entity_ids=[entity_id])
    assert "limit of 4" in str(await node.expect_error("update", "identity/group", member_entity_ids=[entity_id]))
