"""A seal wrapper that records call metrics."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.protocol import Seal, SealHealth

CallRecorder = Callable[[str, float, bool], None]
"""Receives `encrypt` or `decrypt`, the duration in seconds, and whether the call failed."""


class MeteredSeal:
    """Delegates to another seal, counting and timing its `wrap` and `unwrap` calls."""

    def __init__(self, seal: Seal, record_call: CallRecorder, clock: Callable[[], float] = time.perf_counter) -> None:
        self._seal = seal
        self._record_call = record_call
        self._clock = clock

    @property
    def kind(self) -> str:
        """Return the underlying seal's type."""
        return self._seal.kind

    @property
    def stores_keys(self) -> bool:
        """Return whether the underlying seal supports auto-unseal."""
        return self._seal.stores_keys

    async def wrap(self, key: bytes) -> bytes:
        """Wrap a key, and record the call as `encrypt`."""
        with self._measure_call("encrypt"):
            return await self._seal.wrap(key)

    async def unwrap(self, blob: bytes) -> SecretBytes:
        """Unwrap a blob, and record the call as `decrypt`."""
        with self._measure_call("decrypt"):
            return await self._seal.unwrap(blob)

    def is_current(self, blob: bytes) -> bool:
        """Return whether the underlying seal's current key wrapped the blob."""
        return self._seal.is_current(blob)

    async def health(self) -> SealHealth:
        """Check the underlying seal's health."""
        return await self._seal.health()

    async def run(self) -> None:
        """Run the underlying seal's background work."""
        await self._seal.run()

    @contextmanager
    def _measure_call(self, operation: str) -> Iterator[None]:
        started_at = self._clock()
        is_failed = True
        try:
            yield
            is_failed = False
        finally:
            self._record_call(operation, self._clock() - started_at, is_failed)

    def __repr__(self) -> str:
        """Show the underlying seal."""
        return repr(self._seal)
