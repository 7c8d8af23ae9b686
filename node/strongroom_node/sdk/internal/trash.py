"""The default undo window, and the warning that tells the caller of a deletion whether it can be undone."""

from typing import Final

from strongroom_node.sdk.parsing.durations import format_duration

UNDO_WINDOW_SECONDS_DEFAULT: Final = 72 * 3600.0
"""A deletion on a Friday can still be undone on Monday."""


def describe_deletion(subject: str, window_seconds: float, *, restore_command: str, erase_path: str) -> str:
    """Return the warning for a deleted secret, mount or namespace. `erase_path` is relative to `sys/trash/`."""
    if window_seconds <= 0:
        return f"{subject} is erased permanently, without an undo window"
    return (
        f"{subject} stays in the trash for {format_duration(window_seconds)}: "
        f'"strongroom {restore_command}" restores it, and "strongroom delete sys/trash/{erase_path}" erases it now'
    )
