"""`sys/trash` lists the synced secrets that a caller may delete."""

import pytest
from support.harness.kv_tools import create_token

from strongroom_node.sync.store import SyncStore

APPROVAL = 'control_group = { factor "a" { identity { group_names = ["ops"]\napprovals = 1 } } }'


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


@pytest.mark.parametrize("kind", ["azure-kv"])
@pytest.mark.parametrize("path", ["kv/app", "kv/"])
@pytest.mark.parametrize("condition", [APPROVAL, 'mfa_methods = ["phone"]'])
async def test_synced_secret_is_named_to_a_caller_whose_deletion_needs_approval_or_mfa(synced, path, condition):
    rule = f'path "kv/data/*" {{ capabilities = ["delete"]\n{condition} }}'
    token = await create_token(synced.node, {"kv/metadata/*": "list"}, rule)
    response = await synced.node.request("read", "sys/trash", token, kind="secret", path=path)
    assert response.data["synced_paths"] == ["kv/app"]


@pytest.mark.parametrize("kind", ["azure-kv"])
async def test_caller_without_access_to_the_mount_starts_no_scan_of_its_synced_secrets(synced, monkeypatch):
    monkeypatch.delattr(SyncStore, "iter_secret_paths")
    token = await create_token(synced.node, {"other/*": "delete"})
    response = await synced.node.request("read", "sys/trash", token, kind="secret", path="kv/")
    assert response.data["synced_paths"] == []
