"""Read an untrusted archive in bounded memory and linear time. Nothing is trusted until all of it is verified."""

import hashlib
import zlib
from collections.abc import Callable, Mapping
from typing import Any, Final

from strongroom_cluster.archive import layout
from strongroom_cluster.archive.layout import ArchiveContents
from strongroom_cluster.archive.tar import ArchiveInvalid, TarReader

_GZIP_WBITS: Final = 31
# The output limit of one decompression step, since input can expand a thousandfold.
_DECOMPRESS_BYTES_MAX: Final = 256 << 10

# Called with the state's bytes in order.
StateConsumer = Callable[[bytes], None]


class ArchiveReader:
    """A streaming archive reader. It passes the state to `consume_state`, unverified until `finish` returns."""

    def __init__(self, consume_state: StateConsumer, state_bytes_max: int) -> None:
        self._consume_state = consume_state
        self._inflate = zlib.decompressobj(_GZIP_WBITS)
        self._tar = TarReader(
            {
                layout.META_FILE: layout.META_BYTES_MAX,
                layout.STATE_FILE: state_bytes_max,
                layout.SUMS_FILE: layout.SUMS_BYTES_MAX,
                layout.SEALED_SUMS_FILE: layout.SUMS_BYTES_MAX,
            }
        )
        self._files = {
            layout.META_FILE: bytearray(),
            layout.SUMS_FILE: bytearray(),
            layout.SEALED_SUMS_FILE: bytearray(),
        }
        self._digests = {layout.META_FILE: hashlib.sha256(), layout.STATE_FILE: hashlib.sha256()}
        self._state_bytes = 0

    def feed(self, data: bytes) -> None:
        """Process the next chunk. Raises ArchiveInvalid, or whatever `consume_state` raises."""
        if self._inflate.eof and data:
            raise ArchiveInvalid("unexpected data after the end of the snapshot")
        has_pending_output = True  # the decompressor may hold more output than one step returns
        while data or has_pending_output:
            try:
                decompressed = self._inflate.decompress(data, _DECOMPRESS_BYTES_MAX)
            except zlib.error as error:
                raise ArchiveInvalid("the file is corrupt or not a snapshot: it cannot be decompressed") from error
            data = self._inflate.unconsumed_tail
            if self._inflate.unused_data:
                raise ArchiveInvalid("unexpected data after the end of the snapshot")
            self._process_decompressed(decompressed)
            has_pending_output = len(decompressed) == _DECOMPRESS_BYTES_MAX

    def _process_decompressed(self, decompressed: bytes) -> None:
        for name, chunk in self._tar.feed(decompressed):
            digest = self._digests.get(name)
            if digest is not None:
                digest.update(chunk)
            if name == layout.STATE_FILE:
                self._state_bytes += len(chunk)
                if chunk:
                    self._consume_state(chunk)
            else:
                self._files[name] += chunk

    def peek_meta(self) -> Mapping[str, Any] | None:
        """Return the unverified metadata, or None until the state has started. Raises ArchiveInvalid."""
        return layout.decode_meta(bytes(self._files[layout.META_FILE])) if self._state_bytes else None

    def finish(self) -> ArchiveContents:
        """Verify completeness and checksums, and return the contents. Raises ArchiveInvalid."""
        if not (self._inflate.eof and self._tar.is_complete):
            raise ArchiveInvalid("the snapshot is truncated")
        sums = bytes(self._files[layout.SUMS_FILE])
        layout.verify_sums(sums, {name: digest.hexdigest() for name, digest in self._digests.items()})
        meta = layout.decode_meta(bytes(self._files[layout.META_FILE]))
        if meta["size"] != self._state_bytes:
            raise ArchiveInvalid(f"{layout.STATE_FILE} does not have the size stated in {layout.META_FILE}")
        return ArchiveContents(meta, sums, bytes(self._files[layout.SEALED_SUMS_FILE]))
