"""Roles: what they take, keep and refuse. The recorded answers hold the rest."""

import pytest

from strongroom_node.sdk.errors import BadRequest, UnsupportedPath

BOUND = {"bound_service_account_names": "a,b", "bound_service_account_namespaces": ["n"]}


async def test_names_of_roles_have_no_case_and_updates_keep_the_rest(mount):
    await mount.request("update", "role/Job", {**BOUND, "ttl": "1m", "audience": "vault"})
    await mount.request("update", "role/jOB", {"bound_service_account_names": "c"})
    shown = await mount.body("read", "role/JOB")
    assert (shown["bound_service_account_names"], shown["audience"], shown["ttl"]) == (["c"], "vault", 60)
    assert await mount.body("list", "role") == {"keys": ["job", "web"]}
    await mount.request("delete", "role/JOB")
    assert await mount.request("read", "role/job") is None


@pytest.mark.parametrize(
    ("given", "told"),
    [
        ({"bound_service_account_names": []}, '"bound_service_account_names" can not be empty'),
        ({"bound_service_account_namespaces": []}, '"bound_service_account_namespaces" can not be empty'),
        ({"bound_service_account_namespaces": ["*", "n"]}, "can not mix"),
        ({"alias_name_source": "odd"}, "invalid alias_name_source"),
        ({"bound_service_account_namespace_selector": "{matchLabel: {a: b}}"}, "invalid .* configured"),
        ({"token_ttl": 2, "token_max_ttl": 1}, "token_ttl"),
    ],
)
async def test_what_is_refused(mount, given, told):
    with pytest.raises(BadRequest, match=told):
        await mount.request("update", "role/r", {**BOUND, **given})
    assert await mount.request("read", "role/r") is None


async def test_what_is_no_name(mount):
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
