"""The interface of an audit device, which accepts lines in order and may be temporarily unavailable."""

from typing import Protocol


class SinkFailed(Exception):
    """The device did not accept all lines, so they are retried. The message is logged, and must not quote a record."""


class Sink(Protocol):
    """One device on this node. Its methods block for a limited time, and are called by one thread at a time."""

    def open(self) -> None:
        """Open the device, unless it is open. Raises SinkFailed."""
        ...

    def write(self, block: bytes) -> None:
        """Write one or more lines, including their newlines. Opens the device if necessary. Raises SinkFailed."""
        ...

    def close(self) -> None:
        """Close the device, so that the next `write` reopens it by name. Idempotent."""
        ...


def split_lines(block: bytes) -> list[bytes]:
    """Return the lines of a block without their newlines, for a sink that frames each record."""
    return block.split(b"\n")[:-1]
