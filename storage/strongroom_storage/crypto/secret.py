"""Secrets in memory: no repr, wiped on release."""

import hmac
from types import TracebackType
from typing import Self


class SecretBytes:
    """A secret that prints as `<secret>` and is overwritten when released.

    Wiping is best effort, because Python may already have copied the bytes elsewhere.
    """

    __slots__ = ("_buffer",)

    def __init__(self, value: bytes | bytearray) -> None:
        self._buffer = bytearray(value)

    def reveal(self) -> bytes:
        """Return a copy of the secret, which is empty after `wipe`."""
        return bytes(self._buffer)

    def wipe(self) -> None:
        """Overwrite and discard the secret."""
        self._buffer[:] = bytes(len(self._buffer))
        self._buffer = bytearray()

    def __len__(self) -> int:
        """Return the length in bytes."""
        return len(self._buffer)

    def __eq__(self, other: object) -> bool:
        """Compare with another secret in constant time. A secret never equals an object of another type."""
        return isinstance(other, SecretBytes) and hmac.compare_digest(self._buffer, other._buffer)

    __hash__ = None  # type: ignore[assignment]  # a hash of a secret would leak it into dictionaries

    def __repr__(self) -> str:
        """Return a placeholder that hides the secret."""
        return "<secret>"

    def __reduce__(self) -> str:
        """Reject copying and serialization."""
        raise TypeError("SecretBytes cannot be copied or serialized")

    def __enter__(self) -> Self:
        """Return the secret for use in a `with` block."""
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Wipe the secret at the end of the block."""
        self.wipe()

    def __del__(self) -> None:
        """Wipe the secret when it is garbage collected."""
        self.wipe()
