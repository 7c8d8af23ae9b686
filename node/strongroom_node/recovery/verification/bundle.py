"""Rebuild the state that a log bundle leads to in a scratch store, for `kv undo -from`."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryFile
from typing import BinaryIO

from strongroom_node.backup.log_archive.bundle import iter_segments, read_plan
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.reader import LogReader
from strongroom_node.backup.log_archive.replay import replay_log
from strongroom_node.backup.snapshots.verdict import FailureReason, VerificationFailed
from strongroom_node.backup.snapshots.verifier import KeyResponse
from strongroom_node.recovery.verification.scratch import ScratchStore
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.entry import BODY_OFFSET, KEYRING_KEY


def load_bundle(
    store: ScratchStore, directory: Path, bundle: BinaryIO, get_keys: Callable[[], KeyResponse]
) -> LogReader:
    """Replay a bundle, and unseal the result with the running cluster's keys. Return the finished reader.

    The segments precede the snapshot, so they wait in a file in `directory`. Raises VerificationFailed.
    """
    with TemporaryFile(dir=directory) as spool:
        locations: dict[str, tuple[int, int]] = {}

        async def read_segment(name: str, _bytes_max: int) -> bytes:
            offset, size = locations[name]
            spool.seek(offset)
            return spool.read(size)

        try:
            plan = read_plan(bundle)
            for name, data in iter_segments(bundle, plan):
                store.require_space()
                locations[name] = (spool.tell(), len(data))
                spool.write(data)
            contents = store.load(bundle, lambda _read_bytes: None)
            keys = get_keys()
            keyring = Keyring.decrypt(keys.root_key, KEYRING_KEY, keys.keyring_record[BODY_OFFSET:])
            reader = LogReader(read_segment, plan, keyring)
            asyncio.run(reader.verify_snapshot(contents))
            asyncio.run(replay_log(reader, store.backend, lambda _fraction: store.require_space()))
        except ArchiveError as error:
            raise VerificationFailed(FailureReason.CORRUPT, str(error)) from error
    store.backend.apply([(KEYRING_KEY, keys.keyring_record)])
    store.barrier.unseal(keys.root_key)
    return reader
