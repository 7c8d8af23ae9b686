"""The error codes that our AWS client and the users of AWS' SDK classify alike."""

from typing import Final

OUTAGE_CODES: Final = frozenset({
    "DependencyTimeoutException", "IDPCommunicationError", "InternalFailure", "InternalServiceError",
    "KMSInternalException", "PriorRequestNotComplete", "RequestTimeout", "RequestTimeoutException",
    "ServiceUnavailable",
})  # fmt: skip
"""The codes of temporary failures. AWS sends some of them with status 400."""
