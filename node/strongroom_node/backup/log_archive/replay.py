"""Apply an archived log to the records of its snapshot."""

from collections.abc import Callable
from contextlib import aclosing

from strongroom_cluster.errors import CommandInvalid
from strongroom_cluster.fsm import StateMachine
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.key_set import KeySet
from strongroom_node.backup.log_archive.keys import ArchiveKeys
from strongroom_node.backup.log_archive.reader import LogReader
from strongroom_node.backup.seal_info import read_key_records
from strongroom_storage.backend import Backend
from strongroom_storage.entry import APPLIED_KEY, INDEX, KEYRING_KEY


async def replay_log(
    reader: LogReader, backend: Backend, on_progress: Callable[[float], None] = lambda _fraction: None
) -> None:
    """Apply the reader's entries to the backend that holds its snapshot. Raises ArchiveError."""
    machine = StateMachine(backend)
    reported_count = -1
    async with aclosing(reader.read_entries()) as entries:
        async for entry in entries:
            machine.applied_index = entry.index - 1  # entries without a command are not archived
            try:
                machine.apply(entry.index, 0, entry.command)
            except CommandInvalid as error:
                raise ArchiveError(f"the archived entry {entry.index} cannot be applied: {error}") from error
            if reader.segments_read != reported_count:
                reported_count = reader.segments_read
                on_progress(reported_count / len(reader.plan.segments))
    backend.apply([(APPLIED_KEY, None)])  # like a snapshot, the result has no log position
    on_progress(1.0)


def has_root_key(backend: Backend, root_key: bytes) -> bool:
    """Return whether a root key decrypts a state's keyring."""
    return KeySet("", 0, read_key_records(backend)).decrypt_keyring(root_key) is not None


def install_keys(reader: LogReader, backend: Backend, keys: ArchiveKeys) -> None:
    """Replace the key records of a replayed state, so that `keys.root_key` unseals it."""
    own_set = KeySet("", 0, read_key_records(backend))
    new_set = KeySet("", 0, dict(keys.records))
    own_keyring = own_set.decrypt_keyring(keys.root_key)
    if own_keyring is not None and own_keyring.extends(keys.keyring):
        new_set.records[KEYRING_KEY] = own_set.records[KEYRING_KEY]
    index = INDEX.pack(reader.reached_index)
    backend.apply(
        [(key, None) for key in own_set.records if key not in new_set.records]
        + [(key, index + payload) for key, payload in new_set.records.items() if payload != own_set.records.get(key)]
    )
