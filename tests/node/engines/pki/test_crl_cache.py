"""Downloads of a CRL need no token, so they must not each build and retain a copy."""

import pytest
from support.harness.node import running_node


@pytest.mark.parametrize("path", ["crl", "crl/pem", "issuer/default/crl/der", "issuer/default/crl/pem"])
async def test_downloads_share_one_copy_until_the_crl_changes(path):
    async with running_node() as node:
        await node.request("update", "sys/mounts/pki", type="pki")
        await node.request("update", "pki/root/generate/internal", common_name="Root", key_type="ec")
        body = (await node.request("read", f"pki/{path}")).raw.body
        assert (await node.request("read", f"pki/{path}")).raw.body is body
        await node.request("read", "pki/crl/rotate")
        assert (await node.request("read", f"pki/{path}")).raw.body != body
