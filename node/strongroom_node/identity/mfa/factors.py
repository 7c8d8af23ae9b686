"""Parse the MFA credentials that a caller sends in headers or in a payload. No I/O."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.sdk.errors import BadRequest

Factors = Mapping[str, tuple[str, ...]]
"""MFA credentials by method ID or name. The tuple is empty for a push notification."""

_PREFIX: Final = "passcode="


def parse_headers(values: Iterable[str]) -> Factors:
    """Parse `X-Vault-MFA: method[:passcode]` headers, each of which may be a comma-separated list (RFC 9110, 5.3)."""
    found: dict[str, tuple[str, ...]] = {}
    for value in ",".join(values).split(","):
        method, _, passcode = value.strip().partition(":")
        if method:
            found[method] = (*found.get(method, ()), *([passcode] if passcode else []))
    return found


def parse_payload(payload: Mapping[str, Any]) -> Factors:
    """Parse the `mfa_payload` of `sys/mfa/validate`. Raise BadRequest if it is malformed."""
    for given in payload.values():
        if not isinstance(given, list) or not all(isinstance(text, str) for text in given):
            raise BadRequest("invalid mfa payload")
    return {method: tuple(text for text in given if text) for method, given in payload.items()}


def get_passcode(given: tuple[str, ...]) -> str:
    """Return the passcode, or "" if there is none. Raise FactorRejected for several: each would be an extra guess."""
    if len(given) > 1:
        raise FactorRejected("failed to parse MFA factor, found multiple passcodes for the same MFA method")
    return given[0].removeprefix(_PREFIX) if given else ""
