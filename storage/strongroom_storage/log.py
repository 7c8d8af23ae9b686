"""The interface of the log that orders the barrier's writes. The cluster layer implements it."""

from collections.abc import Sequence
from typing import Protocol

from strongroom_storage.write_future import WriteFuture

# (key, flags byte | body), or (key, None) to delete. The log assigns the record's index.
Operation = tuple[bytes, bytes | None]


class WriteLog(Protocol):
    """Orders write transactions and applies them."""

    @property
    def is_active(self) -> bool:
        """Return whether this node may write."""
        ...

    def admit(self) -> None:
        """Apply admission control: raise NotActive, LogBusy or LogFailed if a new transaction could not be queued."""
        ...

    def submit(self, operations: Sequence[Operation]) -> WriteFuture:
        """Queue one transaction. Transactions execute in the order of the calls.

        The future resolves to the index once the change is durable and applied on this node. It fails with
        CommitUnknown if the log failed in the meantime, or with NotActive, LogBusy or LogFailed if the write definitely
        did not happen.
        """
        ...
