"""Copy and unseal the Vault or OpenBao data to convert (the source), and identify the cluster that wrote it."""

from asyncio import Runner
from collections import deque
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.recovery.verification.offline import ShareReader
from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.keyring import KEYRING_KEY, decrypt_keyring
from strongroom_node.takeover.keys import SourceKeys, SourceSeal, unseal_source
from strongroom_node.takeover.records import SourceStore
from strongroom_node.takeover.report import SourceInfo, escape_path
from strongroom_node.takeover.source_config import load_source_config, read_storage
from strongroom_node.takeover.source_seal import create_source_seal
from strongroom_node.takeover.sources.raft import RaftDirectoryReader
from strongroom_node.takeover.sources.snapshot import SnapshotReader

_PROGRESS_INTERVAL_RECORDS: Final = 2048
_ENTERPRISE_PREFIXES: Final = (
    "core/autoloaded-license",
    "core/cluster/replicated",
    "core/license",
    "core/replication/",
    "index-dr/",
    "index/",
    "wal/",
)
_MIGRATION_LOCK_KEY: Final = "core/migration"
_OPENBAO_PREFIXES: Final = ("core/initialize-lock", "core/mounts/", "core/root-key")


def copy_source(
    store: SourceStore,
    snapshot_path: str,
    config_paths: Sequence[str],
    environ: Mapping[str, str],
    read_share: ShareReader,
    on_progress: Callable[[int], None],
    runner: Runner,
) -> tuple[SourceInfo, SourceKeys]:
    """Fill and unseal `store` from a snapshot, or else from the storage of the old server's configuration."""
    seal = None
    if config_paths:
        config = load_source_config(config_paths, environ, needs_storage=not snapshot_path)
        seal = create_source_seal(config, runner)
        if not snapshot_path and config.storage is not None and config.storage.type == "raft":
            directory = RaftDirectoryReader(config.storage.path, store.report)
            keys = _copy_records(store, directory.iter_records(), seal, read_share, on_progress)
            return _identify_source(store, directory.index), keys
        if not snapshot_path:
            keys = _copy_records(store, read_storage(config, environ, runner), seal, read_share, on_progress)
            return _identify_source(store, 0), keys
    with Path(snapshot_path).open("rb") as file:
        snapshot = SnapshotReader(file)
        keys = _copy_records(store, snapshot.iter_records(), seal, read_share, on_progress)
    snapshot.authenticate(keys.seal.unwrap)
    return _identify_source(store, snapshot.index), keys


def unseal_with_stored_keys(
    store: SourceStore, snapshot: SnapshotReader, root_key: bytes, unseal_key: bytes
) -> SourceInfo:
    """Unseal the copy of a later snapshot with the keys that a takeover has stored. Raises TakeoverFailed.

    Without the unseal key, which a source with auto-unseal lacks, the sealed checksums are not verified.
    """
    record = store.get(KEYRING_KEY)
    try:
        store.keyring = decrypt_keyring(root_key, b"" if record is None else record.raw_value)
    except FormatInvalid as error:
        raise TakeoverFailed(
            "the snapshot is from another cluster than the one that was taken over, or that cluster has a new root key"
            " after a rekey, which needs a new takeover"
        ) from error
    if unseal_key:
        snapshot.authenticate(SourceSeal("shamir", lambda blob: blob.decrypt(unseal_key)).unwrap)
    _reject_unsupported(store)
    return _identify_source(store, snapshot.index)


def authenticate_snapshot(snapshot_path: str, config_paths: Sequence[str], environ: Mapping[str, str]) -> None:
    """Verify a snapshot's checksums with the auto-unseal seal of the old server's configuration, if it has one."""
    with Runner() as runner, Path(snapshot_path).open("rb") as file:
        try:
            seal = create_source_seal(load_source_config(config_paths, environ, needs_storage=False), runner)
        except ConfigInvalid as error:
            raise TakeoverFailed(str(error)) from error
        if seal is not None:
            snapshot = SnapshotReader(file)
            deque(snapshot.iter_records(), maxlen=0)
            snapshot.authenticate(seal.unwrap)


def _copy_records(
    store: SourceStore,
    records: Generator[tuple[bytes, bytes]],
    seal: SourceSeal | None,
    read_share: ShareReader,
    on_progress: Callable[[int], None],
) -> SourceKeys:
    """Copy all records, and unseal the source as soon as the records below `core/` are copied."""
    keys = None
    was_in_core = False
    with closing(records):
        for count, (key, value) in enumerate(records):
            if not count % _PROGRESS_INTERVAL_RECORDS:
                on_progress(count)
            store.add(key, value)
            if keys is None:
                is_in_core = key.startswith(b"core/")
                if was_in_core and not is_in_core:
                    _reject_unsupported(store)
                    keys = unseal_source(store, seal, read_share)
                was_in_core = is_in_core
    _reject_unsupported(store)
    return keys or unseal_source(store, seal, read_share)


def _reject_unsupported(store: SourceStore) -> None:
    for prefix in _ENTERPRISE_PREFIXES:
        if store.has_records(prefix):
            raise TakeoverFailed(f"the source contains Vault Enterprise data ({prefix}), which is not supported")
    if store.get(_MIGRATION_LOCK_KEY):
        raise TakeoverFailed('a storage migration is unfinished: complete it, or run "vault operator migrate -reset"')


def _identify_source(store: SourceStore, raft_index: int) -> SourceInfo:
    """Describe the source. Corrupt records are ignored here, because the conversion reports them later."""
    name = ""
    versions = [(0.0, "")]
    with suppress(FormatInvalid):
        if cluster := store.get("core/cluster/local/info"):
            name = JSONFields.decode(cluster.peek()).text("name")
        for record in store.scan("core/versions/"):
            versions.append((JSONFields.decode(record.peek()).time("TimestampInstalled"), record.name))  # noqa: PERF401
    product = "OpenBao" if any(map(store.has_records, _OPENBAO_PREFIXES)) else "Vault"
    return SourceInfo(product, escape_path(max(versions)[1]), name, raft_index)
