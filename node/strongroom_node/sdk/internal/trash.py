"""What the kinds of the trash share: the default window, a deletion's warning, and an engine's index of entries.

An engine stores an entry at `trash/<expiry>-<id>`, with the expiry in microseconds as 16 hexadecimal digits.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

from strongroom_node.sdk.parsing.durations import format_duration
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS
from strongroom_node.sdk.request import Request
from strongroom_storage.view import StorageView

UNDO_WINDOW_SECONDS_DEFAULT: Final = 72 * 3600.0
"""A deletion on a Friday can still be undone on Monday."""

TRASH: Final = "trash/"

LIST_PAGE_SIZE: Final = 256
"""Names that are listed between two yields to the event loop, in well under a millisecond."""

CALLER_CHARACTERS_MAX: Final = 256
"""Length to which a display name is truncated, as in the history of a secret."""


def describe_deletion(subject: str, window_seconds: float, path: str) -> str:
    """Return the warning for a deletion. `path` is a placeholder for the entry's path, such as `MOUNT/NAME`."""
    if window_seconds <= 0:
        return f"{subject} is erased permanently, without an undo window"
    return (
        f"{subject} stays in the trash for {format_duration(window_seconds)}: "
        f'"strongroom trash restore {path}" restores it, and "strongroom trash erase {path}" erases it now'
    )


def get_caller_name(request: Request) -> str:
    """Return the name that an entry records as the author of a deletion."""
    return "" if request.auth is None else request.auth.display_name[:CALLER_CHARACTERS_MAX]


def build_entry_name(expires_at: int, object_id: str) -> str:
    """Return a name that sorts by the expiry, which is in microseconds."""
    return f"{expires_at:016x}-{object_id}"


def parse_expiry(name: str) -> int:
    """Return the expiry in an entry's name, in microseconds."""
    return int(name.partition("-")[0], 16)


def iter_entry_pages(view: StorageView, now: int) -> Iterator[list[str]]:
    """Yield the names of the entries that have not expired, in pages, the earliest expiry first."""
    after = f"{now + 1:016x}"
    while names := view.walk(TRASH, after, LIST_PAGE_SIZE):
        yield names
        after = names[-1]


async def open_reverse_scan(view: StorageView, now: int, before: str) -> Iterator[str]:
    """Return the unexpired names that sort before `before`, the latest expiry first.

    The store lists only forwards, so a first pass notes where each page ends. It decrypts nothing.
    """
    ends = [f"{now + 1:016x}"]
    for names in iter_entry_pages(view, now):
        ends.append(names[-1])
        if names[-1] >= before:
            break
        await asyncio.sleep(0)
    return (
        name
        for index in reversed(range(1, len(ends)))
        for name in reversed(view.walk(TRASH, ends[index - 1], LIST_PAGE_SIZE))
        if name <= ends[index] and name < before
    )


async def erase_expired(
    view: StorageView, now: Callable[[], int], erase: Callable[[list[str]], Awaitable[object]]
) -> float:
    """Pass the storage keys of the expired entries to `erase`. Return the next expiry in Unix seconds, or infinity."""
    while names := view.walk(TRASH, limit=LIST_PAGE_SIZE):
        if not (keys := [TRASH + name for name in names if parse_expiry(name) <= now()]):
            return parse_expiry(names[0]) / MICROSECONDS
        await erase(keys)
    return math.inf
