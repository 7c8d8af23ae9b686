"""The organization, and the maps."""

import pytest

from strongroom_node.auth.github.engine import CONFIG
from strongroom_node.sdk.errors import BadRequest, UnsupportedPath


async def test_the_number_is_looked_up_once(mount, github):
    shown = await mount.body("read", "config")
    assert (shown["organization_id"], shown["base_url"]) == (7, f"{github.address}/")
    assert github.asked[0].path == "/orgs/acme"
    assert "Authorization" not in github.asked[0].headers
    await mount.request("update", "config", {"ttl": "1m", "organization": "ACME"})
    assert len(github.asked) == 1
    await mount.request("update", "config", {"organization": "other"})
    shown = await mount.body("read", "config")
    assert (shown["organization_id"], shown["ttl"], shown["token_ttl"]) == (8, 60, 60)


async def test_an_organization_that_cannot_be_looked_up_is_told(mount):
    response = await mount.request("update", "config", {"organization": "unknown"})
    assert "organization_id is not set" in response.warnings[0]
    assert (await mount.body("read", "config"))["organization_id"] == 0
    assert await mount.request("update", "config", {"organization": "unknown", "organization_id": 9}) is None


@pytest.mark.parametrize(
    ("given", "told"),
    [
        ({"organization": ""}, "required"),
        ({"organization": "../user"}, "not a valid GitHub name"),
        ({"base_url": "ftp://x.test"}, "base_url"),
        ({"base_url": "https://user:pw@x.test/"}, "base_url"),
        ({"token_ttl": 2, "token_max_ttl": 1}, "token_ttl"),
    ],
)
async def test_what_is_refused(mount, given, told):
    before = CONFIG.get(mount.engine.view)
    with pytest.raises(BadRequest, match=told):
        await mount.request("update", "config", given)
    assert CONFIG.get(mount.engine.view) == before


@pytest.mark.parametrize("name", ["teams", "users"])
async def test_maps(mount, name):
    await mount.request("update", f"map/{name}/Dev-Ops", {"value": "a, b"})
    assert await mount.body("read", f"map/{name}/dev-ops") == {"key": "dev-ops", "value": "a, b"}
    for operation in ("list", "read"):
        assert await mount.body(operation, f"map/{name}") == {"keys": ["dev-ops"]}
    await mount.request("delete", f"map/{name}/DEV-OPS")
    assert await mount.request("read", f"map/{name}/dev-ops") is None
    for strange in ("a.b", "a b", "+", "*"):
        with pytest.raises(UnsupportedPath):
            await mount.request("update", f"map/{name}/{strange}", {"value": "a"})
