"""The checks that verify a snapshot.

They run in this order: checksums, keys, MAC, records, KV versions and mount types. With the `boot` option, a last
check starts the snapshot's mounts.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from strongroom_cluster.archive.layout import ArchiveContents, is_authenticated_by
from strongroom_node.auth import registry as auth_registry
from strongroom_node.backup.snapshots.verdict import FailureReason, Verdict, VerificationFailed
from strongroom_node.core.ceremonies.stored_keys import ROOT_KEY_PATH, SEAL_CONFIG_PATH
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.engines import registry as engine_registry
from strongroom_node.engines.kv.engine import METADATA, UNVERSIONED_PREFIX, VERSIONS, build_data_key
from strongroom_node.engines.kv.record import decode_secret
from strongroom_node.namespaces.store import PREFIX, NamespaceStore, decode_record
from strongroom_node.recovery.verification.scratch import ScratchStore, open_scratch_store
from strongroom_node.sdk.internal.entry_points import AUTH_METHODS, ENGINES, find_plugins
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.tokens.ttl import TTLLimits
from strongroom_storage import codec
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import NAMESPACE_PREFIX, RESERVED_PREFIX, is_bootstrap_key
from strongroom_storage.errors import BarrierUninitialized, CodecInvalid, FrameInvalid, RootKeyInvalid, StoreCorrupt
lazy from strongroom_node.recovery.verification.boot import boot_mounts  # a fifth of the imports of a verification

_PROGRESS_INTERVAL_RECORDS: Final = 4096


@dataclass(frozen=True, slots=True)
class StoredRootKey:
    """A snapshot's seal type and wrapped root key, and its barrier, which is still sealed."""

    seal_type: str
    wrapped: bytes
    barrier: Barrier


@dataclass(frozen=True, slots=True, kw_only=True)
class VerificationOptions:
    """Where and how to verify a snapshot.

    `scratch` is a temporary directory that does not exist yet. At least `free_bytes_min` must stay free on its disk.
    `unwrap` returns the root key or raises VerificationFailed. `on_progress` receives the name of the current phase
    and the fraction of it that is complete.
    """

    scratch: Path
    free_bytes_min: int
    unwrap: Callable[[StoredRootKey], bytes]
    boot: bool = False
    archive_bytes: int = 0
    on_progress: Callable[[str, float], None] = lambda _phase, _fraction: None


def verify_snapshot(archive: BinaryIO, options: VerificationOptions) -> Verdict:
    """Read an archive once and run the checks, up to the first that fails. Blocks, and needs no event loop."""
    verdict = Verdict()
    total_bytes = max(options.archive_bytes, 1)
    try:
        with open_scratch_store(options.scratch, options.free_bytes_min) as store:
            contents = store.load(archive, lambda read_bytes: options.on_progress("Reading", read_bytes / total_bytes))
            verdict.index = contents.index
            unseal_snapshot(store.barrier, contents, options.unwrap)
            check_store(store, verdict, options.on_progress, options.boot)
    except VerificationFailed as failure:
        return verdict.with_failure(failure)
    return verdict


def check_store(store: ScratchStore, verdict: Verdict, on_progress: Callable[[str, float], None], boot: bool) -> None:
    """Check an unsealed store's content, and add the counts to `verdict`. Raises VerificationFailed."""
    _decrypt_records(store, verdict, on_progress)
    mounts = {namespace_id: load_mounts(store, namespace_id) for namespace_id in list_namespace_ids(store)}
    _check_secrets(store, mounts, verdict, on_progress)
    _check_mount_types(list(chain.from_iterable(mounts.values())), verdict)
    if boot:
        boot_mounts(store.barrier, list(mounts), verdict, on_progress)


def unseal_snapshot(barrier: Barrier, contents: ArchiveContents, unwrap: Callable[[StoredRootKey], bytes]) -> None:
    """Unseal the scratch store, and verify the MAC (`sealed_sums`) of the checksums (`sums`) with its root key."""
    stored_root_key = _read_stored_root_key(barrier)
    try:
        root_key = unwrap(stored_root_key)
        barrier.unseal(root_key)
    except RootKeyInvalid as error:
        raise VerificationFailed(FailureReason.WRONG_KEY, "the root key does not decrypt the keyring") from error
    except (BarrierUninitialized, FrameInvalid, StoreCorrupt) as error:
        raise VerificationFailed(FailureReason.CORRUPT, f"the snapshot cannot be unsealed: {error}") from error
    if not is_authenticated_by(root_key, contents.sums, contents.sealed_sums):
        message = "the snapshot failed authentication and may have been modified: the MAC of its checksums is invalid"
        raise VerificationFailed(FailureReason.MODIFIED, message)


def _read_stored_root_key(barrier: Barrier) -> StoredRootKey:
    try:
        config = codec.unpack(barrier.get_plain(SEAL_CONFIG_PATH) or b"")
        wrapped = barrier.get_plain(ROOT_KEY_PATH)
    except CodecInvalid, FrameInvalid:
        config = wrapped = None
    seal_type = config.get("type") if isinstance(config, dict) else None
    if not isinstance(seal_type, str) or not seal_type.isprintable() or wrapped is None:
        raise VerificationFailed(FailureReason.CORRUPT, "the snapshot has no valid seal configuration")
    if not barrier.keyring.is_initialized:
        raise VerificationFailed(FailureReason.CORRUPT, "the snapshot has no keyring")
    return StoredRootKey(seal_type[:64], wrapped, barrier)


def _decrypt_records(store: ScratchStore, verdict: Verdict, on_progress: Callable[[str, float], None]) -> None:
    decrypt = store.barrier.open
    for position, (key, record) in enumerate(store.scan()):
        if not position % _PROGRESS_INTERVAL_RECORDS:
            on_progress("Decrypting", position / store.record_count)
        if key.startswith(RESERVED_PREFIX) or is_bootstrap_key(key):
            continue
        verdict.records += 1
        try:
            decrypt(key, record)
        except FrameInvalid:
            verdict.unreadable_records += 1
    if verdict.unreadable_records:
        message = f"{verdict.unreadable_records:,} of {verdict.records:,} records cannot be decrypted"
        raise VerificationFailed(FailureReason.UNREADABLE_RECORDS, message)


def list_namespace_ids(store: ScratchStore) -> list[str]:
    """Return the IDs of root and of all other namespaces, except those that were being deleted."""
    try:
        records = [decode_record(store.barrier.open(*item)) for item in store.scan(f"{PREFIX}id/".encode())]
    except msgspec.DecodeError as error:
        raise VerificationFailed(FailureReason.UNREADABLE_RECORDS, "a namespace cannot be decoded") from error
    return [ROOT_ID, *(record.id for record in records if not record.tainted)]


def build_storage_prefix(namespace_id: str, mount: Mount) -> str:
    """Return the prefix of a mount's records in the whole store."""
    return (
        mount.storage_prefix if namespace_id == ROOT_ID else f"{NAMESPACE_PREFIX}{namespace_id}/{mount.storage_prefix}"
    )


def load_mounts(store: ScratchStore, namespace_id: str) -> list[Mount]:
    """Return a namespace's mounts, except those that were being disabled, whose data is partly deleted."""
    scope = NamespaceStore(store.barrier).create_scope(namespace_id)
    try:
        return [mount for mount in MountTable(scope, TTLLimits(0, 0)).all().values() if not mount.tainted]
    except msgspec.DecodeError as error:
        raise VerificationFailed(FailureReason.UNREADABLE_RECORDS, "the mount table cannot be decoded") from error


def _check_secrets(
    store: ScratchStore, mounts: dict[str, list[Mount]], verdict: Verdict, on_progress: Callable[[str, float], None]
) -> None:
    """Count the KV secrets, and check that every version that is not destroyed has its data.

    A lookup per version would read the whole store in random order. Two sequential scans instead sum the hashes of the
    expected and of the stored keys, and only a mount whose sums differ needs the lookups.
    """
    prefixes = (
        build_storage_prefix(namespace_id, mount)
        for namespace_id, table in mounts.items()
        for mount in table
        if mount.type == "kv" and not (mount.is_auth or mount.is_external)
    )
    for prefix in prefixes:
        verdict.secrets += sum(1 for _ in store.scan((prefix + UNVERSIONED_PREFIX).encode()))
        expected_sum = 0
        for keys in _iter_data_keys(store, prefix):
            verdict.secrets += 1
            verdict.versions += len(keys)
            expected_sum += sum(map(hash, keys))
            if not verdict.secrets % _PROGRESS_INTERVAL_RECORDS:
                on_progress("Checking versions", (verdict.secrets + verdict.versions) / store.record_count)
        if expected_sum != sum(hash(key) for key, _ in store.scan((prefix + VERSIONS).encode())):
            verdict.versions_without_data += sum(
                store.backend.get(key) is None for keys in _iter_data_keys(store, prefix) for key in keys
            )
    if verdict.versions_without_data:
        message = f"{verdict.versions_without_data:,} of {verdict.versions:,} KV versions have no data"
        raise VerificationFailed(FailureReason.MISSING_DATA, message)


def _iter_data_keys(store: ScratchStore, prefix: str) -> Iterator[list[bytes]]:
    """Yield, for each versioned secret of a mount, the storage keys of the data that it must have."""
    for key, record in store.scan((prefix + METADATA).encode()):
        try:
            secret = decode_secret(store.barrier.open(key, record))
        except msgspec.DecodeError as error:
            message = "the metadata of a KV secret cannot be decoded"
            raise VerificationFailed(FailureReason.UNREADABLE_RECORDS, message) from error
        yield [
            (prefix + build_data_key(secret, number)).encode()
            for number, version in enumerate(secret.versions, secret.first_version)
            if not version.destroyed
        ]


def _check_mount_types(mounts: list[Mount], verdict: Verdict) -> None:
    engines = {"identity", "system", *engine_registry.BUILTIN, *find_plugins(ENGINES)}
    auth_methods = {"token", *auth_registry.BUILTIN, *find_plugins(AUTH_METHODS)}
    verdict.mounts = len(mounts)
    verdict.unknown_mounts = sum(
        not mount.is_external and mount.type not in (auth_methods if mount.is_auth else engines) for mount in mounts
    )
    if verdict.unknown_mounts:
        message = (
            f"{verdict.unknown_mounts:,} of {verdict.mounts:,} mounts have a type that is not installed on this host"
        )
        raise VerificationFailed(FailureReason.UNKNOWN_MOUNT_TYPE, message)
