"""The checks that run in every test report a credential or an ID in a storage key, and a false declaration."""

import pytest
from support.pytest_plugins import credential_checks, request_observer

from strongroom_node.identity import alias_index
from strongroom_node.identity.mfa import pending
from strongroom_node.sdk.path import Exposure, Path


@pytest.fixture
def checks(monkeypatch):
    """Replace the session's listeners, which would fail these tests."""
    checks = credential_checks.CredentialChecks()
    monkeypatch.setattr(request_observer, "request_listeners", [checks.add_request])
    monkeypatch.setattr(request_observer, "write_listeners", [checks.add_writes])
    return checks


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        (None, ""),
        ((pending, "_hash_id", str), "mfa/login/* contains `mfa_request_id`"),
        ((alias_index, "_hash_key", lambda _reader, key: key), "contains `role_id`"),
        ((credential_checks, "PUBLIC_ID_PREFIXES", ()), "mfa/method/* contains `method_id`"),
        *(
            ((Path, "write_exposure", each), "returned `secret_id`")
            for each in (None, Exposure.NOTHING, Exposure.LEASE)
        ),
    ],
)
async def test_fault_in_a_tenants_login_is_reported(node, checks, monkeypatch, fault, message):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/auth/approle", type="approle")
    await node.request("update", "team/auth/approle/role/web")
    method = (await node.request("update", "team/identity/mfa/method/totp", issuer="i")).data["method_id"]
    enforcement = {"mfa_method_ids": method, "auth_method_types": "approle"}
    await node.request("update", "team/identity/mfa/login-enforcement/all", **enforcement)
    if fault is not None:
        monkeypatch.setattr(*fault)
    role_id = (await node.request("read", "team/auth/approle/role/web/role-id")).data["role_id"]
    secret_id = (await node.request("update", "team/auth/approle/role/web/secret-id")).data["secret_id"]
    await node.request("update", "team/auth/approle/login", "", role_id=role_id, secret_id=secret_id)
    violations = "\n".join(checks.pop_violations())
    assert message in violations
    assert bool(violations) == bool(fault)
