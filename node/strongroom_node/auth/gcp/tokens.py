"""Verify the JWT of a login: one that a service account signed, or an identity token that Google signed.

Source: https://cloud.google.com/compute/docs/instances/verifying-instance-identity
"""

import re
from typing import Final, NamedTuple

import msgspec

from strongroom_node.auth.gcp.engine import GCPAuthEngine
from strongroom_node.auth.gcp.records import GCE, JWT_TTL_SECONDS_MAX, Role
from strongroom_node.sdk.cloud.gcp.client import EMAIL
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.jwt.claims import (
    SKEW_SECONDS,
    Claims,
    ExpectedClaims,
    build_validation_error,
    check_registered_claims,
    read_audiences,
    read_time_claim,
)
from strongroom_node.sdk.jwt.jws import SignedToken
from strongroom_node.sdk.jwt.key_sets import verify_with_key_sets

_ALGORITHMS: Final = ("RS256",)
_GOOGLE_ISSUERS: Final = ("https://accounts.google.com", "accounts.google.com")
_UNIQUE_ID: Final = re.compile(r"[0-9]{1,30}")


class InstanceClaims(msgspec.Struct, frozen=True, kw_only=True):
    """The instance for which Google issued an identity token. It is stored with the login, for renewals."""

    project_id: str
    zone: str
    instance_id: str
    instance_name: str
    project_number: int = 0
    instance_creation_timestamp: int = 0


class TokenSubject(NamedTuple):
    """The subject of a verified token. `email` and `instance` are set only if Google signed the token."""

    account: str
    """The service account's email or unique ID."""
    email: str = ""
    instance: InstanceClaims | None = None


def check_claims(claims: Claims, role_name: str, now: float) -> str:
    """Check the audience and the times, and return the subject. Raises BadRequest."""
    audiences, suffix = read_audiences(claims), f"vault/{role_name.lower()}"
    if not audiences or not all(audience.lower().endswith(suffix) for audience in audiences):
        raise build_validation_error(f'the audience (aud) claim must end in "{suffix}"')
    if not read_time_claim(claims, "exp"):
        raise build_validation_error("the expiration time (exp) claim is missing")
    # Self-signed tokens usually lack `nbf`. Without this default, they would be valid only shortly before `exp`.
    check_registered_claims({"nbf": now, **claims}, ExpectedClaims(audiences=audiences), now)
    subject = claims.get("sub")
    if not isinstance(subject, str) or not (EMAIL.fullmatch(subject) or _UNIQUE_ID.fullmatch(subject)):
        raise build_validation_error("the subject (sub) claim must be a service account's email or ID")
    return subject


def check_token_kind_and_expiry(claims: Claims, subject: TokenSubject, role: Role, now: float) -> None:
    """Raise BadRequest unless the role accepts this kind of token, and the token expires within the limit."""
    if role.type == GCE and subject.instance is None:
        raise BadRequest("expected JWT to have claims with GCE metadata: request the identity token with format=full")
    if role.type != GCE and subject.instance is not None and not role.allow_gce_inference:
        raise BadRequest("got a GCE token, but the role does not allow GCE inference")
    max_ttl_seconds = role.max_jwt_exp if subject.instance is None else JWT_TTL_SECONDS_MAX
    if read_time_claim(claims, "exp") > now + max_ttl_seconds + SKEW_SECONDS:
        raise BadRequest(f"role requires that service account JWTs expire within {max_ttl_seconds:.0f} seconds")


def _read_google_claims(claims: Claims) -> TokenSubject:
    if claims.get("iss") not in _GOOGLE_ISSUERS:
        raise build_validation_error("invalid issuer (iss) claim")
    google = claims.get("google")
    try:
        instance = msgspec.convert(
            google.get("compute_engine") if isinstance(google, dict) else None, InstanceClaims | None
        )
    except msgspec.ValidationError:
        raise build_validation_error("invalid google.compute_engine claim") from None
    return TokenSubject(claims["sub"], str(claims.get("email", "")), instance)


async def verify_token(engine: GCPAuthEngine, jwt: str, role_name: str, role: Role) -> TokenSubject:
    """Verify a token for a role, and return its subject. Raises BadRequest."""
    token, now = SignedToken(jwt), engine.system.now()
    claims = token.read_unverified_claims()
    account = check_claims(claims, role_name, now)  # first, so that invalid claims cause no call to GCP
    if role.type == GCE or claims.get("iss") in _GOOGLE_ISSUERS:
        await verify_with_key_sets(token, [engine.google_keys], _ALGORITHMS)
        subject = _read_google_claims(claims)
    else:
        # The account chooses every claim of a token that it signs, so trust only `sub`, which selected the key.
        if token.verify_claims([await engine.fetch_account_key(account, token.key_id)], _ALGORITHMS) is None:
            raise build_validation_error("the signature is not an RS256 signature by the subject's key")
        subject = TokenSubject(account)
    check_token_kind_and_expiry(claims, subject, role, now)
    return subject
