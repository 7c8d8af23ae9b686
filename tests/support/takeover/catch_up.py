"""A source that keeps changing, and an in-process Raft node on hold that catches up with it."""

import asyncio
import hashlib
import json
import shutil
import tempfile
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support.harness.node import START
from support.harness.polling import wait_until
from support.harness.raft_node import Body, RaftNode
from support.servers.server import free_port
from support.takeover.storage import SourceStorage, encode_protobuf, pack_snapshot
from support.takeover.tokens import put_token

from strongroom_node.core.ceremonies.bodies import UnsealBody
from strongroom_node.sdk.errors import RequestError
from strongroom_node.system.cluster import catch_up
from strongroom_node.takeover.catch_up.__main__ import run_task
from strongroom_node.takeover.run import TakeoverOptions, take_over


class LiveSource(SourceStorage):
    """A source with the built-in mounts, a permanent `root_token`, and the KV v2 mount `kv`."""

    def __init__(self):
        super().__init__()
        self.mount("auth/token/", "token")
        self.cubbyholes = self.mount("cubbyhole/", "cubbyhole")
        self.kv = self.mount("kv/", "kv", options={"version": "2"})
        self.kv.put("b/salt", b"salt")
        self.root_token = put_token(self, policies=["root"], ttl=0, lease=None)
        self._version_counts = {}

    def write_secret(self, name, value):
        """Add a version to a secret. As in Vault, the records of its other versions stay as they are."""
        number = self._version_counts[name] = self._version_counts.get(name, 0) + 1
        versions = [{1: each, 2: {1: {1: 1000 + each}}} for each in range(1, number + 1)]
        self.kv.put(f"b/metadata/{name}", encode_protobuf({1: name, 2: versions, 3: number}))
        self.kv.put(_locate_version(name, number), encode_protobuf({1: json.dumps({"value": value})}))

    def delete_secret(self, name):
        for number in range(1, self._version_counts.pop(name, 0) + 1):
            del self.records[self.kv.prefix + _locate_version(name, number)]
        self.records.pop(f"{self.kv.prefix}b/metadata/{name}", None)

    def read(self, key):
        """Return a record's plaintext."""
        frame = self.records[key]
        return AESGCM(self.term_keys[int.from_bytes(frame[:4]) - 1]).decrypt(frame[5:17], frame[17:], key.encode())

    def change_mount(self, mount, **fields):
        mount.entry.update(fields)
        self.put("core/mounts", {"entries": self.tables["core/mounts"]})

    def unmount(self, mount):
        self.tables["core/mounts"].remove(mount.entry)
        self.change_mount(mount)
        self.records = {key: value for key, value in self.records.items() if not key.startswith(mount.prefix)}

    def save_snapshot(self):
        self.raft_index += 1
        return pack_snapshot(self.build_files())


def _locate_version(name, number):
    digest = hashlib.sha256(f"salt{name}|{number}".encode()).hexdigest()
    return f"b/versions/{digest[:3]}/{digest[3:]}"


class HeldNode(RaftNode):
    """A node on hold, with the clock `time`."""

    def __init__(self, folder, address, now, **config):
        self.time = now
        super().__init__(folder, now=lambda: self.time, address=address, **config)

    async def catch_up(self, snapshot, omit=(), path="sys/takeover/catch-up", token=None):
        """Return the response's data."""
        body = Body((json.dumps(list(omit)).encode() + b"\n" if omit else b"") + snapshot)
        response = await self.request("update", path, upload=body, token=token)
        await wait_until(lambda: "expiration" in self.core.duties)
        return response.data

    async def try_read(self, path, token=None):
        """Return a read's data as JSON values, or the type of its error."""
        try:
            response = await self.request("read", path, token=token)
        except RequestError as error:
            return type(error)
        return msgspec.json.decode(msgspec.json.encode(response.data))

    async def read_secret(self, name):
        data = (await self.request("read", f"kv/data/{name}")).data["data"]
        return (data if isinstance(data, dict) else msgspec.json.decode(data))["value"]


class _ConsentToAll:
    def __contains__(self, _path):
        return True


@asynccontextmanager
async def held_node(source, snapshot, tmp_path, now=START, old_config=(), **config):
    """Take over a snapshot into Raft storage, and yield the node, whose token is the source's root token."""
    directory, address = Path(tempfile.mkdtemp(dir=tmp_path)), f"127.0.0.1:{free_port()}"
    (directory / "backup.snap").write_bytes(snapshot)
    (directory / "server.hcl").write_text(
        f'storage "raft" {{\npath = "{directory}/data"\nnode_id = "n0"\n}}\nlistener "tcp" {{ tls_disable = true }}\n'
        f'api_addr = "http://127.0.0.1:1"\ncluster_addr = "https://{address}"\n'
    )
    options = TakeoverOptions(
        config_paths=[f"{directory}/server.hcl"],
        environ={"TMPDIR": str(directory)},
        read_share=lambda number, _threshold: source.shares[number - 1],
        snapshot_path=f"{directory}/backup.snap",
        source_config_paths=old_config,
        write_target=True,
        accepted_omissions=_ConsentToAll(),
        now=lambda: now,
    )
    await asyncio.to_thread(take_over, options)
    node = HeldNode(directory / "data", address, now, **config)
    node.token = source.root_token
    await node.core.start()
    try:
        for share in source.shares[1:]:
            await node.core.seal_manager.unseal(UnsealBody(key=share))
        await wait_until(lambda: "expiration" in node.core.duties)
        yield node
    finally:
        await node.core.stop()


def convert_in_this_process(monkeypatch, meanwhile=None):
    """Spare the start of the child process. `meanwhile` is awaited during each conversion."""

    async def run_conversion(task, _require_wanted):
        with tempfile.TemporaryDirectory() as copy:  # LMDB opens a file only once in a process
            shutil.copy(Path(task.live_directory, "data.mdb"), copy)
            result = await asyncio.to_thread(run_task, msgspec.structs.replace(task, live_directory=copy))
        if meanwhile is not None:
            await meanwhile()
        return result

    monkeypatch.setattr(catch_up, "run_conversion", run_conversion)
