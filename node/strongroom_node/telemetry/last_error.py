"""The node's latest error, in a form that may leave its host. No I/O.

A field's value can be a tenant's name or part of a secret. So the summary has only the event, which is a constant of
the source, and those causes in the fields that are constants too, such as built-in exceptions and system errors.
"""

import builtins
import errno
import os
import re
from collections.abc import Mapping
from functools import cache
from typing import Any, Final, NamedTuple

BURST_SECONDS: Final = 10.0
"""For this long, later errors count as effects of the first."""

_CAUSE_FIELDS: Final = ("error", "reason", "detail", "trace")
_OTHER_CAUSES: Final = ("the private key does not match the certificate",)
_CAUSES_MAX: Final = 2
_FIELD_CHARACTERS_MAX: Final = 2000


class LoggedError(NamedTuple):
    """An error's summary, and its time in monotonic seconds."""

    summary: str
    logged_at: float
    rank: tuple[bool, bool]  # whether it has a known cause, and whether it stops the node


@cache
def _compile_causes() -> re.Pattern[str]:
    exceptions = [name for name in vars(builtins) if name.endswith("Error") and name != "OSError"]
    messages = sorted([*exceptions, *_OTHER_CAUSES, *map(os.strerror, errno.errorcode)], key=len, reverse=True)
    return re.compile(rf"\b(?:{'|'.join(map(re.escape, messages))})\b")


def select_error(
    previous: LoggedError | None, event: str, fields: Mapping[str, Any], now: float, *, is_node_wide: bool = True
) -> LoggedError | None:
    """Return the error to remember: the first one of a burst, unless a later one has a higher rank.

    Tenants and callers can cause the errors of engines and requests, so those count only for a lack of memory.
    """
    text = " ".join(str(fields.get(name, ""))[-_FIELD_CHARACTERS_MAX:] for name in _CAUSE_FIELDS)
    causes = list(dict.fromkeys(_compile_causes().findall(text)))[:_CAUSES_MAX]
    if not is_node_wide and MemoryError.__name__ not in causes:
        return previous
    error = LoggedError(": ".join([event, *causes]), now, (bool(causes), event.endswith("shutting down")))
    is_burst = previous is not None and now < previous.logged_at + BURST_SECONDS
    return previous if previous is not None and is_burst and previous.rank >= error.rank else error
