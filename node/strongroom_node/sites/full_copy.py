"""Replace a secondary site's replicated records with a full copy, which is a snapshot of the primary site's data.

The old state stays until the copy is complete. Local records, which describe this site's nodes, seal or role, are not
copied from the primary.
"""

import os
from collections.abc import Awaitable, Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final

import structlog
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_cluster.shipping.local_keys import LOCAL_PREFIXES, SITE_STATE_KEY, is_replicated_key
from strongroom_cluster.snapshots.draft import FREE_BYTES_MIN, CheckpointDraft, require_space
from strongroom_node.backup.services import SnapshotServices
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sites import loss_report
from strongroom_node.sites.context import SiteContext
from strongroom_node.sites.link_client import NONCE_BYTES, LinkClient
from strongroom_node.sites.messages import CopyPart, CopyRequest
from strongroom_node.sites.state import PROGRESS_KEY, Link, Phase, ReplicationProgress
from strongroom_storage.backend import Change
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.crypto.frame import seal_frame
from strongroom_storage.entry import FLAGS_BARRIER, FLAGS_OFFSET, FLAGS_ROOT_KEY, INDEX, KEYRING_KEY, is_bootstrap_key
from strongroom_storage.files import sync_directory
from strongroom_storage.io_thread import IOThread

_log = structlog.get_logger("replication")

PART_TIMEOUT_SECONDS: Final = 30.0


def require_snapshot_support(context: SiteContext) -> SnapshotServices:
    """Return the components that save and replace the state. Raises BadRequest if the storage has none."""
    snapshot_services = context.cluster.snapshot_services
    if snapshot_services is None:
        raise BadRequest('a secondary needs storage "raft", "postgresql" or "mysql"')
    return snapshot_services


async def copy_primary(context: SiteContext, client: LinkClient, link: Link, on_received: Callable[[], None]) -> None:
    """Download and install a full copy.

    The installation restarts the active node's background tasks, and so cancels the task that called this function.
    """
    snapshot_services = require_snapshot_support(context)
    store = context.store

    async def stage_full_copy(staged_state: CheckpointDraft, index: int, thread: IOThread) -> None:
        last_part = await _download(client, link, partial(thread.run, _stage_part, staged_state, index))
        on_received()
        state = store.read_latest()
        if state.phase is not Phase.COPYING or state.links[state.upstream].peer_keys != link.peer_keys:
            raise Unavailable("the role or the primary changed during the full copy")
        earlier_writes = store.write(state)
        store.set_frozen(is_frozen=True)  # block all writes, because the full copy would discard them
        await earlier_writes
        state = replace(
            state, phase=Phase.STREAMING, timelines=last_part.timelines, full_copy_count=state.full_copy_count + 1
        )
        progress = ReplicationProgress(last_part.position or ReplicationProgress().position, last_part.time)
        values = {SITE_STATE_KEY: msgpack.encode(state), PROGRESS_KEY: msgpack.encode(progress)}
        await thread.run(
            staged_state.put, _reencrypt_local_records(store.barrier, Keyring.decode(last_part.keyring), index, values)
        )
        await thread.run(staged_state.finish)

    if store.read_latest().needs_snapshot:
        await _save_snapshot_before_copy(context, snapshot_services)
    _log.info("full copy started", primary=link.id)
    await snapshot_services.restorer.install(stage_full_copy, partial(store.set_frozen, is_frozen=False))


async def _download(client: LinkClient, link: Link, stage: Callable[[CopyPart], Awaitable[None]]) -> CopyPart:
    """Stage all parts, and return the last."""
    copy_id = random_bytes(NONCE_BYTES)
    offset = 0
    while True:
        part, _ = await client.call(link, CopyRequest(copy_id, offset), CopyPart, PART_TIMEOUT_SECONDS)
        await stage(part)
        offset += len(part.data)
        if part.position is not None:
            _log.info("full copy received", bytes=offset, index=part.position.index)
            return part


def _stage_part(staged_state: CheckpointDraft, index: int, part: CopyPart) -> None:
    """Stage a part's records, stamped with this site's log index `index`. Raises SnapshotInvalid or StoreFull."""
    encoded_index = INDEX.pack(index)
    records = [
        (key, encoded_index + record[FLAGS_OFFSET:])
        for key, record in staged_state.parser.feed(part.data)
        if is_replicated_key(key)
    ]
    if records:
        staged_state.append(records)
    if part.position is not None:
        staged_state.require_complete_stream()


def _reencrypt_local_records(
    barrier: Barrier, keyring: Keyring, index: int, values: dict[bytes, bytes]
) -> list[Change]:
    """Return this site's local records, re-encrypted with the primary's keyring.

    `values` maps storage keys to plaintexts that override the stored values.
    """
    encoded_index = INDEX.pack(index)
    active = keyring.active
    cipher = AEAD(active.key.reveal(), active.encryptions)
    records = {
        KEYRING_KEY: encoded_index + bytes([FLAGS_ROOT_KEY]) + keyring.encrypt(barrier.keys.root_key(), KEYRING_KEY)
    }
    for prefix in LOCAL_PREFIXES:
        seek = barrier.backend.create_seeker()
        key = seek(prefix)
        while key is not None and key.startswith(prefix):
            record = barrier.backend.get(key) or b""
            if not is_bootstrap_key(key):
                values.setdefault(key, barrier.open(key, record))
            elif not key.startswith(KEYRING_KEY):
                records[key] = encoded_index + record[FLAGS_OFFSET:]
            key = seek(key + b"\x00")
    for key, value in values.items():
        records[key] = encoded_index + bytes([FLAGS_BARRIER]) + seal_frame(cipher, active.term, key, value)
    return list(records.items())


async def _save_snapshot_before_copy(context: SiteContext, snapshot_services: SnapshotServices) -> None:
    """Save the state as a snapshot in the node's directory, and record the file's path in the loss report.

    The loss report lists the writes that this former primary acknowledged and the promoted site lacks.
    """
    directory = context.config.data_directory or snapshot_services.restorer.directory.parent
    path = directory / f"before-copy-{context.history.last_entry.log_index}.snap"
    with closing(IOThread("snapshot")) as thread:
        await _write_snapshot(snapshot_services, path, thread)
    report = replace(loss_report.read(context.barrier), snapshot=str(path), snapshot_node=context.cluster.node_id)
    state = replace(context.store.read_latest(), needs_snapshot=False)
    await context.store.write(state, loss_report.build_records(report))
    _log.warning("snapshot of this site saved before a full copy from the primary replaces its data", file=str(path))


async def _write_snapshot(snapshot_services: SnapshotServices, path: Path, thread: IOThread) -> None:
    temporary_path = path.with_name("before-copy.partial")
    descriptor = os.open(temporary_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
    try:
        with os.fdopen(descriptor, "wb") as file, closing(snapshot_services.snapshots.open_stream()) as chunks:
            async for chunk in chunks:
                await thread.run(require_space, path.parent, len(chunk), FREE_BYTES_MIN)
                await thread.run(file.write, chunk)
            await thread.run(file.flush)
            await thread.run(os.fsync, descriptor)
        await thread.run(temporary_path.rename, path)
        await thread.run(sync_directory, path.parent)
    finally:
        await thread.run(partial(temporary_path.unlink, missing_ok=True))
