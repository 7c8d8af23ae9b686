"""The paths of `sys/` and `auth/token/` that require sudo: Vault 1.15's root-protected list, where served here."""

import pytest

from strongroom_node.sdk import errors
from strongroom_node.sdk.request import Operation

pytestmark = pytest.mark.pinned_table

PROTECTED = [
    ("list", "auth/token/accessors/"),
    ("read", "sys/audit"),
    ("update", "sys/audit/file"),
    ("delete", "sys/audit/file"),
    ("update", "sys/audit-find"),
    ("read", "sys/auth/token"),
    ("update", "sys/auth/up"),
    ("delete", "sys/auth/up"),
    ("read", "sys/auth/token/tune"),
    ("update", "sys/auth/token/tune"),
    ("read", "sys/config/auditing/request-headers"),
    ("update", "sys/config/auditing/request-headers/x"),
    ("read", "sys/config/cors"),
    ("update", "sys/config/cors"),
    ("list", "sys/config/ui/headers/"),
    ("update", "sys/config/ui/headers/x"),
    ("read", "sys/leases"),
    ("list", "sys/leases/lookup/"),
    ("list", "sys/leases/lookup/auth/"),
    ("list", "sys/leases/owners/"),
    ("read", "sys/leases/owners/x"),
    ("update", "sys/leases/revoke-owner/x"),
    ("read", "sys/offboard/x"),
    ("update", "sys/offboard/x"),
    ("read", "sys/offboard/x/status"),
    ("update", "sys/leases/revoke-prefix/auth"),
    ("update", "sys/leases/revoke-force/auth"),
    ("update", "sys/revoke-prefix/auth"),
    ("update", "sys/revoke-force/auth"),
    ("list", "sys/plugins/catalog/secret/"),
    ("read", "sys/plugins/catalog/secret/kv"),
    ("update", "sys/plugins/catalog/secret/kv"),
    ("read", "sys/raw"),
    ("read", "sys/raw/core/mounts"),
    ("list", "sys/raw/core/"),
    ("update", "sys/remount"),
    ("update", "sys/rotate"),
    ("update", "sys/seal"),
    ("update", "sys/step-down"),
    *(("read", f"sys/usage/{report}") for report in ("callers", "denials", "growth", "paths", "requests", "stale")),
    ("delete", "sys/usage/counters"),
]


@pytest.mark.parametrize(("operation", "path"), PROTECTED)
async def test_root_protected_path_is_denied_without_sudo(node, operation, path):
    await node.policy("all", 'path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list"] }')
    error = await node.expect_error(operation, path, await node.token("all"))
    assert isinstance(error, errors.PolicyDenied)


async def test_lookup_of_one_lease_requires_no_sudo(node):
    await node.policy("all", 'path "*" { capabilities = ["update"] }')
    token = await node.token("all")
    assert isinstance(await node.expect_error("update", "sys/leases/lookup", token, lease_id="x"), errors.BadRequest)


def test_no_unauthenticated_path_requires_sudo(node):
    """Unauthenticated paths skip the policy check, and with it the sudo check."""
    for mount in node.core.components.mounts.all().values():
        for path in node.core.components.router.get_route(mount).table.paths:
            assert not (path.unauthenticated and path.sudo), path.pattern
            assert path.handler(Operation.REVOKE) is None
