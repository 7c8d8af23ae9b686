"""External groups on an in-process node."""


async def create_external_group(node, mount, name):
    """Create a group whose alias on an auth method, and whose policy, have its name. Return its ID."""
    accessor = (await node.request("read", f"sys/auth/{mount}")).data["accessor"]
    group_id = (await node.request("update", "identity/group", name=name, type="external", policies=name)).data["id"]
    await node.request("update", "identity/group-alias", name=name, canonical_id=group_id, mount_accessor=accessor)
    return group_id


async def list_identity_policies(node, auth):
    """Return the policies that a token has from its entity and groups now."""
    return (await node.request("read", "auth/token/lookup-self", auth.client_token)).data.get("identity_policies") or []
