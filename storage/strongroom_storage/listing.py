"""List keys in order, one level deep or recursively, without loading an entire directory.

`/` sorts just before `0`, so all keys under `a/` lie in [`a/`, `a0`), and one seek skips a subdirectory of any size.
Leaf names are read in batches if the store supports it, because one seek per name costs five times as much.
"""

from bisect import bisect_left
from operator import itemgetter

from strongroom_storage.backend import KeyScanner, RecordScanner, Seek
from strongroom_storage.entry import FIRST_DATA_KEY, INDEX
from strongroom_storage.errors import KeyTooLong

_BYTE_AFTER_SLASH = b"0"
_SUCCESSOR_SUFFIX = b"\x00"
_POSITION_BYTES_MAX = 511  # the longest key that LMDB can seek

# The first and the largest batch size. The keys that follow a subdirectory in a batch are discarded. Batches therefore
# start small, and are used only after two consecutive leaf names.
_BATCH_KEYS_MIN = 4
_BATCH_KEYS_MAX = 64  # on average, half of the last batch is read needlessly, and reading keys is the main cost
_LEAVES_BEFORE_BATCHING = 2


def list_page(
    seek: Seek, prefix: bytes, after: bytes = b"", limit: int = -1, scan: KeyScanner | None = None
) -> list[str]:
    """Return the sorted names directly under `prefix` that follow `after`: keys as `a`, directories as `dir/`.

    Returns at most `limit` names unless it is negative. Costs at most one seek per name, whatever the size of the
    subdirectories.
    """
    names: list[str] = []
    prefix_length = len(prefix)
    position = _compute_start_position(prefix, after)
    leaf_count = 0
    while len(names) != limit:
        if leaf_count == _LEAVES_BEFORE_BATCHING and scan is not None:
            position = _append_batches(scan, prefix, position, names, limit)
            leaf_count = 0
            continue
        key = seek(position)
        if key is None or not key.startswith(prefix):
            break
        slash = key.find(b"/", prefix_length)
        if slash < 0:
            names.append(key[prefix_length:].decode())
            position = key + _SUCCESSOR_SUFFIX
            leaf_count += 1
        else:
            names.append(key[prefix_length : slash + 1].decode())
            position = key[:slash] + _BYTE_AFTER_SLASH
            leaf_count = 0
    return names


def _append_batches(scan: KeyScanner, prefix: bytes, position: bytes, names: list[str], limit: int) -> bytes:
    """Append names from `position` up to a subdirectory, the end or the limit. Return the position to resume at."""
    end = prefix[:-1] + _BYTE_AFTER_SLASH if prefix else b"\xff"
    read_batch, strip_prefix, count = scan(position), itemgetter(slice(len(prefix), None)), _BATCH_KEYS_MIN
    while len(names) != limit:
        keys = read_batch(count if limit < 0 else min(count, limit - len(names)))
        is_last = not keys or keys[-1] >= end
        tails = list(map(strip_prefix, keys[: bisect_left(keys, end)] if is_last else keys))
        if not tails:
            return end
        text = b"\0".join(tails).decode()  # no key contains NUL, so one decode covers the batch
        if "/" in text:
            leaf_count = next(tail_index for tail_index, tail in enumerate(tails) if b"/" in tail)
            names += [tail.decode() for tail in tails[:leaf_count]]
            return keys[leaf_count]
        names += text.split("\0")
        if is_last:
            return end
        position = keys[-1] + _SUCCESSOR_SUFFIX
        count = min(4 * count, _BATCH_KEYS_MAX)
    return position


def walk(seek: Seek, prefix: bytes, after: bytes = b"", limit: int = -1) -> list[str]:
    """Return the sorted keys at any depth under `prefix` that follow `after`, relative to the prefix."""
    keys: list[str] = []
    prefix_length = len(prefix)
    position = prefix + after if after.endswith(b"/") else _compute_start_position(prefix, after)
    while len(keys) != limit:
        key = seek(position)
        if key is None or not key.startswith(prefix):
            break
        keys.append(key[prefix_length:].decode())
        position = key + _SUCCESSOR_SUFFIX
    return keys


def walk_all(scan: KeyScanner, prefix: bytes, after: bytes = b"") -> list[str]:
    """Return what `walk` returns without a limit, but read the keys in batches."""
    names: list[str] = []
    end = prefix[:-1] + _BYTE_AFTER_SLASH if prefix else b"\xff"
    read_batch = scan(prefix + after if after.endswith(b"/") else _compute_start_position(prefix, after))
    strip_prefix = itemgetter(slice(len(prefix), None))
    while True:
        keys = read_batch(_BATCH_KEYS_MAX)
        end_index = bisect_left(keys, end)
        names += map(bytes.decode, map(strip_prefix, keys[:end_index]))
        if end_index < _BATCH_KEYS_MAX:
            return names


def count(scan: KeyScanner, prefix: bytes) -> int:
    """Count the keys at any depth under `prefix`."""
    total, read_batch, end = 0, scan(prefix), prefix[:-1] + _BYTE_AFTER_SLASH
    while True:
        batch_count = bisect_left(read_batch(_BATCH_KEYS_MAX), end)
        total += batch_count
        if batch_count < _BATCH_KEYS_MAX:
            return total


def map_record_indexes(scan: RecordScanner, prefix: bytes) -> dict[str, int]:
    """Map each key at any depth under `prefix`, relative to it, to the log index of its last change."""
    indexes_by_key: dict[str, int] = {}
    read_batch, end = scan(prefix), prefix[:-1] + _BYTE_AFTER_SLASH
    strip_prefix, first = itemgetter(slice(len(prefix), None)), itemgetter(0)
    while records := read_batch(_BATCH_KEYS_MAX):
        # Avoid a Python loop over the records, because every change of a mount or quota scans its entire table.
        keys, values = zip(*records, strict=True)
        end_index = bisect_left(keys, end)
        names = map(bytes.decode, map(strip_prefix, keys[:end_index]))
        indexes_by_key.update(zip(names, map(first, map(INDEX.unpack_from, values)), strict=False))
        if end_index < _BATCH_KEYS_MAX:
            break
    return indexes_by_key


def map_raw_record_indexes(scan: RecordScanner, prefix: bytes) -> dict[bytes, bytes]:
    """Map each key at any depth under `prefix` to the log index of its last change. Keys and indexes stay encoded."""
    indexes: dict[bytes, bytes] = {}
    read_batch, end, size = scan(prefix), prefix[:-1] + _BYTE_AFTER_SLASH, INDEX.size
    while True:
        records = read_batch(_BATCH_KEYS_MAX)
        end_index = bisect_left(records, (end,))
        for key, record in records[:end_index]:
            indexes[key] = record[:size]
        if end_index < _BATCH_KEYS_MAX:
            return indexes


def encode_page_start(prefix: str, path: str, after: str) -> tuple[bytes, bytes]:
    """Return the encoded key prefix of the directory `path` and the encoded name `after`. Raises KeyTooLong."""
    directory = (prefix + path).encode("utf-8", "surrogatepass")
    if directory and not directory.endswith(b"/"):
        directory += b"/"
    start = after.encode("utf-8", "surrogatepass")
    if len(directory) + len(start) >= _POSITION_BYTES_MAX:
        raise KeyTooLong("the path to list is too long")
    return directory, start


def _compute_start_position(prefix: bytes, after: bytes) -> bytes:
    """Return the first position that can hold a name greater than `after`."""
    if not after:
        return prefix or FIRST_DATA_KEY
    if after.endswith(b"/"):
        return prefix + after[:-1] + _BYTE_AFTER_SLASH
    return prefix + after + _SUCCESSOR_SUFFIX
