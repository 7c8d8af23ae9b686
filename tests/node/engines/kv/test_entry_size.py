"""`max_entry_size` limits the secrets that clients write."""

import pytest
from support.harness.node import running_node

LIMIT = 100
OVERHEAD = len('{"k":""}')


@pytest.mark.parametrize(
    ("operation", "path", "build_fields"),
    [
        ("update", "v1/a", lambda value: {"k": value}),
        ("update", "secret/data/a", lambda value: {"data": {"k": value}}),
        ("patch", "secret/data/a", lambda value: {"data": {"k": value}}),
        (
            "update",
            "sys/import/secret/secret/b",
            lambda value: {
                "history": {
                    "created": 1,
                    "updated": 1,
                    "current": 1,
                    "versions": [{"created": 1, "data": f'{{"k":"{value}"}}'}],
                }
            },
        ),
    ],
)
async def test_secret_one_byte_above_max_entry_size_is_rejected(operation, path, build_fields):
    async with running_node(entry_bytes_max=LIMIT) as node:
        await node.request("update", "sys/mounts/v1", type="kv")
        await node.request("update", "secret/data/a", data={"k": ""})
        error = await node.expect_error(operation, path, **build_fields("x" * (LIMIT - OVERHEAD + 1)))
        assert "has 101 bytes, but max_entry_size is 100" in str(error)
        await node.request(operation, path, **build_fields("x" * (LIMIT - OVERHEAD)))
