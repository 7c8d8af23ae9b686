"""The result of verifying a snapshot. It holds counts, and never a name or a value from the snapshot."""

from enum import StrEnum
from typing import Final

from msgspec import Struct

GOOD: Final = "good"
BAD: Final = "bad"
NOT_VERIFIED: Final = "not_verified"


class FailureReason(StrEnum):
    """Why a snapshot did not pass. Scripts match these values."""

    CORRUPT = "corrupt"
    WRONG_KEY = "wrong_key"
    MODIFIED = "modified"
    UNREADABLE_RECORDS = "unreadable_records"
    MISSING_DATA = "missing_data"
    UNKNOWN_MOUNT_TYPE = "unknown_mount_type"
    BOOT_FAILED = "boot_failed"

    DISK_FULL = "disk_full"
    KEY_REQUIRED = "key_required"
    SEAL_UNAVAILABLE = "seal_unavailable"
    IO_ERROR = "io_error"
    INTERRUPTED = "interrupted"


_INCONCLUSIVE: Final = frozenset(
    {
        FailureReason.DISK_FULL,
        FailureReason.KEY_REQUIRED,
        FailureReason.SEAL_UNAVAILABLE,
        FailureReason.IO_ERROR,
        FailureReason.INTERRUPTED,
    }
)
"""The reasons that say nothing about the snapshot itself."""


class VerificationFailed(Exception):
    """Verification stopped before the snapshot passed. The message is meant for the operator."""

    def __init__(self, reason: FailureReason, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class Verdict(Struct, kw_only=True):
    """The result of one verification, filled in as it proceeds. Checks that did not run leave their counts at 0."""

    result: str = GOOD
    reason: str = ""
    error: str = ""
    index: int = 0
    """The log index of the snapshot."""
    records: int = 0
    unreadable_records: int = 0
    secrets: int = 0
    versions: int = 0
    versions_without_data: int = 0
    mounts: int = 0
    unknown_mounts: int = 0
    """The number of mounts whose type is not installed on this host."""
    booted_mounts: int = 0
    boot_reads: int = 0
    """The number of sample reads from the mounts that were started from the snapshot as a test."""

    def with_failure(self, failure: VerificationFailed) -> Verdict:
        """Record why the snapshot did not pass, and return this verdict."""
        self.result = NOT_VERIFIED if failure.reason in _INCONCLUSIVE else BAD
        self.reason, self.error = failure.reason.value, str(failure)
        return self
