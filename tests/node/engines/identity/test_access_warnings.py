"""A write that takes access from an entity, or from the members of a group, returns a warning or is rejected."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from support.harness.node import running_node

from strongroom_node.identity import groups
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.response import WARNING_HEADER

LOST_GROUP_ALIAS = 'the group "admins" no longer has the alias "/admins"'
LOST_ENTITY_ALIAS = 'the former alias of the entity "ann"'


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


@pytest.fixture
async def ids(node):
    async def create(path, **fields):
        return (await node.request("update", f"identity/{path}", **fields)).data["id"]

    ids = SimpleNamespace()
    for path in ("first", "second"):
        await node.request("update", f"sys/auth/{path}", type="userpass")
        setattr(ids, path, (await node.request("read", f"sys/auth/{path}")).data["accessor"])
    for name in ("ann", "bob", "carl"):
        setattr(ids, name, await create("entity", name=name))
    ids.ann_alias = await create("entity-alias", name="role-id", mount_accessor=ids.first, canonical_id=ids.ann)
    ids.bob_alias = await create("entity-alias", name="bob", mount_accessor=ids.first, canonical_id=ids.bob)
    for name in ("admins", "team", "unused"):
        setattr(ids, name, await create("group", name=name, type="external", policies=["admin"]))
    ids.admins_alias = await create("group-alias", name="/admins", mount_accessor=ids.first, canonical_id=ids.admins)
    ids.team_alias = await create("group-alias", name="/team", mount_accessor=ids.first, canonical_id=ids.team)
    await create("group", name="staff", policies=["a", "b"], member_entity_ids=[ids.ann], member_group_ids=[ids.team])
    return vars(ids)


async def send(node, ids, command):
    """Send a request such as `update PATH FIELD=VALUE`, in which `{name}` stands for an ID. Return its warnings."""
    operation, path, *pairs = command.format(**ids).split()
    response = await node.request(operation, path, **dict(pair.split("=") for pair in pairs))
    if response is not None and response.raw is not None:
        assert response.raw.status == 204
        return response.headers[WARNING_HEADER]
    return "" if response is None else "; ".join(response.warnings)


@pytest.mark.parametrize(
    ("command", "warning"),
    [
        ("update identity/group-alias/id/{admins_alias} canonical_id={unused}", LOST_GROUP_ALIAS),
        ("update identity/group-alias id={admins_alias} name=/new", LOST_GROUP_ALIAS),
        ("update identity/group-alias/id/{admins_alias} mount_accessor={second}", LOST_GROUP_ALIAS),
        ("delete identity/group-alias/id/{admins_alias}", LOST_GROUP_ALIAS),
        ("update sys/import/group/{admins} name=admins type=external policies=admin", LOST_GROUP_ALIAS),
        ("update identity/entity-alias id={ann_alias} canonical_id={carl}", LOST_ENTITY_ALIAS),
        ("update identity/alias/id/{ann_alias} canonical_id={carl}", LOST_ENTITY_ALIAS),
        ("update identity/entity-alias/id/{ann_alias} name=new", LOST_ENTITY_ALIAS),
        ("update identity/entity-alias/id/{ann_alias} mount_accessor={second}", LOST_ENTITY_ALIAS),
        ("delete identity/entity-alias/id/{ann_alias}", LOST_ENTITY_ALIAS),
        ("update sys/import/entity/{ann} name=ann", LOST_ENTITY_ALIAS),
        *(
            (f"update identity/entity/merge {entities} conflicting_alias_ids_to_keep={{bob_alias}}", LOST_ENTITY_ALIAS)
            for entities in ("from_entity_ids={ann} to_entity_id={bob}", "from_entity_ids={bob} to_entity_id={ann}")
        ),
        ("update identity/group name=Admins policies=team", 'group "admins" no longer get its policies admin'),
        ("update identity/group/name/staff policies=b,c", 'group "staff" no longer get its policies a'),
        ("update identity/group name=staff member_entity_ids={bob}", "member_entity_ids does not list have left"),
        ("update identity/group name=staff member_group_ids={admins}", "member_group_ids does not list have left"),
        ("update identity/group/id/{admins} name=other", 'former name "admins"'),
        ("update identity/group/id/{admins} name=other", "control groups"),
        ("delete identity/group/name/staff", 'the deleted group "staff"'),
        ("delete identity/group/id/{admins}", 'the deleted group "admins"'),
    ],
)
async def test_write_that_ends_access_returns_a_warning(node, ids, command, warning):
    warnings = await send(node, ids, command)
    assert warning in warnings
    assert "role-id" not in warnings


@pytest.mark.parametrize(
    "command",
    [
        "update identity/group-alias name=/new mount_accessor={first} canonical_id={unused}",
        "update identity/group-alias name=/Admins mount_accessor={first} canonical_id={admins}",
        "update identity/entity-alias name=Role-ID mount_accessor={first} canonical_id={ann}",
        "update identity/entity-alias name=ann mount_accessor={second} canonical_id={ann}",
        "update identity/entity/merge from_entity_ids={ann} to_entity_id={carl}",
        "update identity/group name=staff policies=B,a,c member_entity_ids={ann},{bob} member_group_ids={team},{admins}",
        "update identity/group name=unused policies=other",
        "update identity/group/id/{unused} name=other",
        "delete identity/group/name/unused",
    ],
)
async def test_write_that_ends_no_access_returns_no_warning(node, ids, command):
    assert await send(node, ids, command) == ""


@pytest.mark.parametrize(
    ("path", "field"), [("group/id/{admins}", "metadata"), ("entity-alias/id/{ann_alias}", "custom_metadata")]
)
async def test_replacing_metadata_that_templates_can_read_returns_a_warning(node, ids, path, field):
    async def write(**values):
        response = await node.request("update", f"identity/{path.format(**ids)}", **{field: values})
        return [] if response is None else response.warnings

    assert await write(team="dev") == []
    assert await write(team="dev", site="east") == []
    assert f"former {field}" in (await write(team="prod", site="east"))[0]
    assert f"former {field}" in (await write(team="prod"))[0]


@pytest.mark.parametrize(
    ("command", "is_kept"),
    [
        ("update identity/group-alias/id/{admins_alias} mount_accessor={second}", True),
        ("update identity/group-alias/id/{admins_alias} name=/new", False),
        ("delete identity/group-alias/id/{admins_alias}", False),
    ],
)
async def test_warning_says_that_members_stay_when_the_alias_moves_to_another_mount(node, ids, command, is_kept):
    components = node.core.components
    mount = components.mounts.all()["auth/first/"]
    await components.identity.sync_external_groups(mount, ids["bob"], ["/admins"])
    warnings = await send(node, ids, command)
    await components.identity.sync_external_groups(mount, ids["bob"], [])
    group = await node.request("read", "identity/group/name/admins")
    assert bool(group.data["member_entity_ids"]) is is_kept
    assert ("remove_external_members" in warnings) is is_kept


async def test_warning_header_also_names_the_fields_that_had_no_effect(node, ids):
    warnings = await send(node, ids, "update identity/group name=staff policies=b meta_data=a scim_client_id=x")
    for text in ("no longer get its policies a", "did you mean metadata?", "scim_client_id has no effect"):
        assert text in warnings


async def test_warning_header_is_bounded(node, ids):
    await node.request("update", "identity/group/name/staff", policies=[f"policy-{index}" for index in range(500)])
    assert len(await send(node, ids, "update identity/group name=staff policies=b")) < 400


@pytest.mark.parametrize(
    "command",
    [
        "update identity/group-alias name=/new mount_accessor={first} canonical_id={admins}",
        "update identity/group-alias name=/admins mount_accessor={second} canonical_id={admins}",
        "update identity/group-alias/id/{team_alias} canonical_id={admins}",
    ],
)
async def test_second_alias_of_a_group_is_rejected(node, ids, command):
    with pytest.raises(BadRequest, match=f"already has the alias .* identity/group-alias/id/{ids['admins_alias']}"):
        await send(node, ids, command)
    for name in ("admins", "team"):
        assert (await node.request("read", f"identity/group/name/{name}")).data["alias"]["name"] == f"/{name}"


@pytest.mark.parametrize(
    "setup",
    [
        "update identity/entity/id/{bob} disabled=true",
        "update identity/entity/id/{bob} policies=a",
        "update identity/group name=other member_entity_ids={bob}",
    ],
)
@pytest.mark.parametrize(
    "creation", ["entity-alias name=role-id canonical_id={carl}", "alias name=ROLE-ID entity_id={carl}"]
)
async def test_new_alias_does_not_take_the_name_of_a_disabled_or_privileged_entity(node, ids, setup, creation):
    await send(node, ids, "update identity/entity-alias/id/{bob_alias} name=role-id mount_accessor={second}")
    await send(node, ids, setup)
    with pytest.raises(BadRequest, match=f'entity "bob".* identity/entity-alias/id/{ids["bob_alias"]}') as raised:
        await send(node, ids, f"update identity/{creation} mount_accessor={{second}}")
    assert "role-id" not in str(raised.value).lower()
    await send(node, ids, "update identity/entity-alias name=role-id mount_accessor={second} canonical_id={bob}")
    await send(node, ids, "update identity/entity-alias/id/{bob_alias} canonical_id={carl}")


async def test_new_alias_takes_the_name_of_an_enabled_entity_without_policies_or_groups(node, ids):
    await send(node, ids, "update identity/entity-alias name=bob mount_accessor={first} canonical_id={carl}")
    assert (await node.request("read", f"identity/entity-alias/id/{ids['bob_alias']}")).data["canonical_id"] == ids[
        "carl"
    ]


async def test_new_alias_takes_the_name_of_an_entity_that_is_only_in_external_groups(node, ids):
    with node.core.components.identity.view.transaction() as tx:
        groups.add_member(tx, ids["admins"], ids["bob"])  # as a login does
    await tx.commit()
    await send(node, ids, "update identity/entity-alias name=bob mount_accessor={first} canonical_id={carl}")
    assert (await node.request("read", "identity/entity/name/carl")).data["aliases"][0]["name"] == "bob"


@pytest.mark.parametrize(("target", "is_rejected"), [("bob", True), ("merged", True), ("ann", False)])
async def test_new_alias_does_not_take_the_name_of_an_entity_that_an_enforcement_names(node, ids, target, is_rejected):
    ids["merged"] = (await node.request("update", "identity/entity", name="merged")).data["id"]
    ids["method"] = (await node.request("update", "identity/mfa/method/totp", issuer="a")).data["method_id"]
    enforcement = f"identity/mfa/login-enforcement/e mfa_method_ids={{method}} identity_entity_ids={ids[target]}"
    await send(node, ids, f"update {enforcement}")
    await send(node, ids, "update identity/entity/merge from_entity_ids={merged} to_entity_id={bob}")
    with pytest.raises(BadRequest, match="MFA login enforcement") if is_rejected else nullcontext():
        await send(node, ids, "update identity/entity-alias name=bob mount_accessor={first} canonical_id={carl}")
    assert bool((await node.request("read", "identity/entity/name/bob")).data["aliases"]) == is_rejected
