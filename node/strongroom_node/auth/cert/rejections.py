"""The errors of rejected logins. Each has the reason, and the text that Vault 2.0 returns, because clients match it."""

import re
from typing import Final

from strongroom_node.sdk.errors import BadRequest

_NO_MATCH: Final = "failed to match all constraints for this login certificate"
_INVALID: Final = "failed to verify client's certificate"
_GO_ERRORS: Final = {
    "expired|not yet valid|not valid at": "certificate has expired or is not yet valid",
    "incompatible key usage": "certificate specifies an incompatible key usage",
    "path length": "too many intermediates for path length constraint",
    "critical extension": "unhandled critical extension",
    "name constraint|subtree": "a root or intermediate certificate is not authorized to sign for this name",
    "explicit policy": "no valid chains built",
}
"""The errors of Go's verifier, by a pattern for the reasons of ours. Vault reports all others as `_NO_MATCH`."""


def build_no_certificate_error() -> BadRequest:
    """Build the error for a request without a certificate. The engine cannot tell whether it used TLS."""
    return BadRequest("no client certificate found; tls connection required, and a client certificate must be supplied")


def build_untrusted_error(reason: str) -> BadRequest:
    """Build the error for a certificate that no role trusts. `reason` is empty if its issuer is unknown."""
    if not reason:
        return BadRequest(f"invalid certificate or no client certificate supplied; {_NO_MATCH}")
    go_errors = (f"{_INVALID}: x509: {text}" for pattern, text in _GO_ERRORS.items() if re.search(pattern, reason))
    return BadRequest(f"{_INVALID}: {reason}; {next(go_errors, _NO_MATCH)}")


def build_no_match_error(ocsp_failure: str = "") -> BadRequest:
    """Build the error for a trusted certificate that is revoked, or satisfies no role's constraints."""
    detail = f"; its OCSP status is unknown: {ocsp_failure}" if ocsp_failure else ""
    return BadRequest(
        f"no chain matching all constraints could be found for this login certificate; {_NO_MATCH}{detail}"
    )
