"""Validate a JWT's claims against a role and map them to a login. No I/O and no state."""

import re
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from strongroom_node.auth.jwt.record import CONFIG, ROLES, Role
from strongroom_node.auth.jwt.remedies import suggest_claim_remedy
from strongroom_node.sdk.diagnosis.notes import note_claims, note_failure
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal.previous_alias import PREVIOUS_ALIAS_KEY
from strongroom_node.sdk.jwt.claims import (
    LEEWAY_SECONDS,
    SKEW_SECONDS,
    Claims,
    ExpectedClaims,
    Leeways,
    build_validation_error,
    check_registered_claims,
    read_time_claim,
)
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.parsing.globs import matches_any


def validate_claims(claims: Claims, expected: ExpectedClaims, role: Role, now: float) -> None:
    """Raise BadRequest unless the token is valid within the role's leeways and has the expected claims."""
    note_claims(claims)
    check_registered_claims(claims, expected, now, _resolve_leeways(role))


def check_auth_age(claims: Claims, role: Role, now: float) -> None:
    """Raise BadRequest if the role sets `max_age` and `auth_time` is older than that, or missing."""
    auth_time = read_time_claim(claims, "auth_time")
    if role.max_age and now - auth_time > role.max_age + _resolve_leeways(role).clock_skew:
        raise build_validation_error("the user must reauthenticate with the provider (auth_time)")


def _resolve_leeways(role: Role) -> Leeways:
    return Leeways(
        expiration=_resolve_leeway(role.expiration_leeway, LEEWAY_SECONDS),
        not_before=_resolve_leeway(role.not_before_leeway, LEEWAY_SECONDS),
        clock_skew=_resolve_leeway(role.clock_skew_leeway, SKEW_SECONDS),
    )


def _resolve_leeway(configured: float, default: float) -> float:
    """Return the effective leeway: 0 selects the default, and a negative value disables the leeway."""
    return max(configured, 0.0) if configured else default


def find_claim(claims: Claims, name: str) -> Any:
    """Return a claim by name, or by JSON pointer (RFC 6901) if the name starts with a slash. Return None if absent."""
    if not name.startswith("/"):
        return claims.get(name)
    value: Any = claims
    for key in _split_pointer(name):
        if isinstance(value, Mapping):
            value = value.get(key)
        elif isinstance(value, list) and re.fullmatch(r"\d{1,6}", key, re.ASCII) and int(key) < len(value):
            value = value[int(key)]
        else:
            return None
    return value


def with_claim(claims: Claims, name: str, value: Any) -> Claims:
    """Return a copy of the claims with one claim set to `value`. `name` may be a JSON pointer, as in `find_claim`."""
    if not name.startswith("/"):
        return {**claims, name: value}
    copy = parent = dict(claims)
    *keys, last = _split_pointer(name)
    for key in keys:
        child = dict(parent[key]) if isinstance(parent.get(key), Mapping) else {}
        parent[key] = child
        parent = child
    parent[last] = value
    return copy


def _split_pointer(pointer: str) -> list[str]:
    return [part.replace("~1", "/").replace("~0", "~") for part in pointer[1:].split("/")]


def check_bound_claims(claims: Claims, role: Role) -> None:
    """Raise BadRequest unless each bound claim has an allowed value. For a list claim, one match is enough."""
    for name, bound in role.bound_claims.items():
        claim = find_claim(claims, name)
        if claim is None:
            note_failure(
                f'The provider sent no claim "{name}".',
                "The role requires it (bound_claims). Add it to the provider's ID tokens for this caller, or request "
                "the scope that includes it (oidc_scopes).",
            )
            raise BadRequest(f'error validating claims: claim "{name}" is missing')
        bound_values, claim_values = _wrap_in_list(bound), _wrap_in_list(claim)
        if role.bound_claims_type == "glob":
            matches = any(isinstance(value, str) and matches_any(value, bound_values) for value in claim_values)
        else:
            matches = any(
                _is_strictly_equal(bound_value, claim_value)
                for bound_value in bound_values
                for claim_value in claim_values
            )
        if not matches:
            note_failure(
                f'The claim "{name}" has no value that the role allows.', suggest_claim_remedy(name, role, claim_values)
            )
            raise BadRequest(
                f'error validating claims: claim "{name}" does not match any associated bound claim values'
            )


def _note_missing_claim(name: str, role_field: str) -> None:
    note_failure(
        f'The provider sent no claim "{name}".',
        f"Add the claim to the provider's ID tokens, request the scope that includes it (oidc_scopes), or use one of "
        f"the claims that it sent ({role_field}).",
    )


def _wrap_in_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _is_strictly_equal(first: Any, second: Any) -> bool:
    """Compare two values without treating True as equal to 1."""
    return isinstance(first, bool) == isinstance(second, bool) and bool(first == second)


def read_user_claim(claims: Claims, role: Role) -> str:
    """Return the value of the role's user claim. Raises BadRequest."""
    user = find_claim(claims, role.user_claim) if role.user_claim_json_pointer else claims.get(role.user_claim)
    if user is None:
        _note_missing_claim(role.user_claim, "user_claim")
        raise BadRequest(f'claim "{role.user_claim}" not found in token')
    if not isinstance(user, str) or not user:
        raise BadRequest(f'claim "{role.user_claim}" could not be converted to string')
    return user


def build_login(claims: Claims, role_name: str, role: Role, provider: str = "") -> Login:
    """Build the login for verified claims: the user, groups and metadata. Raises BadRequest."""
    note_claims(claims)
    check_bound_claims(claims, role)
    user = read_user_claim(claims, role)
    metadata = {"role": role_name}
    for source, target in role.claim_mappings.items():
        value = find_claim(claims, source)
        if value is not None:
            metadata[target] = value if isinstance(value, str) else msgspec.json.encode(value).decode()
    return Login(
        alias=user,
        former_aliases=(metadata[PREVIOUS_ALIAS_KEY],) if metadata.get(PREVIOUS_ALIAS_KEY) else (),
        alias_metadata=metadata,
        groups=_read_groups(claims, role.groups_claim, provider) if role.groups_claim else None,
        display_name=user,
        metadata=metadata,
        token=role.token,
        records=(CONFIG.prefix, ROLES.prefix + role_name),
    )


_GROUP_SEPARATORS: Final = {"ibmisam": " ", "secureauth": ","}
"""Providers that return groups as a single string, and the separator that each uses."""


def _read_groups(claims: Claims, name: str, provider: str) -> list[str]:
    claim = find_claim(claims, name)
    if claim is None:
        _note_missing_claim(name, "groups_claim")
        raise BadRequest(f'failed to fetch groups: "{name}" claim not found in token')
    if isinstance(claim, str) and provider in _GROUP_SEPARATORS:
        claim = claim.split(_GROUP_SEPARATORS[provider])
    group_names = _wrap_in_list(claim)
    for value in group_names:
        if not isinstance(value, str):
            raise BadRequest(f"a value in groups claim could not be parsed as string: {type(value).__name__}")
    return [value for value in group_names if value]
