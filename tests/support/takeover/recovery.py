"""`operator recover` in this process, on the backups that an in-process node writes to a directory."""

import asyncio
import io
import json
import shutil
import time
from contextlib import asynccontextmanager, closing, contextmanager
from datetime import UTC, datetime

from support.harness.clusters.log_archive import ArchivingNode
from support.harness.polling import wait_until
from support.harness.raft_node import RaftNode
from support.samples.snapshot import SEAL_KEY, create_static_seal

from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_storage import process_memory

SECRET = "s3cret"
"""Part of every secret value, so that a test can search for leaks."""


def format_seal(key=SEAL_KEY):
    return f'seal "static" {{\ncurrent_key_id = "k1"\ncurrent_key = "{key}"\n}}'


def format_time(seconds):
    return datetime.fromtimestamp(seconds, UTC).isoformat()


async def replace_recovery_keys(node):
    """Give a node one new recovery key that unseals, and return it."""
    path = "sys/rekey-recovery-key/"
    started = await node.request("update", path + "init", secret_shares=1, secret_threshold=1, recovery_unseal=True)
    done = await node.request("update", path + "update", key=node.share, nonce=started.data["nonce"])
    [node.share] = done.data["keys_base64"]
    return node.share


async def put_secret(node, value):
    """Write a secret, and return its log index. `node.put` writes to a cubbyhole, which stays with its token."""
    if node.core.components.mounts.get("secret/") is None:
        await node.request("update", "sys/mounts/secret", type="kv")
    node.clock.advance(1)
    await node.request("update", "secret/a", value=value)
    return await node.put("marker")


async def get_secret(node):
    return json.loads(bytes((await node.request("read", "secret/a")).data["value"]))


def list_objects(directory, suffix=""):
    return sorted((path for path in directory.rglob(f"*{suffix}") if path.is_file()), key=lambda path: path.name)


def run_cli(words, environment, stdin=b""):
    out, err = io.StringIO(), io.StringIO()
    code = run(words, environment, Streams(io.BytesIO(stdin), out, err))
    assert SECRET not in out.getvalue() + err.getvalue()
    return code, out.getvalue(), err.getvalue()


@contextmanager
def open_shared_store(address):
    """Open a store that stays open until the block exits, although each user of a destination closes it."""
    with closing(open_object_store(str(address))) as store:
        store.close = lambda: None
        try:
            yield store
        finally:
            del store.close


class RecoveryRig:
    """A backup directory, and a Raft storage into which the command recovers."""

    def __init__(self, folder):
        self.folder = folder
        self.backup, self.data, self.tmp = folder / "backup", folder / "data", folder / "tmp"
        self.backup.mkdir()
        self.tmp.mkdir()

    @asynccontextmanager
    async def run_source(self, name="old", *, is_shamir=False, seal=None, address=None, **schedule):
        """Run a cluster whose schedule `daily` has its first snapshot. Its clock is a minute behind."""
        options = {} if is_shamir else {"seal": seal or create_static_seal()}
        with open_shared_store(address or self.backup) as store:
            node = ArchivingNode(self.folder / name, store, **options)
            node.clock.now = float(int(time.time()) - 60)
            await node.start()
            try:
                await node.configure(**schedule)
                await node.take_snapshot()
                yield node
            finally:
                await node.core.stop()

    def run(self, *flags, keys=(), seal=None, storage="", source=None):
        """Run the command, and check that it leaves no scratch file, and no storage unless it has succeeded."""
        storage = storage or f'"raft" {{\npath = "{self.data}"\nnode_id = "new"\n}}'
        config = self.folder / "new.hcl"
        config.write_text(
            f'storage {storage}\nlistener "tcp" {{ tls_disable = true }}\n{format_seal() if seal is None else seal}\n'
            'api_addr = "http://127.0.0.1:1"\ncluster_addr = "https://127.0.0.1:2"'
        )
        had_data = self.data.exists()
        words = ["operator", "recover", f"-config={config}", f"-from={source or self.backup}", *flags]
        result = run_cli(words, {"TMPDIR": str(self.tmp)}, "\n".join(keys).encode())
        assert not list(self.tmp.iterdir())
        assert result[0] == 0 or self.data.exists() == had_data
        return result

    async def command(self, *flags, **options):
        return await asyncio.to_thread(self.run, *flags, **options)

    async def recover(self, *flags, **options):
        """Write a new storage, and return the report."""
        shutil.rmtree(self.data, ignore_errors=True)
        code, out, err = await self.command("-yes", "-format=json", *flags, **options)
        assert code == 0, err
        assert not any(SECRET.encode() in file.read_bytes() for file in self.data.rglob("*") if file.is_file())
        return json.loads(out)

    @asynccontextmanager
    async def run_recovered(self, source, *, key=SEAL_KEY, share="", before_start=lambda _node: None):
        """Start the recovered node with a static seal, or unseal it with `share`."""
        node = RaftNode(self.data, seal=None if share else create_static_seal(key), node_id="new")
        node.token, node.share = source.token, share
        before_start(node)
        await node.core.start()
        try:
            if share:
                await node.unseal()
            else:
                await node.core.auto_unseal()
            await wait_until(lambda: "expiration" in node.core.duties)
            yield node
        finally:
            await node.core.stop()


def create_rig(tmp_path, monkeypatch):
    monkeypatch.setattr(process_memory, "disable_core_dumps", lambda: None)
    return RecoveryRig(tmp_path)
