"""The organization's configuration, and the team and user policy maps."""

import pytest

from strongroom_node.auth.github.engine import CONFIG
from strongroom_node.sdk.errors import BadRequest, UnsupportedPath


async def test_organization_id_is_looked_up_once_per_organization(mount, github):
    data = await mount.body("read", "config")
    assert (data["organization_id"], data["base_url"]) == (7, f"{github.address}/")
    assert github.requests[0].path == "/orgs/acme"
    assert "Authorization" not in github.requests[0].headers
    await mount.request("update", "config", {"ttl": "1m", "organization": "ACME"})
    assert len(github.requests) == 1
    await mount.request("update", "config", {"organization": "other"})
    data = await mount.body("read", "config")
    assert (data["organization_id"], data["ttl"], data["token_ttl"]) == (8, 60, 60)


async def test_failed_organization_lookup_gives_a_warning(mount):
    response = await mount.request("update", "config", {"organization": "unknown"})
    assert "organization_id is not set" in response.warnings[0]
    assert (await mount.body("read", "config"))["organization_id"] == 0
    assert await mount.request("update", "config", {"organization": "unknown", "organization_id": 9}) is None


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"organization": ""}, "required"),
        ({"organization": "../user"}, "not a valid GitHub name"),
        ({"base_url": "ftp://x.test"}, "base_url"),
        ({"base_url": "https://user:pw@x.test/"}, "base_url"),
        ({"token_ttl": 2, "token_max_ttl": 1}, "token_ttl"),
    ],
)
async def test_invalid_config_is_rejected(mount, fields, message):
    before = CONFIG.get(mount.engine.view)
    with pytest.raises(BadRequest, match=message):
        await mount.request("update", "config", fields)
    assert CONFIG.get(mount.engine.view) == before


@pytest.mark.parametrize("name", ["teams", "users"])
async def test_policy_map_can_be_written_listed_and_deleted(mount, name):
    await mount.request("update", f"map/{name}/Dev-Ops", {"value": "a, b"})
    assert await mount.body("read", f"map/{name}/dev-ops") == {"key": "dev-ops", "value": "a, b"}
    for operation in ("list", "read"):
        assert await mount.body(operation, f"map/{name}") == {"keys": ["dev-ops"]}
    await mount.request("delete", f"map/{name}/DEV-OPS")
    assert await mount.request("read", f"map/{name}/dev-ops") is None
    for invalid_name in ("a.b", "a b", "+", "*"):
        with pytest.raises(UnsupportedPath):
            await mount.request("update", f"map/{name}/{invalid_name}", {"value": "a"})
