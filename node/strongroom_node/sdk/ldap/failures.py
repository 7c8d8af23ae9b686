"""Recognize the failures of a directory that are throttling or an outage; see `sdk/connections.py`."""

from typing import Final

from strongroom_node.sdk.errors import SystemThrottled, SystemUnreachable
from strongroom_node.sdk.ldap.connection import DirectoryErrorResult, DirectoryFailed
from strongroom_node.sdk.ldap.results import ResultCode

_TRANSIENT_CODES: Final = frozenset({ResultCode.BUSY, ResultCode.UNAVAILABLE})


def is_transient(error: DirectoryFailed) -> bool:
    """Return whether the directory is busy or unavailable, in which case the error says nothing about the request."""
    return not isinstance(error, DirectoryErrorResult) or error.code in _TRANSIENT_CODES


def translate_transient_error(error: DirectoryFailed, message: str) -> SystemUnreachable:
    """Return a transient error as throttling or as an outage."""
    is_busy = isinstance(error, DirectoryErrorResult) and error.code == ResultCode.BUSY
    return (SystemThrottled if is_busy else SystemUnreachable)(message)
