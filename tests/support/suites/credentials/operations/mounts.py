"""Create namespaces and mounts, and move them through the trash."""

from support.suites.credentials.cluster import DAY_SECONDS
from support.suites.credentials.model import CONTAINERS, Item
from support.suites.credentials.operations.registry import LONG_TTL_DAYS, NAMESPACES, is_free, operation, select
from support.suites.credentials.world import World

AUTH_METHODS = ("userpass", "approle")
APP_POLICY = 'path "auth/token/create" { capabilities = ["update"] }\npath "+/creds/*" { capabilities = ["read"] }'
CREATION = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'"

TRASH = select(*CONTAINERS, where=lambda item: item.state == "trashed" and item.parent.exists)


def locate(item: Item, directory: str = "sys") -> str:
    """Return the path at which a mount or namespace is created and deleted, or that of its entry in the trash."""
    table = "namespaces/" if item.kind == "namespace" else "" if item.kind in AUTH_METHODS else "mounts/"
    return f"{item.parent.path}{directory}/{table}{item.name.removesuffix('/')}"


def identify(item: Item) -> dict[str, str]:
    return {"id" if item.kind == "namespace" else "accessor": item.value}


async def write_app_policy(world: World, namespace: Item) -> None:
    await world.write(f"{namespace.path}sys/policies/acl/app", policy=APP_POLICY)


@operation(
    "namespaces",
    4,
    parent=select("namespace", where=lambda item: item.works and item.path.count("/") < 2),
    when=lambda world, parent: is_free(world, parent, "team/"),
)
async def create_namespace(world, parent):
    namespace = world.add("namespace", parent, "team/")
    namespace.value = (await world.write(locate(namespace))).data["id"]
    await write_app_policy(world, namespace)


@operation(
    "",
    8,
    namespace=NAMESPACES,
    kind=lambda world: sorted(world.areas & CONTAINERS),
    when=lambda world, namespace, kind: is_free(world, namespace, "auth/" * (kind in AUTH_METHODS) + f"{kind}/"),
)
async def enable(world, namespace, kind):
    mount = world.add(kind, namespace, "auth/" * (kind in AUTH_METHODS) + f"{kind}/")
    await world.write(locate(mount), type=kind, options={"version": "2"} if kind == "kv" else {})
    mount.value = (await world.read(locate(mount)))["accessor"]
    if kind in AUTH_METHODS:  # the probes of ended credentials are failed logins
        await world.write(f"{locate(mount)}/tune", user_lockout_config={"lockout_disable": True})
    elif kind == "pki":
        await world.write(f"{mount.path}roles/any", allow_any_name=True, key_type="ec", ttl=f"{LONG_TTL_DAYS}d")
    elif kind == "database":
        url = "postgresql://{{username}}:{{password}}@127.0.0.1/app?sslmode=disable"  # the fake opens no connection
        connection = {"connection_url": url, "username": "admin", "password": "admin", "allowed_roles": "*"}
        await world.write(f"{mount.path}config/db", plugin_name="postgresql-database-plugin", **connection)
        await world.write(f"{mount.path}roles/app", db_name="db", creation_statements=CREATION, default_ttl="32d")


@operation(
    "",
    1.2,
    item=select(*CONTAINERS, where=lambda item: item.works and item.parent),
    when=lambda world, item: (
        not any(x.parent is item and x.kind == "namespace" and x.exists for x in world.model.items)
    ),
)
async def move_to_trash(world, item):
    await world.delete(locate(item))
    while item.kind == "namespace" and item.value in await world.read_names():  # the response waits only briefly
        await world.cluster.run_background_work()
    world.model.move_to_trash(item)


@operation("", 2, probes_all=True, item=TRASH, when=lambda world, item: is_free(world, item.parent, item.name))
async def undo(world, item):
    await world.write(locate(item, "sys/trash"), **identify(item))
    world.model.undo(item)
    world.model.cases["undo"] += 1


@operation("", 3, item=TRASH)
async def erase(world, item):
    await world.delete(locate(item, "sys/trash"), **identify(item))
    world.model.end(item)


@operation("", 0.5, probes_all=True)
async def wait_a_day(world):
    world.cluster.clock.advance(DAY_SECONDS)
    await world.cluster.run_background_work()
    world.model.pass_days(1)
