"""Secret IDs: generation, lookup and destruction."""

import pytest

from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, NotFound


async def test_secret_id_can_be_looked_up_and_destroyed_by_its_accessor(roles):
    await roles.role(secret_id_num_uses=5, secret_id_ttl="1h")
    response = await roles.request("update", "role/web/secret-id", {"ttl": 90, "metadata": {"k": "v"}})
    secret_id, accessor = response.data["secret_id"], response.data["secret_id_accessor"]
    assert response.accessor == accessor, "the accessor is returned with the wrapping token"
    data = await roles.body("update", "role/web/secret-id/lookup", {"secret_id": secret_id})
    assert data == {
        "cidr_list": [],
        "creation_time": "2023-11-14T22:13:20Z",
        "expiration_time": "2023-11-14T22:14:50Z",
        "last_updated_time": "2023-11-14T22:13:20Z",
        "metadata": {"k": "v"},
        "secret_id_accessor": accessor,
        "secret_id_num_uses": 5,
        "secret_id_ttl": 90,
        "token_bound_cidrs": [],
    }
    by_accessor = {"secret_id_accessor": accessor}
    assert await roles.body("update", "role/web/secret-id-accessor/lookup", by_accessor) == data
    assert await roles.body("list", "role/web/secret-id") == {"keys": [accessor]}
    await roles.request("update", "role/web/secret-id-accessor/destroy", by_accessor)
    with pytest.raises(CredentialsInvalid):
        await roles.login("web", secret_id)
    for path in ("lookup", "destroy"):
        with pytest.raises(NotFound):
            await roles.request("update", f"role/web/secret-id-accessor/{path}", by_accessor)


async def test_accessor_is_not_valid_for_another_role(roles):
    await roles.role()
    await roles.role("other")
    data = await roles.body("update", "role/web/secret-id")
    prefix = roles.engine.get_role("web").secret_id_prefix
    for accessor in (data["secret_id_accessor"], f"../{prefix}/{data['secret_id_accessor']}", "", "/"):
        with pytest.raises((NotFound, BadRequest)):
            await roles.request("update", "role/other/secret-id-accessor/destroy", {"secret_id_accessor": accessor})
    assert await roles.login("web", data["secret_id"])


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"num_uses": 0}, "num_uses cannot be higher"),
        ({"num_uses": 3}, "num_uses cannot be higher"),
        ({"num_uses": -1}, "num_uses cannot be negative"),
        ({"ttl": 0}, "ttl cannot be longer"),
        ({"ttl": "11m"}, "ttl cannot be longer"),
        ({"cidr_list": "192.0.2.0/24"}, "not a subset of the role"),
        ({"cidr_list": "0.0.0.0/0"}, "not a subset of the role"),
        ({"token_bound_cidrs": "::/0"}, "not a subset of the role"),
        ({"metadata": {"k": "v" * 4096}}, "metadata must have at most"),
    ],
)
async def test_secret_id_cannot_exceed_the_limits_of_its_role(roles, fields, message):
    cidrs = {"secret_id_bound_cidrs": "10.0.0.0/8", "token_bound_cidrs": "10.0.0.0/8"}
    await roles.role(secret_id_num_uses=2, secret_id_ttl="10m", **cidrs)
    for path, extra_fields in (("secret-id", {}), ("custom-secret-id", {"secret_id": "mine"})):
        with pytest.raises(BadRequest, match=message):
            await roles.request("update", f"role/web/{path}", {**fields, **extra_fields})
    assert await roles.body("list", "role/web/secret-id") == {}


async def test_custom_secret_id_must_be_unique_until_it_expires(roles):
    await roles.role()
    data = await roles.body("update", "role/web/custom-secret-id", {"secret_id": "mine", "ttl": 10})
    assert data["secret_id"] == "mine"
    with pytest.raises(BadRequest, match="already registered"):
        await roles.request("update", "role/web/custom-secret-id", {"secret_id": "mine"})
    roles.clock.advance(10)
    await roles.request("update", "role/web/custom-secret-id", {"secret_id": "mine", "ttl": 99})
    assert len((await roles.body("list", "role/web/secret-id"))["keys"]) == 1
    for secret_id in ("", "x" * 4097):
        with pytest.raises(BadRequest, match="secret_id"):
            await roles.request("update", "role/web/custom-secret-id", {"secret_id": secret_id})


async def test_secret_id_generation_requires_bind_secret_id(roles):
    await roles.role(bind_secret_id=False, secret_id_bound_cidrs="10.0.0.0/8")
    with pytest.raises(BadRequest, match="bind_secret_id is not set"):
        await roles.request("update", "role/web/secret-id")


async def test_secret_id_ttl_is_capped_by_the_mount_max_ttl(roles):
    await roles.role()
    data = await roles.body("update", "role/web/secret-id", {"ttl": "1000d"})
    assert data["secret_id_ttl"] == roles.system.max_lease_ttl()


@pytest.mark.parametrize(("field", "uses"), [("secret_id", 0), ("secret_id", 1), ("secret_id_accessor", 0)])
async def test_destroying_the_secret_id_invalidates_a_pending_mfa_login(roles, field, uses):
    await roles.role()
    data = await roles.body("update", "role/web/secret-id", {"num_uses": uses})
    login = await roles.login("web", data["secret_id"])
    before = roles.record_indexes(login)
    await roles.request("update", f"role/WEB/{field.replace('_', '-')}/destroy", {field: data[field]})
    assert roles.record_indexes(login) != before


async def test_pending_mfa_login_survives_the_last_use_of_its_secret_id(roles):
    await roles.role()
    secret_id = await roles.secret_id(num_uses=2)
    login = await roles.login("web", secret_id)
    before = roles.record_indexes(login)
    await roles.login("web", secret_id)
    assert roles.record_indexes(login) == before


@pytest.mark.parametrize("path", ["secret-id", "custom-secret-id"])
@pytest.mark.parametrize("is_role_ttl", [False, True])
@pytest.mark.parametrize("excess_seconds", [0, 1])
async def test_capped_secret_id_ttl_causes_a_warning(roles, path, is_role_ttl, excess_seconds):
    ttl = int(roles.system.max_lease_ttl()) + excess_seconds
    await roles.role(secret_id_ttl=ttl if is_role_ttl else 0)
    fields = {"secret_id": "custom"} | ({} if is_role_ttl else {"ttl": ttl})
    response = await roles.request("update", f"role/web/{path}", fields)
    assert ("max_lease_ttl" in str(response.warnings)) == bool(excess_seconds)
