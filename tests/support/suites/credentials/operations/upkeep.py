"""Move, rename, tidy and use up things, which changes the records that a restore compares."""

from support.suites.credentials.model import CONTAINERS, Item
from support.suites.credentials.operations.mounts import TRASH, identify, locate
from support.suites.credentials.operations.registry import is_free, operation, select
from support.suites.credentials.world import World, probe_secret_id

MOUNTS = CONTAINERS - {"namespace"}


def build_other_name(item: Item) -> str:
    """Return `kv2/` for `kv/`, and the reverse."""
    return item.name.replace("2/", "/") if item.name.endswith("2/") else item.name.removesuffix("/") + "2/"


def is_other_name_free(world: World, item: Item) -> bool:
    return is_free(world, item.parent, build_other_name(item))


@operation("", 0.7, item=select(*MOUNTS), when=is_other_name_free)
async def move_mount(world, item):
    await world.write(f"{item.parent.path}sys/remount", body={"from": item.name, "to": build_other_name(item)})
    item.name = build_other_name(item)
    world.model.end_sessions(item)
    world.model.cases["mount is moved"] += 1


@operation("", 0.7, probes_all=True, item=TRASH, when=is_other_name_free)
async def undo_at_other_path(world, item):
    await world.write(locate(item, "sys/trash"), to=build_other_name(item).removeprefix("auth/"), **identify(item))
    item.name = build_other_name(item)
    world.model.undo(item)
    world.model.cases["undo at another path"] += 1


@operation("", 0.3)
async def rotate_barrier_key(world):
    await world.write("sys/rotate")


@operation("approle", 0.5, mount=select("approle"))
async def tidy_secret_ids(world, mount):
    await world.write(f"{mount.path}tidy/secret-id")


@operation("approle", 1, role=select("role"))
async def use_up_secret_id(world, role):
    """Log in with a single-use secret ID."""
    value = (await world.write(f"{role.path}/secret-id", num_uses=1)).data["secret_id"]
    await probe_secret_id(world, secret_id := world.add("secret ID", role, value=value))
    world.model.end(secret_id)


@operation("transit", 1, key=select("key"))
async def soft_delete_key(world, key):
    await world.delete(f"{key.path}/soft-delete")
    key.is_suspended = True
