"""The conversion of policies, namespaces and mount settings keeps their restrictions."""

import pytest
from support.takeover.storage import SourceStorage, list_reasons, taken_over

from strongroom_node.sdk.errors import NamespaceLocked, PermissionDenied

pytestmark = pytest.mark.integration


async def test_omitted_policy_overrides_more_specific_grants(tmp_path):
    storage = SourceStorage()
    storage.mount("kv/", "kv").put("a", {"x": 1})
    storage.put("sys/policy/reader", {"Raw": 'path "kv/a" { capabilities = ["read"] }'})
    storage.put("sys/policy/broken", {"Raw": "path {{"})
    async with taken_over(storage, tmp_path) as node:
        assert await node.request("read", "kv/a", await node.token("reader"))
        assert isinstance(
            await node.expect_error("read", "kv/a", await node.token("reader", "broken")), PermissionDenied
        )
    assert list(list_reasons(node.report)) == ["sys/policies/acl/broken"]


async def test_namespace_keeps_its_lock_and_limits_or_is_omitted_with_its_children(tmp_path):
    storage = SourceStorage()
    storage.mount("auth/token/", "token", config={"max_lease_ttl": 3600 * 10**9, "default_lease_ttl": 60 * 10**9})
    storage.namespace("locked", unlock_key="key").mount("kv/", "kv").put("a", {"x": 1})
    sealed = storage.namespace("sealed")
    sealed.put("core/keyring", b"")
    sealed.namespace("child").mount("kv/", "kv").put("a", {"x": 1})
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("read", "sys/auth/token/tune")).data["max_lease_ttl"] == 3600
        assert isinstance(await node.expect_error("read", "locked/kv/a"), NamespaceLocked)
        await node.request("update", "sys/namespaces/api-lock/unlock/locked", unlock_key="key")
        assert await node.request("read", "locked/kv/a")
    assert (list_reasons(node.report), node.report["records"]["omitted"]) == ({"sealed/": "it has its own seal"}, 5)
