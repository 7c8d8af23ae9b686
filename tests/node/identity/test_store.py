"""The identity store: entities of logins, cached policies and group membership."""

import asyncio
import dataclasses

import msgspec
import pytest
from support.harness.mounted import build_mount
from support.harness.node import running_node

from strongroom_node.identity import entities, groups, memberships
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.errors import BadRequest, PermissionDenied

USERPASS = build_mount("userpass", is_auth=True)
LDAP = build_mount("ldap", is_auth=True)


async def run_in_transaction(identity, work):
    with identity.view.transaction() as tx:
        result = work(tx)
    await tx.commit()
    return result


def set_members(tx, group_id, members):
    groups.change_members(tx, group_id, groups.compute_member_changes(tx, group_id, members))


async def create_group(identity, name, *policies, members=(), children=(), kind="internal"):
    def work(tx):
        group = groups.build_group(tx, identity.now(), name, kind)
        groups.put(tx, None, msgspec.structs.replace(group, policies=policies))
        set_members(tx, group.id, members)
        groups.set_children(tx, group.id, children)
        return group.id

    return await run_in_transaction(identity, work)


async def set_entity(identity, entity_id, **changes):
    def work(tx):
        before = entities.get(tx, entity_id)
        entities.put(tx, before, msgspec.structs.replace(before, **changes))

    await run_in_transaction(identity, work)


async def test_first_login_creates_one_entity(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann", {})
    assert await identity.ensure_entity(USERPASS, "ann", {}) == entity_id
    assert await identity.ensure_entity(USERPASS, "bob", {}) != entity_id
    assert await identity.ensure_entity(LDAP, "ann", {}) != entity_id
    entity = identity.get_entity(entity_id)
    assert entity.name.startswith("entity_")
    assert len(entity.name) == len("entity_") + 8
    alias = entity.aliases[0]
    assert (alias.name, alias.mount_accessor, alias.mount_type) == ("ann", USERPASS.accessor, "userpass")
    assert alias.metadata is None
    assert identity.count_entities() == 3


async def test_concurrent_logins_create_one_entity(identity):
    entity_ids = await asyncio.gather(*(identity.ensure_entity(USERPASS, "ann", {"n": str(n)}) for n in range(10)))
    assert len(set(entity_ids)) == 1
    assert identity.count_entities() == 1


async def test_repeated_login_with_unchanged_metadata_causes_no_write(identity, store):
    await identity.ensure_entity(USERPASS, "ann", {"team": "red"})
    index = store.applied_index
    await identity.ensure_entity(USERPASS, "ann", {"team": "red"})
    assert store.applied_index == index
    await identity.ensure_entity(USERPASS, "ann", {"team": "blue"})
    assert store.applied_index > index
    assert identity.get_entity_by_alias(USERPASS.accessor, "ann").aliases[0].metadata == {"team": "blue"}


async def test_policy_changes_apply_immediately(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann")
    assert identity.get_policies(entity_id) == ()
    await set_entity(identity, entity_id, policies=("b", "a"))
    assert identity.get_policies(entity_id) == ("a", "b")
    group_id = await create_group(identity, "g", "c", members=[entity_id])
    assert identity.get_policies(entity_id) == ("a", "b", "c")
    await run_in_transaction(identity, lambda tx: set_members(tx, group_id, []))
    assert identity.get_policies(entity_id) == ("a", "b")


async def test_entity_inherits_policies_from_parent_groups_but_not_from_subgroups(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann")
    other_id = await identity.ensure_entity(USERPASS, "bob")
    child = await create_group(identity, "child", "c", members=[entity_id])
    parent = await create_group(identity, "parent", "p", members=[other_id], children=[child])
    top = await create_group(identity, "top", "t", children=[parent])
    assert identity.get_policies(entity_id) == ("c", "p", "t")
    assert identity.get_policies(other_id) == ("p", "t")
    assert identity.list_group_ids(entity_id) == ([child], sorted([parent, top]))
    assert {group.name for group in identity.get_template_context(entity_id).groups} == {"child", "parent", "top"}
    await run_in_transaction(identity, lambda tx: groups.delete(tx, groups.get(tx, parent)))
    assert identity.get_policies(entity_id) == ("c",)


async def test_cyclic_group_membership_is_rejected(identity):
    a = await create_group(identity, "a")
    b = await create_group(identity, "b", children=[a])
    c = await create_group(identity, "c", children=[b])
    for parent, child in ((a, a), (a, b), (a, c), (b, c)):
        with pytest.raises(BadRequest, match="cyclic relationship"):
            await run_in_transaction(identity, lambda tx, p=parent, ch=child: groups.set_children(tx, p, [ch]))
    assert groups.list_parents(identity.view, c) == []


async def test_disabled_or_deleted_entity_is_inactive(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann")
    assert identity.is_active(entity_id)
    await set_entity(identity, entity_id, disabled=True)
    assert not identity.is_active(entity_id)
    await set_entity(identity, entity_id, disabled=False)
    assert identity.is_active(entity_id)
    await create_group(identity, "g", "c", members=[entity_id])
    await run_in_transaction(identity, lambda tx: entities.delete(tx, entities.get(tx, entity_id)))
    assert not identity.is_active(entity_id)
    assert identity.get_policies(entity_id) == ()
    assert identity.get_template_context(entity_id) is None
    assert identity.get_entity_by_alias(USERPASS.accessor, "ann") is None
    assert [key for key in identity.view.walk() if entity_id in key] == []
    assert await identity.ensure_entity(USERPASS, "ann") != entity_id


@pytest.mark.parametrize("entity_id", ["", "x", "../../core/keyring", "11111111-2222-3333-4444-555555555555"])
def test_lookup_by_an_invalid_id_returns_no_entity_or_group(identity, entity_id):
    assert not identity.is_active(entity_id)
    assert identity.get_entity(entity_id) is None
    assert identity.get_group(entity_id) is None
    assert identity.get_entity_by_alias_id(entity_id) is None


async def test_policy_change_through_one_store_invalidates_the_cache_of_another(identity, store, clock):
    """Cached policies must be invalidated by a change from another component or another node."""
    entity_id = await identity.ensure_entity(USERPASS, "ann")
    other = IdentityStore(store.barrier, clock)
    assert other.get_policies(entity_id) == ()
    await set_entity(identity, entity_id, policies=("a",))
    assert other.get_policies(entity_id) == ("a",)


async def test_external_group_memberships_are_updated_at_login(identity):
    group_id = await create_group(identity, "x", "p", kind="external")

    def add_alias(tx):
        group = groups.get(tx, group_id)
        alias = entities.build_alias(group_id, LDAP.accessor, "ldap", "Admins", identity.now())
        groups.put(tx, group, msgspec.structs.replace(group, alias=alias))

    await run_in_transaction(identity, add_alias)
    entity_id = await identity.ensure_entity(LDAP, "ann", group_aliases=["admins", "unknown"])
    assert identity.get_policies(entity_id) == ("p",)
    internal_group = await create_group(identity, "y", "q", members=[entity_id])
    assert await identity.ensure_entity(LDAP, "ann") == entity_id
    assert identity.get_policies(entity_id) == ("q",)
    other = await identity.ensure_entity(USERPASS, "bob", group_aliases=["admins"])
    assert identity.get_policies(other) == ()
    assert groups.list_members(identity.view, internal_group) == [entity_id]


async def test_external_group_without_an_alias_drops_members_at_their_next_login(identity):
    """Members of an external group cannot be removed manually, so they would keep its policies forever."""
    group_id = await create_group(identity, "x", "p", kind="external")
    internal_group = await create_group(identity, "y", "q")

    def add_alias(tx):
        alias = entities.build_alias(group_id, LDAP.accessor, "ldap", "admins", identity.now())
        groups.put(tx, groups.get(tx, group_id), msgspec.structs.replace(groups.get(tx, group_id), alias=alias))

    await run_in_transaction(identity, add_alias)
    entity_id = await identity.ensure_entity(LDAP, "ann", group_aliases=["admins"])
    await run_in_transaction(identity, lambda tx: set_members(tx, internal_group, [entity_id]))

    def remove_alias(tx):
        group = groups.get(tx, group_id)
        groups.put(tx, group, msgspec.structs.replace(group, alias=None))

    await run_in_transaction(identity, remove_alias)
    assert identity.get_policies(entity_id) == ("p", "q")
    assert await identity.ensure_entity(LDAP, "ann", group_aliases=["admins"]) == entity_id
    assert identity.get_policies(entity_id) == ("q",)


async def test_merge_moves_aliases_policies_and_memberships(identity):
    target = await identity.ensure_entity(USERPASS, "ann")
    source = await identity.ensure_entity(LDAP, "anna")
    await set_entity(identity, source, policies=("s",))
    group_id = await create_group(identity, "g", "p", members=[source])

    def merge(tx):
        entities.merge(tx, entities.get(tx, target), [entities.get(tx, source)], frozenset(), identity.now())

    await run_in_transaction(identity, merge)
    merged = identity.get_entity(source)
    assert merged.id == target
    assert merged.merged_ids == (source,)
    assert merged.get_alias(LDAP.accessor).merged_from == (source,)
    assert identity.get_policies(source) == ("p", "s")
    assert identity.is_active(source)
    assert groups.list_members(identity.view, group_id) == [target]
    assert await identity.ensure_entity(LDAP, "anna") == target
    await run_in_transaction(identity, lambda tx: entities.delete(tx, entities.get(tx, target)))
    assert not identity.is_active(source)


async def test_merge_with_conflicting_aliases_requires_ids_to_keep(identity):
    target = await identity.ensure_entity(USERPASS, "ann")
    source = await identity.ensure_entity(USERPASS, "anna")
    alias_id = identity.get_entity(source).aliases[0].id

    def merge(tx, *keep):
        entities.merge(tx, entities.get(tx, target), [entities.get(tx, source)], frozenset(keep), identity.now())

    with pytest.raises(BadRequest, match="conflicting_alias_ids_to_keep"):
        await run_in_transaction(identity, merge)
    await run_in_transaction(identity, lambda tx: merge(tx, alias_id))
    assert identity.get_entity_by_alias(USERPASS.accessor, "anna").id == target
    assert identity.get_entity_by_alias(USERPASS.accessor, "ann") is None


async def test_an_alias_belongs_to_one_entity(identity):
    await identity.ensure_entity(USERPASS, "ann")
    other = await identity.ensure_entity(LDAP, "bob")

    def steal(tx):
        alias = entities.build_alias(other, USERPASS.accessor, "userpass", "ANN", identity.now())
        entities.put_alias(tx, entities.get(tx, other), alias, identity.now())

    with pytest.raises(BadRequest, match="alias with combination of mount accessor and name already exists"):
        await run_in_transaction(identity, steal)


@pytest.mark.guarantee(label="G18")
async def test_name_on_another_or_a_replaced_auth_method_is_another_entity():
    entity_ids = set()
    role = {"role_id": "ann", "bind_secret_id": False, "token_bound_cidrs": "127.0.0.1/32"}
    async with running_node() as node:
        for path in ("a", "b", "a"):
            await node.request("delete", f"sys/auth/{path}")
            await node.request("update", f"sys/auth/{path}", type="approle")
            await node.request("update", f"auth/{path}/role/ann", **role)
            entity_ids.add((await node.request("update", f"auth/{path}/login", "", role_id="ann")).auth.entity_id)
    assert len(entity_ids) == 3


async def test_deleting_a_mount_deletes_its_aliases(identity):
    userpass_entity = await identity.ensure_entity(USERPASS, "ann")
    for number in range(3):
        await identity.ensure_entity(USERPASS, f"user{number}")
    ldap_entity = await identity.ensure_entity(LDAP, "ann")
    await identity.delete_mount_aliases(USERPASS)
    assert identity.get_entity_by_alias(USERPASS.accessor, "ann") is None
    assert identity.get_entity(userpass_entity).aliases == ()
    assert identity.get_entity_by_alias(LDAP.accessor, "ann").id == ldap_entity
    assert identity.view.walk(f"alias/name/{USERPASS.accessor}") == []


@pytest.mark.integration
async def test_entity_above_the_group_limit_keeps_all_policies_but_cannot_join_more_groups(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann")

    def add_to_many_groups(tx):
        created = [groups.build_group(tx, identity.now(), f"g{n}", "internal") for n in range(groups.GROUPS_MAX + 4)]
        for number, group in enumerate(created):
            groups.put(tx, None, msgspec.structs.replace(group, policies=(f"p{number}",)))
            groups.add_member(tx, group.id, entity_id)  # as an earlier release or an external group could
        return created

    created = await run_in_transaction(identity, add_to_many_groups)
    assert len(identity.get_policies(entity_id)) == len(created)
    with pytest.raises(BadRequest, match="has reached the limit of 4096 group memberships"):
        await create_group(identity, "more", members=[entity_id])
    await run_in_transaction(identity, lambda tx: set_members(tx, created[0].id, [entity_id]))
    await run_in_transaction(identity, lambda tx: set_members(tx, created[0].id, []))
    assert "p0" not in identity.get_policies(entity_id)


async def test_number_of_ancestor_groups_is_limited(identity, monkeypatch):
    monkeypatch.setattr(groups, "GROUPS_MAX", 3)
    lowest = await create_group(identity, "g0")
    below = lowest
    for number in range(1, 4):
        below = await create_group(identity, f"g{number}", children=[below])
    with pytest.raises(BadRequest, match="limit of 3 ancestor groups"):
        await create_group(identity, "g4", children=[lowest])


async def test_template_context_and_entity_info_describe_the_entity(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann", {"team": "red"})
    await set_entity(identity, entity_id, name="Ann", metadata={"unit": "x"})
    context = identity.get_template_context(entity_id)
    assert (context.id, context.name, dict(context.metadata)) == (entity_id, "Ann", {"unit": "x"})
    assert (context.aliases[0].name, dict(context.aliases[0].metadata)) == ("ann", {"team": "red"})
    info = identity.get_entity_info(entity_id)
    assert info["name"] == "Ann"
    assert info["aliases"][0]["mount_accessor"] == USERPASS.accessor
    assert identity.get_entity_info("nobody") is None


@pytest.mark.guarantee(label="G40")
async def test_login_that_differs_from_an_alias_only_in_case_is_denied(identity):
    """If an identity provider distinguishes `Ann` from `ann`, neither may get the other's access."""
    ann = await identity.ensure_entity(LDAP, "ann")
    for other in ("Ann", "ANN"):
        with pytest.raises(PermissionDenied, match="differs only in case"):
            await identity.ensure_entity(LDAP, other)
    assert await identity.ensure_entity(LDAP, "ann") == ann
    assert await identity.ensure_entity(USERPASS, "Ann") != ann
    assert await identity.ensure_entity(LDAP, "fran\u212a") != await identity.ensure_entity(LDAP, "frank")


async def test_user_entered_name_matches_its_alias_case_insensitively(identity, store):
    ann = await identity.ensure_entity(LDAP, "Ann", is_user_input=True)
    index = store.applied_index
    assert await identity.ensure_entity(LDAP, "ANN", is_user_input=True) == ann
    assert store.applied_index == index


async def test_alias_renamed_by_an_operator_is_case_sensitive_unless_the_user_typed_the_login_name(identity):
    entity_id = await identity.ensure_entity(LDAP, "ann")

    def rename(tx):
        entity = entities.get(tx, entity_id)
        alias = msgspec.structs.replace(entity.aliases[0], name="chief", exact_case_name="")
        entities.put_alias(tx, entity, alias, identity.now())

    await run_in_transaction(identity, rename)
    with pytest.raises(PermissionDenied):
        await identity.ensure_entity(LDAP, "Chief")
    assert await identity.ensure_entity(LDAP, "chief") == entity_id
    with pytest.raises(PermissionDenied):
        await identity.ensure_entity(LDAP, "Chief")
    assert await identity.ensure_entity(LDAP, "CHIEF", is_user_input=True) == entity_id


async def test_creating_an_entity_does_not_invalidate_other_cached_entities(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann")
    group_id = await create_group(identity, "g", "p", members=[entity_id])
    context = identity.get_template_context(entity_id)
    await identity.ensure_entity(USERPASS, "bob")
    await create_group(identity, "h", "q")
    assert identity.get_template_context(entity_id) == context
    await identity.ensure_entity(USERPASS, "eve")
    cached = identity.get_template_context(entity_id)
    await identity.ensure_entity(USERPASS, "kim")
    assert identity.get_template_context(entity_id) is cached
    await run_in_transaction(identity, lambda tx: groups.remove_member(tx, group_id, entity_id))
    assert identity.get_policies(entity_id) == ()


async def test_renamed_alias_is_matched_by_its_former_name_and_keeps_its_entity(identity):
    """Two users shared the name Operator. The entity belongs to the one who logged in last."""
    shared = await identity.ensure_entity(LDAP, "Operator", {"name": "op1"}, is_user_input=True)
    other = await identity.ensure_entity(LDAP, "op2@a", {"name": "op2"}, is_user_input=True, former_names=["Operator"])
    assert other != shared
    assert (
        await identity.ensure_entity(LDAP, "op1@a", {"name": "Op1"}, is_user_input=True, former_names=["Operator"])
        == shared
    )
    assert [alias.name for alias in identity.get_entity(shared).aliases] == ["op1@a"]
    assert identity.get_entity_by_alias(LDAP.accessor, "Operator") is None
    assert await identity.ensure_entity(LDAP, "op1@a", {"name": "op1"}, is_user_input=True) == shared
    assert identity.count_entities() == 2


async def test_login_through_another_mount_keeps_external_group_memberships(identity):
    group_id = await create_group(identity, "x", "p", kind="external")
    entity_id = await identity.ensure_entity(USERPASS, "ann")

    def join_through_ldap(tx):
        group = groups.get(tx, group_id)
        alias = entities.build_alias(group_id, LDAP.accessor, "ldap", "admins", identity.now())
        groups.put(tx, group, msgspec.structs.replace(group, alias=alias))
        memberships.set_external_groups(tx, LDAP.accessor, entity_id, ["admins"])

    await run_in_transaction(identity, join_through_ldap)
    await identity.ensure_entity(USERPASS, "ann", {"changed": "yes"})
    assert identity.get_policies(entity_id) == ("p",)


async def test_renamed_group_alias_no_longer_matches_its_old_name(identity):
    group_id = await create_group(identity, "x", "p", kind="external")
    alias = entities.build_alias(group_id, LDAP.accessor, "ldap", "old", identity.now())
    for name in ("old", "new"):
        with identity.view.transaction() as tx:
            group = groups.get(tx, group_id)
            groups.put(tx, group, msgspec.structs.replace(group, alias=msgspec.structs.replace(alias, name=name)))
        await tx.commit()
    assert identity.get_policies(await identity.ensure_entity(LDAP, "ann", group_aliases=["old"])) == ()
    assert identity.get_policies(await identity.ensure_entity(LDAP, "bob", group_aliases=["new"])) == ("p",)


async def test_group_that_is_removed_from_its_parent_loses_the_parent_policies(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann")
    child = await create_group(identity, "child", "c", members=[entity_id])
    parent = await create_group(identity, "parent", "p", children=[child])
    assert identity.get_policies(entity_id) == ("c", "p")
    await run_in_transaction(identity, lambda tx: groups.set_children(tx, parent, []))
    assert identity.get_policies(entity_id) == ("c",)


async def test_merge_that_keeps_both_conflicting_aliases_is_rejected(identity):
    target = identity.get_entity(await identity.ensure_entity(USERPASS, "ann"))
    source = identity.get_entity(await identity.ensure_entity(USERPASS, "anna"))
    keep = frozenset({target.aliases[0].id, source.aliases[0].id})
    with pytest.raises(BadRequest, match="exactly one alias ID"):
        await run_in_transaction(identity, lambda tx: entities.merge(tx, target, [source], keep, identity.now()))


async def test_alias_dropped_in_a_merge_conflict_no_longer_resolves_to_the_entity(identity):
    target = identity.get_entity(await identity.ensure_entity(USERPASS, "ann"))
    source = identity.get_entity(await identity.ensure_entity(USERPASS, "anna"))
    keep = frozenset({target.aliases[0].id})
    await run_in_transaction(identity, lambda tx: entities.merge(tx, target, [source], keep, identity.now()))
    assert await identity.ensure_entity(USERPASS, "ann") == target.id
    assert await identity.ensure_entity(USERPASS, "anna") not in {target.id, source.id}


async def test_changed_group_policies_apply_to_a_cached_member_immediately(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann")
    group_id = await create_group(identity, "g", "old", members=[entity_id])
    assert identity.get_policies(entity_id) == ("old",)
    group = identity.get_group(group_id)
    changed = msgspec.structs.replace(group, policies=("new",))
    await run_in_transaction(identity, lambda tx: groups.put(tx, group, changed))
    assert identity.get_policies(entity_id) == ("new",)


async def test_cached_entity_from_an_ancestor_namespace_loses_policies_when_removed_from_a_group_or_disabled(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann")
    group_id = await create_group(identity, "g", "p", members=[entity_id])
    guest = identity.resolve(entity_id)
    assert identity.resolve_guest(guest).policies == ("p",)
    await run_in_transaction(identity, lambda tx: set_members(tx, group_id, []))
    assert identity.resolve_guest(guest).policies == ()
    assert not identity.resolve_guest(dataclasses.replace(guest, is_active=False)).is_active


async def test_entity_from_an_ancestor_namespace_has_none_of_its_policies_in_a_descendant(identity):
    entity_id = await identity.ensure_entity(USERPASS, "ann")
    await set_entity(identity, entity_id, policies=("admin",))
    assert identity.resolve_guest(identity.resolve(entity_id)).policies == ()


async def test_user_with_an_alias_does_not_take_over_the_entity_of_a_former_name(identity):
    former = await identity.ensure_entity(LDAP, "Operator", {"name": "op1"}, is_user_input=True)
    own = await identity.ensure_entity(LDAP, "op1@a", is_user_input=True)
    login = identity.ensure_entity(LDAP, "op1@a", {"name": "op1"}, is_user_input=True, former_names=["Operator"])
    assert await login == own
    assert identity.get_entity_by_alias(LDAP.accessor, "Operator").id == former
