"""A Raft snapshot: a compressed tar file with `meta.json`, `state.bin`, their checksums, and the sealed checksums."""

import gzip
import hashlib
import tarfile
import zlib
from collections.abc import Callable, Generator, Iterator
from typing import IO, BinaryIO, Final, cast

from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.formats.protobuf import read_varint

RECORD_BYTES_MAX: Final = 64 << 20
"""Maximum size of a source record: twice Vault's default `max_request_size`.

The request size limits a record even if the source's `max_entry_size` is larger.
"""

_CHUNK_BYTES: Final = 1 << 20
_SMALL_FILE_BYTES_MAX: Final = 1 << 20
_BUFFER_BYTES: Final = 64 << 10
_OVERHEAD_BYTES_MAX: Final = 1 << 20
"""Maximum total size of the archive's headers, padding and trailing data."""

_VARINT_BYTES_MAX: Final = 10
_KEY_TAG: Final = b"\x0a"
_VALUE_TAG: Final = b"\x12"
_INVALID_STATE: Final = "its state is not in the format of Vault or OpenBao"
_META_FILE: Final = "meta.json"
_STATE_FILE: Final = "state.bin"
_CHECKSUMS_FILE: Final = "SHA256SUMS"
_SEALED_CHECKSUMS_FILE: Final = "SHA256SUMS.sealed"


class _LimitedStream:
    """Limits what `tarfile` reads, because it loads an extended header of any declared size into memory."""

    def __init__(self, file: gzip.GzipFile) -> None:
        self._file = file
        self.remaining_bytes = _OVERHEAD_BYTES_MAX

    def read(self, size: int) -> bytes:
        data = self._file.read(size)
        self.remaining_bytes -= len(data)
        if self.remaining_bytes < 0:
            raise FormatInvalid("the archive contains data outside its files")
        return data


class SnapshotReader:
    """Reads a snapshot once. `index` and `authenticate` are valid after `iter_records` has ended."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._files: dict[str, bytes] = {}
        self._digests: dict[str, str] = {}
        self.index = 0

    def iter_records(self) -> Generator[tuple[bytes, bytes]]:
        """Yield the records in key order, and then verify the checksums. Raises TakeoverFailed."""
        try:
            with gzip.GzipFile(fileobj=self._file) as decompressed:
                stream = _LimitedStream(decompressed)
                with tarfile.open(fileobj=cast("IO[bytes]", stream), mode="r|", bufsize=_BUFFER_BYTES) as archive:
                    for member in archive:
                        stream.remaining_bytes += max(member.size, 0)
                        yield from self._read_member(archive, member)
                while stream.read(_BUFFER_BYTES):  # gzip verifies its own checksum at the end
                    pass
            self._require_checksums(self._files.get(_CHECKSUMS_FILE, b""))
            self.index = JSONFields.decode(self._files[_META_FILE]).integer("Index")
        except FormatInvalid as error:
            raise TakeoverFailed(f"the snapshot is corrupt: {error}") from error
        except (
            tarfile.TarError,
            gzip.BadGzipFile,
            zlib.error,
            EOFError,
            ValueError,
            LookupError,
            RecursionError,
        ) as error:
            raise TakeoverFailed("the snapshot is truncated or corrupt, or is not a Raft snapshot") from error

    def authenticate(self, unwrap: Callable[[bytes], bytes]) -> None:
        """Verify the checksums that the source's seal has encrypted. Raises TakeoverFailed.

        The barrier authenticates each record, but only these checksums prove that none was removed or rolled back.
        """
        try:
            self._require_checksums(unwrap(self._files[_SEALED_CHECKSUMS_FILE]))
        except FormatInvalid as error:
            raise TakeoverFailed("the snapshot was modified: its sealed checksums are invalid") from error

    def _read_member(self, archive: tarfile.TarFile, member: tarfile.TarInfo) -> Iterator[tuple[bytes, bytes]]:
        is_expected = (
            member.name in {_META_FILE, _STATE_FILE, _CHECKSUMS_FILE, _SEALED_CHECKSUMS_FILE} - self._digests.keys()
        )
        content = (
            archive.extractfile(member)
            if is_expected and member.type == tarfile.REGTYPE and not member.issparse()
            else None
        )
        if content is None or (member.name != _STATE_FILE and member.size > _SMALL_FILE_BYTES_MAX):
            raise FormatInvalid("it has an unexpected file")
        digest = hashlib.sha256()
        if member.name == _STATE_FILE:
            yield from _parse_state(content, digest.update)
        else:
            self._files[member.name] = content.read()
            digest.update(self._files[member.name])
        self._digests[member.name] = digest.hexdigest()

    def _require_checksums(self, text: bytes) -> None:
        """Compare a list of checksums, whose lines may have any order, with the content."""
        if len(self._digests) != 4:
            raise FormatInvalid("a file is missing")
        if sorted(text.splitlines()) != sorted(
            f"{self._digests[name]}  {name}".encode() for name in (_META_FILE, _STATE_FILE)
        ):
            raise FormatInvalid("its checksums do not match")


def _parse_state(content: IO[bytes], on_chunk: Callable[[bytes], None]) -> Iterator[tuple[bytes, bytes]]:
    """Parse a sequence of length-prefixed protobuf messages."""
    buffer = b""
    offset = 0

    def fill(size: int) -> None:
        nonlocal buffer, offset
        chunk = content.read(max(size, _CHUNK_BYTES))
        on_chunk(chunk)
        buffer = buffer[offset:] + chunk
        offset = 0

    while True:
        if len(buffer) - offset < _VARINT_BYTES_MAX:
            fill(_VARINT_BYTES_MAX)
            if not buffer:
                return
        length, offset = read_varint(buffer, offset)
        if length > RECORD_BYTES_MAX:
            raise FormatInvalid(f"a record has more than {RECORD_BYTES_MAX >> 20} MiB")
        if len(buffer) - offset < length:
            fill(length)
        message = buffer[offset : offset + length]
        offset += length
        if offset > len(buffer):
            raise FormatInvalid(_INVALID_STATE)
        yield _parse_record(message)


def _parse_record(message: bytes) -> tuple[bytes, bytes]:
    """Parse the protobuf message of one record into its key and value. Protobuf omits an empty value.

    The message is parsed by hand, because a general protobuf decoder would accept millions of fields.
    """
    length, start = read_varint(message, 1)
    end = start + length
    value_length, value_start = read_varint(message, end + 1) if message[end : end + 1] == _VALUE_TAG else (0, end)
    if message[:1] != _KEY_TAG or value_start + value_length != len(message):
        raise FormatInvalid(_INVALID_STATE)
    return message[start:end], message[value_start:]
