"""Lockouts that a takeover carries."""

import gzip

import pytest
from support.harness.node import START
from support.takeover.storage import SourceStorage, list_reasons, taken_over

from strongroom_node.identity.imported_lockouts import ImportedLockouts
from strongroom_node.sdk.errors import PermissionDenied

pytestmark = pytest.mark.integration


def lock(namespace, key, seconds_ago):
    namespace.put(f"core/login/lockedUsers/{key}", b"G" + gzip.compress(b"%d\n" % (START - seconds_ago)))


async def is_locked(node, name, prefix=""):
    return isinstance(
        await node.expect_error("update", f"{prefix}auth/userpass/login/{name}", "", password="x"), PermissionDenied
    )


async def become_active_again(node):
    await node.core._stop_duties()
    await node.core._start_duties()


async def test_lockouts_apply_until_they_expire_or_are_unlocked(tmp_path):
    storage = SourceStorage()
    accessor = storage.mount("auth/userpass/", "userpass").accessor
    for name, seconds_ago in {"ANN": 10, "ann": 800, "bob": 10, "cyd": 10, "eve": 899, "old": 900}.items():
        lock(storage, f"root/{accessor}/{name}", seconds_ago)
    lock(storage, "root/auth_userpass_gone/ann", 10)
    storage.put(f"core/login/lockedUsers/root/{accessor}/corrupt", b"{}")
    team = storage.namespace("team")
    tuned = team.mount("auth/userpass/", "userpass", config={"user_lockout_config": {"lockout_duration": 3600 * 10**9}})
    lock(team, f"{tuned.accessor}/old", 900)
    async with taken_over(storage, tmp_path) as node:
        assert list(list_reasons(node.report)) == [f"sys/locked-users/{accessor}"]
        assert [await is_locked(node, name) for name in ("ann", "eve", "old")] == [True, True, False]
        assert [await is_locked(node, name, "team/") for name in ("ann", "old")] == [False, True]

        await node.request("update", f"sys/locked-users/{accessor}/unlock/Bob")
        with node.core.components.scope.view("").transaction() as tx:  # as another active node does
            ImportedLockouts(node.core.store.barrier).delete_in_transaction(tx, "root", accessor, "cyd")
        await tx.commit()
        node.time += 200
        await become_active_again(node)
        assert [await is_locked(node, name) for name in ("ann", "bob", "cyd", "eve")] == [True, False, False, False]

        await node.request("update", f"team/sys/locked-users/{tuned.accessor}/unlock/old")
        node.time += 700
        await become_active_again(node)
        assert (await node.request("read", "sys/locked-users")).data["total"] == 0
        assert node.core.store.barrier.root_view.walk("core/takeover/lockouts/") == ["salt"]
