"""The validity period of a certificate. Pure; times are Unix seconds."""

from datetime import UTC, datetime
from functools import lru_cache
from typing import Final, NamedTuple

import msgspec

from strongroom_node.engines.pki.records import Role
from strongroom_node.sdk.parsing.durations import format_duration

NOT_BEFORE_BOUNDS: Final = ("permit", "duration", "forbid")
NOT_AFTER_BOUNDS: Final = ("permit", "ttl-limited", "forbid")
LEAF_NOT_AFTER_BEHAVIORS: Final = ("err", "truncate", "permit", "always_enforce_err")

_EARLIEST_TIME: Final = -631_152_000
"""The start of 1950, the earliest time in a certificate (RFC 5280, section 4.1.2.5)."""
_LATEST_TIME: Final = 253_402_300_799
"""The last second of 9999, the latest time in a certificate."""
_CACHED_WARNINGS_MAX: Final = 256


class RuleViolation(NamedTuple):
    """The reason for rejecting a request: Vault's error message, and the rule that was violated."""

    text: str
    rule: str


class IssuanceRejected(Exception):
    """A certificate cannot be issued."""

    def __init__(self, text: str, rule: str) -> None:
        super().__init__(text)
        self.violation = RuleViolation(text, rule)


class ValidityRequest(msgspec.Struct, frozen=True):
    """The requested validity: a TTL in seconds, and timestamps in RFC 3339."""

    ttl: int = 0
    not_before: str = ""
    not_after: str = ""


class ValidityLimits(msgspec.Struct, frozen=True):
    """The validity limits of the mount and the issuer. `issuer_not_after` is None for a root, which has no issuer."""

    ttl_default: int
    ttl_max: int
    issuer_not_after: int | None = None
    leaf_not_after_behavior: str = msgspec.field(name="behavior", default="err")


class ValidityPeriod(msgspec.Struct, frozen=True):
    """A validity period, with the warnings from computing it."""

    not_before: int = msgspec.field(name="begins")
    not_after: int = msgspec.field(name="ends")
    warnings: tuple[str, ...] = ()


def parse_timestamp(text: str, field: str) -> int:
    """Parse an RFC 3339 timestamp into Unix seconds. Raises IssuanceRejected."""
    try:
        parsed = datetime.fromisoformat(text)
    except ValueError:
        parsed = datetime(1, 1, 1)  # noqa: DTZ001  -- a time without a zone is rejected below
    if parsed.tzinfo is None or not _EARLIEST_TIME <= (seconds := int(parsed.timestamp())) <= _LATEST_TIME:
        excerpt = text[:64]
        raise IssuanceRejected(
            f'parsing time "{excerpt}" as "2006-01-02T15:04:05Z07:00": cannot parse "{excerpt}" as "2006"',
            f"{field}: a timestamp must look like 2030-01-31T00:00:00Z",
        )
    return seconds


def format_timestamp(seconds: int) -> str:
    """Format Unix seconds as an RFC 3339 timestamp in UTC."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def compute_validity(role: Role, requested: ValidityRequest, limits: ValidityLimits, now: int) -> ValidityPeriod:
    """Compute the validity period of a certificate. Raises IssuanceRejected."""
    not_before, backdating_warnings = _choose_not_before(role, requested, now)
    not_after, warnings = _choose_not_after(role, requested, limits, now)
    if limits.issuer_not_after is not None:
        not_after = _limit_to_issuer_expiry(not_after, limits.issuer_not_after, limits.leaf_not_after_behavior, now)
    if role.not_after_bound not in NOT_AFTER_BOUNDS and not_after > parse_timestamp(
        role.not_after_bound, "not_after_bound"
    ):
        raise IssuanceRejected(
            f"not_after_bound is set to {role.not_after_bound}. Cannot satisfy request as that would result in "
            f"notAfter of {format_timestamp(not_after)} that is beyond the maximum timestamp of {role.not_after_bound}",
            f"not_after_bound: certificates must expire by {role.not_after_bound}",
        )
    return ValidityPeriod(not_before, not_after, warnings + backdating_warnings)


def _get_clock_skew_seconds(role: Role) -> int:
    return role.not_before_duration or 30


def _choose_not_before(role: Role, requested: ValidityRequest, now: int) -> tuple[int, tuple[str, ...]]:
    """Return the start of the validity period, and warnings. Raises IssuanceRejected."""
    default = max(now - _get_clock_skew_seconds(role), _EARLIEST_TIME)
    if role.not_before:
        return parse_timestamp(role.not_before, "not_before"), ()
    if not requested.not_before:
        return default, ()
    if role.not_before_bound == "forbid":
        raise IssuanceRejected(
            "not_before_bound is set to forbid. not_before cannot be provided.",
            "not_before_bound: the role forbids setting not_before",
        )
    not_before = parse_timestamp(requested.not_before, "not_before")
    if role.not_before_bound == "duration" and not_before < now - role.not_before_duration:
        raise IssuanceRejected(
            "not_before_bound is set to duration. Cannot satisfy request as it would result in notBefore of "
            f"{format_timestamp(not_before)} that is older than the allowed not_before_duration of "
            f"{format_duration(role.not_before_duration)}",
            "not_before_bound: a certificate can be backdated by at most not_before_duration",
        )
    if not_before < default and role.not_before_bound == "permit" and not role.allow_backdating:
        warning = (
            f"not_before was moved to {format_timestamp(default)}: the role backdates certificates by at most "
            "not_before_duration, unless it has allow_backdating=true"
        )
        return default, (warning,)
    return not_before, ()


def _choose_not_after(
    role: Role, requested: ValidityRequest, limits: ValidityLimits, now: int
) -> tuple[int, tuple[str, ...]]:
    if requested.not_after and not role.not_after and role.not_after_bound == "forbid":
        raise IssuanceRejected(
            "not_after_bound is set to forbid. not_after cannot be provided.",
            "not_after_bound: the role forbids setting not_after",
        )
    not_after_text = role.not_after or requested.not_after
    not_after = parse_timestamp(not_after_text, "not_after") if not_after_text else 0
    if requested.ttl and not_after_text:
        raise IssuanceRejected(
            "Either ttl or not_after should be provided. Both should not be provided in the same request.",
            "ttl: cannot be combined with not_after of the request or the role",
        )
    ttl, max_ttl = requested.ttl or role.ttl or limits.ttl_default, role.max_ttl or limits.ttl_max
    warnings: tuple[str, ...] = ()
    if ttl > max_ttl:
        warnings, ttl = _format_ttl_warning(ttl, max_ttl), max_ttl
    if not not_after_text:
        return now + ttl, warnings
    if role.not_after_bound == "ttl-limited" and not role.not_after and not_after > now + ttl:
        raise IssuanceRejected(
            "not_after_bound is set to ttl-limited. Cannot satisfy request as that would result in notAfter of "
            f"{format_timestamp(not_after)} that is beyond the TTL of {format_duration(ttl)}",
            "not_after_bound: the validity cannot exceed the role's ttl",
        )
    # A client computes `not_after` from its own clock, which may be ahead.
    if role.is_not_after_limited_by_max_ttl and not_after > now + role.max_ttl + _get_clock_skew_seconds(role):
        raise IssuanceRejected(
            f"not_after {format_timestamp(not_after)} is beyond the role's max_ttl of {format_duration(role.max_ttl)}: "
            "request an earlier time, or write a longer max_ttl or not_after_bound=permit to the role",
            "max_ttl: it limits not_after, unless the role has not_after_bound=permit",
        )
    return not_after, () if requested.not_after else warnings


@lru_cache(maxsize=_CACHED_WARNINGS_MAX)
def _format_ttl_warning(ttl: int, max_ttl: int) -> tuple[str, ...]:
    """Format the warning for a capped TTL.

    The result is cached, because most requests get this warning if their role sets only `max_ttl`.
    """
    message = f'TTL "{format_duration(ttl)}" is longer than permitted maxTTL "{format_duration(max_ttl)}"'
    return (f"{message}, so maxTTL is being used",)


def _limit_to_issuer_expiry(not_after: int, issuer_not_after: int, behavior: str, now: int) -> int:
    if issuer_not_after <= now:
        raise IssuanceRejected(
            f"cannot satisfy request, as the CA certificate has expired at {format_timestamp(issuer_not_after)}",
            "leaf_not_after_behavior: an expired issuer cannot sign",
        )
    if not_after <= issuer_not_after or behavior == "permit":
        return not_after
    if behavior == "truncate":
        return issuer_not_after
    raise IssuanceRejected(
        f"cannot satisfy request, as TTL would result in notAfter of {format_timestamp(not_after)} that is beyond the "
        f"expiration of the CA certificate at {format_timestamp(issuer_not_after)}",
        "leaf_not_after_behavior: a certificate cannot outlive its issuer, unless the issuer is set to "
        "truncate or permit",
    )
