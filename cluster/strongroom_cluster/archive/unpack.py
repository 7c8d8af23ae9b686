"""Validate an archive and stage its state for a restore, preserving the cluster-local records.

An *archive* is a saved snapshot file. A *draft* is the temporary store into which it is unpacked.
"""

import hmac
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final

import lmdb

from strongroom_cluster.archive import layout
from strongroom_cluster.archive.layout import ArchiveContents
from strongroom_cluster.archive.reader import ArchiveReader
from strongroom_cluster.archive.tar import ArchiveInvalid
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.fsm import GENERATION_CLASSES
from strongroom_cluster.snapshots.draft import FREE_BYTES_MIN, CheckpointDraft, require_space
from strongroom_cluster.snapshots.staging import StagingRejected
from strongroom_cluster.snapshots.stream import SnapshotForeign, SnapshotInvalid, SnapshotParser
from strongroom_storage.backend import Get
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.crypto.aead import AEAD, KEY_BYTES
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.crypto.frame import seal_frame
from strongroom_storage.entry import (
    BODY_OFFSET,
    FLAGS_BARRIER,
    FLAGS_OFFSET,
    FLAGS_ROOT_KEY,
    GENERATION_PREFIX,
    INDEX,
    KEY_BYTES_MAX,
    KEYRING_KEY,
    RESERVED_PREFIX,
    VALUE_BYTES_MAX,
)
from strongroom_storage.errors import FrameInvalid, StoreCorrupt
from strongroom_storage.files import free_bytes

_CHUNK_BYTES: Final = 256 << 10
# Room for an encrypted value of the maximum size; some records combine several values.
_RECORD_BYTES_MAX: Final = 2 * VALUE_BYTES_MAX


class ArchiveKeysMismatch(ArchiveInvalid):
    """The archive was created under keys other than the cluster's current ones.

    `is_unwrapped` means that the cluster's seal opens it nevertheless.
    """

    def __init__(self, *, is_unwrapped: bool) -> None:
        super().__init__("the snapshot was created with different keys")
        self.is_unwrapped = is_unwrapped


@dataclass(frozen=True, slots=True, repr=False)
class ClusterKeys:
    """The cluster's keys at the Unix time `time`, which a restore keeps unless it is forced.

    The archive's records under `prefixes` are replaced by `payloads`, which are stored as they are, and by `values`,
    which are encrypted. `rekeyed_values` apply only to an archive from before a rekey; None deletes a record.
    """

    keyring: Keyring
    time: float
    prefixes: tuple[bytes, ...] = ()
    payloads: Mapping[bytes, bytes] = field(default_factory=dict)
    values: Mapping[str, bytes] = field(default_factory=dict)
    rekeyed_values: Mapping[str, bytes | None] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class RestoreContext:
    """What a restore needs to know about the current cluster.

    `index` is a log index at which no record changed. The indexes of restored records are clamped to it, because later
    writes get the higher indexes, and caches and clients identify record versions by index. Records under
    `local_prefixes` belong to this cluster and are not taken from the archive. `overrides` maps paths to plaintext
    values that replace the archive's, if the result uses the current keys. `format` is the latest storage format
    version that all members can read.
    """

    root_key: bytes = field(repr=False)
    index: int
    local_prefixes: tuple[bytes, ...] = ()
    overrides: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    format: int = LATEST_FORMAT
    keys: ClusterKeys | None = None


@dataclass(frozen=True, slots=True)
class UnpackedArchive:
    """An archive that is ready to be restored. If it uses the cluster's keys (`has_same_keys`), nodes stay unsealed."""

    contents: ArchiveContents
    has_same_keys: bool


def unpack_archive(
    file: Path,
    draft: CheckpointDraft,
    context: RestoreContext,
    validate: Callable[[Get], None],
    *,
    is_forced: bool,
    is_stopping: Callable[[], bool] = bool,
    unwrap_root_key: Callable[[Get], bytes | None] = lambda _get: None,
) -> UnpackedArchive:
    """Stage the contents of an archive in a draft, which the caller must finish. Runs on a worker thread.

    `validate` inspects the unencrypted records and may raise ArchiveInvalid. `is_forced` accepts any archive, with
    its own keys. Without it, the archive must be this cluster's, and gets the cluster's current keys; if it is from
    before a rekey, `unwrap_root_key` finds its root key. Raises ArchiveInvalid, ArchiveKeysMismatch,
    StoreFull, or StagingRejected if the node is stopping.
    """
    require_space(draft.directory, file.stat().st_size, FREE_BYTES_MIN)

    def require_running(_read_bytes: int) -> None:
        if is_stopping():
            raise StagingRejected("the node is stopping")

    limit = max(free_bytes(draft.directory) - FREE_BYTES_MIN, 0)
    with file.open("rb") as stream:
        contents = read_archive_records(stream, partial(_stage_records, draft, context), limit, require_running)
    if contents.format > context.format:
        raise ArchiveInvalid(
            f"the cluster's storage format {context.format} is too old for this snapshot, which has format"
            f" {contents.format}: run `strongroom operator finalize-upgrade` first"
        )
    keyring = _decrypt_keyring(draft.store.get, context.root_key)
    if not is_forced:
        is_rekeyed = keyring is None
        root_key = unwrap_root_key(draft.store.get) if is_rekeyed else context.root_key
        keyring = None if root_key is None else _decrypt_keyring(draft.store.get, root_key)
        if root_key is not None and keyring is None:
            raise ArchiveInvalid("the snapshot's root key does not decrypt its keyring, so it could never be unsealed")
        if root_key is None or keyring is None or (is_rekeyed and not _shares_key_term(keyring, context.keys)):
            raise ArchiveKeysMismatch(is_unwrapped=keyring is not None)
        if not layout.is_authenticated_by(root_key, contents.sums, contents.sealed_sums):
            raise ArchiveInvalid(
                "the snapshot failed authentication and may have been modified: the MAC of its checksums is invalid"
            )
        if context.keys is not None:
            keyring = _install_cluster_keys(draft, keyring, context, context.keys, is_rekeyed=is_rekeyed)
    validate(draft.store.get)
    if keyring is not None:
        _add_overrides(draft, keyring, context.overrides, context.index)
    return UnpackedArchive(contents, has_same_keys=keyring is not None)


# The generation counters (change counts per class of records) that an archive may contain, and their maximum value.
# Each restore increments them, so the maximum is far below the point of overflow.
_GENERATION_KEYS: Final = frozenset(GENERATION_PREFIX + name for name in GENERATION_CLASSES.values())
_GENERATION_MAX: Final = 1 << 62


def read_archive_records(
    archive: BinaryIO,
    append: Callable[[list[tuple[bytes, bytes]]], None],
    state_bytes_max: int,
    on_read: Callable[[int], None],
) -> ArchiveContents:
    """Read an archive, and pass its validated records to `append` in key order. Raises ArchiveInvalid.

    The records must not be used before this returns. `on_read` receives the number of bytes read so far.
    """
    parser = SnapshotParser()

    def consume_state(data: bytes) -> None:
        if records := parser.feed(data):
            _validate_records(records, parser.index)
            append(records)

    reader, read_bytes = ArchiveReader(consume_state, state_bytes_max), 0
    try:
        while data := archive.read(_CHUNK_BYTES):
            reader.feed(data)
            read_bytes += len(data)
            on_read(read_bytes)
        contents = reader.finish()
    except SnapshotForeign as error:
        # Vault and OpenBao use the same archive, with another encoding of the state.
        raise ArchiveInvalid(
            f"the state in the snapshot cannot be read: {error}. If it is from Vault or OpenBao, convert it with"
            ' "strongroom operator takeover -from-snapshot"'
        ) from error
    except (SnapshotInvalid, lmdb.Error) as error:
        raise ArchiveInvalid(f"the state in the snapshot cannot be read: {error}") from error
    if not parser.is_complete or (parser.index, parser.term) != (contents.index, contents.term):
        raise ArchiveInvalid(
            f"{layout.STATE_FILE} is truncated, or its index or term differs from that in {layout.META_FILE}"
        )
    return contents


def _validate_records(records: list[tuple[bytes, bytes]], snapshot_index: int) -> None:
    for key, record in records:
        if key.startswith(RESERVED_PREFIX):
            if key not in _GENERATION_KEYS or len(record) != INDEX.size or INDEX.unpack(record)[0] > _GENERATION_MAX:
                raise ArchiveInvalid("the snapshot has unsupported records: it was created by a newer version")
        elif len(key) > KEY_BYTES_MAX or not BODY_OFFSET < len(record) <= _RECORD_BYTES_MAX:
            raise ArchiveInvalid("the snapshot contains a record with an invalid key or value size")
        elif INDEX.unpack_from(record)[0] > snapshot_index:
            raise ArchiveInvalid("the snapshot contains a record whose index exceeds the snapshot index")


def _stage_records(draft: CheckpointDraft, context: RestoreContext, records: list[tuple[bytes, bytes]]) -> None:
    """Stage the records outside `context.local_prefixes`, with their indexes clamped to `context.index`."""
    staged = []
    for key, record in records:
        if key.startswith(context.local_prefixes):
            continue
        is_newer = not key.startswith(RESERVED_PREFIX) and INDEX.unpack_from(record)[0] > context.index
        staged.append((key, INDEX.pack(context.index) + record[FLAGS_OFFSET:] if is_newer else record))
    if staged:
        draft.append(staged)


def _decrypt_keyring(get: Get, root_key: bytes) -> Keyring | None:
    """Return the archive's keyring, or None if the root key does not decrypt it. Raises ArchiveInvalid."""
    record = get(KEYRING_KEY)
    if record is None or record[FLAGS_OFFSET] != FLAGS_ROOT_KEY:
        raise ArchiveInvalid("the snapshot has no keyring, so it could never be unsealed")
    try:
        return Keyring.decrypt(root_key, KEYRING_KEY, record[BODY_OFFSET:])
    except FrameInvalid:
        return None
    except StoreCorrupt as error:
        raise ArchiveInvalid(f"the keyring in the snapshot cannot be used: {error}") from error


def _shares_key_term(keyring: Keyring, keys: ClusterKeys | None) -> bool:
    """Return whether the archive's keyring has one of the cluster's keys, which proves that the cluster wrote it.

    That the seal unwraps the root key proves nothing: the public half of an RSA seal is enough to wrap any key.
    """
    term_keys = {} if keys is None else {term.term: term.key.reveal() for term in keys.keyring.terms}
    return any(hmac.compare_digest(term.key.reveal(), term_keys.get(term.term, b"")) for term in keyring.terms)


def _install_cluster_keys(
    draft: CheckpointDraft, archived: Keyring, context: RestoreContext, keys: ClusterKeys, *, is_rekeyed: bool
) -> Keyring:
    """Replace the archive's keys, so that no former seal or key holder decrypts later writes. Return the keyring."""
    if keys.keyring.extends(archived):
        keyring = replace(keys.keyring, rotation=archived.rotation)
    else:  # the histories have different keys for one term, and the restored records need the archive's
        keyring = archived.with_new_term(random_bytes(KEY_BYTES), keys.time)
    for prefix in keys.prefixes:
        while (batch := draft.store.scan_records(prefix)(1)) and batch[0][0].startswith(prefix):
            draft.put([(batch[0][0], None)])
    payloads = {**keys.payloads, KEYRING_KEY: bytes([FLAGS_ROOT_KEY]) + keyring.encrypt(context.root_key, KEYRING_KEY)}
    draft.put((key, INDEX.pack(context.index) + payload) for key, payload in payloads.items())
    _add_overrides(draft, keyring, {**keys.values, **(keys.rekeyed_values if is_rekeyed else {})}, context.index)
    return keyring


def _add_overrides(draft: CheckpointDraft, keyring: Keyring, overrides: Mapping[str, bytes | None], index: int) -> None:
    """Add the overriding records to the draft, encrypted with the keyring's active key."""
    active_key = keyring.active
    cipher = AEAD(active_key.key.reveal(), active_key.encryptions)
    record_header = INDEX.pack(index) + bytes([FLAGS_BARRIER])
    draft.put(
        (
            path.encode(),
            None if value is None else record_header + seal_frame(cipher, active_key.term, path.encode(), value),
        )
        for path, value in overrides.items()
    )
