"""A complete in-process node on a single-member Raft store, which tests call without HTTP."""

import time
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path

import msgspec
from support.harness.polling import wait_until
from support.servers.server import free_port

from strongroom_cluster.raft.store import RaftSettings, open_raft_store
from strongroom_node.assembly import create_core
from strongroom_node.core.ceremonies.bodies import InitBody, UnsealBody
from strongroom_node.core.config import CoreConfig
from strongroom_node.runtime.host import HostServices
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.seals.registry import create_seal
from strongroom_node.storages.raft import create_raft_member
from strongroom_storage.errors import StorageError


class RaftNode:
    """One unsealed node. `failures` holds the errors that stopped it."""

    def __init__(self, folder: Path, seal=None, now=time.time, node_id="n0", address="", clock=None, **config) -> None:
        address = address or f"127.0.0.1:{free_port()}"
        self.failures: list[BaseException] = []
        settings = RaftSettings(node_id, "127.0.0.1", int(address.rpartition(":")[2]), address)
        store = open_raft_store(folder, settings, on_failure=self.failures.append)
        config = {"api_addr": "http://127.0.0.1:1", "cluster_addr": f"https://{address}", **config}
        self.core = create_core(
            store,
            seal or create_seal("shamir"),
            CoreConfig(storage_type="raft", **config),
            clock.now if clock else now,
            host=HostServices(clock=clock),
            create_backend=partial(create_raft_member, store),
            monotonic=now,
        )
        self.store = store
        self.token = self.share = ""

    @property
    def cluster(self):
        return self.core.cluster

    async def init(self) -> None:
        if self.core.seal_manager.uses_auto_unseal:
            init_response = await self.core.seal_manager.initialize(InitBody(recovery_shares=1, recovery_threshold=1))
            self.token = init_response["root_token"]
            self.share = init_response["recovery_keys_base64"][0]
            return
        init_response = await self.core.seal_manager.initialize(InitBody(secret_shares=1, secret_threshold=1))
        self.token, self.share = init_response["root_token"], init_response["keys_base64"][0]
        await self.unseal()

    async def unseal(self) -> None:
        await self.core.seal_manager.unseal(UnsealBody(key=self.share))

    async def request(self, operation, path, /, *, upload=None, token=None, body=(), headers=None, **data):
        if operation in {"list", "scan"} and not path.endswith("/"):
            path += "/"
        request = Request(
            Operation(operation), path, {**dict(body), **data}, id="r", token=self.token if token is None else token,
            remote_address="127.0.0.1", query={}, upload=upload, headers=headers or {},
        )  # fmt: skip
        return await self.core.dispatcher.handle(request)

    async def expect_error(self, operation, path, /, **more):
        try:
            response = await self.request(operation, path, **more)
        except RequestError as error:
            return error
        raise AssertionError(f"{operation} {path} was answered: {response}")

    async def verify(self) -> str:
        """Run a check of the store, and return this node's result."""
        after_index = (await self.request("update", "sys/storage/raft/verify")).data["after_index"]
        checks = self.cluster.replica_checks
        await wait_until(lambda: checks.describe()["index"] > after_index)
        (result,) = checks.describe()["nodes"].values()
        return result["state"]

    async def use_kv(self) -> None:
        """Let `put` and `get` use a KV mount. A restore leaves the cubbyhole as it is, like its token."""
        await self.request("update", "sys/mounts/restored-data", type="kv")

    @property
    def _secrets_mount(self) -> str:
        with suppress(StorageError):
            if self.core.components.mounts.get("restored-data/") is not None:
                return "restored-data"
        return "cubbyhole"

    async def put(self, name: str, value: str) -> None:
        await self.request("update", f"{self._secrets_mount}/{name}", value=value)

    async def get(self, name: str) -> str | None:
        error = None
        try:
            response = await self.request("read", f"{self._secrets_mount}/{name}")
        except RequestError as refused:
            error = refused
        if error is not None:
            assert not error.messages, error
            return None
        return msgspec.json.decode(msgspec.json.encode(response.data["value"]))


@asynccontextmanager
async def running_raft_node(folder: Path, **config):
    node = RaftNode(folder, **config)
    await node.core.start()
    await node.init()
    try:
        yield node
    finally:
        await node.core.stop()


class Body:
    """An upload that the test controls. It waits for the optional `gate` before each chunk."""

    def __init__(self, data: bytes, *, step: int = 1 << 16, length=-1, gate=None, error=None) -> None:
        self.data, self.step, self.gate, self.error = data, step, gate, error
        self.length = len(data) if length == -1 else length
        self.read = 0

    async def __aiter__(self):
        for at in range(0, len(self.data), self.step):
            if self.gate is not None:
                await self.gate.wait()
            self.read += 1
            yield self.data[at : at + self.step]
        if self.error is not None:
            raise self.error
