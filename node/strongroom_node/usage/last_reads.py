"""The day on which each KV secret was last read. Unlike usage counters, this date is kept while the secret exists."""

import asyncio
import hashlib
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple, Protocol

import msgspec

from strongroom_node.expiration.key_scan import iter_key_pages
from strongroom_node.usage.rollup import DAY, RETENTION_SECONDS
from strongroom_node.usage.totals import WATCH, Counter, PathKind
from strongroom_storage.view import StorageView

TRANSACTION_RECORDS_MAX: Final = 128
"""Maximum number of records per transaction. Checking and writing them blocks the event loop for about 3 ms."""

_READ_OPERATIONS: Final = frozenset({"read", WATCH})


class KVSecretRef(NamedTuple):
    """A KV secret, identified so that it survives a move of its mount."""

    mount_accessor: str
    name: str


class SecretLookup(Protocol):
    """The KV secrets of a namespace."""

    def resolve_secret(self, path: str) -> KVSecretRef | None:
        """Return the secret whose value an API path serves, whether or not it exists."""
        ...

    def exists(self, secret: KVSecretRef) -> bool:
        """Return whether a secret exists."""
        ...


class _LastRead(msgspec.Struct, array_like=True):
    secret: KVSecretRef
    time: int


_decode: Final = msgspec.msgpack.Decoder(_LastRead).decode

OVERFLOW_PLACEHOLDER: Final = KVSecretRef("", "")
"""A placeholder for the reads whose exact paths were not recorded because there were too many usage counters."""


class LastReads:
    """One record for each secret that has been read. It is written at most once a day."""

    def __init__(self, view: StorageView, secrets: SecretLookup, now: Callable[[], float]) -> None:
        """Create the store without reading anything."""
        self._view = view
        self._secrets = secrets
        self._now = now

    def get(self, secret: KVSecretRef) -> int:
        """Return a time on the UTC day of the last stored read, or 0."""
        record = self._view.get(_build_key(secret))
        return 0 if record is None else _decode(record).time

    def iter_reads(self, counters: list[Counter]) -> Iterator[tuple[KVSecretRef, int]]:
        """Yield the secret and its last read time for each usage counter that counts permitted reads."""
        for key, total in counters:
            if key.is_allowed and key.operation in _READ_OPERATIONS:
                if key.kind is PathKind.OVERFLOW:
                    yield OVERFLOW_PLACEHOLDER, total.last_time
                elif key.kind is PathKind.EXACT and (secret := self._secrets.resolve_secret(key.path)) is not None:
                    yield secret, total.last_time

    async def record(self, counters: list[Counter]) -> None:
        """Store the last read times from these usage counters.

        Secrets that do not exist are skipped, so that clients cannot fill the store by reading arbitrary paths.
        """
        reads = sorted(self.iter_reads(counters), key=lambda read: read[1])
        for start in range(0, len(reads), TRANSACTION_RECORDS_MAX):
            with self._view.transaction() as tx:
                for secret, time in reads[start : start + TRANSACTION_RECORDS_MAX]:
                    if time // DAY > self.get(secret) // DAY and (
                        secret == OVERFLOW_PLACEHOLDER or self._secrets.exists(secret)
                    ):
                        tx.put(_build_key(secret), msgspec.msgpack.encode(_LastRead(secret, time)))
            await tx.commit()
            await asyncio.sleep(0)  # a commit without writes does not yield

    async def prune(self) -> None:
        """Delete the records of deleted secrets. Records of recent reads stay, in case the deletion is undone."""
        cutoff = self._now() - RETENTION_SECONDS
        async for keys in iter_key_pages(self._view, ""):
            with self._view.transaction() as tx:
                for key in keys:
                    read = None if (record := tx.get(key)) is None else _decode(record)
                    if (
                        read
                        and read.time < cutoff
                        and read.secret != OVERFLOW_PLACEHOLDER
                        and not self._secrets.exists(read.secret)
                    ):
                        tx.delete(key)
            await tx.commit()


def _build_key(secret: KVSecretRef) -> str:
    return hashlib.sha256(msgspec.msgpack.encode(secret)).hexdigest()[:32]
