"""An in-process node on which a test saves a snapshot, decides something, and restores the snapshot."""

from contextlib import asynccontextmanager

import msgspec
from support.harness.clocks import FakeClock
from support.harness.polling import wait_until
from support.harness.raft_node import Body, RaftNode

from strongroom_node.sdk.errors import RequestError

SNAPSHOT = "sys/storage/raft/snapshot"


def decode_data(response):
    """Return a response's data as a client sees it, also the parts that an engine has encoded already."""
    return msgspec.json.decode(msgspec.json.encode(response.data))


class RestoringNode(RaftNode):
    """A node with a manual clock. The paths of its short methods are relative to the namespace `prefix`."""

    def __init__(self, folder, **options) -> None:
        self.clock = FakeClock()
        self.prefix = ""
        super().__init__(folder, now=self.clock, **options)

    async def write(self, path, /, **data):
        return await self.request("update", self.prefix + path, **data)

    async def read(self, path, /, **data):
        return decode_data(await self.request("read", self.prefix + path, **data))

    async def delete(self, path):
        await self.request("delete", self.prefix + path)

    async def succeeds(self, operation, path, /, **data) -> bool:
        try:
            await self.request(operation, self.prefix + path, **data)
        except RequestError:
            return False
        return True

    async def accepts(self, token: str) -> bool:
        return await self.succeeds("read", "auth/token/lookup-self", token=token)

    async def create_token(self, **fields) -> str:
        return (await self.write("auth/token/create", **{"policies": ["default"], **fields})).auth.client_token

    async def save(self) -> bytes:
        return b"".join([chunk async for chunk in (await self.request("read", SNAPSHOT)).stream.pieces])

    async def restore(self, archive: bytes, *, force=False, **fields) -> str:
        """Restore a snapshot, and return the warning."""
        response = await self.request("update", SNAPSHOT + ("-force" if force else ""), upload=Body(archive), **fields)
        return "" if response is None else "\n".join(response.warnings)

    async def read_report(self) -> dict:
        """Return the lists of the latest restore's report that are not empty, relative to `prefix`."""
        return self._select_paths(decode_data(await self.request("read", f"{SNAPSHOT}-report")))

    async def preview(self, archive: bytes, **fields) -> dict:
        """Return the report of a dry run, like `read_report`."""
        response = await self.request("update", f"{SNAPSHOT}-preview", upload=Body(archive), **fields)
        return self._select_paths(decode_data(response))

    def _select_paths(self, report: dict) -> dict:
        lists = {outcome: paths for outcome, paths in report.items() if isinstance(paths, list) and paths}
        return {outcome: [path.replace(self.prefix, "") for path in paths] for outcome, paths in lists.items()}

    async def unseal_again(self, share: str = "") -> None:
        """Unseal the node after a restore has replaced its keys, and wait for its duties."""
        self.share = share or self.share
        await wait_until(lambda: self.store.barrier.is_sealed)
        await self.unseal()
        await wait_until(lambda: "expiration" in self.core.duties)

    async def rekey(self) -> None:
        started = await self.request("update", "sys/rekey/init", secret_shares=1, secret_threshold=1)
        response = await self.request("update", "sys/rekey/update", key=self.share, nonce=started.data["nonce"])
        self.share = response.data["keys_base64"][0]


@asynccontextmanager
async def running_restoring_node(folder, prefix="", before_start=lambda _node: None, **options):
    node = RestoringNode(folder, **options)
    before_start(node)
    await node.core.start()
    try:
        await node.init()
        if prefix:
            await node.write(f"sys/namespaces/{prefix.rstrip('/')}")
            node.prefix = prefix
        yield node
    finally:
        await node.core.stop()
