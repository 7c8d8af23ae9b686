"""The conversion of policies, namespaces and mount settings keeps their restrictions."""

import pytest
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over

from strongroom_node.sdk.errors import NamespaceLocked, PermissionDenied

pytestmark = pytest.mark.integration


async def test_policy_that_cannot_be_converted_denies_everything_and_overrides_more_specific_grants(tmp_path):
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


async def test_mount_keeps_its_user_lockout_and_an_unregistered_plugin_or_tainted_namespace_is_omitted(tmp_path):
    storage = SourceStorage()
    storage.mount("auth/userpass/", "userpass", config={"user_lockout_config": {"lockout_threshold": 2}})
    storage.mount("fork/", "kv", running_sha256="ab" * 32)
    storage.namespace("deleted", tainted=True)
    async with taken_over(storage, tmp_path) as node:
        assert node.core.components.mounts.all()["auth/userpass/"].config.user_lockout == {"lockout_threshold": 2}
    assert list_reasons(node.report) == {
        "deleted/": "it was being deleted",
        "fork/": "its external plugin is not in the catalog",
    }


def test_moved_auth_method_is_converted_unless_the_move_is_unfinished(tmp_path):
    storage = SourceStorage()
    storage.mount("auth/moved/", "userpass", mount_state="unmounting")
    storage.mount("auth/moving/", "userpass", mount_state="unmounting", tainted=True)
    assert list_reasons(plan(storage, tmp_path)) == {"auth/moving/": "it was being disabled or moved"}
