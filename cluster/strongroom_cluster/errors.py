"""The errors of the cluster layer, and the guard that stops a node on any other."""

from collections.abc import Callable


class ClusterError(Exception):
    """The base class of cluster errors."""


class ProposalRejected(ClusterError):
    """The log rejected a command; nothing was written."""


class ProposalDiskFull(ProposalRejected):
    """The disk is full on this node, or on too many other nodes. Nothing was written, and reads still work."""


class ProposalDiskHung(ProposalRejected):
    """This node's disk has missed its deadline. Nothing was written."""


class ProposalRejectedByStorage(ProposalRejected):
    """The database has rejected the write, as when its account lacks a privilege. Nothing was written."""


class ProposalQuarantined(ProposalRejected):
    """This node's store is corrupt, so nothing may be read from it."""

    def __init__(self) -> None:
        super().__init__("this node is quarantined until its store is repaired")


class ProposalOutcomeUnknown(ClusterError):
    """The log accepted a command and then failed; the command may or may not be committed."""


class ProposalTimedOut(ProposalOutcomeUnknown):
    """No quorum or no disk responded in time. The log is still running, and the command may still be committed."""


class CommandInvalid(ClusterError):
    """A log entry is not a command that this version understands."""


class JournalCorrupt(ClusterError):
    """The journal has corruption that an interrupted write cannot explain. Names the file, offset and index."""


class JournalFull(ClusterError):
    """The disk has no space for an entry. The entry is not in the journal, and the write may be retried."""


class DiskTimedOut(ClusterError):
    """The disk has missed its deadline. The write must not be relied on, but may still become durable."""


class LogTruncated(ClusterError):
    """The requested log entries are unavailable: they were compacted, or the whole store has been replaced since."""


class FailStop:
    """A context manager that passes any `Exception` to `fail`, because the state of the node is then unknown."""

    def __init__(self, fail: Callable[[BaseException], None]) -> None:
        self._fail = fail

    def __enter__(self) -> None:
        """Enter the guarded block."""

    def __exit__(self, _error_type: object, error: BaseException | None, _traceback: object) -> bool:
        """Pass an `Exception` to `fail` and suppress it. Let any other `BaseException` propagate."""
        if isinstance(error, Exception):
            self._fail(error)
            return True
        return False
