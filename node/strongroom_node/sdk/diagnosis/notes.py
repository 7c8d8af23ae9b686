"""What an auth method reports to a test login, beyond the error that every caller gets.

See docs/design/access.md#test-logins.

Outside `sys/test-login`, only the reason of a failure is recorded, for the node's operator. A note may quote the
caller's own credential's claims and the error code of an external system, but no secret, no value of a role, and no
other text from an external system.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_cluster.write_tracker import CURRENT_WRITES
from strongroom_node.sdk.request import Request

_CREDENTIAL_CLAIMS: Final = frozenset({"_claim_sources", "access_token", "id_token", "nonce", "refresh_token"})
"""Claims with secrets. OpenID Connect Core 1.0, section 5.6.2, puts access tokens in `_claim_sources`."""


@dataclass(slots=True)
class Diagnosis:
    """The notes of one login. `reason` says why it failed, and `remedy` what to change."""

    claims: dict[str, Any] = field(default_factory=dict)
    reason: str = ""
    remedy: str = ""


_CURRENT_DIAGNOSIS: Final[ContextVar[Diagnosis | None]] = ContextVar("diagnosis", default=None)


@contextmanager
def collect_diagnosis() -> Iterator[Diagnosis]:
    """Collect the notes that the current task makes within the block."""
    diagnosis = Diagnosis()
    reset_token = _CURRENT_DIAGNOSIS.set(diagnosis)
    try:
        yield diagnosis
    finally:
        _CURRENT_DIAGNOSIS.reset(reset_token)


def note_claims(claims: Mapping[str, Any]) -> None:
    """Record what the credential or the directory says about the caller."""
    if (diagnosis := _CURRENT_DIAGNOSIS.get()) is not None:
        diagnosis.claims |= {name: value for name, value in claims.items() if name not in _CREDENTIAL_CLAIMS}


def note_failure(reason: str, remedy: str) -> None:
    """Record why the login fails. The first note stays, because later failures follow from it."""
    if (diagnosis := _CURRENT_DIAGNOSIS.get()) is not None and not diagnosis.reason:
        diagnosis.reason, diagnosis.remedy = reason, remedy
    if (writes := CURRENT_WRITES.get()) is not None and isinstance(request := writes.origin, Request):
        request.failure_reason = request.failure_reason or reason


def suggest_connection_remedy(failure: str, address_field: str, ca_field: str) -> str:
    """Return what to change after a failed connection, which `sdk.web` or `sdk.ldap` described as `failure`."""
    if "certificate is not trusted" in failure:
        return (
            f"Enter the CA certificate that issued the server's certificate ({ca_field}), and use a host name that "
            f"the certificate lists ({address_field})."
        )
    return f"Check the scheme, host and port ({address_field}), and that every Strongroom node can reach them."
