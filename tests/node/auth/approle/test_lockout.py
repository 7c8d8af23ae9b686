"""A host that fails to log in locks out only itself, and guesses from many addresses stay limited."""

import pytest
from structlog.testing import capture_logs
from support.harness.node import running_node

from strongroom_node.identity import lockout
from strongroom_node.sdk.errors import CredentialsInvalid, PermissionDenied

ROLE_ID = "shared-role-id"


@pytest.fixture
async def node():
    async with running_node() as node:
        await node.request("update", "sys/auth/approle", type="approle")
        await node.request("update", "auth/approle/role/web", role_id=ROLE_ID)
        await node.request("update", "auth/approle/role/web/custom-secret-id", secret_id="valid-secret-id")
        yield node


async def log_in(node, host, secret_id="valid-secret-id"):
    fields = {"role_id": ROLE_ID, "secret_id": secret_id}
    await node.request("update", "auth/approle/login", "", fields, address=f"192.0.2.{host}")


async def fail_logins(node, hosts, error_type=CredentialsInvalid):
    for host in hosts:
        with pytest.raises(error_type):
            await log_in(node, host, "expired")


async def unlock_listed_role(node):
    (mount,) = (await node.request("read", "sys/locked-users")).data["by_namespace"][0]["mount_accessors"]
    assert mount["alias_identifiers"] == [ROLE_ID]
    await node.request("update", f"sys/locked-users/{mount['mount_accessor']}/unlock/{ROLE_ID}")


async def test_failing_hosts_lock_out_only_themselves_until_the_role_is_unlocked(node):
    await fail_logins(node, [1, 2] * 5)
    await fail_logins(node, [1] * 50, PermissionDenied)
    await log_in(node, 3)
    with pytest.raises(PermissionDenied):
        await log_in(node, 1)
    await unlock_listed_role(node)
    await log_in(node, 1)
    await log_in(node, 2)


async def test_50_consecutive_failures_from_any_addresses_lock_out_the_role(node):
    await fail_logins(node, range(49))
    await log_in(node, 99)
    await fail_logins(node, range(50))
    with pytest.raises(PermissionDenied):
        await log_in(node, 99)
    await unlock_listed_role(node)
    await log_in(node, 99)


async def test_two_hosts_that_retry_for_hours_never_lock_out_the_role(node):
    for host in [1, 2] * 8:
        await fail_logins(node, [host] * 5)
        node.time += 450
    await log_in(node, 3)


async def test_lockouts_are_logged_without_the_role_id_up_to_a_limit(node, monkeypatch):
    monkeypatch.setattr(lockout, "LOG_LINES_PER_MINUTE_MAX", 1)
    with capture_logs() as logs:
        await fail_logins(node, [1, 2] * 5)
        node.time += 60
        await fail_logins(node, [3] * 5)
    lines = [(line["remote_address"], line["all_addresses"]) for line in logs if "locked out" in line["event"]]
    assert lines == [("192.0.2.1", False), ("192.0.2.3", False)]
    assert ROLE_ID not in str(logs)


async def test_locked_out_login_consumes_no_secret_id_use(node):
    secret_id = (await node.request("update", "auth/approle/role/web/secret-id", num_uses=1)).data["secret_id"]
    await fail_logins(node, [1] * 5)
    with pytest.raises(PermissionDenied):
        await log_in(node, 1, secret_id)
    await log_in(node, 2, secret_id)
