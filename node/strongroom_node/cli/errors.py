"""Errors that abort a command, and the exit codes of all commands."""

from typing import Final

OK: Final = 0
USAGE_ERROR: Final = 1
SERVER_ERROR: Final = 2
PENDING: Final = 2
"""The command only printed its plan because -yes is missing, or its request is waiting for approval."""
OUTCOME_UNKNOWN: Final = 3
"""A rekey may or may not have replaced the keys."""


class CommandFailed(Exception):
    """An error that aborts the command. The message goes to standard error, and `code` is the exit code."""

    def __init__(self, text: str, code: int = SERVER_ERROR) -> None:
        super().__init__(text)
        self.code = code

    @property
    def status(self) -> int:
        """Return the HTTP status of the error response that caused the failure, or 0 if there was none."""
        return int(getattr(self.__cause__, "status", 0))

    @property
    def is_not_found(self) -> bool:
        """Return whether the cause is a 404 without an error message, which means that nothing exists at the path."""
        return self.status == 404 and not any(getattr(self.__cause__, "errors", ()))


class UsageFailed(CommandFailed):
    """The command was invoked incorrectly; the exit code is 1."""

    def __init__(self, text: str) -> None:
        super().__init__(text, USAGE_ERROR)


class RequestsAbandoned(KeyboardInterrupt):
    """The command was interrupted while other threads waited for responses."""
