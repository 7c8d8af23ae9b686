"""A node whose backup duties a test runs until they are idle, and the three ways to copy it."""

import asyncio
import base64
import os
import re
import shutil
from contextlib import asynccontextmanager

from support.harness.clusters.log_archive import ArchivingNode, Recovery, recover
from support.harness.polling import wait_until
from support.harness.raft_node import Body
from support.samples.snapshot import create_static_seal

from strongroom_node.backup.snapshots.verdict import Verdict
from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.server.migration import migrate

DAY = 86400
COPY_METHODS = ("restore", "migrate", "clone")


class _AcceptingVerifier:
    async def verify_file(self, _descriptor):
        return Verdict()


class BackedUpNode(ArchivingNode):
    """An archiving node with a static seal. Its secrets' names start with `w-`."""

    async def start(self) -> None:
        await super().start()
        self.cluster.snapshot_services.auto_snapshots._verifier = _AcceptingVerifier()

    async def unseal(self) -> None:
        await self.core.auto_unseal()

    async def write(self, name: str) -> int:
        return await self.put(f"w-{name}")

    async def check(self) -> dict:
        """Run the periodic check, and return the status."""
        await self.cluster.snapshot_services.backup_monitor.check("daily")
        return await self.read_status()

    async def settle(self, after_seconds: float = 0) -> dict:
        """Upload, check, save, verify and prune until nothing is due. Return the status."""
        self.clock.advance(after_seconds)
        schedules = self.cluster.snapshot_services.auto_snapshots
        for _ in range(20):
            if schedules.get_schedule("daily").archive_log:
                await self.archive()
            await self.service.prune("daily")
            status = await self.check()
            self.clock.advance(1)
            if await schedules.run_next_step():
                return status
        raise AssertionError(f"the backup duties do not become idle: {status}")

    async def rekey(self) -> None:
        started = await self.request("update", "sys/rekey/init", secret_shares=1, secret_threshold=1)
        await self.request("update", "sys/rekey/update", key=self.share, nonce=started.data["nonce"])

    async def change_seal(self) -> None:
        self.options["seal"] = create_static_seal(os.urandom(32).hex())
        self.core.seal_manager.stage_seal(self.options["seal"])
        change = self.core.seal_manager.seal_change
        await change.submit_share(base64.b64decode(self.share), (await change.start())["nonce"])

    async def recover(self, backup_name: str = "", **target) -> Recovery:
        """Recover with the current seal."""

        async def unwrap(get_plain):
            return await StoredKeys(get_plain).unwrap_with_seal(self.options["seal"])

        return await recover(self.bucket, unwrap, backup_name, **target)

    async def recover_as_shown(self, **target) -> Recovery:
        """Recover the backup that the status's command names."""
        command = (await self.read_status())["recovery_command"]
        return await self.recover(re.search(rf" -from={self.bucket.url} -backup=(\S+)$", command)[1], **target)

    @asynccontextmanager
    async def running_copy(self, method: str, snapshot: bytes = b""):
        """Run a copy of the current state, or of a snapshot, with the same bucket and clock."""
        copy = BackedUpNode(self.folder.with_name("copy"), self.bucket, **self.options)
        copy.clock = self.clock
        if method != "restore":
            await self.core.stop()
            await asyncio.to_thread(shutil.copytree if method == "clone" else _migrate, self.folder, copy.folder)
            await self.start()
            copy.node = self.node  # for the token
        await copy.start()
        try:
            if method == "restore":
                upload = Body(snapshot or await self.save())
                await copy.request("update", "sys/storage/raft/snapshot-force", upload=upload)
                await wait_until(lambda: not copy.store.barrier.is_sealed and "snapshots" in copy.core.duties)
                await copy.stop_duties()
                copy.node.token = self.token
                await copy.request("update", "sys/takeover/activate")
            yield copy
        finally:
            await copy.core.stop()
            shutil.rmtree(copy.folder)


def _migrate(source, destination) -> None:
    config = destination.with_suffix(".hcl")
    config.write_text(
        f'storage_source "raft" {{ path = "{source}" node_id = "n0" }}\n'
        f'storage_destination "raft" {{ path = "{destination}" node_id = "n0" }}\n'
        'cluster_addr = "https://127.0.0.1:8201"\n'
    )
    migrate([str(config)], {})


def list_secrets(recovery: Recovery) -> set[str]:
    return {key.rpartition(b"/w-")[2].decode() for key in recovery.state if b"/w-" in key}


@asynccontextmanager
async def running_backed_up_node(folder, node_options=None, **schedule):
    """Run a node whose schedule `daily` has a verified snapshot."""
    node = BackedUpNode(folder / "n0", seal=create_static_seal(), **node_options or {})
    await node.start()
    try:
        await node.use_kv()
        await node.configure(**{"retain": 1} | schedule)
        await node.settle()
        yield node
    finally:
        await node.core.stop()
