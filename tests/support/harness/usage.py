"""Callers, clocks and requests for the tests of the tools that read usage counters."""

import asyncio
from itertools import batched

from strongroom_node.sdk.errors import NotFound, PermissionDenied

FOLDER = "secret/data/pay/"
"""The folder that the tests of the access review use."""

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


async def create_person(node, name, *policies, **fields):
    """Create an entity that can log in with LDAP, and return its ID. The directory is never contacted."""
    if "auth/ldap/" not in node.core.components.mounts.all():
        await node.request("update", "sys/auth/ldap", type="ldap")
    entity_id = (await node.request("update", "identity/entity", name=name, policies=list(policies), **fields)).data[
        "id"
    ]
    accessor = node.core.components.mounts.get("auth/ldap/").accessor
    await node.request("update", "identity/entity-alias", name=name, mount_accessor=accessor, canonical_id=entity_id)
    return entity_id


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


async def fetch_review(node, path=FOLDER, token="root", prefix="", **fields):
    """Return the last page of a review, with the rows and notes of all pages."""
    rows, notes, cursor = [], [], ""
    while True:
        response = await node.request(
            "update", f"{prefix}sys/policies/review", token, path=path, after=cursor, **fields
        )
        rows += response.data["rows"]
        notes += response.data["notes"]
        if not (cursor := response.data["next"]):
            return response.data | {"rows": rows, "notes": notes}
        assert not response.data["complete"]


def select_columns(report, *names, kind="entity"):
    """Return these columns of the rows of one kind, sorted. Capabilities are joined by spaces."""
    rows = [row | {"capabilities": " ".join(row["capabilities"])} for row in report["rows"] if row["kind"] == kind]
    return sorted((tuple(row[name] for name in names) for row in rows), key=repr)


async def create_company(node, size):
    """Create entities in teams of 25, each with three rules below `FOLDER` from nested groups. Return their IDs."""
    await node.policy("home", rule(FOLDER + "people/{{identity.entity.name}}/*", "create", "read", "update"))
    entity_ids, team_ids = [], []
    for team, numbers in enumerate(batched(range(size), 25, strict=False)):
        requests = (node.request("update", "identity/entity", name=f"person{number}") for number in numbers)
        members = [response.data["id"] for response in await asyncio.gather(*requests)]
        own = f"{FOLDER}team{team}/"
        await node.policy(f"team{team}", rule(own + "*", "read", "update") + rule(own + "+/keys", "deny"))
        fields = {"name": f"team{team}", "policies": [f"team{team}"], "member_entity_ids": members}
        team_ids.append((await node.request("update", "identity/group", **fields)).data["id"])
        entity_ids += members
    await node.policy("shared", rule(FOLDER + "shared/*", "read"))
    await node.request("update", "identity/group", name="all", policies=["home", "shared"], member_group_ids=team_ids)
    return entity_ids
