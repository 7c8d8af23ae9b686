"""Count a node's recent errors, and quote those that recur as notes (docs/design/consensus.md#recurring-errors)."""

import re
import threading
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import islice, pairwise
from typing import Annotated, Final

from msgspec import DecodeError, Meta, Struct, msgpack
from msgspec.structs import replace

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
"""The size of a node's table. Further errors are counted together, so that they evict none and still cause a note.

All tenants together have a second table of this size, so that they displace no error of the root namespace.
"""
TENANT_ERRORS_MAX: Final = 16
"""The share of that table for one top-level namespace with its descendants."""
REPORTED_MAX: Final = 10
"""How many errors of each table a node reports: more than `NOTES_MAX`, because a reader may not see them all."""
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
_HIDDEN_TENANT_ERRORS: Final = ProblemType(
    RECURRING_ERROR.code, "note", "Requests keep failing in the namespace {subject}", _HIDDEN_ERRORS.remedy, None
)
DELETION_REMEDIES: Final = frozendict(
    version=f'{RECURRING_ERROR.remedy} Unless the version is destroyed, "strongroom write MOUNT/undelete/PATH'
    ' versions=VERSION" (needs create and update on MOUNT/undelete/PATH) restores it.',
    secret=f'{RECURRING_ERROR.remedy} "strongroom trash restore MOUNT/PATH" (needs read on sys/trash/entries) shows the'
    " plan to restore it.",
    mount='If the mount is still needed, "strongroom secrets restore PATH" (needs create, update and sudo on'
    ' sys/trash/mounts/PATH) or "strongroom auth restore PATH" (needs create, update and sudo on sys/trash/auth/PATH)'
    f" shows the plan to restore it. {RECURRING_ERROR.remedy}",
)
"""By `QuotedError.deleted_kind`."""

_DIGITS: Final = re.compile(r"[0-9]+")


type _ErrorKey = tuple[str, str, bool]


class Visibility(Enum):
    """How much of an error a reader may see."""

    NOTHING = auto()
    NAMESPACE = auto()
    ALL = auto()


class QuotedError(Struct, frozen=True, array_like=True):
    """The redacted error of a request, or of the log. `mount` is empty unless the request has addressed one.

    `mount` is relative to the path `namespace`. `deleted_kind` is a `DeletedKind` if the request's target was deleted.
    """

    text: Annotated[str, Meta(max_length=VALUE_CHARACTERS_MAX)]
    mount: str = ""
    is_logged: bool = False
    is_common: bool = False
    namespace: str = ""
    deleted_kind: str = ""

    @property
    def key(self) -> _ErrorKey:
        """Return what identifies the error, which excludes ports, indexes and other numbers."""
        return self.namespace + self.mount, _DIGITS.sub("", self.text), self.is_logged

    @property
    def tenant(self) -> str:
        """Return the path of the top-level namespace, or "" for the root namespace."""
        name, slash, _ = self.namespace.partition("/")
        return name + slash


class RecurringError(Struct, frozen=True, array_like=True):
    """An error, its number in the last minute, and the Unix time at which it began."""

    error: QuotedError
    count: int
    since: Annotated[float, Meta(ge=0, le=1e11)]


_OTHER_ERRORS: Final = QuotedError("too many different errors to quote")
_OTHER_TENANTS_ERRORS: Final = QuotedError("too many different errors in namespaces to quote")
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
        self._histories: dict[_ErrorKey, _History] = {}
        self._sizes: Counter[str] = Counter()
        """The number of histories by tenant."""
        self._expired_at = 0
        self._lock = threading.RLock()  # a finalizer may log at any time

    def record(self, error: QuotedError, count: int = 1) -> None:
        """Count occurrences of an error."""
        now = int(self._now())
        key = error.key
        with self._lock:
            self._expire(now)
            if key not in self._histories:
                error = self._find_overflow(error) or error
                key = error.key
                self._sizes[error.tenant] += key not in self._histories
            history = self._histories.get(key) or self._histories.setdefault(key, _History(error, now))
            history.error = error
            history.add(now, count)

    def _find_overflow(self, error: QuotedError) -> QuotedError | None:
        """Return the entry that counts a new error for which there is no room, or None."""
        if not error.namespace:
            return _OTHER_ERRORS if self._sizes[""] >= ERRORS_MAX else None
        if self._sizes[error.tenant] >= TENANT_ERRORS_MAX:
            return replace(_OTHER_ERRORS, namespace=error.tenant)
        return _OTHER_TENANTS_ERRORS if len(self._histories) - self._sizes[""] >= ERRORS_MAX else None

    def list_recurring(self, *, of_tenants: bool = False) -> list[RecurringError]:
        """Return the errors that keep recurring in the root namespace, or in the others, the most frequent first."""
        now = int(self._now())
        with self._lock:
            self._expire(now)
            histories = [each for each in list(self._histories.values()) if bool(each.error.namespace) is of_tenants]
            errors = [error for history in histories if (error := history.summarize(now))]
        return _rank(errors, lambda each: (each.error.tenant, each.count))[:REPORTED_MAX]

    def _expire(self, now: int) -> None:
        """Delete the errors that have ended in earlier minutes, and those from before the clock was set back."""
        if now != self._expired_at:
            self._expired_at = now
            histories = list(self._histories.items())
            self._histories = {key: each for key, each in histories if each.is_current(now)}
            self._sizes = Counter(each.error.tenant for each in list(self._histories.values()))


def _rank[T](items: Iterable[T], get_tenant_and_count: Callable[[T], tuple[str, int]]) -> list[T]:
    """Sort by descending count, but put each tenant's first item before any tenant's second one."""
    turns: Counter[str] = Counter()

    def take_turn(item: T) -> int:
        tenant = get_tenant_and_count(item)[0]
        turns[tenant] += 1
        return turns[tenant]

    return sorted(sorted(items, key=lambda item: -get_tenant_and_count(item)[1]), key=take_turn)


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
    errors_by_node: Mapping[str, Iterable[RecurringError]], *, get_visibility: Callable[[QuotedError], Visibility]
) -> list[Problem]:
    """Return notes for the most frequent errors that a reader may see, the root namespace's first, and for the rest."""
    groups: defaultdict[_ErrorKey, dict[str, RecurringError]] = defaultdict(dict)
    namespaces: Counter[str] = Counter()
    hidden = []
    for node_id, errors in errors_by_node.items():
        for recurring in errors:
            match get_visibility(recurring.error):
                case Visibility.ALL:
                    groups[recurring.error.key][node_id] = recurring
                case Visibility.NAMESPACE:
                    namespaces[recurring.error.namespace] += recurring.count
                case Visibility.NOTHING:
                    hidden = [_HIDDEN_ERRORS.report()]
    ranked = [_build_note(group) for group in _rank(groups.values(), _sum_group)]
    return [
        *[note for note in ranked if not note.is_tenant][:NOTES_MAX],
        *[note for note in ranked if note.is_tenant][:NOTES_MAX],
        *(_HIDDEN_TENANT_ERRORS.report(mount=path, subject=path) for path, _ in namespaces.most_common(NOTES_MAX)),
        *hidden,
    ]


def _sum_group(by_node: dict[str, RecurringError]) -> tuple[str, int]:
    return next(iter(by_node.values())).error.tenant, sum(each.count for each in by_node.values())


def _build_note(by_node: dict[str, RecurringError]) -> Problem:
    node_id = max(by_node, key=lambda node_id: by_node[node_id].count)
    error = by_node[node_id].error
    count = sum(each.count for each in by_node.values())
    note = RECURRING_ERROR.report(
        node=node_id,
        mount=error.namespace + error.mount,
        is_tenant=bool(error.namespace),
        subject=error.key[1],
        since=min(each.since for each in by_node.values()),
        source="Logged" if error.is_logged else "Requests failed",
        frequency=f"{count} times in the last minute" if count >= COUNT_MIN else "at long intervals",
        nodes=f", on {len(by_node)} nodes" if len(by_node) > 1 else "",
        text=error.text,
    )
    return replace(note, remedy=DELETION_REMEDIES.get(error.deleted_kind, note.remedy))
