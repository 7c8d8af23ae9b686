"""Engines declare the media type of their requests, which gateways and stubs check."""

import pytest
from support.fakes.vault import running_fake
from support.harness.node import running_node


@pytest.mark.parametrize(("engine", "role_path"), [("consul", "roles/app"), ("nomad", "role/app")])
async def test_token_request_is_declared_as_json(engine, role_path):
    with running_fake() as server:
        server.add_response("PUT", "acl/token", {}, status=403)
        async with running_node() as node:
            await node.request("update", f"sys/mounts/{engine}", type=engine)
            await node.request("update", f"{engine}/config/access", "root", {"address": server.address, "token": "t"})
            await node.request("update", f"{engine}/{role_path}", policies="app")
            await node.expect_error("read", f"{engine}/creds/app")
    assert server.requests[0].headers["Content-Type"] == "application/json"
