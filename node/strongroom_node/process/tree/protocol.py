"""The messages between a supervisor and its reaper: one `StartRequest` as a line of JSON, then fixed-size ones."""

import struct
from collections.abc import Mapping, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

MESSAGE: Final = struct.Struct("=ii")
"""A `ReaperCommand` or `ReaperReport`, and its number."""


class StartRequest(NamedTuple):
    """A program and what it starts with. If it has its own process group, signals go to that group."""

    path: str
    arguments: Sequence[str]
    environment: Mapping[str, str]
    blocked_signals: Sequence[int] = ()
    has_own_group: bool = False
    shell_grace_seconds: float = 2.0
    """How long a stop waits before it signals shells and their foreground commands, during which no trap runs."""

    def __repr__(self) -> str:
        """Omit the environment, which has secrets."""
        return f"<start of {self.path}>"


class ReaperCommand(IntEnum):
    """What a supervisor requests. Closing the socket means `STOP` with SIGKILL."""

    SIGNAL = 1
    """Send this signal to the program."""
    STOP = 2
    """Stop the whole tree with this signal."""
    RELEASE = 3
    """Exit, and leave the remaining descendants running."""


class ReaperReport(IntEnum):
    """What a reaper reports. It closes the socket when no process is left."""

    STARTED = 1
    """The program runs with this process ID."""
    FAILED = 2
    """The program could not be executed, with this `errno`."""
    SUSPENDED = 3
    """This signal suspended the program."""
    EXITED = 4
    """The program exited with this code or negated signal."""
    ABANDONED = 5
    """Some descendants survived SIGKILL."""
