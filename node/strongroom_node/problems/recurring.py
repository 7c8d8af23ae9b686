"""Count a node's recent errors, and quote those that recur as notes (docs/design/consensus.md#recurring-errors)."""

import re
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import islice, pairwise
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
BACKOFF_FACTOR: Final = 4
"""An agent doubles its delay, and the attempts of two agents halve the gaps between them."""
BACKOFF_SECONDS_MAX: Final = 330
"""A little more than an agent's default `max_backoff`."""
BACKOFF_COUNT_MIN: Final = 5
"""An agent fails this often in its first minute. Such an error stays a note at longer intervals, until it ends."""
_BACKOFF_GAPS: Final = 4

ERRORS_MAX: Final = 256
"""The size of a node's table. Further errors are counted together, so that they evict none and still cause a note."""
REPORTED_MAX: Final = 10
"""How many errors a node reports. That is more than `NOTES_MAX`, because a reader may not see all of them."""
NOTES_MAX: Final = 3

RECURRING_ERROR: Final = ProblemType(
    "recurring_error",
    "note",
    "{source} {frequency}{nodes}: {text}",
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
    is_retried: bool = False
    """Whether requests have failed `BACKOFF_COUNT_MIN` times in a minute, and the error has not ended since."""

    def add(self, now: int, count: int) -> None:
        if self.counts and self.counts[-1][0] == now:
            self.counts[-1][1] += count
            return
        is_new = not self.counts or self._has_ended(now)
        self.counts.append([now, count])
        if is_new or self.error.is_common or self.error.is_logged:
            self.is_retried = False
        elif not self.is_retried:
            total, span_seconds = self._measure_window(now)
            self.is_retried = total >= BACKOFF_COUNT_MIN and span_seconds > SPAN_SECONDS_MIN

    def summarize(self, now: int) -> RecurringError | None:
        total, span_seconds = self._measure_window(now)
        count_min = COMMON_COUNT_MIN if self.error.is_common else COUNT_MIN
        is_recurring = self.is_retried or (total >= count_min and span_seconds > SPAN_SECONDS_MIN)
        return RecurringError(self.error, total, self.since) if is_recurring and not self._has_ended(now) else None

    def is_current(self, now: int) -> bool:
        age_seconds = now - self.counts[-1][0]
        return age_seconds >= 0 and (age_seconds < WINDOW_SECONDS or (self.is_retried and not self._has_ended(now)))

    def _measure_window(self, now: int) -> tuple[int, int]:
        """Return the number of errors in the last minute, and the seconds between the first and the last of them."""
        recent = [(second, count) for second, count in self.counts if now - second < WINDOW_SECONDS]
        return sum(count for _, count in recent), recent[-1][0] - recent[0][0] if recent else 0

    def _has_ended(self, now: int) -> bool:
        latest_pairs = islice(pairwise(reversed(self.counts)), _BACKOFF_GAPS)
        gap_seconds = max((later[0] - earlier[0] for later, earlier in latest_pairs), default=0)
        return now - self.counts[-1][0] > min(max(SILENCE_SECONDS, BACKOFF_FACTOR * gap_seconds), BACKOFF_SECONDS_MAX)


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
            history.add(now, count)

    def list_recurring(self) -> list[RecurringError]:
        """Return the errors that keep recurring, the most frequent first."""
        now = int(self._now())
        with self._lock:
            self._expire(now)
            errors = [error for history in list(self._histories.values()) if (error := history.summarize(now))]
        return sorted(errors, key=lambda error: -error.count)[:REPORTED_MAX]

    def _expire(self, now: int) -> None:
        """Delete the errors that have ended in earlier minutes, and those from before the clock was set back."""
        if now != self._expired_at:
            self._expired_at = now
            histories = list(self._histories.items())
            self._histories = {key: each for key, each in histories if each.is_current(now)}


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
    count = sum(each.count for each in by_node.values())
    return RECURRING_ERROR.report(
        node=node_id,
        mount=error.mount,
        subject=error.key[1],
        since=min(each.since for each in by_node.values()),
        source="Logged" if error.is_logged else "Requests failed",
        frequency=f"{count} times in the last minute" if count >= COUNT_MIN else "at long intervals",
        nodes=f", on {len(by_node)} nodes" if len(by_node) > 1 else "",
        text=error.text,
    )
