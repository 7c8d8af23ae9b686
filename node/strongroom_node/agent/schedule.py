"""When to fetch a dependency again, when to evaluate a template, and when to write a changed file. No I/O.

Times are in seconds. `jitter` is a random number from 0 to 1, which spreads the requests of a fleet.
"""

import itertools
import math
from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Literal

from strongroom_client.response import ResponseEnvelope
from strongroom_node.agent.config.schema import TemplateSettings, Wait
from strongroom_node.agent.template import Dependency, PluginOutput, Result
from strongroom_node.agent.template_source import LoadedTemplate

DEFAULT_WAIT: Final = Wait(0.1, 0.5)
"""The default debounce: simultaneous changes are written together, and constant changes cannot delay a file forever."""
DEBOUNCE_DEPENDENCIES_MAX: Final = 500
"""The size of a template above which its default debounce grows in proportion.

An evaluation takes up to 0.1 ms for each dependency, so constant changes then cost at most a tenth of a core.
"""
INCOMPLETE_WAIT: Final = Wait(0.25, 5.0)
"""The debounce of a template that still lacks other values. The minimum exceeds a distant server's round trip.

Such a template must not wait for all of them: a fetch can hang or fail, and a new value can make it unnecessary.
"""
DELAY_SECONDS_MIN: Final = 0.25
"""The shortest delay before a refetch, so that a secret with a TTL near zero is not fetched in a tight loop."""
CERTIFICATE_RENEWAL_THRESHOLD: Final = 0.9
"""The fraction of its lifetime after which a certificate is replaced, before jitter."""
_POLL_INTERVAL_FRACTION: Final = 0.9
_JITTER_FRACTION: Final = 0.05
_LIFETIME_FRACTION_MAX: Final = 0.99
_ROTATION_MARGIN_SECONDS: Final = 1.0
_REQUIRED_FIELDS_BY_TTL_FIELD: Final = {
    "ttl": ("token", "client_id"),  # an identity token
    "token_ttl": ("token", "expires_at_seconds"),  # a GCP access token
    "secret_id_ttl": ("secret_id",),
}
"""Maps each TTL field of `data` to the fields that must also be present for it to count as a credential's TTL."""


@dataclass(frozen=True, slots=True)
class Refresh:
    """When to fetch a secret again.

    - `poll`: after `delay`, unless a watch reports changes.
    - `expire`: after `delay`, because the value stops being valid.
    - `lease`: when its lease, whose TTL is `delay`, is revoked or can no longer be renewed.
    """

    kind: Literal["poll", "expire", "lease"]
    delay: float


def plan_refresh(secret: ResponseEnvelope, settings: TemplateSettings, unix_time: float, jitter: float) -> Refresh:
    """Decide when to fetch a secret again, given the response that returned it."""
    threshold = settings.lease_renewal_threshold
    data = secret.data or {}
    if secret.lease_id and secret.lease_duration > 0:
        return Refresh("lease", secret.lease_duration)
    if token_ttl := _get_seconds(secret.auth or {}, "lease_duration"):
        return Refresh("expire", _compute_jittered_delay(token_ttl, threshold, jitter))
    if "certificate" in data and (expiration := _get_seconds(data, "expiration")) > unix_time:
        return Refresh("expire", _compute_jittered_delay(expiration - unix_time, threshold, jitter))
    if ("rotation_period" in data or "rotation_schedule" in data) and _is_number(data.get("ttl")):
        return Refresh("expire", _get_seconds(data, "ttl") + _ROTATION_MARGIN_SECONDS)
    # A KV version 1 secret has a lease duration. Skip it, because its user-defined fields only look like TTL fields.
    if not secret.lease_duration and (lifetime := _find_lifetime(data)):
        return Refresh("expire", _compute_jittered_delay(lifetime, threshold, jitter))
    # KV version 1 reports a secret's `ttl` field as a lease duration without a lease.
    interval = settings.static_secret_render_interval
    return Refresh("poll", compute_poll_delay(min(interval, secret.lease_duration or interval), jitter))


def _find_lifetime(data: Mapping[str, Any]) -> float:
    """Return the TTL of a credential that has no lease, or 0."""
    ttls = (
        _get_seconds(data, ttl_field)
        for ttl_field, required_fields in _REQUIRED_FIELDS_BY_TTL_FIELD.items()
        if all(name in data for name in required_fields)
    )
    return next(filter(None, ttls), 0.0)


def compute_poll_delay(interval: float, jitter: float) -> float:
    """Return 0.85 to 0.95 of the polling interval."""
    return _compute_jittered_delay(interval, _POLL_INTERVAL_FRACTION, jitter)


def compute_certificate_renewal(valid_from: float, not_after: float, jitter: float) -> float:
    """Return the Unix time at which to replace a certificate: at 0.85 to 0.95 of its lifetime."""
    return valid_from + _compute_jittered_delay(not_after - valid_from, CERTIFICATE_RENEWAL_THRESHOLD, jitter)


def _compute_jittered_delay(lifetime_seconds: float, threshold: float, jitter: float) -> float:
    fraction = min(threshold + _JITTER_FRACTION * (2 * jitter - 1), _LIFETIME_FRACTION_MAX)
    return max(lifetime_seconds * fraction, DELAY_SECONDS_MIN)


def _is_number(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _get_seconds(data: Mapping[str, Any], name: str) -> float:
    """Return a field's value in seconds, or 0 if it is missing or not a number, as it may be in a KV secret."""
    value = data.get(name)
    return float(min(max(value, 0), 2**53)) if value is not None and _is_number(value) else 0.0


@dataclass(frozen=True, slots=True)
class Burst:
    """A series of changes that is being debounced: the times of its first and its latest change."""

    first_change_at: float
    last_change_at: float

    def compute_deadline(self, wait: Wait, scale: float = 1.0) -> float:
        """Return when to act: after `wait.min` without a change, but at most `wait.max` after the first."""
        return min(self.last_change_at + wait.min * scale, self.first_change_at + wait.max * scale)

    def merge(self, other: Burst) -> Burst:
        """Return the burst that has the changes of both."""
        return Burst(min(self.first_change_at, other.first_change_at), max(self.last_change_at, other.last_change_at))


def extend_burst(burst: Burst | None, now: float) -> Burst:
    """Return the burst extended by a change at `now`, or a new burst if `burst` is None."""
    return Burst(now if burst is None else burst.first_change_at, now)


@dataclass(slots=True, eq=False)
class TemplateJob:
    """The state of one template."""

    loaded_template: LoadedTemplate
    position: int = 0
    """The template's position in the configuration, which orders simultaneous deliveries."""
    dependencies: frozenset[Dependency] = frozenset()
    plugins: tuple[PluginOutput, ...] = ()
    """The plugins among `dependencies`."""
    failing: set[Dependency] = field(default_factory=set)
    """The dependencies whose latest fetch failed."""
    missing: dict[Dependency, int] = field(default_factory=dict)
    """The values that the latest evaluation lacked and that have not arrived since, each with its discovery round."""
    discovery_round: int = 0
    """The length of the chain of values that led to the latest new dependencies."""
    evaluated_at: float = -math.inf
    unevaluated_changes: Burst | None = None
    result: Result | None = field(default=None, repr=False)
    """The latest evaluation, if it was complete."""
    delivered: Result | None = field(default=None, repr=False)
    burst: Burst | None = None
    """The series of changes that is being debounced before `result` is written, or None if there is none."""
    rewrite_at: float = 0.0
    """When to rewrite an unchanged `result`: to retry a failed write, or to restore a file that was modified."""
    write_failures: int = 0
    error: str = ""

    @property
    def name(self) -> str:
        """The template's destination, or the name of its variable."""
        return self.loaded_template.config.name

    @property
    def debounce_scale(self) -> float:
        """The factor by which the template's size lengthens the default debounce. The first output is not delayed."""
        return 1.0 if self.delivered is None else max(1.0, len(self.dependencies) / DEBOUNCE_DEPENDENCIES_MAX)


class _DeadlineQueue:
    """Jobs by deadline. Unlike a heap, it retains nothing of a deadline that was replaced."""

    def __init__(self) -> None:
        self._keys: dict[TemplateJob, tuple[float, int]] = {}
        self._entries: list[tuple[float, int, TemplateJob]] = []
        """Sorted. The sequence number breaks ties, so that jobs are never compared."""
        self._sequence = itertools.count()

    @property
    def next_deadline(self) -> float:
        """The earliest deadline, or infinity if the queue is empty."""
        return self._entries[0][0] if self._entries else math.inf

    def schedule(self, job: TemplateJob, deadline: float) -> None:
        """Set or replace a job's deadline. Infinity removes the job."""
        if (key := self._keys.pop(job, None)) is not None:
            del self._entries[bisect_left(self._entries, key)]
        if deadline < math.inf:
            key = self._keys[job] = (deadline, next(self._sequence))
            insort(self._entries, (*key, job))

    def pop_due(self, now: float) -> list[TemplateJob]:
        """Remove and return the jobs whose deadline is at most `now`, earliest first."""
        count = bisect_right(self._entries, (now, math.inf))
        jobs = [job for _, _, job in self._entries[:count]]
        del self._entries[:count]
        for job in jobs:
            del self._keys[job]
        return jobs


class RenderSchedule:
    """The deadlines of all templates, on the monotonic clock. Call `schedule_delivery` after changing a job.

    An evaluation takes time in proportion to the template's dependencies, so one for each arriving value would be
    quadratic. A change is therefore evaluated at once only if it starts a series, or supplies the last missing value.
    Other changes are debounced, for longer in a large template, because changing all its values also takes longer. For
    the same reason, no method visits unaffected templates.

    Templates without `wait` share one debounce period, so that a certificate and its key are written together and their
    command runs once. With `ignores_wait`, all templates do.
    """

    def __init__(self, *, ignores_wait: bool) -> None:
        self._ignores_wait = ignores_wait
        self._evaluations = _DeadlineQueue()
        self._urgent_evaluations: dict[TemplateJob, None] = {}
        self._deliveries = _DeadlineQueue()
        self._shared_jobs: set[TemplateJob] = set()
        self._shared_burst: Burst | None = None
        self._shared_scale = 1.0

    @property
    def next_deadline(self) -> float:
        """When the next evaluation or delivery is due, or infinity."""
        if self._urgent_evaluations:
            return -math.inf
        return min(self._evaluations.next_deadline, self._deliveries.next_deadline, self._shared_deadline)

    @property
    def _shared_deadline(self) -> float:
        burst = self._shared_burst
        return math.inf if burst is None else burst.compute_deadline(DEFAULT_WAIT, self._shared_scale)

    def request_evaluation(self, job: TemplateJob, now: float) -> None:
        """Have a new or edited template evaluated at once."""
        job.unevaluated_changes = extend_burst(job.unevaluated_changes, now)
        self._urgent_evaluations[job] = None

    def record_change(self, job: TemplateJob, dependency: Dependency, now: float) -> None:
        """Schedule an evaluation, because one of the template's dependencies has a new value."""
        scale = job.debounce_scale
        is_urgent = job.result is not None and job.burst is None and now >= job.evaluated_at + DEFAULT_WAIT.min * scale
        if dependency in job.missing:
            # A folder's values can arrive over many evaluations, which must not count as a longer chain.
            job.discovery_round = min(job.discovery_round, job.missing.pop(dependency))
            is_urgent = not job.missing
        if is_urgent:
            self.request_evaluation(job, now)
            return
        job.unevaluated_changes = extend_burst(job.unevaluated_changes, now)
        if job.missing:
            self._evaluations.schedule(job, job.unevaluated_changes.compute_deadline(INCOMPLETE_WAIT))
        else:
            self._evaluations.schedule(job, job.unevaluated_changes.compute_deadline(DEFAULT_WAIT, scale))
        if job.result is not None:
            job.burst = extend_burst(job.burst, now)
            self.schedule_delivery(job)

    def record_evaluation(self, job: TemplateJob, now: float) -> None:
        """Schedule the delivery of the job's new `result`. The evaluation itself does not extend a debounce."""
        if job.result is not None and job.unevaluated_changes is not None:
            job.burst = extend_burst(job.burst, now if job.burst is None else job.unevaluated_changes.last_change_at)
        job.evaluated_at = now
        job.unevaluated_changes = None
        self._cancel_evaluation(job)
        self.schedule_delivery(job)

    def schedule_delivery(self, job: TemplateJob) -> None:
        """Schedule the job's result, if it is complete: to write its files, or pass its variable to the child."""
        self._cancel_delivery(job)
        wait = job.loaded_template.config.wait
        if job.result is None:
            return
        if job.burst is None:
            self._deliveries.schedule(job, job.rewrite_at)
        elif wait is None or self._ignores_wait:
            self._shared_scale = max(job.debounce_scale, self._shared_scale if self._shared_jobs else 1.0)
            self._shared_jobs.add(job)
            self._shared_burst = job.burst.merge(self._shared_burst or job.burst)
        else:
            self._deliveries.schedule(job, job.burst.compute_deadline(wait))

    def start_delivery(self, job: TemplateJob) -> None:
        """Close the job's debounce period, so that a change during the delivery starts a new one."""
        job.burst = None
        self._cancel_delivery(job)

    def remove(self, job: TemplateJob) -> None:
        """Cancel all deadlines of a template."""
        self._cancel_evaluation(job)
        self._cancel_delivery(job)

    def pop_due_evaluations(self, now: float) -> list[TemplateJob]:
        """Return the jobs to evaluate now. Call `record_evaluation` for each."""
        jobs = _sort({*self._urgent_evaluations, *self._evaluations.pop_due(now)})
        self._urgent_evaluations.clear()
        return jobs

    def pop_due_deliveries(self, now: float) -> list[TemplateJob]:
        """Return the jobs to deliver now. Those with `unevaluated_changes` must be evaluated first."""
        jobs = self._deliveries.pop_due(now)
        if self._shared_deadline <= now:
            jobs += self._shared_jobs
            self._shared_jobs.clear()
            self._shared_burst = None
        return _sort(jobs)

    def _cancel_evaluation(self, job: TemplateJob) -> None:
        self._urgent_evaluations.pop(job, None)
        self._evaluations.schedule(job, math.inf)

    def _cancel_delivery(self, job: TemplateJob) -> None:
        self._deliveries.schedule(job, math.inf)
        self._shared_jobs.discard(job)
        if not self._shared_jobs:
            self._shared_burst = None


def _sort(jobs: Iterable[TemplateJob]) -> list[TemplateJob]:
    return sorted(jobs, key=lambda job: job.position)
