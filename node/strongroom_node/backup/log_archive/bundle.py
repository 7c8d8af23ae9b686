"""A bundle: the objects of one recovery plan in one stream, which `kv undo -from` sends to a running cluster.

    MAGIC | length | plan | (length | segment) for each of the plan's segments | snapshot

A length has four bytes, big-endian. The client needs no key to create a bundle. The server trusts nothing in it that
its own keyring does not authenticate.
"""

import asyncio
import math
from collections.abc import Callable, Iterator
from contextlib import aclosing, closing
from itertools import islice
from struct import Struct
from typing import BinaryIO, Final

import msgspec

from strongroom_node.backup.log_archive.backups import choose_backup
from strongroom_node.backup.log_archive.download import download_snapshot
from strongroom_node.backup.log_archive.errors import ArchiveError, SnapshotRejected
from strongroom_node.backup.log_archive.names import parse_segment_name
from strongroom_node.backup.log_archive.reader import CONCURRENT_READS_MAX
from strongroom_node.backup.log_archive.segment import SEGMENT_BYTES_MAX
from strongroom_node.backup.log_archive.selection import RecoveryPlan, RecoveryTarget
from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.backup.object_stores.store import ObjectStore, SourceReport, read_object
from strongroom_node.sdk.errors import RequestError

MAGIC: Final = b"Strongroom log bundle 1\n"
"""Its first byte differs from that of a snapshot, which is a gzip file."""

PLAN_BYTES_MAX: Final = 64 << 20
"""A segment's name takes about 100 bytes, so this is a month of segments at the default interval."""

_LENGTH: Final = Struct(">I")


def download_backup(
    address: str, name_part: str, time: float | None, file: BinaryIO, on_progress: Callable[[int], None]
) -> tuple[bool, list[str]]:
    """Write the objects that lead to a Unix time, or to the latest state, to an empty file. Raises ArchiveError.

    Return whether the file is a bundle and not a snapshot alone, and warnings. `on_progress` receives its size.
    """
    report = SourceReport()
    try:
        with closing(open_object_store(address, report)) as store:
            is_bundle, warnings = asyncio.run(
                _download_first_intact(store, name_part, RecoveryTarget(time=time), file, on_progress)
            )
    except (ArchiveError, RequestError) as error:
        raise ArchiveError(report.describe_failure(error)) from error
    return is_bundle, [*warnings, *report.warnings]


async def _download_first_intact(
    store: ObjectStore, name_part: str, target: RecoveryTarget, file: BinaryIO, on_progress: Callable[[int], None]
) -> tuple[bool, list[str]]:
    backup, warnings = await choose_backup(store, target, name_part)
    async with aclosing(backup.iter_plans(store, target)) as plans:
        async for plan in plans:
            file.seek(0)
            file.truncate()
            if plan.segments:
                await _write_log(store, plan, file, on_progress)
            try:
                await _write_snapshot(store, plan, file, on_progress)
            except SnapshotRejected as error:
                warnings.append(str(error))
            else:
                return bool(plan.segments), [
                    *warnings,
                    *plan.warnings,
                    *plan.describe_shortfall(),
                    *plan.clock_warnings,
                ]
    raise ArchiveError("; ".join([f"no intact snapshot of {backup.name} leads to that time", *warnings]))


async def _write_log(
    store: ObjectStore, plan: RecoveryPlan, file: BinaryIO, on_progress: Callable[[int], None]
) -> None:
    file.write(MAGIC)
    _write_frame(file, msgspec.msgpack.encode(RecoveryPlan(plan.target, plan.snapshot, plan.segments)))
    names = (plan.log_prefix + segment.path for segment in plan.segments)
    while batch := list(islice(names, CONCURRENT_READS_MAX)):
        for data in await asyncio.gather(*(read_object(store, name, SEGMENT_BYTES_MAX) for name in batch)):
            _write_frame(file, data)
        on_progress(file.tell())


async def _write_snapshot(
    store: ObjectStore, plan: RecoveryPlan, file: BinaryIO, on_progress: Callable[[int], None]
) -> None:
    def write_chunk(chunk: bytes) -> None:
        file.write(chunk)
        on_progress(file.tell())

    await download_snapshot(store, plan.snapshot.name, write_chunk)


def _write_frame(file: BinaryIO, data: bytes) -> None:
    file.write(_LENGTH.pack(len(data)))
    file.write(data)


def read_plan(bundle: BinaryIO) -> RecoveryPlan:
    """Read a bundle's plan, which has at least one segment. Raises ArchiveError."""
    if bundle.read(len(MAGIC)) != MAGIC:
        raise ArchiveError("the upload is neither a snapshot nor a log bundle of this version")
    try:
        plan = msgspec.msgpack.decode(_read_frame(bundle, PLAN_BYTES_MAX), type=RecoveryPlan)
        is_valid = bool(plan.segments) and all(parse_segment_name(name.path) == name for name in plan.segments)
    except msgspec.DecodeError, OverflowError, RecursionError, UnicodeDecodeError:
        is_valid = False
    if not is_valid or not math.isfinite(plan.target.time or 0.0):
        raise ArchiveError("the log bundle has an invalid plan")
    return plan


def iter_segments(bundle: BinaryIO, plan: RecoveryPlan) -> Iterator[tuple[str, bytes]]:
    """Yield the object name and content of each segment. The snapshot follows them. Raises ArchiveError."""
    for segment in plan.segments:
        yield plan.log_prefix + segment.path, _read_frame(bundle, SEGMENT_BYTES_MAX)


def _read_frame(bundle: BinaryIO, bytes_max: int) -> bytes:
    header = bundle.read(_LENGTH.size)
    if len(header) == _LENGTH.size:
        (length,) = _LENGTH.unpack(header)
        if length > bytes_max:
            raise ArchiveError(f"a part of the log bundle exceeds the limit of {bytes_max} bytes")
        if len(data := bundle.read(length)) == length:
            return data
    raise ArchiveError("the log bundle is truncated")
