"""`sys/trash` lists the synced secrets that a caller may delete."""

import pytest
from support.harness.kv_tools import create_token


@pytest.mark.parametrize("kind", ["azure-kv"])
@pytest.mark.parametrize(
    ("rules", "path", "expected"),
    [
        ({"kv/data/*": "delete"}, "kv/a", ["kv/a"]),
        ({"kv/destroy/*": "update"}, "kv/a", ["kv/a"]),
        ({"kv/data/*": "delete"}, "kv/unsynced", []),
        ({"kv/data/*": "read", "kv/metadata/*": "list"}, "kv/a", []),
        ({"kv/data/*": "read", "kv/metadata/*": "list"}, "kv/", []),
        ({"kv/data/*": "delete"}, "kv/", []),
        ({"kv/data/*": "delete", "kv/metadata/*": "list"}, "kv/", ["kv/a", "kv/ab", "kv/app"]),
        ({"kv/data/*": "delete", "kv/metadata/*": "list"}, "kv/a/", []),
        ({"kv/data/*": "delete", "kv/metadata/*": "list", "kv/data/a": "deny"}, "kv/", ["kv/ab", "kv/app"]),
    ],
)
async def test_synced_secret_is_named_only_to_a_caller_who_may_delete_and_find_it(synced, rules, path, expected):
    for name in ("a", "ab", "unsynced"):
        await synced.write(name, key="value")
    for name in ("a", "ab"):
        await synced.associate(name)
    token = await create_token(synced.node, rules)
    response = await synced.node.request("read", "sys/trash", token, kind="secret", path=path)
    assert response.data["synced_paths"] == expected
