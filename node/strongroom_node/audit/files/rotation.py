"""Rotation and retention of a `file` audit device. The caller holds the lock of the current file.

A rotation is one rename. Retention then brings the manifest and the directory up to date. It runs whenever the device
has opened its file, so recovery from a crash needs no code of its own.
"""

import os
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import structlog

from strongroom_node.audit.files.file_set import LogFile, LogFileSet
from strongroom_node.audit.files.manifest import FILES_MAX, Manifest, derive_public_key, read_manifest, write_manifest
from strongroom_node.audit.files.names import build_rotated_name, select_device_names, strip_compression_suffix
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.sdk.parsing.sizes import parse_size
from strongroom_storage.files import is_disk_full_error

_log = structlog.get_logger("audit")

ROTATION_OPTIONS: Final = frozenset({"max_bytes", "max_duration", "max_files"})


@dataclass(frozen=True, slots=True)
class RotationPolicy:
    """A device's rotation options. 0 is no limit."""

    bytes_max: int = 0
    seconds_max: float = 0.0
    files_max: int = 0

    def count_fitting_bytes(self, file_size: int, block: bytes) -> int:
        """Return how much of a block fits into the file, in whole lines. An empty file accepts a line of any size."""
        if not self.bytes_max:
            return len(block)
        count = block.rfind(b"\n", 0, max(self.bytes_max - file_size, 0)) + 1
        return count if count or file_size else block.index(b"\n") + 1

    def is_file_too_old(self, first_time: float, record_time: float, now: float) -> bool:
        """Return whether a record belongs in a later file than the one whose first record has `first_time`.

        The records' times decide, so that a backlog does not cause a rotation for each delivery. A file that starts in
        the future, because the clock was set back since, is rotated too.
        """
        age_seconds = max(record_time - first_time, first_time - max(record_time, now))
        return 0 < self.seconds_max <= age_seconds


def parse_rotation_policy(options: Mapping[str, str]) -> RotationPolicy | None:
    """Parse the rotation options. Return None if rotation is off. Raises BadRequest."""
    bytes_max = parse_size(options.get("max_bytes") or "0")
    if bytes_max is None or bytes_max < 0:
        raise BadRequest('option "max_bytes" must be a size, such as 1048576 or 256MiB')
    seconds_max = -1.0
    with suppress(DurationInvalid):
        seconds_max = parse_duration(options.get("max_duration") or "0")
    if seconds_max and seconds_max < 1:
        raise BadRequest('option "max_duration" must be a duration of at least one second, such as 24h')
    files_max = -1
    with suppress(ValueError):
        files_max = int(options.get("max_files") or "0")
    if not 0 <= files_max <= FILES_MAX:
        raise BadRequest(f'option "max_files" must be a number up to {FILES_MAX}, or 0 to retain all files')
    if bytes_max or seconds_max:
        return RotationPolicy(bytes_max, seconds_max, files_max)
    if files_max:
        raise BadRequest('option "max_files" requires "max_bytes" or "max_duration"')
    return None


def remove_rotation_options(options: Mapping[str, str]) -> dict[str, str]:
    """Return a device's options without those for rotation."""
    return {name: value for name, value in options.items() if name not in ROTATION_OPTIONS}


def rotate_file(file_set: LogFileSet, salt: bytes) -> None:
    """Rename the current file. A sequence number is not reused, even if its file was removed. Raises OSError."""
    sequence = max([_load_manifest(file_set, salt).last_sequence, *_list_sequences(file_set).values()]) + 1
    name = build_rotated_name(file_set.name, sequence, time.time())
    os.rename(file_set.name, name, src_dir_fd=file_set.directory, dst_dir_fd=file_set.directory)


def apply_retention(file_set: LogFileSet, files_max: int, salt: bytes, mode: int) -> None:
    """Add newly rotated files to the manifest, and delete the oldest ones beyond `files_max`. Raises OSError."""
    previous = _load_manifest(file_set, salt)
    sequences = _list_sequences(file_set)
    new_files = [file_set.inspect_file(name) for name in sequences if sequences[name] > previous.last_sequence]
    names = set(map(strip_compression_suffix, sequences))
    manifest = _update_manifest(previous, [file for file in new_files if file.first.time], names, files_max)
    if manifest != previous:
        try:
            write_manifest(file_set, manifest, salt, mode)
        except OSError as error:
            if not is_disk_full_error(error):
                raise
            _delete_expired_files(file_set, manifest)  # otherwise, a full disk would prevent what frees it
            write_manifest(file_set, manifest, salt, mode)
    _delete_expired_files(file_set, manifest)


def _update_manifest(previous: Manifest, new_files: Sequence[LogFile], names: set[str], files_max: int) -> Manifest:
    """Return the next manifest. A removed file stays listed until retention would have deleted it."""
    files = previous.retained | {strip_compression_suffix(file.name): file.fingerprint for file in new_files}
    entries = list(files.items())
    expired = dict(entries[:-files_max]) if files_max else {}
    unexplained_before = previous.unexplained_before
    if new_files and not previous.last_sequence and new_files[0].first.number > 1:
        unexplained_before = new_files[0].first.time
    return Manifest(
        last_sequence=new_files[-1].sequence if new_files else previous.last_sequence,
        retained=dict(entries[-(files_max or FILES_MAX) :]),
        expired={name: fingerprint for name, fingerprint in (previous.expired | expired).items() if name in names},
        deleted_count=previous.deleted_count + len(expired),
        unexplained_before=unexplained_before,
    )


def _load_manifest(file_set: LogFileSet, salt: bytes) -> Manifest:
    """Return the manifest, or an empty one unless this device signed it: a forgery must not get a valid signature."""
    try:
        if (signed := read_manifest(file_set)) is not None:
            signed.verify(derive_public_key(salt))
            return signed.manifest
    except ValueError as error:
        _log.warning("replacing the manifest of an audit log", file=file_set.name, reason=str(error))
    return Manifest()


def _list_sequences(file_set: LogFileSet) -> dict[str, int]:
    return select_device_names(file_set.name, os.listdir(file_set.directory))  # noqa: PTH208 (a descriptor)


def _delete_expired_files(file_set: LogFileSet, manifest: Manifest) -> None:
    for name in _list_sequences(file_set) if manifest.expired else ():
        fingerprint = manifest.expired.get(strip_compression_suffix(name))
        if fingerprint is None:
            continue
        if file_set.inspect_file(name).fingerprint == fingerprint:
            os.unlink(name, dir_fd=file_set.directory)
            _log.info("audit file deleted by retention", file=name)
        else:
            _log.warning("expired audit file is unreadable or has other content, so it is not deleted", file=name)
