"""Callers and clocks for the tests of the tools that read usage counters."""

from strongroom_node.sdk.errors import NotFound, PermissionDenied

TOOLS = """
path "sys/usage/*" { capabilities = ["read", "sudo"] }
path "sys/who" { capabilities = ["update", "sudo"] }
path "sys/policies/try" { capabilities = ["update", "sudo"] }
path "sys/policies/acl/*" { capabilities = ["update"] }
"""


def rule(path, *capabilities, extra=""):
    return f'path "{path}" {{ capabilities = {list(capabilities)} {extra} }}\n'.replace("'", '"')


async def log_in(node, role, *policies):
    """Return a token of an AppRole role with these policies, creating the mount and the role if needed."""
    if "auth/approle/" not in node.core.components.mounts.all():
        await node.request("update", "sys/auth/approle", type="approle")
    path = f"auth/approle/role/{role}"
    settings = {"token_policies": list(policies), "bind_secret_id": False, "token_bound_cidrs": "127.0.0.1/32"}
    await node.request("update", path, **settings)
    role_id = (await node.request("read", f"{path}/role-id")).data["role_id"]
    return (await node.request("update", "auth/approle/login", "", role_id=role_id)).auth.client_token


async def create_operator(node, *rules):
    """Return a token that may use the tools, and that sees what the rules allow."""
    await node.policy("operator", TOOLS + "".join(rules))
    return await node.token("operator")


async def send(node, operation, path, token, /, **data):
    """Send a request, and return whether policies allowed it."""
    try:
        await node.request(operation, path, token, **data)
    except PermissionDenied:
        return False
    except NotFound:
        pass
    return True


async def pass_time(node, seconds):
    """Store the counters, move the clock, and run the maintenance that is due."""
    await node.core.usage.flush()
    node.time += seconds
    await node.core.usage.maintain_namespaces()
