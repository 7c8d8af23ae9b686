"""When to fetch a dependency again, and when to write a changed file. No I/O.

Times are in seconds. `jitter` is a random number from 0 to 1, which spreads the requests of a fleet.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Literal

from strongroom_client.response import ResponseEnvelope
from strongroom_node.agent.config.schema import TemplateSettings, Wait

DEFAULT_WAIT: Final = Wait(0.1, 0.5)
"""The default debounce: simultaneous changes are written together, and constant changes cannot delay a file forever."""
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

    def compute_deadline(self, wait: Wait) -> float:
        """Return when to act: after `wait.min` without a change, but at most `wait.max` after the first."""
        return min(self.last_change_at + wait.min, self.first_change_at + wait.max)


def extend_burst(burst: Burst | None, now: float) -> Burst:
    """Return the burst extended by a change at `now`, or a new burst if `burst` is None."""
    return Burst(now if burst is None else burst.first_change_at, now)
