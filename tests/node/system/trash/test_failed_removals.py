"""After a removal fails, a mount works again, or it and a namespace are listed with a problem."""

import asyncio

import msgspec
import pytest
from support.harness.namespaces import create_namespaces, run_due_work
from support.harness.problems import read_problems

from strongroom_node.namespaces import descendants
from strongroom_node.sdk.errors import BadRequest, NotFound

REMOVALS = {
    "disable": ("delete", "sys/mounts/db", {}),
    "move": ("update", "sys/remount", {"from": "db", "to": "new"}),
}


async def create_lease(node, prefix=""):
    await node.request("update", f"{prefix}sys/mounts/db", type="accounts")
    await node.request("read", f"{prefix}db/creds")


async def list_lasting_problems(node):
    await read_problems(node.core)
    node.time += 30
    problems = await read_problems(node.core, "mount_tainted", "namespace_tainted")
    return [(problem["code"], problem["mount"]) for problem in problems]


@pytest.mark.parametrize("prefix", ["", "a/"])
@pytest.mark.parametrize("removal", REMOVALS)
async def test_mount_works_again_if_its_leases_cannot_be_revoked(node, prefix, removal):
    operation, path, body = REMOVALS[removal]
    await create_namespaces(node, "a")
    await create_lease(node, prefix)
    node.accounts.is_down = True
    error = await node.expect_error(operation, prefix + path, "root", body)
    assert isinstance(error, BadRequest)
    assert "the accounts are unreachable" in error.messages[0]
    assert "lease revoke -force -prefix db/" in error.messages[0]
    await node.request("read", f"{prefix}db/creds")
    assert (await list_lasting_problems(node), node.accounts.torn_down) == ([], set())
    await node.request("update", f"{prefix}sys/leases/revoke-force/db")
    await node.request(operation, prefix + path, "root", body)
    assert "db/" not in (await node.request("read", f"{prefix}sys/mounts")).data


async def test_auth_method_works_again_if_its_tokens_cannot_be_revoked(node):
    await node.request("update", "sys/auth/apps", type="approle")
    await node.request("update", "auth/apps/role/a", role_id="a", bind_secret_id=False, token_bound_cidrs="127.0.0.1")
    with node.core.components.scope.view("lease/id/").transaction() as tx:
        tx.put("auth/apps/login/corrupt", b"corrupt")
    await tx.commit()
    with pytest.raises(Exception, match=r"(?i)internal|msgpack|expected"):
        await node.request("delete", "sys/auth/apps")
    assert (await node.request("update", "auth/apps/login", "", role_id="a")).auth.client_token


async def test_failed_disable_does_not_untaint_a_mount_that_another_request_is_disabling(node, monkeypatch):
    await create_lease(node)
    leases = node.core.components.leases
    revoke_prefix = leases.revoke_prefix
    has_started, may_fail = asyncio.Event(), asyncio.Event()

    async def fail_once(_prefix):
        monkeypatch.setattr(leases, "revoke_prefix", revoke_prefix)
        has_started.set()
        await may_fail.wait()
        raise TimeoutError

    monkeypatch.setattr(leases, "revoke_prefix", fail_once)
    failing = asyncio.create_task(node.expect_error("delete", "sys/mounts/db"))
    await has_started.wait()
    retries = [asyncio.create_task(node.request("delete", "sys/mounts/db")) for _ in range(2)]
    await node.request("update", "secret/data/x", data={})  # lets the retries start
    may_fail.set()
    assert "TimeoutError" in (await failing).messages[0]
    await asyncio.gather(*retries)
    assert (len((await node.request("read", "sys/trash/mounts")).data["mounts"]), node.accounts.existing) == (1, set())


async def test_disable_that_waited_for_a_move_leaves_the_moved_mount_alone(node):
    await create_lease(node)
    await asyncio.gather(
        node.request("update", "sys/remount", **{"from": "db", "to": "new"}), node.request("delete", "sys/mounts/db")
    )
    assert "new/" in (await node.request("read", "sys/mounts")).data


@pytest.mark.parametrize("prefix", ["", "a/"])
@pytest.mark.parametrize(("table", "kind", "path"), [("mounts", "kv", "x/"), ("auth", "userpass", "auth/x/")])
async def test_interrupted_removal_is_listed_with_a_problem_until_it_is_repeated(node, prefix, table, kind, path):
    (namespace_id,) = await create_namespaces(node, "a")
    await node.request("update", f"{prefix}sys/{table}/x", type=kind)
    mounts = node.core.namespaces.open(namespace_id if prefix else "root").components.mounts
    await mounts.replace(mounts.get(path), msgspec.structs.replace(mounts.get(path), tainted=True))
    assert isinstance(await node.expect_error("list", f"{prefix}{path}users"), NotFound)
    assert (await node.request("read", f"{prefix}sys/{table}/x")).data["tainted"] is True
    assert await list_lasting_problems(node) == [("mount_tainted", prefix + path)]
    await node.request("delete", f"{prefix}sys/{table}/x")
    await node.request("update", f"{prefix}sys/trash/{table}/x")
    assert "tainted" not in (await node.request("read", f"{prefix}sys/{table}/x")).data
    assert await list_lasting_problems(node) == []


async def test_blocked_namespace_deletion_is_a_problem_until_its_leases_are_revoked(node, monkeypatch):
    monkeypatch.setattr(descendants, "DELETION_WAIT_SECONDS", 0)
    await create_namespaces(node, "a")
    await create_lease(node, "a/")
    assert await list_lasting_problems(node) == []
    node.accounts.is_down = True
    await node.request("delete", "sys/namespaces/a")
    await run_due_work(node)
    assert await list_lasting_problems(node) == [("namespace_tainted", "a/")]
    node.accounts.is_down = False
    await run_due_work(node, 61)
    assert await list_lasting_problems(node) == []
