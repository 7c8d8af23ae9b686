"""Create and revoke tokens and leases."""

from support.suites.credentials.operations.registry import LONG_TTL_DAYS, NAMESPACES, TTL_DAYS, operation, select

TOKENS = select("token")


@operation("database namespaces", 1, namespace=NAMESPACES, kind=("token", "token", "batch token"), days=TTL_DAYS)
async def create_orphan_token(world, namespace, kind, days):
    fields = {"policies": ["app"], "ttl": f"{days}d", "type": "service" if kind == "token" else "batch"}
    response = await world.write(f"{namespace.path}auth/token/create-orphan", **fields)
    world.add(kind, namespace, value=response.auth.client_token, expiry_day=world.model.day + days)


@operation("", 1, parent=TOKENS, kind=("token", "token", "batch token"))
async def create_child_token(world, parent, kind):
    fields = {"ttl": f"{LONG_TTL_DAYS}d", "type": "service" if kind == "token" else "batch"}
    token = (await world.write(f"{parent.path}auth/token/create", token=parent.value, **fields)).auth.client_token
    world.add(kind, parent.parent, value=token, ends_with=parent.ends_with | {parent})


@operation("", 1.5, token=TOKENS)
async def revoke_token(world, token):
    await world.write(f"{token.path}auth/token/revoke", body={"token": token.value})
    world.model.end(token)


@operation(
    "database", 10, mount=select("database"), token=TOKENS, when=lambda _, mount, token: mount.parent is token.parent
)
async def create_lease(world, mount, token):
    response = await world.cluster.request("read", f"{mount.path}creds/app", token=token.value)
    lease = world.add("lease", mount, value=response.data["username"], ends_with=token.ends_with | {token})
    world.lease_ids[lease] = response.secret.lease_id


@operation("database", 4, lease=select("lease"))
async def revoke_lease(world, lease):
    await world.write(f"{lease.parent.parent.path}sys/leases/revoke", lease_id=world.lease_ids[lease])
    world.model.end(lease)


@operation(
    "database",
    3,
    mount=select("database"),
    token=select("token", where=lambda item: item.works and item.ends_with),
    when=lambda _, mount, token: mount.parent is token.parent,
)
async def create_lease_of_grandchild(world, mount, token):
    for _ in range(2):
        await create_child_token(world, token, "token")
        token = world.model.items[-1]
    await create_lease(world, mount, token)


def list_former_tokens(world):
    tokens = {*tokens for lease, tokens in world.former_tokens.items() if lease.works}
    return [item for item in world.model.items if item in tokens and item.state == "ended" and item.parent.works]


@operation("database", 6, token=list_former_tokens)
async def revoke_ended_token(world, token):
    """Revoke a token that has ended with its role, which ends the leases that it and its descendants have left."""
    await revoke_token(world, token)
    world.model.end(*(lease for lease, tokens in world.former_tokens.items() if token in tokens))
