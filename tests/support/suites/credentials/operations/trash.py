"""Move secrets and transit keys through the trash, and compare its list for all kinds with the model."""

from weakref import WeakKeyDictionary

from support.suites.credentials.model import CONTAINERS, Item
from support.suites.credentials.operations.mounts import AUTH_METHODS
from support.suites.credentials.operations.registry import NAMESPACES, is_free, operation, select
from support.suites.credentials.world import World

TRASH = select("secret", "key", where=lambda item: item.state == "trashed" and item.parent.exists)

_storage_ids: WeakKeyDictionary[Item, str] = WeakKeyDictionary()
"""The end of each item's entry ID, which is the same in all its deletions."""


def locate(item: Item) -> tuple[Item, str]:
    """Return the namespace whose trash has an item, and the path of its entry."""
    if item.kind in CONTAINERS:
        return item.parent, item.name
    return item.parent.parent, item.parent.name + item.name.removeprefix("data/")


async def list_entries(world: World, namespace: Item, **query) -> list[dict]:
    return (await world.read(f"{namespace.path}sys/trash/entries", **query))["entries"]


async def move_to_trash(world: World, item: Item, api_path: str) -> None:
    namespace, path = locate(item)
    earlier_ids = {entry["id"] for entry in await list_entries(world, namespace, path=path)}
    await world.delete(api_path)
    (entry_id,) = {entry["id"] for entry in await list_entries(world, namespace, path=path)} - earlier_ids
    _storage_ids[item] = entry_id.partition("-")[2]
    world.model.move_to_trash(item)


async def send_to_entry(world: World, method: str, item: Item) -> None:
    namespace, path = locate(item)
    entries = await list_entries(world, namespace, path=path)
    entries = [each for each in entries if each["id"].endswith(_storage_ids[item])]
    world.model.require(len(entries) == 1, "is not in the trash exactly once", item)
    for entry in entries:
        await world.cluster.request(method, namespace.path + entry["api_path"], id=entry["id"])


@operation("transit", 3, key=select("key", where=lambda item: item.exists))
async def delete_key(world, key):
    await move_to_trash(world, key, key.path)


@operation("kv", 3, secret=select("secret"))
async def delete_secret(world, secret):
    await move_to_trash(world, secret, secret.path.replace("/data/", "/metadata/"))


@operation("kv transit", 5, item=TRASH, when=lambda world, item: is_free(world, item.parent, item.name))
async def restore_entry(world, item):
    await send_to_entry(world, "update", item)
    world.model.undo(item)
    world.model.cases[f"{item.kind} returns from the trash"] += 1


@operation("kv transit", 4, item=TRASH)
async def erase_entry(world, item):
    await send_to_entry(world, "delete", item)
    world.model.end(item)
    world.model.cases[f"{item.kind} is erased from the trash"] += 1


@operation("", 0.5, namespace=NAMESPACES)
async def list_trash(world, namespace):
    entry_kinds = {"namespace": "namespace", "secret": "secret", "key": "key"} | dict.fromkeys(AUTH_METHODS, "auth")
    items = [x for x in world.model.items if x.state == "trashed" and x.parent.exists and locate(x)[0] is namespace]
    expected = sorted((entry_kinds.get(item.kind, "mount"), locate(item)[1]) for item in items)
    listed = sorted((entry["kind"], entry["path"]) for entry in await list_entries(world, namespace))
    world.model.require(listed == expected, "lists a wrong trash", namespace)
