"""The manifest of the converted items that a later catch-up may reuse instead of converting them again.

Vault encrypts with random nonces, so the end of a ciphertext, which is its authentication tag, identifies one write of
one record. An item is one transaction, so its log index identifies the records that it wrote to the target.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from strongroom_storage.entry import VALUE_BYTES_MAX
from strongroom_storage.view import StorageView

TAG_BYTES: Final = 8
"""Among ten million records, a changed one has the tag of another with a probability below one in a trillion."""

DIRECTORY_SUFFIX_CHARACTERS: Final = 8

_CHUNK_PREFIX: Final = "items/"
_HEADER_KEY: Final = "manifest"
_CHUNK_BYTES: Final = VALUE_BYTES_MAX // 4
_ITEM_BYTES: Final = 96
"""An item's size without its tags and its mount's path, rounded up."""


class ReuseTerms(NamedTuple):
    """What an item depends on besides its own source records.

    These are its mount, the time, the index of the item of the token that owns it, and the absence of source records
    in a mount's directory, such as a token's cubbyhole.
    """

    mount_path: str
    valid_until: float = math.inf
    owner_index: int = 0
    directory: str = ""


class ReusableItem(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A converted item. It wrote `record_count` records at `index`, from the source records with these `tags`."""

    index: int
    record_count: int
    tags: bytes
    mount_path: str
    valid_until: float
    owner_index: int
    directory_suffix: str
    counts: dict[str, int]
    write_time: float

    def split_tags(self) -> list[bytes]:
        """Return the tag of each source record."""
        return [self.tags[start : start + TAG_BYTES] for start in range(0, len(self.tags), TAG_BYTES)]


class ManifestHeader(msgspec.Struct, frozen=True):
    """The log index of the header's own record, and each mount's fingerprint by path."""

    index: int
    fingerprints: dict[str, bytes]


class ManifestWriter:
    """Writes the manifest. `get_last_write` returns the index and the record count of the latest transaction.

    A catch-up passes `free_indexes`, because its records may not have indexes above the cluster's log. It then stores
    each transaction's records under the index in `final_indexes`.
    """

    def __init__(
        self,
        view: StorageView,
        get_last_write: Callable[[], tuple[int, int]],
        free_indexes: Iterator[int] | None = None,
    ) -> None:
        self._view = view
        self._get_last_write = get_last_write
        self._free_indexes = free_indexes
        self._items: list[ReusableItem] = []
        self._buffered_bytes = 0
        self._chunk_count = 0
        self.final_indexes: dict[int, int] = {}

    def add_converted(
        self, terms: ReuseTerms, ciphertexts: Sequence[bytes], counts: dict[str, int], write_time: float
    ) -> None:
        """Add the item that the latest transaction has written."""
        index, record_count = self._get_last_write()
        if self._free_indexes is not None:
            if not (final_index := next(self._free_indexes, 0)):
                return
            self.final_indexes[index] = final_index
            index = final_index
        item = ReusableItem(
            index,
            record_count,
            b"".join([ciphertext[-TAG_BYTES:] for ciphertext in ciphertexts]),
            terms.mount_path,
            terms.valid_until,
            self.final_indexes.get(terms.owner_index, terms.owner_index),
            terms.directory[-DIRECTORY_SUFFIX_CHARACTERS:],
            counts,
            write_time,
        )
        self.add(item)

    def add(self, item: ReusableItem) -> None:
        """Add an item, after that of its owner. Call this outside a transaction."""
        self._items.append(item)
        self._buffered_bytes += _ITEM_BYTES + len(item.tags) + len(item.mount_path)
        if self._buffered_bytes >= _CHUNK_BYTES:
            self._flush()

    def finish(self, fingerprints: Mapping[str, bytes], final_index: int = 0) -> None:
        """Write the remaining items and the header, whose record a catch-up stores under `final_index`."""
        self._flush()
        header = ManifestHeader(final_index or self._get_last_write()[0] + 1, dict(fingerprints))
        if len(packed := msgspec.msgpack.encode(header)) <= VALUE_BYTES_MAX:  # otherwise nothing is reused
            with self._view.transaction() as tx:
                tx.put(_HEADER_KEY, packed)

    def _flush(self) -> None:
        with self._view.transaction() as tx:
            tx.put(f"{_CHUNK_PREFIX}{self._chunk_count:08}", msgspec.msgpack.encode(self._items))
        self._chunk_count += 1
        self._items = []
        self._buffered_bytes = 0


def read_manifest(view: StorageView) -> tuple[list[ReusableItem], dict[str, bytes]]:
    """Return the items, owners first, and the mounts' fingerprints.

    There are none if the records were renumbered, as by a full copy to another site, because their indexes then no
    longer identify the items.
    """
    packed = view.get(_HEADER_KEY)
    header = None if packed is None else msgspec.msgpack.decode(packed, type=ManifestHeader)
    if header is None or header.index != view.get_modify_index(_HEADER_KEY):
        return [], {}
    decode = msgspec.msgpack.Decoder(list[ReusableItem]).decode
    chunks = (decode(view.get(_CHUNK_PREFIX + name) or b"") for name in view.list_page(_CHUNK_PREFIX))
    return [item for chunk in chunks for item in chunk], header.fingerprints
