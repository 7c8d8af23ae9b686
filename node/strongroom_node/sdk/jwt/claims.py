"""Validate the registered claims of a JWT (RFC 7519, section 4.1): issuer, subject, audience and times. No I/O."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from strongroom_node.sdk.diagnosis.notes import note_failure
from strongroom_node.sdk.errors import BadRequest

LEEWAY_SECONDS: Final = 150.0
"""The default validity of a token that lacks a time claim.

Without `exp`, the token expires this long after `nbf` or `iat`. With only `exp`, it becomes valid this long
before `exp`.
"""
SKEW_SECONDS: Final = 60.0
"""Default allowance for clock skew."""

Claims = Mapping[str, Any]


class ExpectedClaims(NamedTuple):
    """The required issuer, subject and audiences. An empty issuer or subject is not checked."""

    issuer: str = ""
    subject: str = ""
    audiences: Sequence[str] = ()


class Leeways(NamedTuple):
    """The leeways for validating time claims, in seconds.

    A token without `exp` expires `expiration` seconds after `nbf` or `iat`. A token with only `exp` becomes valid
    `not_before` seconds before `exp`. `clock_skew` is the tolerance in every comparison with the current time.
    """

    expiration: float = LEEWAY_SECONDS
    not_before: float = LEEWAY_SECONDS
    clock_skew: float = SKEW_SECONDS


_DEFAULT_LEEWAYS: Final = Leeways()


def check_registered_claims(
    claims: Claims, expected: ExpectedClaims, now: float, leeways: Leeways = _DEFAULT_LEEWAYS
) -> None:
    """Raise BadRequest unless the token is currently valid and has the expected issuer, subject and audience."""
    if expected.issuer and claims.get("iss") != expected.issuer:
        note_failure(
            "The token's issuer (iss) is not the configured one.",
            "Use a token from the configured provider, or set the issuer to the token's iss claim (bound_issuer).",
        )
        raise build_validation_error("invalid issuer (iss) claim")
    if expected.subject and claims.get("sub") != expected.subject:
        raise build_validation_error("invalid subject (sub) claim")
    audiences = read_audiences(claims)
    if expected.audiences and not set(audiences) & set(expected.audiences):
        note_failure(
            "The token's audience (aud) is not one that the role accepts.",
            "Request the token with the role's audience (bound_audiences).",
        )
        raise build_validation_error(
            "invalid audience (aud) claim: audience claim does not match any expected audience"
        )
    if audiences and not expected.audiences:
        raise BadRequest("audience claim found in JWT but no audiences bound to the role")
    _check_times(claims, leeways, now)


def read_audiences(claims: Claims) -> list[str]:
    """Return the `aud` claim as a list. Raise BadRequest if it is malformed."""
    audiences = claims.get("aud")
    if audiences is None or audiences == "":  # as in Vault, these mean that the token has no audience
        return []
    audience_list = [audiences] if isinstance(audiences, str) else audiences
    if not isinstance(audience_list, list) or not all(isinstance(name, str) for name in audience_list):
        raise build_validation_error("invalid audience (aud) claim")
    return audience_list


def _check_times(claims: Claims, leeways: Leeways, now: float) -> None:
    issued_at, not_before, expires_at = (read_time_claim(claims, name) for name in ("iat", "nbf", "exp"))
    if not (issued_at or not_before or expires_at):
        raise build_validation_error("no issued at (iat), not before (nbf), or expiration time (exp) claims in token")
    expires_at = expires_at or max(issued_at, not_before) + leeways.expiration
    not_before = not_before or issued_at or expires_at - leeways.not_before
    skew = leeways.clock_skew
    if now + skew < not_before:
        raise build_validation_error("invalid not before (nbf) claim: token not yet valid")
    if now - skew > expires_at:
        note_failure(
            f"The token expired {now - expires_at:.0f} seconds ago.",
            "Test with a new token. If this one is new, correct the clock of the provider or of Strongroom.",
        )
        raise build_validation_error("invalid expiration time (exp) claim: token is expired")
    if now + skew < issued_at:
        raise build_validation_error("invalid issued at (iat) claim: token issued in the future")


def read_time_claim(claims: Claims, name: str) -> float:
    """Return a time claim in Unix seconds, or 0 if it is missing. Raise BadRequest if it is not a valid time."""
    if (value := claims.get(name)) is None:
        return 0.0
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value < 1 << 53:
        raise build_validation_error(f"invalid {name} claim")
    return float(value)


def build_validation_error(reason: str) -> BadRequest:
    """Build the error for an invalid token, with the prefix that Vault uses."""
    return BadRequest(f"error validating token: {reason}")
