"""A complete in-process node that tests call without HTTP."""

from contextlib import asynccontextmanager

from strongroom_cluster.store import open_store
from strongroom_node.assembly import create_core
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.development import set_up_development
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.seals.registry import create_seal

START = 1_700_000_000.0


class Node:
    """A dev-mode core on memory or a directory, with a manual clock."""

    def __init__(self, folder=None, host=None, **config):
        self.time = START
        self.stepped_seconds = 0.0
        store = open_store(folder, clock=self.now)
        self.core = create_core(
            store,
            create_seal("shamir"),
            CoreConfig(dev_root_token="root", **config),
            self.now,
            host=host,
            monotonic=lambda: self.time - self.stepped_seconds,
        )

    def now(self):
        return self.time

    def step_clock(self, seconds):
        """Step the wall clock as NTP does, without any time passing."""
        self.time += seconds
        self.stepped_seconds += seconds

    async def request(
        self, operation, path, token="root", body=(), /, *, wrap=0.0, address="127.0.0.1", headers=None, **data
    ):
        """Send one request and return its response. `body` takes fields whose names are keywords, such as `address`."""
        if operation in {"list", "scan"} and not path.endswith("/"):
            path += "/"
        request = Request(
            Operation(operation),
            path,
            {**dict(body), **data},
            id="r",
            token=token,
            remote_address=address,
            headers=headers or {},
            wrap_ttl=wrap,
            query={},
        )
        return await self.core.dispatcher.handle(request)

    async def expect_error(self, operation, path, token="root", body=(), /, **more):
        """Send a request that must fail, and return its error."""
        try:
            response = await self.request(operation, path, token, body, **more)
        except RequestError as error:
            return error
        raise AssertionError(f"{operation} {path} was answered: {response}")

    async def policy(self, name, text):
        await self.request("update", f"sys/policies/acl/{name}", policy=text)

    async def token(self, *policies, **wishes):
        """Create a token with only these policies."""
        response = await self.request(
            "update", "auth/token/create", policies=list(policies), no_default_policy=True, **wishes
        )
        return response.auth.client_token


@asynccontextmanager
async def running_node(**config):
    node = Node(**config)
    await node.core.start()
    node.share = await set_up_development(node.core.seal_manager, node.core.components)
    try:
        yield node
    finally:
        await node.core.stop()


async def delete_without_tombstone(node, mount_path, key):
    """Delete a user or role as an earlier release does, which leaves its tokens valid."""
    components = node.core.components
    prefix = "token/" if mount_path == "auth/token/" else components.mounts.get(mount_path).storage_prefix
    with components.scope.view(prefix).transaction() as tx:
        tx.delete(key)
    await tx.commit()


async def store_policy(components, name, text):
    """Store an ACL policy without the checks of a write, as a takeover or an earlier release does."""
    with components.policies._acl_policies.transaction() as tx:
        components.policies.put_in_transaction(tx, name, text)
    await tx.commit()
