"""Find the items that neither the source nor this cluster has changed, and copy the records of all the others."""

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Sequence
from struct import Struct
from typing import BinaryIO, Final

from strongroom_node.takeover.converters.tokens.step import INDEX_PREFIXES
from strongroom_node.takeover.manifest import DIRECTORY_SUFFIX_CHARACTERS, TAG_BYTES, ReusableItem
from strongroom_node.takeover.records import Outcome, SourceStore
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.entry import FIRST_DATA_KEY, INDEX

_LENGTHS: Final = Struct(">II")
_UNSEEN: Final = -1
_INDEX_PREFIXES: Final = tuple(prefix.encode() for prefix in INDEX_PREFIXES)
_BATCH_RECORDS: Final = 128
"""Records that are read at once: at most 256 MiB, and usually a few dozen KiB."""


def iter_batches(backend: LMDBBackend) -> Iterator[list[tuple[bytes, bytes]]]:
    """Yield all records in key order. The caller may overwrite the records of a batch."""
    start = FIRST_DATA_KEY  # the values of internal keys do not start with an index
    while batch := backend.scan_records(start)(_BATCH_RECORDS):
        yield batch
        start = batch[-1][0] + b"\0"
        backend.trim()


def select_intact_items(items: Sequence[ReusableItem], live: LMDBBackend, now: float) -> list[ReusableItem]:
    """Return the items that have not expired, and none of whose records the cluster has since changed or deleted."""
    record_counts: Counter[bytes] = Counter()
    for batch in iter_batches(live) if items else ():
        record_counts.update([record[: INDEX.size] for _, record in batch])
    return [
        item for item in items if item.valid_until > now and record_counts[INDEX.pack(item.index)] == item.record_count
    ]


def copy_changed_records(
    records: Iterable[tuple[bytes, bytes]], candidates: Sequence[ReusableItem], store: SourceStore, spool: BinaryIO
) -> list[ReusableItem]:
    """Copy the source's records to `store`, except those of unchanged candidates, and return these candidates.

    Whether an item is unchanged is known only at the end, so the candidates' records wait in the empty file `spool`.
    """
    offsets = {tag: _UNSEEN for item in candidates for tag in item.split_tags()}
    directory_suffixes: set[str] = set()
    offset = 0
    for key, value in records:
        tag = value[-TAG_BYTES:]
        if offsets.get(tag) == _UNSEEN:
            offsets[tag] = offset
            offset += spool.write(b"".join((_LENGTHS.pack(len(key), len(value)), key, value)))
        elif key.startswith(_INDEX_PREFIXES):
            store.skipped_counts[Outcome.OBSOLETE] += 1
        else:
            store.add(key, value)
            directory_suffixes.update(_list_directory_suffixes(key))
    unchanged: dict[int, ReusableItem] = {}
    for item in candidates:
        item_offsets = [offsets[tag] for tag in item.split_tags()]
        if _UNSEEN not in item_offsets and _are_terms_met(item, unchanged, directory_suffixes):
            unchanged[item.index] = item
            store.skipped_counts[Outcome.CONVERTED] += len(item_offsets)
        else:
            _copy_from_spool(spool, item_offsets, store)
    return list(unchanged.values())


def _list_directory_suffixes(key: bytes) -> list[str]:
    """Return the ends of a key's directory in `logical/MOUNT/` or `namespaces/NAMESPACE/logical/MOUNT/`."""
    return [segment[-DIRECTORY_SUFFIX_CHARACTERS:].decode(errors="replace") for segment in key.split(b"/", 5)[2:5:2]]


def _are_terms_met(item: ReusableItem, unchanged_indexes: Container[int], directory_suffixes: set[str]) -> bool:
    has_directory = bool(item.directory_suffix) and item.directory_suffix in directory_suffixes
    return not has_directory and (not item.owner_index or item.owner_index in unchanged_indexes)


def _copy_from_spool(spool: BinaryIO, offsets: Iterable[int], store: SourceStore) -> None:
    for offset in offsets:
        if offset != _UNSEEN:
            spool.seek(offset)
            key_bytes, value_bytes = _LENGTHS.unpack(spool.read(_LENGTHS.size))
            store.add(spool.read(key_bytes), spool.read(value_bytes))
