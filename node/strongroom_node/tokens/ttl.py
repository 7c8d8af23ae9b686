"""Compute the TTL of a token or lease. Uses no clock or storage."""

import math

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.durations import format_duration


class TTLLimits(msgspec.Struct, frozen=True):
    """A mount's default and maximum TTL, in seconds."""

    default: float
    max: float


class RequestedTTL(msgspec.Struct, frozen=True):
    """The requested durations, in seconds; 0 means unset.

    The caller's `increment` takes precedence over the issuer's `ttl`. `max_ttl` and `explicit_max_ttl` can only lower
    the mount's maximum. With `period`, a token can be renewed indefinitely, limited only by `explicit_max_ttl`.
    """

    increment: float = 0.0
    ttl: float = 0.0
    period: float = 0.0
    max_ttl: float = 0.0
    explicit_max_ttl: float = 0.0


class GrantedTTL(msgspec.Struct, frozen=True):
    """The granted TTL in seconds, the expiry in Unix seconds, and warnings for the caller."""

    ttl: float
    expire_time: float
    warnings: list[str] = []


def compute_ttl(requested: RequestedTTL, limits: TTLLimits, start: float, now: float) -> GrantedTTL:
    """Compute the TTL at `now` of a token or lease issued at `start` (both Unix seconds).

    Both times are rounded down to whole seconds, so that a lease renewed immediately reports its full TTL. The expiry
    is still capped using the unrounded `start`. Raises BadRequest if the max TTL has already been reached.
    """
    effective_max_ttl = min(
        [limits.max, *(limit for limit in (requested.max_ttl, requested.explicit_max_ttl) if limit > 0)]
    )
    if effective_max_ttl <= 0:
        raise BadRequest("max TTL must be greater than zero")
    warnings: list[str] = []
    if requested.period > 0:
        ttl = requested.period
        if ttl > effective_max_ttl:
            warnings.append(
                f'period of "{format_short_duration(ttl)}" exceeded the effective max_ttl of '
                f'"{format_short_duration(effective_max_ttl)}"; period value is capped accordingly'
            )
            ttl = effective_max_ttl
        lifetime_limit = requested.explicit_max_ttl
    else:
        ttl = requested.increment if requested.increment > 0 else requested.ttl if requested.ttl > 0 else limits.default
        lifetime_limit = effective_max_ttl
    if lifetime_limit <= 0:
        return GrantedTTL(ttl, now + ttl, warnings)
    remaining_seconds = math.floor(start) + lifetime_limit - math.floor(now)
    if remaining_seconds <= 0 or start + lifetime_limit <= now:
        raise BadRequest("past the max TTL, cannot renew")
    if ttl > remaining_seconds:
        warnings.append(
            f'TTL of "{format_short_duration(ttl)}" exceeded the effective max_ttl of '
            f'"{format_short_duration(remaining_seconds)}"; TTL value is capped accordingly'
        )
        ttl = remaining_seconds
    return GrantedTTL(ttl, min(now + ttl, start + lifetime_limit), warnings)


def min_positive(*durations: float) -> float:
    """Return the smallest positive value, or 0 if there is none."""
    return min((duration for duration in durations if duration > 0), default=0.0)


def compute_remaining_ttl(expire_time: float, now: float) -> int:
    """Return the remaining TTL in whole seconds, as responses report it. Return 0 if non-expiring or expired."""
    return max(0, int(expire_time - round(now))) if expire_time else 0


def format_short_duration(seconds: float) -> str:
    """Format a duration for warnings, such as "768h", "1h30m" or "2s"."""
    text = format_duration(seconds)
    if text.endswith("m0s"):
        text = text[:-2]
    return text[:-2] if text.endswith("h0m") else text
