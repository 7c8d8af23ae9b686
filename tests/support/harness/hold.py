"""The hold after a takeover, on a node that already has state."""

import re

from support.harness.due_work import revoke_all_due, run_due_jobs

from strongroom_node.core.hold import is_rejected_on_hold
from strongroom_node.sdk.errors import ClusterOnHold, RequestError
from strongroom_node.sdk.request import Operation

DAY = 86400


async def start_hold(node):
    await node.core.components.takeover_hold.start({}, node.core.now())


async def run_all_work(node, seconds=0.0):
    """Advance the clock, and run the revocations, tasks and periodic work of all namespaces."""
    node.time += seconds
    await revoke_all_due(node.core.components.expiration)
    await node.core.periodic.run_hooks()
    await run_due_jobs(node.core.namespaces.scheduler)


async def try_everything_on_hold(node, mount, leases=(), bodies=None):
    """Start the hold, and call every operation of a mount. Return the paths and operations that the hold rejected.

    Each placeholder is `app`. `bodies` has the fields of writes by path, and may name more paths. Nothing is deleted,
    and no new credential is issued.
    The caller checks that the external system is unchanged.
    """
    await start_hold(node)
    route, bodies, rejected = node.core.components.router.find(mount), bodies or {}, set()
    calls = {(path, Operation.UPDATE): False for path in bodies}
    for declaration in route.table.paths:
        for operation in declaration.handlers.keys() - {Operation.CREATE}:
            is_rejected = is_rejected_on_hold(route.type, declaration, operation)
            if is_rejected or not (operation is Operation.DELETE or declaration.issues_own_credentials):
                calls[re.sub(r"\{.*?\}", "app", declaration.pattern), operation] = is_rejected
    for (path, operation), is_rejected in calls.items():
        try:
            await node.request(operation, mount + path, "root", bodies.get(path, {}))
        except ClusterOnHold:
            rejected.add((path, operation.value))
        except RequestError:
            pass
        assert not is_rejected or (path, operation.value) in rejected
    for lease in leases:
        lease_id = lease.secret.lease_id
        error = await node.expect_error("update", "sys/leases/renew", lease_id=lease_id, increment=DAY)
        assert isinstance(error, ClusterOnHold) or not lease.secret.renewable
        assert isinstance(await node.expect_error("update", f"sys/leases/revoke-force/{lease_id}"), ClusterOnHold)
        assert isinstance(await node.expect_error("delete", f"sys/mounts/{mount[:-1]}"), ClusterOnHold)
        assert not node.core.components.mounts.get(mount).tainted
        assert (await node.request("update", "sys/leases/revoke", lease_id=lease_id)).status == 202
    await run_all_work(node, 2 * DAY)
    return rejected


async def try_own_credential(node, operation, path):
    """Issue, renew and revoke a credential on hold, without a delay. Return the response that issued it."""
    issued = await node.request(operation, path)
    lease_id = issued.secret.lease_id
    if issued.secret.renewable:
        await node.request("update", "sys/leases/renew", lease_id=lease_id)
    assert await node.request("update", "sys/leases/revoke", lease_id=lease_id) is None
    assert node.core.components.leases.get_stored(lease_id) is None
    return issued


async def activate(node):
    await node.request("update", "sys/takeover/activate")
    await run_all_work(node, 0.01)
