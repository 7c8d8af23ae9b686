"""Count a node's recent errors, and quote those that recur as notes (docs/design/consensus.md#recurring-errors)."""

import re
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Annotated, Final

from msgspec import DecodeError, Meta, Struct, msgpack

from strongroom_node.problems.problem import VALUE_CHARACTERS_MAX, Problem, ProblemType

WINDOW_SECONDS: Final = 60
COUNT_MIN: Final = 3
COMMON_COUNT_MIN: Final = 10
"""For errors that a healthy cluster has now and then, such as denials."""
SPAN_SECONDS_MIN: Final = 10
"""The errors of a failover end sooner."""
SILENCE_SECONDS: Final = 15
"""An error has ended after this long, unless its client backs off."""
BACKOFF_FACTOR: Final = 2.5
"""An agent doubles its delay, with jitter."""

ERRORS_MAX: Final = 256
"""The size of a node's table. Further errors are counted together, so that they evict none and still cause a note."""
REPORTED_MAX: Final = 10
"""How many errors a node reports. That is more than `NOTES_MAX`, because a reader may not see all of them."""
NOTES_MAX: Final = 3

RECURRING_ERROR: Final = ProblemType(
    "recurring_error",
    "note",
    "{source} {count} times in the last minute{nodes}: {text}",
    'To see the whole error and its caller, run "strongroom monitor -log-level=debug -address=NODE_ADDRESS" (needs read'
    " on sys/monitor).",
    None,
)
"""Not in `declared`, because it states no cause. It only quotes."""

_HIDDEN_ERRORS: Final = ProblemType(
    RECURRING_ERROR.code,
    "note",
    "Errors keep recurring in a mount or a log that this token may not see",
    "Use a token with the on-call policy, which has read on sys/mounts, sys/auth and sys/monitor.",
    None,
)
_DIGITS: Final = re.compile(r"[0-9]+")


class QuotedError(Struct, frozen=True, array_like=True):
    """The redacted error of a request, or of the log. `mount` is empty unless a mount has handled the request."""

    text: Annotated[str, Meta(max_length=VALUE_CHARACTERS_MAX)]
    mount: str = ""
    is_logged: bool = False
    is_common: bool = False

    @property
    def key(self) -> tuple[str, str, bool]:
        """Return what identifies the error, which excludes ports, indexes and other numbers."""
        return self.mount, _DIGITS.sub("", self.text), self.is_logged


class RecurringError(Struct, frozen=True, array_like=True):
    """An error, its number in the last minute, and the Unix time at which it began."""

    error: QuotedError
    count: int
    since: Annotated[float, Meta(ge=0, le=1e11)]


_OTHER_ERRORS: Final = QuotedError("too many different errors to quote")
_decode_errors: Final = msgpack.Decoder(Annotated[list[RecurringError], Meta(max_length=REPORTED_MAX)]).decode


@dataclass(slots=True)
class _History:
    error: QuotedError
    since: int
    counts: deque[list[int]] = field(default_factory=lambda: deque(maxlen=WINDOW_SECONDS))
    """Pairs of a Unix second and its number of errors, oldest first."""

    def summarize(self, now: int) -> RecurringError | None:
        recent = [(second, count) for second, count in self.counts if now - second < WINDOW_SECONDS]
        total = sum(count for _, count in recent)
        if total < (COMMON_COUNT_MIN if self.error.is_common else COUNT_MIN):
            return None
        last = recent[-1][0]
        if last - recent[0][0] <= SPAN_SECONDS_MIN:
            return None
        latest_gap = last - recent[-2][0]
        has_ended = now - last > max(SILENCE_SECONDS, BACKOFF_FACTOR * latest_gap)
        return None if has_ended else RecurringError(self.error, total, self.since)


class RecentErrors:
    """A node's errors of the last minute. `now` returns Unix seconds. Any thread may record one."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._histories: dict[tuple[str, str, bool], _History] = {}
        self._expired_at = 0
        self._lock = threading.RLock()  # a finalizer may log at any time

    def record(self, error: QuotedError, count: int = 1) -> None:
        """Count occurrences of an error."""
        now = int(self._now())
        key = error.key
        with self._lock:
            self._expire(now)
            if key not in self._histories and len(self._histories) >= ERRORS_MAX:
                error = _OTHER_ERRORS
                key = error.key
            history = self._histories.get(key) or self._histories.setdefault(key, _History(error, now))
            history.error = error
            if history.counts and history.counts[-1][0] == now:
                history.counts[-1][1] += count
            else:
                history.counts.append([now, count])

    def list_recurring(self) -> list[RecurringError]:
        """Return the errors that keep recurring, the most frequent first."""
        now = int(self._now())
        with self._lock:
            self._expire(now)
            errors = [error for history in list(self._histories.values()) if (error := history.summarize(now))]
        return sorted(errors, key=lambda error: -error.count)[:REPORTED_MAX]

    def _expire(self, now: int) -> None:
        """Delete the errors of earlier minutes, and those from before the clock was set back."""
        if now != self._expired_at:
            self._expired_at = now
            histories = list(self._histories.items())
            self._histories = {key: each for key, each in histories if 0 <= now - each.counts[-1][0] < WINDOW_SECONDS}


def encode_errors(errors: list[RecurringError]) -> bytes | None:
    """Encode a node's recurring errors for its echo."""
    return msgpack.encode(errors) if errors else None


def decode_errors(packed: bytes | None) -> list[RecurringError]:
    """Decode the recurring errors in a node's echo. An invalid list counts as empty."""
    try:
        errors: list[RecurringError] = _decode_errors(packed) if packed else []
    except DecodeError:
        return []
    return errors


def build_notes(
    errors_by_node: Mapping[str, Iterable[RecurringError]], *, may_see: Callable[[QuotedError], bool]
) -> list[Problem]:
    """Return notes for the cluster's most frequent errors that a reader may see, and one if there are any others."""
    groups: defaultdict[tuple[str, str, bool], dict[str, RecurringError]] = defaultdict(dict)
    hidden = []
    for node_id, errors in errors_by_node.items():
        for recurring in errors:
            if may_see(recurring.error):
                groups[recurring.error.key][node_id] = recurring
            else:
                hidden = [_HIDDEN_ERRORS.report()]
    ranked = sorted(groups.values(), key=lambda group: -sum(each.count for each in group.values()))
    return [*map(_build_note, ranked[:NOTES_MAX]), *hidden]


def _build_note(by_node: dict[str, RecurringError]) -> Problem:
    node_id = max(by_node, key=lambda node_id: by_node[node_id].count)
    error = by_node[node_id].error
    return RECURRING_ERROR.report(
        node=node_id,
        mount=error.mount,
        subject=error.key[1],
        since=min(each.since for each in by_node.values()),
        source="Logged" if error.is_logged else "Requests failed",
        count=sum(each.count for each in by_node.values()),
        nodes=f", on {len(by_node)} nodes" if len(by_node) > 1 else "",
        text=error.text,
    )
