"""Export the records of one KV v2 secret or folder from a snapshot or a log bundle, for `kv undo -from`."""

from collections.abc import Callable, Iterator
from io import BufferedReader

import msgspec

from strongroom_node.backup.log_archive.bundle import MAGIC
from strongroom_node.backup.snapshots.verdict import FailureReason, Verdict, VerificationFailed
from strongroom_node.backup.snapshots.verifier import ExportMessage, ExportQuery, KeyResponse
from strongroom_node.engines.kv.catalog import is_versioned_mount
from strongroom_node.engines.kv.engine import METADATA
from strongroom_node.engines.kv.record import decode_secret
from strongroom_node.engines.kv.store import list_data_keys
from strongroom_node.namespaces.store import NamespaceStore
from strongroom_node.recovery.verification.bundle import load_bundle
from strongroom_node.recovery.verification.checks import (
    VerificationOptions,
    build_storage_prefix,
    load_mounts,
    unseal_snapshot,
)
from strongroom_node.recovery.verification.scratch import ScratchStore, open_scratch_store
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_storage.errors import FrameInvalid


def export_secrets(
    archive: BufferedReader,
    options: VerificationOptions,
    query: ExportQuery,
    send: Callable[[ExportMessage], object],
    get_current_keys: Callable[[], KeyResponse],
) -> Verdict:
    """Authenticate an archive, and send the records that the query selects. No other record is verified."""
    try:
        with open_scratch_store(options.scratch, options.free_bytes_min) as store:
            if archive.peek(1)[:1] == MAGIC[:1]:
                reader = load_bundle(store, options.scratch, archive, get_current_keys)
                created = format_rfc3339(reader.reached_time)
                warnings = tuple(reader.warnings)
            else:
                contents = store.load(archive, lambda _read_bytes: None)
                unseal_snapshot(store.barrier, contents, options.unwrap)
                created = str(contents.meta.get("created", ""))
                warnings = ()
            namespace_id = _find_namespace_id(store, query.namespace_path)
            mounts = list(filter(is_versioned_mount, load_mounts(store, namespace_id))) if namespace_id else []
            matches = [mount for mount in mounts if mount.uuid == query.mount_uuid]
            matches += [mount for mount in mounts if mount.path == query.mount_path]
            send(ExportMessage(created=created, has_mount=bool(matches), warnings=warnings))
            if matches:
                for message in _iter_records(store, build_storage_prefix(namespace_id, matches[0]), query.name):
                    send(message)
    except VerificationFailed as failure:
        return Verdict().with_failure(failure)
    return Verdict()


def _find_namespace_id(store: ScratchStore, path: str) -> str:
    """Return the ID that a namespace has in the snapshot, or "" if the snapshot lacks the namespace.

    The ID differs from the current one if the namespace was deleted and recreated after the snapshot.
    """
    try:
        return NamespaceStore(store.barrier).resolve(path.removesuffix("/"), "")[0].namespace.id
    except NotFound:
        return ""


def _iter_records(store: ScratchStore, prefix: str, name: str) -> Iterator[ExportMessage]:
    """Yield the record of each secret, followed by the data of its versions."""
    start = (prefix + METADATA + name).encode()
    is_folder = not name or name.endswith("/")
    try:
        for key, ciphertext in store.scan(start):
            if not is_folder and key != start:
                return
            plaintext = store.barrier.open(key, ciphertext)
            yield ExportMessage(key=key.decode().removeprefix(prefix), value=plaintext)
            for data_key in list_data_keys(decode_secret(plaintext)):
                body = store.barrier.read((prefix + data_key).encode())
                if body is None:
                    raise VerificationFailed(FailureReason.MISSING_DATA, "a KV version has no data")
                yield ExportMessage(key=data_key, value=body)
    except (FrameInvalid, msgspec.DecodeError) as error:
        raise VerificationFailed(FailureReason.UNREADABLE_RECORDS, "a KV record cannot be decrypted") from error
