"""Terraform recognizes some deleted objects only by Vault's message with the status 500."""

import pytest
from structlog.testing import capture_logs
from support.harness.node import running_node

from strongroom_node.http.error_response import build_exception_response

ISSUER = "pki/issuer/11111111-1111-1111-1111-111111111111"
NO_ISSUER = "unable to find PKI issuer for reference"
ROLE = "auth/approle/role/gone"
NO_ROLE = r"role \"gone\" does not exist"


@pytest.mark.parametrize(
    ("operation", "path", "status", "message"),
    [
        ("update", f"{ROLE}/secret-id-accessor/lookup", 500, NO_ROLE),
        ("update", f"{ROLE}/secret-id-accessor/destroy", 500, NO_ROLE),
        ("list", f"{ROLE}/secret-id", 400, NO_ROLE),
        ("update", "auth/approle/role/web/secret-id-accessor/destroy", 404, "failed to find accessor entry"),
        ("read", f"{ISSUER}/pem", 500, NO_ISSUER),
        ("read", ISSUER, 500, NO_ISSUER),
    ],
)
async def test_request_for_a_missing_object_returns_vaults_status_code_and_logs_no_warning(
    operation, path, status, message
):
    async with running_node() as node:
        await node.request("update", "sys/auth/approle", type="approle")
        await node.request("update", "auth/approle/role/web")
        await node.request("update", "sys/mounts/pki", type="pki")
        with capture_logs() as logs:
            error = await node.expect_error(operation, path, secret_id_accessor="a")
            response = build_exception_response(error, has_effect=False)
    assert response.status == status
    assert {entry["log_level"] for entry in logs} <= {"debug", "info"}
    assert message in response.body.decode()
    assert status != 500 or response.headers["X-Strongroom-Outcome"] == "rejected"
