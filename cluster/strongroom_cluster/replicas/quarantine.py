"""The state of a node whose store is corrupt: it votes and stores the log, but serves nothing from its store."""

from collections.abc import Callable
from pathlib import Path
from typing import Final

import structlog

from strongroom_storage.files import replace_file

_log = structlog.get_logger("strongroom.replicas")

MARKER_FILE: Final = "quarantine"


def write_quarantine_marker(directory: Path, reason: str) -> None:
    """Durably quarantine the store in a directory. Raises OSError."""
    replace_file(directory / MARKER_FILE, reason.encode())


class Quarantine:
    """Whether this node is quarantined. With a `directory`, that state survives a restart."""

    def __init__(self, directory: Path | None = None) -> None:
        self._directory = directory
        self.is_active = directory is not None and (directory / MARKER_FILE).exists()
        self.is_suspect: Callable[[], bool] = lambda: False
        """Returns whether a record fails to decrypt here, and other replicas may have a good copy."""
        self.on_change: list[Callable[[], None]] = []
        if self.is_active:
            _log.error("store is still quarantined; it waits for a repair from a majority", directory=str(directory))

    def enter(self, reason: str) -> None:
        """Take this node out of service. Idempotent."""
        if not self.is_active:
            _log.error("store is corrupt; this node is quarantined until it is repaired", reason=reason)
            self._change(reason)

    def release(self) -> None:
        """Return this node to service. Idempotent."""
        if self.is_active:
            _log.info("quarantine released")
            self._change(None)

    def _change(self, reason: str | None) -> None:
        self.is_active = reason is not None
        if self._directory is not None:
            try:
                if reason is None:
                    (self._directory / MARKER_FILE).unlink(missing_ok=True)
                else:
                    write_quarantine_marker(self._directory, reason)
            except OSError as error:  # the check that follows a restart reaches the same result
                _log.warning("cannot save the quarantine state", error=str(error))
        for listener in self.on_change:
            listener()
