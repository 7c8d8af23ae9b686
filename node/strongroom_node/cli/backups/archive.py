"""Reading and verification of snapshot files. Imports no server code.

A snapshot is a gzipped tar of `meta.json`, `state.bin`, `SHA256SUMS` and `SHA256SUMS.sealed`. Only the server, which
has the seal's key, can verify where a snapshot came from.
"""

import gzip
import hashlib
import json
import re
import zlib
from collections.abc import Callable
from typing import Any, BinaryIO, Final, NamedTuple

TAR_BLOCK_BYTES: Final = 512
CHUNK_BYTES: Final = 1024 * 1024
SMALL_FILE_BYTES_MAX: Final = 1024 * 1024
"""Size limit for every file except `state.bin`."""

ARCHIVE_FILES: Final = ("meta.json", "state.bin", "SHA256SUMS", "SHA256SUMS.sealed")
_STATE_FILE: Final = "state.bin"
_CHECKSUM_LINE: Final = re.compile(r"([0-9a-f]{64})  (\S+)")
_PAX_SIZE_RECORD: Final = re.compile(rb"\d+ size=(\d{1,18})\n")


class CorruptArchive(Exception):
    """The file is not a complete snapshot; the message gives the reason."""


class SnapshotArchive(NamedTuple):
    """A summary of a complete snapshot: its `meta.json`, its state size, and whether it has `SHA256SUMS.sealed`."""

    meta: dict[str, Any]
    state_bytes: int
    has_sealed_checksums: bool


def read_archive(
    file: BinaryIO,
    on_progress: Callable[[int], object] = lambda _count: None,
    consume_state: Callable[[bytes], object] = lambda _chunk: None,
) -> SnapshotArchive:
    """Read a snapshot to its end and verify its checksums. Raises CorruptArchive.

    `on_progress` receives the number of bytes read so far, and `consume_state` each chunk of `state.bin`.
    """
    small_files: dict[str, bytes] = {}
    digests: dict[str, str] = {}
    state_bytes = 0
    try:
        with gzip.GzipFile(fileobj=file, mode="rb") as stream:
            while (header := _read_header(stream)) is not None:
                name, size = header
                if (
                    name in digests
                    or name not in ARCHIVE_FILES
                    or (name != _STATE_FILE and size > SMALL_FILE_BYTES_MAX)
                ):
                    raise CorruptArchive(f"it contains an unexpected file: {name[:64]!r}")
                digest = hashlib.sha256()
                content = bytearray()
                for chunk in _read_content(stream, size):
                    digest.update(chunk)
                    if name == _STATE_FILE:
                        consume_state(chunk)
                    else:
                        content += chunk
                    on_progress(file.tell())
                digests[name] = digest.hexdigest()
                if name == _STATE_FILE:
                    state_bytes = size
                else:
                    small_files[name] = bytes(content)
            while stream.read(CHUNK_BYTES):  # read to the end, so that gzip verifies its own checksum
                pass
    except (EOFError, OSError, zlib.error) as error:
        raise CorruptArchive(f"it is truncated or corrupt: {error}") from error
    return _verify_archive(small_files, digests, state_bytes)


def read_meta(file: BinaryIO) -> dict[str, Any]:
    """Read `meta.json` from the start of a snapshot, with lowercase keys. Return an empty dict on failure."""
    try:
        with gzip.GzipFile(fileobj=file, mode="rb") as stream:
            header = _read_header(stream)
            if header is None or header[0] != ARCHIVE_FILES[0] or header[1] > SMALL_FILE_BYTES_MAX:
                return {}
            meta = json.loads(b"".join(_read_content(stream, header[1])))
    except CorruptArchive, EOFError, OSError, zlib.error, ValueError, RecursionError:
        return {}
    return {name.lower(): value for name, value in meta.items()} if isinstance(meta, dict) else {}


def _verify_archive(small_files: dict[str, bytes], digests: dict[str, str], state_bytes: int) -> SnapshotArchive:
    missing = [name for name in ARCHIVE_FILES[:3] if name not in digests]
    if missing:
        raise CorruptArchive(f"it is missing {', '.join(missing)}")
    lines = small_files["SHA256SUMS"].decode("ascii", "replace").splitlines()
    sums = {match[2]: match[1] for line in lines if (match := _CHECKSUM_LINE.fullmatch(line)) is not None}
    for name in ("meta.json", _STATE_FILE):
        if sums.get(name) != digests[name]:
            raise CorruptArchive(f"{name} does not match SHA256SUMS")
    try:
        meta = json.loads(small_files["meta.json"])
    except (ValueError, RecursionError) as error:
        raise CorruptArchive("meta.json is not valid JSON") from error
    if not isinstance(meta, dict):
        raise CorruptArchive("meta.json is not a JSON object")
    return SnapshotArchive(meta, state_bytes, "SHA256SUMS.sealed" in digests)


def _read_header(stream: gzip.GzipFile) -> tuple[str, int] | None:
    """Read the next file's name and size, or None at the end. Raises CorruptArchive for an invalid entry."""
    pax_size = None
    while True:
        block = _read_exactly(stream, TAR_BLOCK_BYTES)
        if not any(block):
            return None
        if _parse_octal(block[148:156]) != sum(block[:148]) + sum(block[156:]) + 8 * ord(" "):
            raise CorruptArchive("it is not a tar archive")
        kind = block[156:157]
        size = _parse_size(block[124:136])
        if kind in {b"x", b"g"} and size <= SMALL_FILE_BYTES_MAX:  # PAX header: Go writes sizes above 8 GiB here
            match = _PAX_SIZE_RECORD.search(b"".join(_read_content(stream, size)))
            pax_size = int(match[1]) if match is not None else pax_size
        elif kind in {b"0", b"\x00"}:
            return block[:100].rstrip(b"\x00").decode("utf-8", "replace"), size if pax_size is None else pax_size
        else:
            raise CorruptArchive("it contains an entry that is not a regular file")


def _read_content(stream: gzip.GzipFile, size: int) -> Any:
    """Yield the chunks of a file, then skip the padding of its last block."""
    remaining_bytes = size
    while remaining_bytes:
        chunk = stream.read(min(remaining_bytes, CHUNK_BYTES))
        if not chunk:
            raise CorruptArchive("it is truncated")
        remaining_bytes -= len(chunk)
        yield chunk
    _read_exactly(stream, -size % TAR_BLOCK_BYTES)


def _read_exactly(stream: gzip.GzipFile, size: int) -> bytes:
    block = stream.read(size) if size else b""
    if len(block) != size:
        raise CorruptArchive("it is truncated")
    return block


def _parse_size(field: bytes) -> int:
    return int.from_bytes(field[1:], "big") if field[0] == 0x80 else _parse_octal(field)


def _parse_octal(field: bytes) -> int:
    digits = field.strip(b" \x00")
    if not re.fullmatch(rb"[0-7]+", digits):
        raise CorruptArchive("it is not a tar archive")
    return int(digits, 8)
