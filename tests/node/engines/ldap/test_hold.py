"""On hold after a takeover, no path, task or revocation of this engine changes the directory."""

import pytest
from support.harness.hold import activate, try_everything_on_hold, try_own_credential

from strongroom_node.sdk.errors import NotFound

pytestmark = pytest.mark.integration


async def test_directory_is_not_modified_during_the_takeover_hold(node, tree):
    await node.request("update", "ldap/config", rotation_period="24h")
    await node.request("update", "ldap/role/app", **tree.role, default_ttl="1h")
    await node.request("update", "ldap/static-role/app", username="app", rotation_period="1h")
    await node.request("update", "ldap/library/app", service_account_names="desk1")
    leases = [await node.request("read", "ldap/creds/app"), await node.request("update", "ldap/library/app/check-out")]
    password, before = (await node.request("read", "ldap/static-cred/app")).data["password"], await tree.read_entries()
    bodies = {
        "static-role/new": {"username": "desk2", "rotation_period": "1h"},
        "static-role/app": {"rotation_period": "2h"},
    }
    rejected = {path for path, _ in await try_everything_on_hold(node, "ldap/", leases, bodies)}
    await try_own_credential(node, "read", "ldap/creds/app")
    assert await tree.read_entries() == before
    assert rejected & {*bodies, "config", "role/app", "static-cred/app"} == {"static-role/new"}
    assert isinstance(await node.expect_error("read", "ldap/static-role/new"), NotFound)
    await activate(node)
    assert not await tree.accepts("app", password)
    assert not await tree.accepts("desk1", leases[1].data["password"])
    assert leases[0].data["username"] not in await tree.read_entries()
