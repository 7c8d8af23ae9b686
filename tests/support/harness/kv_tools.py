"""Helpers for the tests of `kv move`, `kv undo` and the trash, on an in-process node."""

import json

import msgspec

from strongroom_node.sdk.errors import NotFound


def build_policy(rules):
    """Format a policy from a map of path patterns to space-separated capabilities."""
    return "\n".join(f'path "{path}" {{ capabilities = {json.dumps(names.split())} }}' for path, names in rules.items())


async def create_token(node, rules, extra=""):
    name = f"policy{len((await node.request('list', 'sys/policies/acl')).data['keys'])}"
    await node.request("update", f"sys/policies/acl/{name}", policy=build_policy(rules) + "\n" + extra)
    return (
        await node.request("update", "auth/token/create", policies=[name], no_default_policy=True)
    ).auth.client_token


def build_api_path(prefix, path):
    mount, _, name = path.partition("/")
    return f"{mount}/{prefix}/{name}"


async def put(node, path, *values):
    """Write one version for each value."""
    for value in values:
        await node.request("update", build_api_path("data", path), data={"value": value})


async def get(node, path, **query):
    """Return a version's value, or None if it cannot be read."""
    try:
        data = (await node.request("read", build_api_path("data", path), **query)).data["data"]
    except NotFound:
        return None
    return data and msgspec.json.decode(data)["value"]


async def dump_folder(node, folder):
    """Return the metadata and the values of all versions of each secret, by relative name."""
    try:
        names = (await node.request("scan", build_api_path("metadata", folder))).data["keys"]
    except NotFound:
        return {}
    secrets = {}
    for name in names:
        metadata = (await node.request("read", build_api_path("metadata", folder + name))).data
        secrets[name] = metadata, [await get(node, folder + name, version=int(n)) for n in metadata["versions"]]
    return secrets


def list_records(node, mount):
    """Return the storage keys of a mount."""
    return node.core.components.router.find(mount).engine.view.walk()
