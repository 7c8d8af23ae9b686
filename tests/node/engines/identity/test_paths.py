"""The identity engine's paths, in the format of Vault's recorded responses."""

import asyncio

import pytest
from support.harness.mounted import build_mount

from strongroom_node.engines.identity import group as group_paths
from strongroom_node.identity import groups
from strongroom_node.sdk.errors import BadRequest

USERPASS = build_mount("userpass", is_auth=True)
LDAP = build_mount("ldap", is_auth=True)
KV = build_mount("kv")
UNKNOWN_ID = "11111111-2222-3333-4444-555555555555"


async def create(identity, path, **data):
    return (await identity.body("update", path, data))["id"]


async def test_entity_can_be_created_read_updated_listed_and_deleted(identity):
    created = await identity.body(
        "update", "entity", {"name": "ann", "metadata": {"team": "red"}, "policies": ["a", "B"]}
    )
    assert created == {"aliases": None, "id": created["id"], "name": "ann"}
    data = await identity.body("read", f"entity/id/{created['id']}")
    assert data == {
        "aliases": [],
        "creation_time": "2023-11-14T22:13:20Z",
        "direct_group_ids": [],
        "disabled": False,
        "group_ids": [],
        "id": created["id"],
        "inherited_group_ids": [],
        "last_update_time": "2023-11-14T22:13:20Z",
        "merged_entity_ids": None,
        "metadata": {"team": "red"},
        "name": "ann",
        "namespace_id": "root",
        "policies": ["B", "a"],
    }
    assert await identity.body("read", "entity/name/ANN") == data
    changed = {"name": "anna", "metadata": {"unit": "x"}}
    assert await identity.request("update", f"entity/id/{created['id']}", changed) is None
    assert await identity.request("read", "entity/name/ann") is None
    assert await identity.request("update", "entity/name/anna", {"policies": "c,d"}) is None
    data = await identity.body("read", f"entity/id/{created['id']}")
    assert (data["metadata"], data["policies"]) == ({"unit": "x"}, ["c", "d"])
    assert await identity.body("list", "entity/name") == {"keys": ["anna"]}
    listed = await identity.body("list", "entity/id")
    assert listed == {"keys": [created["id"]], "key_info": {created["id"]: {"aliases": [], "name": "anna"}}}
    for path in (f"entity/id/{created['id']}", f"entity/id/{created['id']}", "entity/name/anna"):
        assert await identity.request("delete", path) is None
    assert await identity.request("read", f"entity/id/{created['id']}") is None


async def test_entity_names_are_unique_ignoring_case(identity):
    await create(identity, "entity", name="ann")
    other = await create(identity, "entity", name="bob")
    with pytest.raises(BadRequest, match="entity name is already in use"):
        await identity.request("update", f"entity/id/{other}", {"name": "Ann"})
    assert await identity.request("update", "entity", {"name": "ANN", "policies": ["x"]}) is None
    assert (await identity.body("read", "entity/name/ann"))["policies"] == ["x"]


@pytest.mark.parametrize("kind", ["entity", "group"])
async def test_root_policy_is_rejected_for_entities_and_groups(identity, kind):
    for name in ("root", "ROOT", " Root "):
        with pytest.raises(BadRequest, match="policies cannot contain root"):
            await identity.request("update", kind, {"name": "x", "policies": [name]})


@pytest.mark.parametrize(
    "metadata",
    [{str(n): "v" for n in range(65)}, {"k" * 129: "v"}, {"k": "v" * 513}, {"": "v"}],
)
async def test_metadata_beyond_the_limits_is_rejected(identity, metadata):
    for kind in ("entity", "group"):
        with pytest.raises(BadRequest, match="metadata"):
            await identity.request("update", kind, {"name": "x", "metadata": metadata})


@pytest.mark.parametrize("name", ["a/b", "..", "x" * 1000, "größe", "a%2Fb", "*", "!"])
async def test_entity_with_special_characters_in_its_name_is_readable_by_name(identity, name):
    entity_id = await create(identity, "entity", name=name)
    assert (await identity.body("read", f"entity/name/{name}"))["id"] == entity_id
    assert (await identity.body("list", "entity/name"))["keys"] == [name]


async def test_name_with_control_characters_or_excess_length_is_rejected(identity):
    for name in ("a\0b", "a\nb", "x" * 1025):
        with pytest.raises(BadRequest, match="name"):
            await identity.request("update", "entity", {"name": name})


async def test_batch_delete_ignores_unknown_ids_and_requires_at_least_one(identity):
    ids = [await create(identity, "entity", name=name) for name in ("a", "b")]
    await identity.request("update", "entity/batch-delete", {"entity_ids": [*ids, UNKNOWN_ID, "x"]})
    assert await identity.request("read", f"entity/id/{ids[1]}") is None
    with pytest.raises(BadRequest, match="missing entity ids to delete"):
        await identity.request("update", "entity/batch-delete", {})


async def test_entity_alias_can_be_created_read_updated_listed_and_deleted(identity):
    entity = await create(identity, "entity", name="e")
    fields = {"name": "ann", "canonical_id": entity, "mount_accessor": USERPASS.accessor}
    created = await identity.body("update", "entity-alias", {**fields, "custom_metadata": {"k": "v"}})
    assert created == {"canonical_id": entity, "id": created["id"]}
    data = await identity.body("read", f"entity-alias/id/{created['id']}")
    assert data == {
        "canonical_id": entity,
        "creation_time": "2023-11-14T22:13:20Z",
        "custom_metadata": {"k": "v"},
        "id": created["id"],
        "last_update_time": "2023-11-14T22:13:20Z",
        "local": False,
        "merged_from_canonical_ids": None,
        "metadata": None,
        "mount_accessor": USERPASS.accessor,
        "mount_path": "auth/userpass/",
        "mount_type": "userpass",
        "name": "ann",
        "namespace_id": "root",
    }
    assert await identity.body("read", f"alias/id/{created['id']}") == data
    with pytest.raises(BadRequest, match="Alias already exists for requested entity and mount accessor"):
        await identity.request("update", "entity-alias", {**fields, "name": "second"})
    second = await create(identity, "entity-alias", name="annie", canonical_id=entity, mount_accessor=LDAP.accessor)
    path = f"entity-alias/id/{created['id']}"
    assert await identity.body("update", path, {"name": "anna", "custom_metadata": {"k": "w"}}) == created
    data = await identity.body("read", path)
    assert (data["name"], data["custom_metadata"]) == ("anna", {"k": "w"})
    assert sorted((await identity.body("list", "entity-alias/id"))["keys"]) == sorted([created["id"], second])
    await identity.request("delete", path)
    assert await identity.request("read", path) is None
    aliases = (await identity.body("read", f"entity/id/{entity}"))["aliases"]
    assert [alias["name"] for alias in aliases] == ["annie"]


async def test_invalid_entity_alias_is_rejected(identity):
    entity = await create(identity, "entity", name="e")
    missing = "'id' or 'mount_accessor' and 'name' must be provided"
    for data, message in (
        ({"name": "x", "canonical_id": entity, "mount_accessor": "nosuch"}, 'invalid mount accessor "nosuch"'),
        ({"name": "x", "canonical_id": entity, "mount_accessor": KV.accessor}, "invalid mount accessor"),
        ({"name": "x", "canonical_id": UNKNOWN_ID, "mount_accessor": USERPASS.accessor}, "invalid canonical ID"),
        ({"canonical_id": entity, "mount_accessor": USERPASS.accessor}, missing),
        ({"name": "x", "canonical_id": entity}, missing),
        ({"id": UNKNOWN_ID, "name": "x"}, "invalid alias ID"),
    ):
        with pytest.raises(BadRequest, match=message):
            await identity.request("update", "entity-alias", data)
    assert await identity.body("list", "entity-alias/id") == {}


async def test_alias_can_move_to_another_entity_but_not_be_renamed_to_a_used_name(identity):
    first, second = [await create(identity, "entity", name=name) for name in ("one", "two")]
    alias = await create(identity, "entity-alias", name="ann", canonical_id=first, mount_accessor=USERPASS.accessor)
    other = await create(identity, "entity-alias", name="bob", canonical_id=second, mount_accessor=USERPASS.accessor)
    with pytest.raises(BadRequest, match="already in use"):
        await identity.request("update", f"entity-alias/id/{other}", {"name": "ANN"})
    await identity.request("delete", f"entity-alias/id/{other}")
    moved = {"name": "ann", "canonical_id": second, "mount_accessor": USERPASS.accessor}
    assert await identity.body("update", "entity-alias", moved) == {"canonical_id": second, "id": alias}
    assert (await identity.body("read", f"entity/id/{first}"))["aliases"] == []


async def test_group_can_be_created_read_updated_listed_and_deleted(identity):
    entity = await create(identity, "entity", name="e")
    fields = {"name": "g", "policies": ["p"], "metadata": {"a": "b"}, "member_entity_ids": [entity]}
    created = await identity.body("update", "group", fields)
    assert created == {"id": created["id"], "name": "g"}
    assert await identity.body("read", f"group/id/{created['id']}") == {
        "alias": {},
        "creation_time": "2023-11-14T22:13:20Z",
        "id": created["id"],
        "last_update_time": "2023-11-14T22:13:20Z",
        "member_entity_ids": [entity],
        "member_group_ids": None,
        "metadata": {"a": "b"},
        "modify_index": 1,
        "name": "g",
        "namespace_id": "root",
        "parent_group_ids": None,
        "policies": ["p"],
        "type": "internal",
    }
    data = await identity.body("read", f"entity/id/{entity}")
    assert data["group_ids"] == data["direct_group_ids"] == [created["id"]]
    changed = {"name": "gg", "policies": ["q"], "member_entity_ids": []}
    assert (await identity.request("update", f"group/id/{created['id']}", changed)).raw.status == 204
    data = await identity.body("read", "group/name/gg")
    assert (data["policies"], data["member_entity_ids"], data["modify_index"]) == (["q"], [], 2)
    assert (await identity.body("list", "group/id"))["key_info"][created["id"]]["name"] == "gg"
    assert await identity.body("list", "group/name") == {"keys": ["gg"]}
    for _ in range(2):
        await identity.request("delete", "group/name/gg")
    assert await identity.request("read", f"group/id/{created['id']}") is None
    assert identity.engine.store.view.walk("group") == []


async def test_large_group_is_written_in_batches_and_detects_concurrent_updates(identity, monkeypatch):
    """A single transaction for 60,000 members would block all other requests."""
    monkeypatch.setattr(group_paths, "_MEMBERSHIP_BATCH_SIZE", 3)
    monkeypatch.setattr(group_paths, "_PARTIAL_BATCH_SIZE", 3)
    entity_ids = [await create(identity, "entity", name=f"p{number}") for number in range(10)]
    group_id = await create(identity, "group", name="all", member_entity_ids=entity_ids)
    assert (await identity.body("read", f"group/id/{group_id}"))["member_entity_ids"] == sorted(entity_ids)
    assert (await identity.body("list", "group/id"))["key_info"][group_id]["num_member_entities"] == 10
    with pytest.raises(BadRequest, match="invalid entity ID"):  # the six removals would fill the first two batches
        await identity.request("update", "group/name/all", {"member_entity_ids": [*entity_ids[:4], UNKNOWN_ID]})
    assert (await identity.body("read", f"group/id/{group_id}"))["member_entity_ids"] == sorted(entity_ids)

    async def write_concurrently():
        await identity.request("update", f"group/id/{group_id}", {"member_entity_ids": entity_ids[:1]})

    first = identity.request("update", f"group/id/{group_id}", {"member_entity_ids": []})
    results = await asyncio.gather(first, write_concurrently(), return_exceptions=True)
    assert "modified concurrently" in str(results[0].messages)
    assert (await identity.body("read", f"group/id/{group_id}"))["member_entity_ids"] == entity_ids[:1]


async def test_large_group_update_lists_the_current_members_once(identity, monkeypatch):
    monkeypatch.setattr(group_paths, "_MEMBERSHIP_BATCH_SIZE", 3)
    monkeypatch.setattr(group_paths, "_PARTIAL_BATCH_SIZE", 3)
    entity_ids = [await create(identity, "entity", name=f"p{number}") for number in range(6)]
    group_id = await create(identity, "group", name="all", member_entity_ids=entity_ids[:5])
    listed_group_ids = []
    list_members = groups.list_members

    def record_listing(source, listed_id):
        listed_group_ids.append(listed_id)
        return list_members(source, listed_id)

    monkeypatch.setattr(groups, "list_members", record_listing)
    await identity.request("update", "group/name/all", {"member_entity_ids": entity_ids[1:]})
    assert listed_group_ids == [group_id]
    assert (await identity.body("read", "group/name/all"))["member_entity_ids"] == sorted(entity_ids[1:])


async def test_long_member_list_is_validated_against_the_group_in_the_path_and_not_the_id_in_the_body(
    identity, monkeypatch
):
    """A member without an entity remains after an ancestor namespace deletes that entity. Only its group accepts it."""
    monkeypatch.setattr(group_paths, "_MEMBERSHIP_BATCH_SIZE", 3)
    monkeypatch.setattr(group_paths, "_PARTIAL_BATCH_SIZE", 3)
    entity_ids = [await create(identity, "entity", name=f"p{number}") for number in range(8)]
    stale_id = await create(identity, "group", name="stale")
    other_id = await create(identity, "group", name="other", member_entity_ids=entity_ids[4:])
    with identity.engine.store.view.transaction() as tx:
        groups.add_member(tx, stale_id, UNKNOWN_ID)
    await tx.commit()
    member_ids = sorted([*entity_ids[:4], UNKNOWN_ID])

    await identity.request("update", "group/name/stale", {"id": other_id, "member_entity_ids": member_ids})
    assert (await identity.body("read", "group/name/stale"))["member_entity_ids"] == member_ids
    for path, data, message in (
        ("group/name/other", {"id": stale_id, "member_entity_ids": member_ids}, "invalid entity ID"),
        ("group/name/other", {"member_entity_ids": [*entity_ids[:4], "../x"]}, "invalid entity ID"),
        (f"group/id/{UNKNOWN_ID}", {"member_entity_ids": member_ids}, "invalid group ID"),
    ):
        with pytest.raises(BadRequest, match=message):
            await identity.request("update", path, data)
    assert (await identity.body("read", "group/name/other"))["member_entity_ids"] == sorted(entity_ids[4:])


async def test_invalid_group_is_rejected(identity):
    group = await create(identity, "group", name="g")
    for path, data, message in (
        ("group", {"name": "h", "type": "odd"}, "group type"),
        (f"group/id/{group}", {"type": "external"}, "group type cannot be changed"),
        ("group", {"name": "h", "member_entity_ids": [UNKNOWN_ID]}, "invalid entity ID"),
        ("group", {"name": "h", "member_group_ids": ["x"]}, "invalid group ID"),
        ("group", {"name": "h", "type": "external", "member_entity_ids": [UNKNOWN_ID]}, "external groups"),
        (f"group/id/{group}", {"member_group_ids": [group]}, "cyclic relationship"),
        (f"group/id/{UNKNOWN_ID}", {"name": "h"}, "invalid group ID"),
    ):
        with pytest.raises(BadRequest, match=message):
            await identity.request("update", path, data)
    assert await identity.body("list", "group/name") == {"keys": ["g"]}


async def test_group_alias_can_be_created_read_moved_and_deleted(identity):
    group = await create(identity, "group", name="x", type="external", policies=["p"])
    fields = {"name": "admins", "mount_accessor": LDAP.accessor, "canonical_id": group}
    alias = await create(identity, "group-alias", **fields)
    data = await identity.body("read", f"group-alias/id/{alias}")
    assert (data["name"], data["mount_path"], data["canonical_id"]) == ("admins", "auth/ldap/", group)
    group_data = await identity.body("read", f"group/id/{group}")
    assert group_data["modify_index"] == 2
    assert group_data["alias"]["id"] == alias
    assert "custom_metadata" not in group_data["alias"]
    assert (await identity.body("list", "group/id"))["key_info"][group]["alias"] == {
        "id": alias, "mount_accessor": LDAP.accessor, "mount_path": "auth/ldap/", "mount_type": "ldap", "name": "admins"
    }  # fmt: skip
    looked_up = await identity.body(
        "update", "lookup/group", {"alias_name": "admins", "alias_mount_accessor": LDAP.accessor}
    )
    assert looked_up == group_data
    internal_group = await create(identity, "group", name="int")
    with pytest.raises(BadRequest, match="alias can't be set on an internal group"):
        await identity.request("update", "group-alias", {**fields, "name": "other", "canonical_id": internal_group})
    other = await create(identity, "group", name="y", type="external")
    with pytest.raises(BadRequest, match="invalid group alias ID"):
        await identity.request("update", f"group-alias/id/{UNKNOWN_ID}", {"name": "z"})
    assert await create(identity, "group-alias", id=alias, canonical_id=other) == alias
    assert (await identity.body("read", f"group/id/{group}"))["alias"] == {}
    await identity.request("delete", f"group-alias/id/{alias}")
    assert await identity.request("read", f"group-alias/id/{alias}") is None
    assert await identity.body("list", "group-alias/id") == {}


@pytest.mark.parametrize("name", ["/platform", "/Platform"])
async def test_creating_a_group_alias_does_not_take_it_from_another_group(identity, name):
    administrators = await create(identity, "group", name="administrators", type="external")
    team = await create(identity, "group", name="team", type="external")
    fields = {"name": "/platform", "mount_accessor": LDAP.accessor}
    alias = await create(identity, "group-alias", **fields, canonical_id=administrators)
    with pytest.raises(BadRequest, match='group alias name is already in use by the group "administrators"'):
        await identity.request("update", "group-alias", {**fields, "name": name, "canonical_id": team})
    assert (await identity.body("read", f"group/id/{administrators}"))["alias"]["id"] == alias
    assert await create(identity, "group-alias", **fields, canonical_id=administrators) == alias
    assert await create(identity, "group-alias", **fields) == alias


async def test_members_of_an_external_group_can_only_be_removed_by_a_request_of_its_own(identity):
    group = await create(identity, "group", name="x", type="external", member_entity_ids=[])
    await create(identity, "group-alias", name="admins", mount_accessor=LDAP.accessor, canonical_id=group)
    await identity.request("update", f"group/id/{group}", {"member_entity_ids": [], "policies": ["p"]})
    entity = await identity.engine.store.ensure_entity(LDAP, "ann", group_aliases=["admins"])
    other = await identity.engine.store.ensure_entity(LDAP, "bob")
    removal = {"member_entity_ids": [], "remove_external_members": True}
    for fields in (
        {},
        {"member_entity_ids": ""},
        {"name": "x", "type": "external"},
        {**removal, "policies": ["p"]},
        {**removal, "metadata": {"a": "b"}},
        {**removal, "member_entity_ids": [entity, other]},
    ):
        with pytest.raises(BadRequest, match="member entities can't be set manually for external groups"):
            await identity.request("update", f"group/id/{group}", {"member_entity_ids": [], **fields})
    assert (await identity.body("read", f"group/id/{group}"))["member_entity_ids"] == [entity]
    await identity.request("update", f"group/id/{group}", removal)
    assert identity.engine.store.get_policies(entity) == ()


async def test_lookup_finds_entities_and_groups_by_name_id_or_alias(identity):
    entity, group = await create(identity, "entity", name="e"), await create(identity, "group", name="g")
    alias = await create(identity, "entity-alias", name="ann", canonical_id=entity, mount_accessor=USERPASS.accessor)
    by_alias = {"alias_name": "ANN", "alias_mount_accessor": USERPASS.accessor}
    for query in ({"name": "E"}, {"id": entity}, {"alias_id": alias}, by_alias):
        assert (await identity.body("update", "lookup/entity", query))["id"] == entity
    for query in ({"name": "g"}, {"id": group}):
        assert (await identity.body("update", "lookup/group", query))["id"] == group
    for kind in ("entity", "group"):
        for query in (
            {"name": "nosuch"},
            {"id": UNKNOWN_ID},
            {"alias_id": UNKNOWN_ID},
            {**by_alias, "alias_name": "x"},
        ):
            assert await identity.request("update", f"lookup/{kind}", query) is None
        for query, message in (
            ({}, "query parameter not supplied"),
            ({"alias_name": "x"}, "both 'alias_name' and 'alias_mount_accessor' needs to be set"),
            ({"id": entity, "name": "e"}, "conflict"),
        ):
            with pytest.raises(BadRequest, match=message):
                await identity.request("update", f"lookup/{kind}", query)


async def test_merge_validates_its_entity_ids(identity):
    first, second = [await create(identity, "entity", name=name) for name in ("one", "two")]
    for data, message in (
        ({"from_entity_ids": [first], "to_entity_id": UNKNOWN_ID}, "entity id to merge to is invalid"),
        ({"from_entity_ids": [UNKNOWN_ID], "to_entity_id": first}, "entity id to merge from is invalid"),
        ({"from_entity_ids": [first], "to_entity_id": first}, "to_entity_id should not be present in from_entity_ids"),
        ({"to_entity_id": first}, "missing entity ids to merge from"),
        ({"from_entity_ids": [first]}, "missing entity id to merge to"),
    ):
        with pytest.raises(BadRequest, match=message):
            await identity.request("update", "entity/merge", data)
    await identity.request("update", "entity/merge", {"from_entity_ids": [second, second], "to_entity_id": first})
    assert (await identity.body("read", f"entity/id/{first}"))["merged_entity_ids"] == [second]
    assert await identity.request("read", f"entity/id/{second}") is None
    with pytest.raises(BadRequest, match="merge from is invalid"):
        await identity.request("update", "entity/merge", {"from_entity_ids": [second], "to_entity_id": first})


async def test_merge_cannot_re_enable_a_disabled_entity(identity):
    """A caller who can merge entities but not update them must not be able to restore a disabled user's access."""
    good, bad = [await create(identity, "entity", name=name, disabled=name == "bad") for name in ("good", "bad")]
    with pytest.raises(BadRequest, match="disabled"):
        await identity.request("update", "entity/merge", {"from_entity_ids": [bad], "to_entity_id": good})
    await identity.request("update", "entity/merge", {"from_entity_ids": [good], "to_entity_id": bad})
    assert (await identity.body("read", f"entity/id/{bad}"))["disabled"] is True


@pytest.mark.parametrize("position", [0, 1])
async def test_one_disabled_entity_among_the_sources_rejects_the_whole_merge(identity, position):
    target = await create(identity, "entity", name="target")
    sources = [await create(identity, "entity", name=f"s{n}", disabled=n == position) for n in range(2)]
    with pytest.raises(BadRequest, match="disabled"):
        await identity.request("update", "entity/merge", {"from_entity_ids": sources, "to_entity_id": target})
    assert not (await identity.body("read", f"entity/id/{target}"))["merged_entity_ids"]


async def test_update_that_omits_disabled_keeps_an_entity_disabled(identity):
    entity_id = await create(identity, "entity", name="ann", disabled=True)
    await identity.request("update", f"entity/id/{entity_id}", {"metadata": {"team": "red"}})
    assert (await identity.body("read", f"entity/id/{entity_id}"))["disabled"] is True


@pytest.mark.parametrize("kind", ["entity", "group"])
async def test_id_in_the_body_does_not_redirect_a_write_to_another_record(identity, kind):
    allowed = await create(identity, kind, name="allowed")
    other = await create(identity, kind, name="other")
    for path in (f"{kind}/id/{allowed}", f"{kind}/name/allowed"):
        await identity.request("update", path, {"id": other, "policies": ["admin"]})
    assert not (await identity.body("read", f"{kind}/id/{other}"))["policies"]


async def test_group_cannot_be_renamed_to_the_name_of_another_group(identity):
    """Control groups and policy templates select a group by its name."""
    admins = await create(identity, "group", name="admins")
    other = await create(identity, "group", name="other")
    with pytest.raises(BadRequest, match="already in use"):
        await identity.request("update", f"group/id/{other}", {"name": "Admins"})
    assert (await identity.body("read", "group/name/admins"))["id"] == admins


async def test_group_alias_cannot_be_renamed_to_the_alias_of_another_group(identity):
    aliases = {}
    for name in ("admins", "other"):
        group = await create(identity, "group", name=name, type="external")
        aliases[name] = await create(
            identity, "group-alias", name=name, mount_accessor=LDAP.accessor, canonical_id=group
        )
    fields = {"name": "admins", "mount_accessor": LDAP.accessor, "canonical_id": group}
    with pytest.raises(BadRequest, match="already in use"):
        await identity.request("update", f"group-alias/id/{aliases['other']}", fields)
    query = {"alias_name": "admins", "alias_mount_accessor": LDAP.accessor}
    assert (await identity.body("update", "lookup/group", query))["name"] == "admins"
