"""OpenBao's headers for inline authentication, in which a request carries a login that is valid only for it."""

from typing import Final

HEADER_PREFIX: Final = "X-Vault-Inline-Auth-"
PATH_HEADER: Final = HEADER_PREFIX + "Path"
OPERATION_HEADER: Final = HEADER_PREFIX + "Operation"
NAMESPACE_HEADER: Final = HEADER_PREFIX + "Namespace"
PARAMETER_PREFIX: Final = HEADER_PREFIX + "Parameter-"
"""The prefix of a header with one login parameter. The value is `{"key": NAME, "value": VALUE}` in base64url."""

FAILED_HEADER: Final = HEADER_PREFIX + "Failed"
"""Marks an error response that comes from the login, rather than from the request itself."""
