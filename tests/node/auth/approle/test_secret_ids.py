"""Secret ids: made, looked at, taken back."""

import pytest

from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, NotFound


async def test_a_secret_id_is_known_by_itself_and_by_its_accessor(roles):
    await roles.role(secret_id_num_uses=5, secret_id_ttl="1h")
    response = await roles.request("update", "role/web/secret-id", {"ttl": 90, "metadata": {"k": "v"}})
    secret_id, accessor = response.data["secret_id"], response.data["secret_id_accessor"]
    assert response.accessor == accessor, "told beside the wrapping token"
    shown = await roles.body("update", "role/web/secret-id/lookup", {"secret_id": secret_id})
    assert shown == {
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
    assert await roles.body("update", "role/web/secret-id-accessor/lookup", by_accessor) == shown
    assert await roles.body("list", "role/web/secret-id") == {"keys": [accessor]}
    await roles.request("update", "role/web/secret-id-accessor/destroy", by_accessor)
    with pytest.raises(CredentialsInvalid):
        await roles.login("web", secret_id)
    for path in ("lookup", "destroy"):
        with pytest.raises(NotFound):
            await roles.request("update", f"role/web/secret-id-accessor/{path}", by_accessor)


async def test_an_accessor_of_one_role_is_nothing_in_another(roles):
    await roles.role()
    await roles.role("other")
    made = await roles.body("update", "role/web/secret-id")
    folder = roles.engine.get_role("web").folder
    for accessor in (made["secret_id_accessor"], f"../{folder}/{made['secret_id_accessor']}", "", "/"):
        with pytest.raises((NotFound, BadRequest)):
            await roles.request("update", "role/other/secret-id-accessor/destroy", {"secret_id_accessor": accessor})
    assert await roles.login("web", made["secret_id"])


@pytest.mark.parametrize(
    ("given", "told"),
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
async def test_a_secret_id_reaches_no_further_than_its_role(roles, given, told):
    cidrs = {"secret_id_bound_cidrs": "10.0.0.0/8", "token_bound_cidrs": "10.0.0.0/8"}
    await roles.role(secret_id_num_uses=2, secret_id_ttl="10m", **cidrs)
    for path, more in (("secret-id", {}), ("custom-secret-id", {"secret_id": "mine"})):
        with pytest.raises(BadRequest, match=told):
            await roles.request("update", f"role/web/{path}", {**given, **more})
    assert await roles.body("list", "role/web/secret-id") == {}


async def test_a_secret_id_of_ones_own(roles):
    await roles.role()
    made = await roles.body("update", "role/web/custom-secret-id", {"secret_id": "mine", "ttl": 10})
    assert made["secret_id"] == "mine"
    with pytest.raises(BadRequest, match="already registered"):
        await roles.request("update", "role/web/custom-secret-id", {"secret_id": "mine"})
    roles.clock.advance(10)
    await roles.request("update", "role/web/custom-secret-id", {"secret_id": "mine", "ttl": 99})
    assert len((await roles.body("list", "role/web/secret-id"))["keys"]) == 1
    for secret_id in ("", "x" * 4097):
        with pytest.raises(BadRequest, match="secret_id"):
            await roles.request("update", "role/web/custom-secret-id", {"secret_id": secret_id})


async def test_a_role_that_binds_none_has_none(roles):
    await roles.role(bind_secret_id=False, secret_id_bound_cidrs="10.0.0.0/8")
    with pytest.raises(BadRequest, match="bind_secret_id is not set"):
        await roles.request("update", "role/web/secret-id")


async def test_no_secret_id_outlives_the_mounts_limit(roles):
    await roles.role()
    made = await roles.body("update", "role/web/secret-id", {"ttl": "1000d"})
    assert made["secret_id_ttl"] == roles.system.max_lease_ttl()


@pytest.mark.parametrize(("by", "uses"), [("secret_id", 0), ("secret_id", 1), ("secret_id_accessor", 0)])
async def test_a_login_that_waits_for_its_second_factor_ends_with_its_secret_id(roles, by, uses):
    await roles.role()
    made = await roles.body("update", "role/web/secret-id", {"num_uses": uses})
    login = await roles.login("web", made["secret_id"])
    before = roles.standing(login)
    await roles.request("update", f"role/WEB/{by.replace('_', '-')}/destroy", {by: made[by]})
    assert roles.standing(login) != before


async def test_a_login_that_waits_for_its_second_factor_outlives_the_last_use_of_its_secret_id(roles):
    await roles.role()
    secret_id = await roles.secret_id(num_uses=2)
    login = await roles.login("web", secret_id)
    before = roles.standing(login)
    await roles.login("web", secret_id)
    assert roles.standing(login) == before
