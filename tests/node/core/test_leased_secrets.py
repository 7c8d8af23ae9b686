"""Leased secrets and engine tasks: renewals that reach the external system, and scheduled tasks."""

import asyncio

import pytest
from msgspec.structs import replace
from support.harness.due_work import revoke_all_due
from support.harness.namespaces import Accounts

from strongroom_node.sdk.engine import Engine, EngineType, SecretType
from strongroom_node.sdk.errors import BadRequest, Internal, SystemUnreachable
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.response import Response, Secret
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.errors import LogFull


@pytest.fixture
async def rotating(node):
    """Mount an engine with one credential and one task, and return the log of its calls."""
    log = {"ends": [], "rotated": []}

    async def issue(engine, request):
        intent = engine.system.prepare_intent(request, Secret("creds", ttl=100), system="pg", wait_seconds=10)
        await intent.begin()
        await intent.check()
        log["ends"].append(intent.expire_time)
        return await intent.issue_lease({})

    async def renew(engine, request):
        return Response(secret=Secret("creds", ttl=100))

    async def extend_expiry(engine, request, expire_time):
        log["ends"].append(expire_time)

    async def revoke(engine, request):
        pass

    async def schedule(engine, request):
        with engine.view.transaction() as tx:
            engine.system.schedule(tx, "rotate", "app", engine.system.now() + 5)
        await tx.commit()

    async def rotate(engine, name):
        log["rotated"].append(name)
        return engine.system.now() + 1000

    kind = EngineType(
        name="rotating",
        summary="",
        create=Engine,
        paths=(Path("creds", read=issue), Path("roles", update=schedule)),
        secrets=(SecretType("creds", revoke, renew, extend_expiry=extend_expiry),),
        tasks=(TaskType("rotate", rotate),),
    )
    node.core.components.plugins.register(kind)
    await node.request("update", "sys/mounts/db", type="rotating")
    return log


async def test_renewal_extends_the_expiry_in_the_external_system(node, rotating):
    issued = await node.request("read", "db/creds")
    start = node.time
    node.time += 50
    renewed = await node.request("update", "sys/leases/renew", lease_id=issued.secret.lease_id)
    assert renewed.secret.ttl == 100
    assert rotating["ends"] == [start + 100, start + 150]
    assert node.core.components.leases.get(issued.secret.lease_id).expire_time == start + 150


async def test_scheduled_task_runs_on_the_active_node_when_due(node, rotating):
    await node.request("update", "db/roles")
    engine = node.core.components.router.find("db/roles").engine
    assert engine.system.get_task("rotate", "app").at == node.time + 5
    node.time += 11
    async with asyncio.timeout(60):
        while engine.system.get_task("rotate", "app").at < node.time:
            node.core.components.expiration.start_tidy("leases")  # wakes the worker, because the fake clock does not
            await asyncio.sleep(0.05)
    assert rotating["rotated"] == ["app"]


async def test_task_does_not_run_while_its_mount_is_tainted(node, rotating):
    """Its writes would outlive the mount, or be deleted with it."""
    mounts, run_task = node.core.components.mounts, node.core.components.secrets.run_task
    mount = mounts.get("db/")
    tainted = replace(mount, tainted=True)
    await mounts.replace(mount, tainted)
    with pytest.raises(SystemUnreachable):
        await run_task(mount.accessor, "rotate", "app")
    assert not rotating["rotated"]
    await mounts.replace(tainted, mount)
    assert await run_task(mount.accessor, "rotate", "app") == node.time + 1000


async def test_revoke_force_deletes_a_lease_whose_plugin_is_missing(node, monkeypatch):
    async def issue(engine, request):
        intent = engine.system.prepare_intent(request, Secret("word", internal={"record": "a"}))
        return await intent.issue_lease({}, lambda tx: tx.put("a", b"1"))

    word = SecretType("word", drop=lambda tx, lease: tx.delete(lease["record"]))
    kind = EngineType(name="words", summary="", create=Engine, paths=(Path("creds", read=issue),), secrets=(word,))
    components = node.core.components
    components.plugins.register(kind)
    await node.request("update", "sys/mounts/words", type="words")
    view = components.router.find("words/creds").engine.view
    lease_id = (await node.request("read", "words/creds")).secret.lease_id
    await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert view.get("a") is None

    lease_id = (await node.request("read", "words/creds")).secret.lease_id
    find = components.plugins.find_type

    def find_without_plugin(name, *, is_auth):
        if name == "words":
            raise BadRequest("plugin not found in the catalog: words")
        return find(name, is_auth=is_auth)

    monkeypatch.setattr(components.plugins, "find_type", find_without_plugin)
    components.router.close_engines()
    assert isinstance(await node.expect_error("update", "sys/leases/revoke", lease_id=lease_id, sync=True), BadRequest)
    assert components.leases.get(lease_id) is not None
    assert view.get("a") == b"1"
    await node.request("update", "sys/leases/revoke-force/words")
    assert components.leases.get(lease_id) is None


async def test_lease_that_expires_on_a_full_disk_is_revoked_once_there_is_space(node, monkeypatch):
    accounts = Accounts().install(node)
    await node.request("update", "sys/mounts/accounts", type="accounts")
    lease_id = (await node.request("read", "accounts/creds")).secret.lease_id
    node.time += 601
    with monkeypatch.context() as full_disk:
        full_disk.setattr(type(node.core.store.log), "is_full", True)
        with pytest.raises(LogFull):
            await node.core.components.expiration.scan_due()
        await node.core.components.expiration.revocation_queues.running.join()
        assert accounts.existing == {lease_id}
    await revoke_all_due(node.core.components.expiration)
    assert accounts.existing == set()


async def test_lease_is_not_reported_as_revoked_if_its_engine_lacks_the_secret_type(node, rotating):
    """A plugin's next version may have dropped the type, while the credential is still valid."""
    components = node.core.components
    lease = components.leases.get((await node.request("read", "db/creds")).secret.lease_id)
    with pytest.raises(Internal, match='no handler for secrets of type "dropped"'):
        await components.secrets.revoke(replace(lease, kind="dropped"))
