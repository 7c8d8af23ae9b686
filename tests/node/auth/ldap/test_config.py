"""The ldap auth configuration, and the policy mappings of users and groups."""

import pytest
from support.servers.slapd import ADMIN

from strongroom_node.sdk.errors import BadRequest


async def test_passwords_are_absent_from_read_and_repr(ldap, slapd):
    data = await ldap.body("read", "config")
    assert (data["url"], data["binddn"], data["request_timeout"]) == (slapd.url, ADMIN, 90)
    assert not {"bindpass", "client_tls_key", "next_bindpass"} & set(data)
    assert "adminpw" not in str(data) + repr(ldap.engine.get_config())
    with pytest.raises(BadRequest, match="token_ttl"):
        await ldap.configure(token_ttl="2h", token_max_ttl="1h")


async def test_invalid_groupfilter_is_stored_with_a_warning(ldap):
    """Vault stores such a filter, so copying a configuration from Vault must not fail."""
    response = await ldap.request("update", "config", {"groupfilter": "((a=b)(c=d))"})
    assert response.raw.status == 204
    assert "groupfilter" in response.headers["X-Strongroom-Warning"]
    with pytest.raises(BadRequest, match="search for groups"):
        await ldap.login("ann")


async def test_an_empty_groupfilter_finds_no_groups(ldap):
    assert "no groups" in (await ldap.request("update", "config", {"groupfilter": ""})).warnings[0]
    await ldap.configure(token_ttl="5m", dereference_aliases="")
    config = (await ldap.request("read", "config")).data
    assert (config["groupfilter"], config["dereference_aliases"]) == ("", "never")
    assert (await ldap.login("ann")).login.groups == []


async def test_user_and_group_mappings_can_be_written_listed_and_deleted(ldap):
    await ldap.request("update", "users/Ann", {"groups": "B,a", "policies": "P"})
    assert await ldap.body("read", "users/aNN") == {"groups": "a,b", "policies": ["p"]}
    await ldap.request("update", "users/ann", {"policies": "q"})
    assert await ldap.body("read", "users/ann") == {"groups": "a,b", "policies": ["q"]}
    names = ["..", "a b/c, d", "ünï*", "x"]
    for name in names:
        await ldap.request("update", f"groups/{name}", {"policies": "one,two", "groups": "ignored"})
        assert await ldap.body("read", f"groups/{name}") == {"policies": ["one", "two"]}
    assert await ldap.body("list", "groups") == {"keys": [*names[:2], "x", "ünï*"]}
    await ldap.request("delete", "groups/..")
    assert await ldap.request("read", "groups/..") is None
    assert ldap.engine.get_mapping("group/", "x" * 5000) is None


async def test_case_sensitive_names_applies_to_group_mappings(ldap):
    await ldap.configure(case_sensitive_names=True)
    await ldap.request("update", "groups/Dev", {"policies": "upper"})
    assert (await ldap.login("ann")).login.token.policies == ()
    await ldap.request("update", "groups/dev", {"policies": "lower"})
    assert (await ldap.login("ann")).login.token.policies == ("lower",)
