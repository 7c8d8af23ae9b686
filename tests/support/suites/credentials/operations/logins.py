"""Create, use and delete users, entities, roles and secret IDs."""

import math
from contextlib import nullcontext, suppress

from support.suites.credentials.model import ALIAS_RETENTION_SECONDS, Item
from support.suites.credentials.operations.mounts import move_to_trash
from support.suites.credentials.operations.registry import LONG_TTL_DAYS, TTL_DAYS, is_free, operation, select
from support.suites.credentials.world import LOST, REVIVED, World, probe_secret_id

from strongroom_node.sdk.errors import BadRequest


def end_tokens_keeping_leases(world: World, record: Item, *lease_owners: Item) -> None:
    """End the tokens of a user or role. Their leases then end only with the auth method or `lease_owners`."""
    for lease in select("lease", where=lambda item: item.exists and record in item.ends_with)(world):
        world.former_tokens.setdefault(lease, {item for item in lease.ends_with if item.kind == "token"})
        lease.ends_with &= {record.parent, *lease_owners}
        world.model.cases["lease is detached"] += 1
    world.model.end(*(x for x in world.model.items if x.kind in {"token", "batch token"} and record in x.ends_with))


# --- users and entities


@operation(
    "userpass",
    4,
    mount=select("userpass"),
    name=("ann", "bob"),
    when=lambda world, mount, name: is_free(world, mount, f"users/{name}"),
)
async def create_user(world, mount, name):
    if alias := world.model.find(mount, "alias", f"users/{name}"):
        world.model.cases["replaced user keeps its entity"] += alias.removal_time < math.inf
        alias.removal_time = math.inf
    await change_password(world, world.add("user", mount, f"users/{name}"))


@operation("userpass", 2, user=select("user"))
async def change_password(world, user):
    former_password = world.model.find(user, "password", "")
    world.model.end(former_password)
    password = world.add("password", user, value=f"password-{world.step_number}")
    await world.write(user.path, password=password.value, **{} if former_password else {"token_policies": ["app"]})


@operation("userpass", 3, password=select("password"), when=lambda world, password: world.model.should_work(password))
async def log_in_with_password(world, password):
    token, entity = await world.log_in(password)
    user, mount = password.parent, password.parent.parent
    world.add("token", mount.parent, value=token, ends_with=frozenset({user, mount, entity}))


@operation(
    "userpass approle",
    3,
    credential=select("password", "secret ID"),
    when=lambda world, credential: world.model.should_work(credential),
)
async def log_in_for_batch_token(world, credential):
    record, mount = credential.parent, credential.parent.parent
    ends_with = {record, mount}
    await world.write(record.path, token_type="batch")
    if credential.kind == "password":
        token, entity = await world.log_in(credential)
        ends_with.add(entity)
    else:
        token = (await probe_secret_id(world, credential)).auth.client_token
    await world.write(record.path, token_type="default")
    world.add("batch token", mount.parent, value=token, ends_with=frozenset(ends_with))


@operation("userpass", 1.5, user=select("user"), when=lambda world, user: "review" not in world.areas)
async def demote_user(world, user):
    """Add a policy, which ends nothing, and take the user's own away for a moment."""
    await world.write(user.path, token_policies=["app", "extra"], token_ttl="32d")
    await world.compare(is_complete=True)
    for policy in ("extra", "app"):
        await world.write(user.path, token_policies=[policy])
    end_tokens_keeping_leases(world, user, user, *(item for item in world.model.items if item.kind == "entity"))


@operation("userpass", 3, user=select("user"))
async def delete_user(world, user):
    await world.delete(user.path)
    world.model.end(user)
    if (alias := world.model.find(user.parent, "alias", user.name)) and alias.works:  # a disabled entity's stays
        alias.removal_time = world.cluster.clock() + ALIAS_RETENTION_SECONDS
        world.scheduled_aliases.add(alias)


@operation("userpass", 1.5, user=select("user"), seconds=(0, ALIAS_RETENTION_SECONDS))
async def replace_user(world, user, seconds):
    """Create a deleted user again: at once, as Terraform does, or later, for another person."""
    await delete_user(world, user)
    world.cluster.clock.advance(seconds)
    await world.remove_due_aliases()
    await create_user(world, user.parent, user.name.removeprefix("users/"))


@operation("userpass", 1, mount=select("userpass"))
async def destroy_auth_method(world, mount):
    """Delete the users and then their auth method, as `terraform destroy` does."""
    for user in select("user", where=lambda item: item.parent is mount and item.exists)(world):
        await delete_user(world, user)
    await move_to_trash(world, mount)


@operation("userpass", 1, entity=select("entity"))
async def offboard(world, entity):
    await world.write(f"{entity.parent.path}sys/offboard/{entity.value}")
    entity.is_suspended = True
    world.model.end_sessions(entity)


@operation("userpass", 1, entity=select("entity", where=lambda item: item.exists and item.is_suspended))
async def enable_entity(world, entity):
    await world.write(entity.path, disabled=False)
    entity.is_suspended = False
    world.enabled_again.add(entity)


@operation(
    "userpass",
    3,
    alias=select("alias", where=lambda item: item.exists and item.needs.exists and item.needs.is_suspended),
    when=lambda world, alias: (
        world.model.find(alias.parent, "user", alias.name) and alias.needs not in world.unpredictable
    ),
)
async def remove_alias_for_a_moment(world, alias):
    """Delete the alias of a disabled entity, which must not readmit its user."""
    directory = f"{alias.parent.parent.path}identity/"
    (stored,) = [
        x for x in (await world.read(alias.needs.path))["aliases"] if x["mount_accessor"] == alias.parent.value
    ]
    await world.delete(f"{directory}entity-alias/id/{stored['id']}")
    if world.review:
        await world.review.check()
    await world.compare(is_complete=True)
    await world.write(
        f"{directory}entity-alias", **{key: stored[key] for key in ("name", "mount_accessor", "canonical_id")}
    )
    world.model.cases["disabled entity loses its alias"] += 1


def has_specified_fate(world: World, entity: Item) -> bool:
    """Exclude two deletions, after which the manual does not say what returns with an auth method.

    The entity was offboarded and enabled again; or its alias is all that a method in the trash has left. The model
    also lacks the block that a disabled entity leaves on its user in the trash.
    """
    mounts = [x.parent for x in world.model.items if x.needs is entity and x.state == "live"]
    users = select("user", where=lambda item: item.state == "live" and item.parent in mounts)(world)
    is_in_trash = not all(mount.exists for mount in mounts)
    return entity not in world.enabled_again and not (is_in_trash and (entity.is_suspended or not users))


@operation("userpass", 2, entity=select("entity", where=lambda item: item.exists), when=has_specified_fate)
async def delete_entity(world, entity):
    aliases = [item for item in world.model.items if item.kind == "alias" and item.needs is entity and item.exists]
    would_readmit = entity.is_suspended and any(world.model.find(x.parent, "user", x.name) for x in aliases)
    with suppress(BadRequest) if would_readmit else nullcontext():
        await world.delete(entity.path)
        world.model.require(not would_readmit, "is deleted, although its user could log in again", entity)
        world.model.end(entity)


# --- roles and secret IDs


@operation(
    "approle",
    4,
    mount=select("approle"),
    name=("ci", "web", "cron"),
    when=lambda world, mount, name: is_free(world, mount, f"role/{name}"),
)
async def create_role(world, mount, name):
    """Create a role with a secret ID. Its role ID is fixed, so only the secret IDs tell it from a namesake."""
    role = world.add("role", mount, f"role/{name}")
    await world.write(role.path, role_id=role.name, token_policies=["app"])
    await create_secret_id(world, role, LONG_TTL_DAYS)


@operation("approle", 2, role=select("role"), days=TTL_DAYS)
async def create_secret_id(world, role, days):
    secret_id = (await world.write(f"{role.path}/secret-id", ttl=f"{days}d")).data["secret_id"]
    world.add("secret ID", role, value=secret_id, expiry_day=world.model.day + days)


@operation("approle", 3, secret_id=select("secret ID"))
async def destroy_secret_id(world, secret_id):
    await world.write(f"{secret_id.path}/secret-id/destroy", secret_id=secret_id.value)
    world.model.end(secret_id)


@operation("approle", 4, secret_id=select("secret ID"))
async def log_in_with_secret_id(world, secret_id):
    role, mount = secret_id.parent, secret_id.parent.parent
    token = (await probe_secret_id(world, secret_id)).auth.client_token
    world.add("token", mount.parent, value=token, ends_with=frozenset({role, mount}))


@operation(
    "approle",
    1.5,
    token=select("token", where=lambda item: item.works and {x.kind for x in item.ends_with} == {"role", "approle"}),
    policies=("extra", "app,extra"),
    when=lambda world, **_: "review" not in world.areas,  # its roles have further policies
)
async def renew_with_changed_role(world, token, policies):
    """Renew a login's token while its role has lost a policy, or has only gained one."""
    role = next(item for item in token.ends_with if item.kind == "role")
    await world.write(role.path, token_policies=policies)
    response = None
    with suppress(BadRequest):
        response = await world.write(f"{token.path}auth/token/renew-self", token=token.value)
    world.model.require(bool(response) == ("app" in policies), REVIVED if response else LOST, token)
    await world.write(role.path, token_policies=["app"])


@operation("approle", 3, role=select("role"))
async def delete_role(world, role):
    """Delete a role. Its tokens end, but their leases are detached, and end only with the auth method."""
    await world.delete(role.path)
    end_tokens_keeping_leases(world, role)
    world.model.end(role)
