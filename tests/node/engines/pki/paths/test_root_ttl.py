"""Only a maximum that was set on the mount shortens the TTL that a root CA requests."""

import pytest
from support.harness.node import running_node

DAY_SECONDS = 86400


@pytest.mark.parametrize("path", ["root/generate/internal", "root/rotate/internal", "issuers/generate/root/internal"])
@pytest.mark.parametrize(
    ("tuning", "fields", "days"),
    [
        ({}, {"ttl": "87600h"}, 3650),
        ({}, {"ttl": "2000000h"}, 36525),
        ({}, {}, 32),
        ({"max_lease_ttl": "48h"}, {"ttl": "87600h"}, 2),
    ],
)
async def test_explicit_ttl_of_a_root_exceeds_only_the_servers_maximum(path, tuning, fields, days):
    async with running_node() as node:
        await node.request("update", "sys/mounts/pki", type="pki")
        await node.request("update", "sys/mounts/pki/tune", **tuning)
        root = await node.request("update", f"pki/{path}", common_name="Root", key_type="ec", **fields)
        assert root.data["expiration"] == pytest.approx(node.time + days * DAY_SECONDS, abs=60)
