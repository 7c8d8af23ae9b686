"""The state of a node whose store is corrupt: it votes and stores the log, but serves nothing from its store."""

from collections.abc import Callable
from pathlib import Path
from typing import Final

import structlog

from strongroom_client.common.paths import path_exists
from strongroom_storage.files import replace_file

_log = structlog.get_logger("strongroom.replicas")

MARKER_FILE: Final = "quarantine"


def write_quarantine_marker(directory: Path, reason: str) -> None:
    """Durably quarantine the store in a directory. Raises OSError."""
    replace_file(directory / MARKER_FILE, reason.encode())


class Quarantine:
    """Whether this node is quarantined, for either of two reasons.

    A verdict of the other nodes or the database holds until `release`. With a `directory`, it survives a restart.

    A mismatch with the store's own digest holds until the store is replaced. It is not saved, because a start finds it
    again. It is suspended while the node is the last resort: its repair has failed, and no other node can serve.
    """

    def __init__(self, directory: Path | None = None) -> None:
        self._directory = directory
        self._has_verdict = directory is not None and path_exists(directory / MARKER_FILE)
        self._is_last_resort = False
        self.has_mismatch = False
        self.is_active = self._has_verdict
        self.is_suspect: Callable[[], bool] = lambda: False
        """Returns whether a record fails to decrypt here, and other replicas may have a good copy."""
        self.on_change: list[Callable[[], None]] = []
        self.on_released: list[Callable[[], None]] = []
        """Called when a verdict is lifted."""
        if self.is_active:
            _log.error("store is still quarantined; it waits for a repair from a majority", directory=str(directory))

    def enter(self, reason: str) -> None:
        """Take this node out of service because of a verdict. Idempotent."""
        if not self._has_verdict:
            self._save_verdict(reason)
            self._update(reason)

    def release(self) -> None:
        """Lift the verdict. Idempotent."""
        if self._has_verdict:
            self._save_verdict(None)
            self._update()
            for listener in self.on_released:
                listener()

    def record_mismatch(self) -> None:
        """Take this node out of service, because its store has failed its own digest. Idempotent."""
        self.has_mismatch = True
        self._update()

    def clear_mismatch(self) -> None:
        """Record that the store was replaced, or has passed a full verification."""
        self.has_mismatch = self._is_last_resort = False
        self._update()

    def set_last_resort(self, *, is_last_resort: bool) -> None:
        """Suspend the quarantine for a mismatch, or resume it."""
        self._is_last_resort = is_last_resort and self.has_mismatch
        self._update()

    def _update(self, reason: str = "the store does not match its digest") -> None:
        is_active = self._has_verdict or (self.has_mismatch and not self._is_last_resort)
        if is_active == self.is_active:
            return
        self.is_active = is_active
        if is_active:
            _log.error("store is corrupt; this node is quarantined until it is repaired", reason=reason)
        elif self.has_mismatch:
            _log.error("serving from a corrupt store, because its repair has failed and no other node can serve")
        else:
            _log.info("quarantine released")
        for listener in self.on_change:
            listener()

    def _save_verdict(self, reason: str | None) -> None:
        self._has_verdict = reason is not None
        if self._directory is not None:
            try:
                if reason is None:
                    (self._directory / MARKER_FILE).unlink(missing_ok=True)
                else:
                    write_quarantine_marker(self._directory, reason)
            except OSError as error:  # the check that follows a restart reaches the same result
                _log.warning("cannot save the quarantine state", error=str(error))
