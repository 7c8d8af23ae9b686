"""Open an unpacked snapshot with the current keys, so that it can be changed before it is installed."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import islice
from typing import Final

from strongroom_node.backup.snapshots.restorer import RestoreJob
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.services import NodeServices
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.runtime.detached_state import DetachedState, ImmediateLog
from strongroom_storage.backend import Backend
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.crypto.frame import open_frame, read_frame_term
from strongroom_storage.entry import (
    BODY_OFFSET,
    FIRST_DATA_KEY,
    FLAGS_BARRIER,
    FLAGS_OFFSET,
    FLAGS_ROOT_KEY,
    INDEX,
    KEYRING_KEY,
)
from strongroom_storage.errors import FrameInvalid
from strongroom_storage.log import Operation
from strongroom_storage.write_future import WriteFuture

_BATCH_RECORDS: Final = 64
"""Records that are held in memory at once. Each has up to 1 MiB."""


class _DraftLog(ImmediateLog):
    """Remembers the keys that it has written, whose records have indexes that the cluster will use again."""

    def __init__(self, store: Backend, index: int) -> None:
        super().__init__(store, index)
        self.written_keys: set[bytes] = set()

    def submit(self, operations: Sequence[Operation]) -> WriteFuture:
        self.written_keys.update(key for key, payload in operations if payload is not None)
        return super().submit(operations)

    def renumber_records(self, index: int) -> None:
        keys = iter(sorted(self.written_keys))
        while batch := list(islice(keys, _BATCH_RECORDS)):
            records = ((key, self.store.get(key)) for key in batch)
            self.store.apply([(key, INDEX.pack(index) + record[FLAGS_OFFSET:]) for key, record in records if record])


@asynccontextmanager
async def open_draft(job: RestoreJob, node: NodeServices) -> AsyncIterator[NamespaceTree | None]:
    """Yield the namespaces of the snapshot's state, or None if the cluster lacks a key of its records.

    After a rekey, the current root key does not open the snapshot's keyring, but the current keyring still has its
    terms. These take its place until the block ends.
    """
    root_key = node.barrier.keys.root_key()
    own_keyring_record = None if job.archive.has_same_keys else job.store.get(KEYRING_KEY)
    if own_keyring_record is not None:
        current_keyring = Keyring.decode(node.barrier.keys.require_keyring().encode())  # sealing wipes the original
        if (keyring := await job.io_thread.run(_select_used_terms, job.store, current_keyring)) is None:
            yield None
            return
        header = INDEX.pack(job.log_index) + bytes([FLAGS_ROOT_KEY])
        job.store.apply([(KEYRING_KEY, header + keyring.encrypt(root_key, KEYRING_KEY))])
    log = _DraftLog(job.store, job.log_index)
    config = CoreConfig(node.config.default_lease_ttl, node.config.max_lease_ttl, api_addr=node.config.api_addr)
    state = DetachedState(log, config, node.now, node.barrier.is_format_readable)
    try:
        state.barrier.unseal(root_key)
        yield state.namespaces
        await state.barrier.keyring.persist_counts()
    finally:
        await state.namespaces.close()
        state.close()
    if own_keyring_record is not None:
        job.store.apply([(KEYRING_KEY, own_keyring_record)])
    await job.io_thread.run(log.renumber_records, job.log_index)


def _select_used_terms(store: Backend, keyring: Keyring) -> Keyring | None:
    """Return the terms that a store's records use, which its own keyring must have too, or None if one is missing."""
    ciphers = {term.term: AEAD(term.key.reveal()) for term in keyring.terms}
    used_terms = set()
    read_batch = store.scan_records(FIRST_DATA_KEY)
    try:
        while batch := read_batch(_BATCH_RECORDS):
            for key, record in batch:
                is_encrypted = record[FLAGS_OFFSET] == FLAGS_BARRIER
                if is_encrypted and (term := read_frame_term(record, BODY_OFFSET)) not in used_terms:
                    open_frame(ciphers[term], key, record, BODY_OFFSET)
                    used_terms.add(term)
    except FrameInvalid, KeyError:
        return None
    terms = tuple(term for term in keyring.terms if term.term in used_terms)
    return replace(keyring, terms=terms) if terms else None
