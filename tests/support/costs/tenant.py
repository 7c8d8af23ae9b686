"""The administrator of a namespace, and the requests that it can send to every route."""

import re
from contextlib import suppress

from support.harness.namespaces import EVERYTHING, create_namespaces

from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.request import Operation, Request


class Administrator:
    """Sends requests like a `Node`, with its own token for "root". Its entity and `deny` rule activate all filters."""

    def __init__(self, node):
        self.node = node
        self.prefix = self.token = self.entity_id = ""
        self.namespace_id = node.core.components.namespace.id

    async def set_up(self, *, is_root_namespace=False):
        self.token = "root"
        if not is_root_namespace:
            [self.namespace_id] = await create_namespaces(self.node, "t")
            self.prefix = "t/"
            await self.request("update", "sys/mounts/secret", type="kv-v2")
        await self.request(
            "update", "sys/policies/acl/admin", policy=EVERYTHING + '\npath "x" { capabilities = ["deny"] }'
        )
        await self.request("update", "auth/token/roles/people", allowed_entity_aliases=["*"])
        auth = (await self.request("update", "auth/token/create/people", entity_alias="admin", policies=["admin"])).auth
        self.token = auth.client_token
        self.entity_id = auth.entity_id
        return self

    @property
    def components(self):
        return self.node.core.namespaces.open(self.namespace_id).components

    async def request(self, operation, path, token="root", body=(), /, **data):
        return await self.node.request(
            operation, self.prefix + path, self.token if token == "root" else token, body, **data
        )

    async def send(self, operation, path, body=(), token="root", certificate=b""):
        if certificate:
            request = Request(Operation(operation), self.prefix + path, dict(body), client_certificate=certificate)
            return await self.node.core.dispatcher.handle(request)
        return await self.request(operation, path, token, body)

    async def try_send(self, *request):
        """Return the response, or None if the request is rejected."""
        with suppress(RequestError):
            return await self.send(*request)
        return None

    def list_reads(self):
        """Return each read, list and scan that a tenant has, on one mount of each type. Every name is `model`."""
        components = self.components
        mounts = {(mount.is_auth, mount.type): mount for _, mount in sorted(components.mounts.all().items())}
        return [
            (operation.value, mount.path + re.sub(r"\{\w+\+?\}", "model", re.sub(r"\{\w+\*\}", "", path.pattern)))
            for mount in mounts.values()
            for path in components.router.get_route(mount).table.paths
            if not path.streams and not path.side_effects and (path.in_namespaces or mount.path != "sys/")
            if "openapi" not in path.pattern  # it is slow, and depends only on the mounts
            for operation in (Operation.READ, Operation.LIST, Operation.SCAN)
            if operation in path.handlers
        ]
