"""The headers of inline authentication, with which a request logs in for itself alone. They are OpenBao's."""

from typing import Final

HEADER_PREFIX: Final = "X-Vault-Inline-Auth-"
PATH_HEADER: Final = HEADER_PREFIX + "Path"
OPERATION_HEADER: Final = HEADER_PREFIX + "Operation"
NAMESPACE_HEADER: Final = HEADER_PREFIX + "Namespace"
PARAMETER_PREFIX: Final = HEADER_PREFIX + "Parameter-"
"""Followed by any name. The value is `{"key": NAME, "value": VALUE}` in base64url."""

FAILED_HEADER: Final = HEADER_PREFIX + "Failed"
"""Marks an error response that comes from the login, rather than from the request itself."""
