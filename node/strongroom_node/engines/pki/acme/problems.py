"""ACME error responses, as problem documents (RFC 8555, section 6.7)."""

from typing import Any, Final

PROBLEM_CONTENT_TYPE: Final = "application/problem+json"
_PREFIX: Final = "urn:ietf:params:acme:error:"

STATUS_BY_TYPE: Final = {
    "accountDoesNotExist": 400,
    "badCSR": 400,
    "badNonce": 400,
    "badPublicKey": 400,
    "badRevocationReason": 400,
    "badSignatureAlgorithm": 400,
    "externalAccountRequired": 403,
    "malformed": 400,
    "orderNotReady": 403,
    "rateLimited": 429,
    "rejectedIdentifier": 400,
    "serverInternal": 500,
    "unauthorized": 403,
    "unsupportedContact": 400,
    "unsupportedIdentifier": 400,
    "connection": 400,
    "dns": 400,
    "incorrectResponse": 403,
    "tls": 400,
    "notFound": 404,
    "alreadyRevoked": 400,
}


class ACMEProblem(Exception):
    """An ACME error, with a type that clients match and a human-readable detail."""

    def __init__(self, kind: str, detail: str) -> None:
        super().__init__(detail)
        self.kind = kind
        self.detail = detail

    @property
    def status(self) -> int:
        """Return the HTTP status for this problem."""
        return STATUS_BY_TYPE[self.kind]

    def to_document(self) -> dict[str, Any]:
        """Return the problem document, for an error response or for a failed challenge object."""
        kind = "malformed" if self.kind == "notFound" else self.kind
        return {"type": _PREFIX + kind, "detail": self.detail, "status": self.status}
