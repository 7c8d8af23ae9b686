"""Fail-stop handling: a node stops on an unexpected error, because its state is then unknown."""

from collections.abc import Callable


class FailStop:
    """A context manager that passes any `Exception` to `fail`."""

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
