"""An identity provider that sends SCIM requests to an in-process node over HTTP."""

import json
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode

from support.harness.edge import message
from support.harness.inline_auth import JWT_CONFIG, JWT_ROLE, set_up_jwt, sign_jwt

USER = "urn:ietf:params:scim:schemas:core:2.0:User"
GROUP = "urn:ietf:params:scim:schemas:core:2.0:Group"
ENTERPRISE = "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User"
PATCH = "urn:ietf:params:scim:api:messages:2.0:PatchOp"
POLICY = 'path "identity/scim/v2/*" { capabilities = ["read", "update", "patch", "delete"] }'


@dataclass
class IdentityProvider:
    node: Any
    server: Any
    prefix: str
    token: str
    principal: str
    accessor: str
    client_path: str

    async def send(self, method, path, body=None, /, *, content_type="application/scim+json; charset=utf-8", **query):
        target = f"/v1/{self.prefix}identity/scim/v2/{path}" + (f"?{urlencode(query)}" if query else "")
        payload = b"" if body is None else body if isinstance(body, bytes) else json.dumps(body).encode()
        headers = (f"Authorization: Bearer {self.token}", f"Content-Type: {content_type}")
        connection = await self.server.connect()
        try:
            return await connection.request(message(method, target, *headers, body=payload))
        finally:
            connection.writer.close()

    async def get(self, path, **query):
        reply = await self.send("GET", path, **query)
        assert reply.status == 200, reply.body
        return reply.json

    async def find(self, path, expression):
        """Return the IDs of the resources that match a filter."""
        return [resource["id"] for resource in (await self.get(path, filter=expression))["Resources"]]

    async def create_user(self, name, **attributes):
        reply = await self.send("POST", "Users", {"schemas": [USER], "userName": name, **attributes})
        assert reply.status == 201, reply.body
        return reply.json["id"]

    async def create_group(self, name, *member_ids):
        body = {"schemas": [GROUP], "displayName": name, "members": [{"value": each} for each in member_ids]}
        reply = await self.send("POST", "Groups", body)
        assert reply.status == 201, reply.body
        return reply.json["id"]

    async def patch(self, path, *operations, **query):
        return await self.send("PATCH", path, {"schemas": [PATCH], "Operations": list(operations)}, **query)

    async def replace(self, path, **attributes):
        return await self.patch(path, {"op": "replace", "value": attributes})

    async def add_members(self, group_id, *member_ids):
        members = [{"value": each} for each in member_ids]
        return await self.patch(f"Groups/{group_id}", {"op": "add", "path": "members", "value": members})

    async def list_members(self, group_id):
        return {member["value"] for member in (await self.get(f"Groups/{group_id}"))["members"]}

    async def configure(self, **settings):
        await self.node.request("update", self.client_path, **settings)

    async def link(self, token="root", **fields):
        """Request a plan as an administrator, apply it, and return its actions by the ID of their objects."""
        path = f"{self.client_path}/link"
        plan = (await self.node.request("update", path, token, **fields)).data
        await self.node.request("update", path, token, plan_id=plan["plan_id"], **fields)
        return {step["id"]: step["action"] for step in plan["steps"]}

    async def read_status(self):
        return (await self.node.request("read", f"{self.client_path}/status")).data

    async def log_in(self, name, **claims):
        """Log in as a user of the client's auth method, and return the `auth` block."""
        jwt = sign_jwt(name, self.node.now(), **claims)
        return (await self.node.request("update", f"{self.prefix}auth/jwt/login", "", jwt=jwt)).auth


async def register_provider(node, server, name="okta", prefix=""):
    """Create a SCIM client with a principal and its token. All clients of a namespace share one auth method."""

    async def write(path, /, **data):
        return await node.request("update", prefix + path, **data)

    if "jwt/" not in (await node.request("read", f"{prefix}sys/auth")).data:
        await write("sys/auth/jwt", type="jwt")
        await write("auth/jwt/config", **JWT_CONFIG)
        await write("auth/jwt/role/ci", **JWT_ROLE)
    mounts = (await node.request("read", f"{prefix}sys/auth")).data
    accessor = mounts["jwt/"]["accessor"]
    await write("sys/policies/acl/scim", policy=POLICY)
    principal = (await write("identity/entity", name=f"scim-{name}")).data["id"]
    await write("identity/entity-alias", name=name, canonical_id=principal, mount_accessor=mounts["token/"]["accessor"])
    await write("auth/token/roles/scim", allowed_entity_aliases="*", orphan=True)
    token = (await write("auth/token/create/scim", entity_alias=name, policies=["scim"])).auth.client_token
    await write(f"identity/scim/client/{name}", access_grant_principal=principal, alias_mount_accessor=accessor)
    return IdentityProvider(node, server, prefix, token, principal, accessor, f"{prefix}identity/scim/client/{name}")


def describe_failure(reply):
    """Return the status and `scimType` of a response, after checking that it is a SCIM error."""
    assert reply["Content-Type"] == "application/scim+json", reply.body
    assert reply.json["schemas"] == ["urn:ietf:params:scim:api:messages:2.0:Error"], reply.body
    assert reply.json["status"] == str(reply.status)
    return reply.status, reply.json.get("scimType")


def register_cluster_client(cluster, prefix=""):
    """Create a SCIM client on a cluster of real servers, with aliases on `auth/jwt`. Return the principal's token."""
    leader = cluster.leader()

    def write(path, body):
        return cluster.root(leader, "PUT", prefix + path, body)

    set_up_jwt(write, POLICY)
    login = leader.request("PUT", f"{prefix}auth/jwt/login", {"jwt": sign_jwt("provisioner")}).body["auth"]
    accessor = cluster.root(leader, "GET", f"{prefix}sys/auth").data["jwt/"]["accessor"]
    write("identity/scim/client/idp", {"access_grant_principal": login["entity_id"], "alias_mount_accessor": accessor})
    return login["client_token"]
