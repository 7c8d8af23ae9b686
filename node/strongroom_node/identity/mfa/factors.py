"""Parse the MFA credentials that a caller sends in headers or in a payload. No I/O."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.sdk.errors import BadRequest

Factors = Mapping[str, tuple[str, ...]]
"""MFA credentials by method ID or name. The tuple is empty for a push notification."""

_HEADER: Final = "X-Vault-MFA"
_PASSCODE_PREFIX: Final = "passcode="


def parse_headers(values: Iterable[str]) -> Factors:
    """Parse `X-Vault-MFA: method[:passcode]` headers, each of which may be a comma-separated list (RFC 9110, 5.3)."""
    factors: dict[str, list[str]] = {}
    for value in ",".join(values).split(","):
        method, _, passcode = value.strip().partition(":")
        if method:
            factors.setdefault(method, []).extend([passcode] if passcode else [])
    return {method: tuple(passcodes) for method, passcodes in factors.items()}


def parse_request_headers(headers: Any) -> Factors:
    """Parse the `X-Vault-MFA` values among a request's headers, which may be a multidict."""
    return parse_headers(headers.getall(_HEADER, []) if hasattr(headers, "getall") else [headers.get(_HEADER, "")])


def parse_payload(payload: Mapping[str, Any]) -> Factors:
    """Parse the `mfa_payload` of `sys/mfa/validate`. Raise BadRequest if it is malformed."""
    for passcodes in payload.values():
        if not isinstance(passcodes, list) or not all(isinstance(text, str) for text in passcodes):
            raise BadRequest("invalid mfa payload")
    return {method: tuple(text for text in passcodes if text) for method, passcodes in payload.items()}


def get_passcode(passcodes: tuple[str, ...]) -> str:
    """Return the passcode, or "" if there is none.

    Raise FactorRejected if there are several, because they would give the caller several guesses in one attempt.
    """
    if len(passcodes) > 1:
        raise FactorRejected("failed to parse MFA factor, found multiple passcodes for the same MFA method")
    return passcodes[0].removeprefix(_PASSCODE_PREFIX) if passcodes else ""
