"""A write's trailing slash is accepted only by a mount with `trim_request_trailing_slashes`."""

import pytest
from support.harness.edge import edge, message
from support.harness.node import running_node

POLICY = 'path "*" { capabilities = ["create", "update"] } path "trims/locked" { capabilities = ["deny"] }'
STATUSES = {"trims/open/": 204, "trims/locked/": 403, "trims/locked//": 400, "plain/a/": 400, "sys/tools/random/": 400}


@pytest.mark.parametrize("addressing", ["root", "path", "header", "chroot"])
async def test_trailing_slash_is_trimmed_before_the_policy_check_if_the_mount_enables_it(addressing):
    namespace = "" if addressing == "root" else "team/"
    async with running_node() as node:
        await node.request("update", "sys/namespaces/team")
        for mount, trims in (("trims", True), ("plain", False)):
            config = {"trim_request_trailing_slashes": trims}
            await node.request("update", f"{namespace}sys/mounts/{mount}", type="kv", config=config)
        await node.request("update", f"{namespace}sys/policies/acl/p", policy=POLICY)
        response = await node.request("update", f"{namespace}auth/token/create", policies=["p"])
        headers = [f"X-Vault-Token: {response.auth.client_token}"]
        if addressing == "header":
            headers.append("X-Vault-Namespace: team")
        prefix = "/v1/team/" if addressing == "path" else "/v1/"
        async with edge(node.core, chroot_namespace="team" if addressing == "chroot" else "") as server:
            client = await server.connect()
            for path, status in STATUSES.items():
                reply = await client.request(message("POST", prefix + path, *headers, body=b'{"a": "b"}'))
                assert reply.status == status, path
        assert (await node.request("list", f"{namespace}trims/")).data["keys"] == ["open"]
