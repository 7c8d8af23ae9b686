"""Validation and updates of roles. The recorded responses cover the rest."""

import pytest

from strongroom_node.sdk.errors import BadRequest, UnsupportedPath

BOUND = {"bound_service_account_names": "a,b", "bound_service_account_namespaces": ["n"]}


async def test_role_update_keeps_omitted_fields_and_ignores_case(mount):
    await mount.request("update", "role/Job", {**BOUND, "ttl": "1m", "audience": "vault"})
    await mount.request("update", "role/jOB", {"bound_service_account_names": "c"})
    data = await mount.body("read", "role/JOB")
    assert (data["bound_service_account_names"], data["audience"], data["ttl"]) == (["c"], "vault", 60)
    assert await mount.body("list", "role") == {"keys": ["job", "web"]}
    await mount.request("delete", "role/JOB")
    assert await mount.request("read", "role/job") is None


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"bound_service_account_names": []}, '"bound_service_account_names" can not be empty'),
        ({"bound_service_account_namespaces": []}, '"bound_service_account_namespaces" can not be empty'),
        ({"bound_service_account_namespaces": ["*", "n"]}, "can not mix"),
        ({"alias_name_source": "odd"}, "invalid alias_name_source"),
        ({"bound_service_account_namespace_selector": "{matchLabel: {a: b}}"}, "invalid .* configured"),
        ({"token_ttl": 2, "token_max_ttl": 1}, "token_ttl"),
    ],
)
async def test_invalid_role_is_rejected(mount, fields, message):
    with pytest.raises(BadRequest, match=message):
        await mount.request("update", "role/r", {**BOUND, **fields})
    assert await mount.request("read", "role/r") is None


async def test_invalid_role_name_is_an_unsupported_path(mount):
    for name in ("a+b", "a*", "..", "a" * 300):
        with pytest.raises(UnsupportedPath):
            await mount.request("update", f"role/{name}", BOUND)


async def test_an_update_without_the_namespace_selector_removes_it(mount):
    selector = "bound_service_account_namespace_selector"
    await mount.request("update", "role/job", {**BOUND, selector: "{matchLabels: {a: b}}", "alias_name_source": ""})
    await mount.request("update", "role/job", BOUND)
    role = await mount.body("read", "role/job")
    assert (role[selector], role["alias_name_source"]) == ("", "serviceaccount_uid")


async def test_an_update_keeps_the_selector_of_a_role_without_namespaces(mount):
    selector = {"bound_service_account_namespace_selector": "{matchLabels: {a: b}}"}
    await mount.request("update", "role/job", {"bound_service_account_names": "a", **selector})
    await mount.request("update", "role/job", {"token_ttl": 60})
    assert (await mount.body("read", "role/job")).items() >= {**selector, "token_ttl": 60}.items()
