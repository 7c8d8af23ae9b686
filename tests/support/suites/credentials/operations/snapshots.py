"""Save and restore snapshots, and fail over."""

from contextlib import suppress
from typing import Any

from support.harness.clusters.restores import SNAPSHOT, decode_data
from support.harness.raft_node import Body
from support.suites.credentials.model import Deviation
from support.suites.credentials.operations.mounts import APP_POLICY, write_app_policy
from support.suites.credentials.operations.registry import operation
from support.suites.credentials.restore_promise import Restore
from support.suites.credentials.world import Backup, World

from strongroom_node.sdk.errors import BadRequest, NotFound


def list_ancestors(world: World) -> list[Backup]:
    return world.ancestors


async def upload(world: World, archive: bytes, suffix: str = "", **fields):
    return await world.write(SNAPSHOT + suffix, upload=Body(archive), **fields)


def select_paths(data: dict[str, Any]) -> dict[str, list[str]]:
    return {section: paths for section, paths in data.items() if isinstance(paths, list)}


async def read_report(world: World) -> dict[str, list[str]]:
    with suppress(NotFound):  # each use of the report then shows what is missing
        return select_paths(await world.read(f"{SNAPSHOT}-report"))
    return {}


async def require_rejection(world: World, archive: bytes, case: str, **fields) -> None:
    try:
        await upload(world, archive, **fields)
    except BadRequest:
        world.model.cases[case] += 1
    else:
        world.model.deviations.append(Deviation("a restore was not rejected", detail=case))


@operation("", 3)
async def save(world):
    await world.write("cubbyhole/step", number=world.step_number)  # two snapshots of one index would be one state
    stream = (await world.cluster.request("read", SNAPSHOT)).stream
    archive = b"".join([chunk async for chunk in stream.pieces])
    backup = Backup(f"backup{world.step_number}", archive, world.model.save(), list(world.ancestors))
    world.backups.append(backup)
    world.ancestors.append(backup)


@operation("", 1.5, probes_all=True, backup=list_ancestors)
async def restore(world, backup):
    model, before = world.model, world.model.save()
    await upload(world, backup.archive)
    world.report = await read_report(world)
    await world.cluster.run_background_work()
    Restore(model, backup.snapshot, world.report, await world.read_names()).apply()
    for item, former in before.items():
        was_saved = item in backup.snapshot and backup.snapshot[item].state == "live"
        model.cases[f"ended {item.kind} stays ended"] += was_saved and item.state == "ended"
        model.cases[f"later {item.kind} keeps working"] += item not in backup.snapshot and item.works
        model.cases[f"ended {item.kind} returns"] += former.state == "ended" and item.works
    model.cases["restore"] += 1
    model.cases["newer snapshot after an older one"] += world.last_restored in backup.ancestors
    world.last_restored = backup


@operation(
    "",
    1,
    probes_all=True,
    too_early=list_ancestors,
    backup=list_ancestors,
    when=lambda _, too_early, backup: too_early in backup.ancestors,
)
async def restore_two(world, too_early, backup):
    """Search for the last good snapshot, as an operator does."""
    await restore(world, too_early)
    await world.compare(is_complete=True)
    await restore(world, backup)


@operation("", 0.4, probes_all=True, backup=list_ancestors)
async def preview(world, backup):
    await upload(world, backup.archive, "-preview")
    world.model.cases["preview"] += 1


@operation("", 0.4, probes_all=True, backup=list_ancestors)
async def preview_and_restore(world, backup):
    report = select_paths(decode_data(await upload(world, backup.archive, "-preview")))
    await restore(world, backup)
    if report != world.report:
        world.model.deviations.append(Deviation("the preview differs", detail=f"{report}, but then {world.report}"))


@operation("", 0.2, probes_all=True, backup=list_ancestors)
async def restore_truncated_archive(world, backup):
    await require_rejection(world, backup.archive[:-100], "truncated archive is rejected")


@operation("", 0.3, probes_all=True, backup=list_ancestors)
async def restore_and_lock_out_the_caller(world, backup):
    """Restore with a batch token whose permission the snapshot lacks, which is rejected as late as possible."""
    await world.write("sys/policies/acl/app", policy=f'{APP_POLICY}\npath "{SNAPSHOT}" {{ capabilities = ["update"] }}')
    token = (await world.write("auth/token/create-orphan", policies=["app"], type="batch")).auth.client_token
    await require_rejection(world, backup.archive, "lockout is rejected", token=token)
    await write_app_policy(world, world.model.root)


@operation("exact", 1, probes_all=True, backup=list_ancestors)
async def restore_exactly(world, backup):
    """Return to a snapshot's state. That does not reach the database's users, or batch tokens, which are not stored."""
    await upload(world, backup.archive, exact=True)
    for item in world.model.items:
        former_state = item.state
        world.model.rewind(item, backup.snapshot)
        if item.kind in {"lease", "batch token"} and (item.state != former_state or item not in backup.snapshot):
            world.unpredictable.add(item)
    world.former_tokens.clear()
    world.ancestors = [*backup.ancestors, backup]
    await world.cluster.run_background_work()
    world.model.pass_days(0)


@operation("exact", 2, probes_all=True, backup=lambda world: [x for x in world.backups if x not in world.ancestors])
async def restore_abandoned_snapshot(world, backup):
    await require_rejection(world, backup.archive, "snapshot that is no ancestor is rejected")


@operation("failover", 2, probes_all=True)
async def fail_over(world):
    await world.cluster.fail_over()
    world.model.cases["failover"] += 1
