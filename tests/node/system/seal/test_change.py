"""`sys/seal-change` needs sudo, and takes the new seal only from the configuration."""

import pytest
from support.harness.ceremonies import STATIC
from support.harness.node import running_node

from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.seals.registry import create_seal


@pytest.mark.integration
@pytest.mark.parametrize(
    ("operation", "path"), [("read", "init"), ("update", "init"), ("delete", "init"), ("update", "update")]
)
async def test_every_seal_change_endpoint_needs_sudo(operation, path):
    async with running_node() as node:
        await node.policy("no-sudo", 'path "sys/*" { capabilities = ["create", "read", "update", "delete"] }')
        for token in ("", await node.token("no-sudo")):
            error = await node.expect_error(operation, f"sys/seal-change/{path}", token, key=node.share, nonce="n")
            assert isinstance(error, PermissionDenied)


async def test_seal_change_uses_the_staged_seal_and_not_one_from_the_request():
    async with running_node() as node:
        error = await node.expect_error("update", "sys/seal-change/init", type="static", **STATIC)
        assert "no new seal is staged" in str(error)
        node.core.seal_manager.stage_seal(create_seal("static", STATIC))
        await node.policy("change", 'path "sys/seal-change/*" { capabilities = ["read", "update", "delete", "sudo"] }')
        token = await node.token("change")
        status = (await node.request("update", "sys/seal-change/init", token)).data
        assert (status["seal_type"], status["new_seal"]) == ("shamir", "StaticSeal 'k1'")
        response = await node.request("update", "sys/seal-change/update", token, key=node.share, nonce=status["nonce"])
        assert (response.data["complete"], node.core.seal_manager.get_seal_status()["type"]) == (True, "static")
