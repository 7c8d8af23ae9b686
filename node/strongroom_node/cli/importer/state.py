"""The state file: a journal of item baselines, one JSON value per line, from which an import resumes.

A baseline records an item's fingerprints on the source and the target when the item was last copied or found equal.
The file holds only names and fingerprints. A fingerprint is an HMAC whose key comes from the target and is not stored
in the file, so a value cannot be brute-forced from the file.
"""

import fcntl
import hmac
import os
from typing import Any, BinaryIO, Final

import msgspec

from strongroom_client.common.files import write_atomically
from strongroom_node.cli.importer.decision import Baseline
from strongroom_node.cli.importer.servers import ImportFailed
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

_FORMAT_VERSION: Final = 1
_FINGERPRINT_BYTES: Final = 16
_FILE_MODE: Final = 0o600

_decode_line = msgspec.json.Decoder(tuple[str, str, Baseline | None]).decode


def encode_canonical(document: Any) -> bytes:
    """Encode a document as compact JSON with sorted keys. Fractional numbers keep their notation."""
    return msgspec.json.encode(document, order="sorted", enc_hook=lambda number: msgspec.Raw(repr(number)))


class ImportState:
    """The baselines, by collection and name. Without `open_for_writing`, changes stay in memory."""

    def __init__(self, path: str, source_id: str, key: bytes) -> None:
        self._path = path
        self._key = key
        self._header = {"format": _FORMAT_VERSION, "source": source_id, "target": self.fingerprint("target")}
        self._baselines: dict[str, dict[str, Baseline]] = {}
        self._file: BinaryIO | None = None

    def fingerprint(self, document: Any) -> str:
        """Return the fingerprint of a document, or "" for None."""
        if document is None:
            return ""
        return hmac.digest(self._key, encode_canonical(document), "sha256")[:_FINGERPRINT_BYTES].hex()

    def load(self) -> None:
        """Read the file, if it exists. Raises ImportFailed or OSError."""
        try:
            with open(self._path, "rb") as file:  # noqa: PTH123 -- the CLI avoids pathlib
                self._parse(file.read())
        except FileNotFoundError:
            return

    def open_for_writing(self) -> None:
        """Lock and read the file, or create it. Raises ImportFailed or OSError."""
        file = os.fdopen(os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_APPEND, _FILE_MODE), "r+b")
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            length = self._parse(file.read())
        except BaseException as error:
            file.close()
            if isinstance(error, BlockingIOError):
                raise ImportFailed(f"another import is using {self._path}") from None
            raise
        file.truncate(length)
        self._file = file
        if not length:
            self._append(self._header)

    def close(self) -> None:
        """Compact and unlock the file. Raises OSError."""
        if self._file is None:
            return
        entries = ((key, *pair) for key, baselines in self._baselines.items() for pair in baselines.items())
        with self._file:
            write_atomically(self._path, msgspec.json.Encoder().encode_lines([self._header, *entries]), _FILE_MODE)
        self._file = None

    def get(self, collection: str, name: str) -> Baseline | None:
        """Return an item's baseline, or None if the import has never recorded one."""
        return self._baselines.get(collection, {}).get(name)

    def list_collections(self) -> list[str]:
        """Return the collections that have a baseline."""
        return [collection for collection, baselines in self._baselines.items() if baselines]

    def list_names(self, collection: str) -> list[str]:
        """Return the names in a collection that have a baseline."""
        return list(self._baselines.get(collection, ()))

    def put(self, collection: str, name: str, baseline: Baseline | None) -> None:
        """Record or remove a baseline. It is not fsynced; losing it in a host crash causes a conflict."""
        if baseline != self.get(collection, name):
            self._apply(collection, name, baseline)
            self._append((collection, name, baseline))

    def _apply(self, collection: str, name: str, baseline: Baseline | None) -> None:
        baselines = self._baselines.setdefault(collection, {})
        if baseline is None:
            baselines.pop(name, None)
        else:
            baselines[name] = baseline

    def _append(self, value: object) -> None:
        if self._file is not None:
            self._file.write(msgspec.json.encode(value) + b"\n")
            self._file.flush()

    def _parse(self, content: bytes) -> int:
        """Apply the complete lines, and return their length. A killed process may have left a partial last line."""
        if not content:
            return 0
        length = content.rfind(b"\n") + 1
        header_line, *lines = content[:length].splitlines() or [b""]
        try:
            self._check_header(msgspec.json.decode(header_line, type=dict[str, Any]))
            for line in lines:
                self._apply(*_decode_line(line))
        except JSON_ERRORS:
            raise ImportFailed(f"{self._path} is corrupt or not a state file; choose another with -state") from None
        return length

    def _check_header(self, header: dict[str, Any]) -> None:
        problems = {
            "format": "is not a state file of this version",
            "source": "belongs to an import from another source",
            "target": "belongs to another target, or the target's root key has changed",
        }
        for name, problem in problems.items():
            if header.get(name) != self._header[name]:
                raise ImportFailed(f"{self._path} {problem}; choose another file with -state")
