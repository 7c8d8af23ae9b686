"""The write fence, which keeps a replica from changing the records that it receives from another site."""

from collections.abc import Iterable

from strongroom_storage.errors import WriteFenced

_MESSAGE = "only the primary site may write this record"


class WriteFence:
    """Limits writes to the keys with one of `prefixes`. None allows all keys, and an empty tuple allows none."""

    __slots__ = ("prefixes",)

    def __init__(self) -> None:
        self.prefixes: tuple[bytes, ...] | None = None

    def require_unfenced(self) -> None:
        """Raise WriteFenced if writes are limited."""
        if self.prefixes is not None:
            raise WriteFenced(_MESSAGE)

    def check_view(self, prefix: str) -> None:
        """Raise WriteFenced if no key below a view's prefix may be written."""
        start = prefix.encode()
        if self.prefixes is not None and not any(p.startswith(start) or start.startswith(p) for p in self.prefixes):
            raise WriteFenced(_MESSAGE)

    def check_keys(self, keys: Iterable[bytes]) -> None:
        """Raise WriteFenced unless all keys may be written."""
        if self.prefixes is not None and not all(key.startswith(self.prefixes) for key in keys):
            raise WriteFenced(_MESSAGE)
