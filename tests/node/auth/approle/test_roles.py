"""Roles and their fields."""

import pytest

from strongroom_node.sdk.errors import BadRequest, UnsupportedPath


async def test_role_update_keeps_omitted_fields(roles):
    await roles.role(token_policies="dev", secret_id_ttl="10m", bound_cidr_list="10.0.0.1", period=60)
    await roles.request("update", "role/WEB", {"secret_id_num_uses": 3})
    data = await roles.body("read", "role/web")
    assert (data["token_policies"], data["token_period"], data["secret_id_ttl"]) == (["dev"], 60, 600)
    assert (data["secret_id_num_uses"], data["secret_id_bound_cidrs"]) == (3, ["10.0.0.1/32"])
    assert await roles.body("read", "role/web/role-id") == {"role_id": "web"}


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"role_id": "taken"}, "role_id already in use"),
        ({"role_id": ""}, "role_id must have 1 to"),
        ({"role_id": "x" * 257}, "role_id must have 1 to"),
        ({"bind_secret_id": False}, "at least one constraint"),
        ({"secret_id_num_uses": -1}, "secret_id_num_uses cannot be negative"),
        ({"secret_id_bound_cidrs": "nonsense"}, "error parsing address"),
        ({"token_ttl": 20, "token_max_ttl": 10}, "'token_ttl' cannot be greater"),
        ({"local_secret_ids": True}, "only be modified during role creation"),
    ],
)
async def test_invalid_role_update_is_rejected_and_changes_nothing(roles, fields, message):
    await roles.role("taken")
    await roles.role()
    before = await roles.body("read", "role/web")
    with pytest.raises(BadRequest, match=message):
        await roles.request("update", "role/web", fields)
    assert await roles.body("read", "role/web") == before
    assert await roles.login("web", await roles.secret_id())


async def test_former_role_id_of_a_role_can_be_assigned_to_another_role(roles):
    await roles.role("one")
    await roles.request("update", "role/one/role-id", {"role_id": "new"})
    await roles.role("two", role_id="one")
    secret_id = await roles.secret_id("one")
    with pytest.raises(BadRequest, match="invalid role or secret ID"):
        await roles.login("one", secret_id)
    assert (await roles.login("new", secret_id)).metadata == {"role_name": "one"}


@pytest.mark.parametrize(
    ("path", "field", "value", "expected", "reset"),
    [
        ("bind-secret-id", "bind_secret_id", True, True, True),
        ("bound-cidr-list", "secret_id_bound_cidrs", "10.0.0.0/8", ["10.0.0.0/8"], None),
        ("period", "token_period", "1m", 60, 0),
        ("policies", "token_policies", "b,a", ["b", "a"], []),
        ("secret-id-bound-cidrs", "secret_id_bound_cidrs", ["10.0.0.1"], ["10.0.0.1/32"], None),
        ("secret-id-num-uses", "secret_id_num_uses", 7, 7, 0),
        ("secret-id-ttl", "secret_id_ttl", "5m", 300, 0),
        ("token-bound-cidrs", "token_bound_cidrs", "10.0.0.1", ["10.0.0.1"], []),
        ("token-max-ttl", "token_max_ttl", 240, 240, 0),
        ("token-num-uses", "token_num_uses", 11, 11, 0),
        ("token-ttl", "token_ttl", 120, 120, 0),
    ],
)
async def test_each_role_field_has_its_own_endpoint(roles, path, field, value, expected, reset):
    for operation in ("read", "delete"):
        assert await roles.request(operation, f"role/none/{path}") is None
    with pytest.raises(UnsupportedPath):
        await roles.request("update", f"role/none/{path}", {field: value})
    await roles.role()
    await roles.request("update", f"role/web/{path}", {field: value, "role_id": "ignored"})
    if field == "token_bound_cidrs":
        await roles.request("update", f"role/web/{path}", {})
    else:
        with pytest.raises(BadRequest, match=f"missing {field}"):
            await roles.request("update", f"role/web/{path}", {})
    assert await roles.body("read", f"role/web/{path}") == {field: expected}
    await roles.request("delete", f"role/web/{path}")
    assert await roles.body("read", f"role/web/{path}") == {field: reset}
    assert await roles.body("read", "role/web/role-id") == {"role_id": "web"}


async def test_legacy_policies_field_is_accepted(roles):
    await roles.role()
    await roles.request("update", "role/web/policies", {"policies": "old"})
    assert await roles.body("read", "role/web/policies") == {"policies": ["old"], "token_policies": ["old"]}


async def test_local_secret_ids_survives_a_role_update(roles):
    assert await roles.request("read", "role/web/local-secret-ids") is None
    await roles.role(local_secret_ids=True)
    await roles.role(token_ttl=5)
    assert await roles.body("read", "role/web/local-secret-ids") == {"local_secret_ids": True}


@pytest.mark.parametrize("name", ["*", "a+", "-a", "a b", "..", "a" * 257, "größe"])
async def test_role_name_with_special_characters_is_rejected(roles, name):
    with pytest.raises(UnsupportedPath):
        await roles.request("update", f"role/{name}", {})


async def test_hmac_key_is_absent_from_repr_and_read(roles):
    await roles.role()
    role = roles.engine.get_role("web")
    assert "hash_key" not in repr(role)
    assert "hash_key" not in await roles.body("read", "role/web")
