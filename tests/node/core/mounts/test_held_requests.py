"""A mount on hold manages its own new credentials, and can be activated before the cluster."""

import asyncio

import pytest
from support.harness.hold import DAY, activate, run_all_work, start_hold, try_own_credential
from support.harness.namespaces import Accounts, create_namespaces

from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import BadRequest, ClusterOnHold, PermissionDenied
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.tasks import TaskType


@pytest.fixture(params=["", "team/"])
async def prefix(request, node):
    return request.param


@pytest.fixture
async def accounts(node, prefix):
    accounts = Accounts().install(node)
    await create_namespaces(node, "team")
    for path in ("db", "other"):
        await node.request("update", f"{prefix}sys/mounts/{path}", type="accounts")
    return accounts


async def issue(node, path):
    return (await node.request("read", path)).secret.lease_id


async def test_mount_on_hold_issues_renews_and_revokes_only_its_own_credentials(node, prefix, accounts):
    carried = await issue(node, f"{prefix}db/own")
    await start_hold(node)
    own = await issue(node, f"{prefix}db/own")
    await node.request("update", f"{prefix}sys/leases/renew", lease_id=own)
    assert isinstance(await node.expect_error("update", f"{prefix}sys/leases/renew", lease_id=carried), ClusterOnHold)
    assert (await node.request("update", f"{prefix}sys/leases/revoke-prefix/db")).status == 202
    await run_all_work(node, 1)
    assert accounts.existing == {carried}


async def test_own_credential_expires_on_hold_while_carried_ones_wait(node, prefix, accounts):
    carried = await issue(node, f"{prefix}db/own")
    await start_hold(node)
    await run_all_work(node, 601)
    await issue(node, f"{prefix}db/own")
    await run_all_work(node, 601)
    assert accounts.existing == {carried}
    assert node.core.components.expiration.revocation_queues.get_next_probe_time() is None
    await activate(node)
    assert accounts.existing == set()


async def test_credential_from_an_earlier_hold_belongs_to_the_old_cluster(node, prefix, accounts):
    await start_hold(node)
    earlier = await issue(node, f"{prefix}db/own")
    node.time += 1
    await start_hold(node)
    await run_all_work(node, DAY)
    assert accounts.existing == {earlier}


async def test_own_lease_does_not_let_a_mount_with_carried_leases_be_moved(node, prefix, accounts):
    await issue(node, f"{prefix}db/own")
    await start_hold(node)
    await issue(node, f"{prefix}db/own")
    error = await node.expect_error("update", f"{prefix}sys/remount", **{"from": "db", "to": "moved"})
    assert isinstance(error, ClusterOnHold)


async def test_task_started_while_issuing_does_not_inherit_the_permission(node):
    tasks = []

    async def start_task(engine, _request):
        await engine.system.require_active()
        tasks.append(asyncio.create_task(engine.system.require_active()))

    paths = (Path("creds", read=start_task, issues_own_credentials=True),)
    kind = EngineType(name="custom", summary="A plugin.", create=Engine, paths=paths)
    node.core.namespaces.register(lambda _runtime: kind)
    await start_hold(node)
    await node.request("update", "sys/mounts/plugin", type="custom")
    await node.expect_error("read", "plugin/creds")  # no response is a 404
    with pytest.raises(ClusterOnHold):
        await tasks[0]


async def test_activated_mount_revokes_its_postponed_leases_while_the_others_stay_on_hold(node, prefix, accounts):
    leases = [await issue(node, f"{prefix}{path}/creds") for path in ("db", "other")]
    await start_hold(node)
    await run_all_work(node, 601)
    await node.request("update", f"sys/takeover/activate/{prefix}db")
    await run_all_work(node, 0.01)
    assert accounts.existing == {leases[1]}
    await node.request("read", f"{prefix}db/creds")
    assert isinstance(await node.expect_error("read", f"{prefix}other/creds"), ClusterOnHold)
    await node.request("delete", f"{prefix}sys/mounts/db")
    data = (await node.request("read", "sys/takeover")).data
    assert (data["state"], data["activated_mounts"]) == ("held", [f"{prefix}db/"])


async def test_only_an_activated_mount_runs_its_tasks_and_periodic_work(node, prefix):
    runs = set()

    async def schedule(engine, _request):
        with engine.view.transaction() as tx:
            engine.system.schedule(tx, "rotate", "a", node.time + 100)
        await tx.commit()

    async def rotate(engine, _name):
        await engine.system.require_active()
        runs.add(("task", engine.mount.path))

    async def tidy(engine):
        runs.add(("periodic", engine.mount.path))

    declarations = {"paths": (Path("schedule", update=schedule),), "tasks": (TaskType("rotate", rotate),)}
    kind = EngineType(name="custom", summary="A plugin.", create=Engine, periodic=tidy, **declarations)
    node.core.namespaces.register(lambda _runtime: kind)
    await create_namespaces(node, "team")
    for path in ("a", "b"):
        await node.request("update", f"{prefix}sys/mounts/{path}", type="custom")
        await node.request("update", f"{prefix}{path}/schedule")
    await start_hold(node)
    await node.request("update", f"sys/takeover/activate/{prefix}b/")
    for _ in range(2):
        await run_all_work(node, DAY)
    assert runs == {("task", "b/"), ("periodic", "b/")}


@pytest.mark.parametrize(
    ("path", "message"),
    [("activate/d", "no mount"), ("activate/db/creds", "no mount"), ("activate/sys", "whole"), ("try/db", "plugin")],
)
@pytest.mark.parametrize("prefix", [""])
async def test_unsuitable_mount_is_neither_activated_nor_tried(node, accounts, path, message):
    await start_hold(node)
    error = await node.expect_error("update", f"sys/takeover/{path}")
    assert (type(error), message in str(error)) == (BadRequest, True)
    await try_own_credential(node, "read", "db/own")
    assert isinstance(await node.expect_error("read", "db/creds"), ClusterOnHold)


@pytest.mark.parametrize("action", ["activate", "try"])
async def test_activating_or_trying_a_mount_needs_sudo(node, action):
    await start_hold(node)
    await node.policy("p", 'path "sys/takeover/*" { capabilities = ["update"] }')
    error = await node.expect_error("update", f"sys/takeover/{action}/identity", await node.token("p"))
    assert isinstance(error, PermissionDenied)
