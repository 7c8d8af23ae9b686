"""Classify failed AWS calls as retryable, a configuration error, or a blob wrapped by another key. No I/O.

Error codes are reported but AWS messages are not: they name accounts and roles, and some echo the signed request.
"""

from typing import Final

from botocore import exceptions

from strongroom_node.sdk.cloud.aws.codes import OUTAGE_CODES
from strongroom_node.sdk.diagnosis.connection_errors import describe_connection_error, unwrap_connection_error
from strongroom_node.sdk.web.status import is_outage_status, is_throttling_status
from strongroom_storage.seal.errors import SealConfigInvalid, SealError, SealRefused, SealUnavailable, UnwrapFailed

_WRONG_KEY_CODES: Final = frozenset({"IncorrectKeyException", "InvalidCiphertextException"})
_RETRYABLE_CODES: Final = frozenset({
    *OUTAGE_CODES, "KeyUnavailableException", "LimitExceededException", "RequestLimitExceeded", "Throttling",
    "ThrottlingException", "TooManyRequestsException",
})  # fmt: skip
_REASONS: Final = {
    "AccessDenied": "the credentials lack the required permission",
    "AccessDeniedException": "the credentials lack the required permission",
    "DisabledException": "the key is disabled",
    "ExpiredToken": "the credentials have expired",
    "ExpiredTokenException": "the credentials have expired",
    "InvalidClientTokenId": "the credentials are not recognized",
    "InvalidKeyUsageException": "the key is not an encryption key",
    "InvalidSignatureException": "the secret key or this machine's clock is wrong",
    "KMSInvalidStateException": "the key is disabled or pending deletion",
    "NotFoundException": "there is no such key in this region",
    "UnrecognizedClientException": "the credentials are not recognized",
}
_TRANSPORT_ERRORS: Final[tuple[tuple[type[Exception] | tuple[type[Exception], ...], type[SealError], str], ...]] = (
    (exceptions.ParamValidationError, SealConfigInvalid, "kms_key_id or a role has a format that AWS does not accept"),
    (
        exceptions.ProfileNotFound,
        SealRefused,
        "shared_creds_profile was not found in the AWS config or credentials file",
    ),
    (
        (exceptions.NoCredentialsError, exceptions.PartialCredentialsError),
        SealRefused,
        "no AWS credentials were found",
    ),
    (
        exceptions.SSLError,
        SealUnavailable,
        "the certificate of the AWS endpoint is not trusted; add its CA to the host's, or set AWS_CA_BUNDLE",
    ),
    (
        (exceptions.ConnectTimeoutError, exceptions.ReadTimeoutError, TimeoutError),
        SealUnavailable,
        "the request to AWS timed out",
    ),
    ((exceptions.ConnectionError, exceptions.HTTPClientError), SealUnavailable, "the AWS endpoint cannot be reached"),
)
"""Errors of calls that got no response from AWS. The first match applies."""

_CODE_CHARACTERS_MAX: Final = 64
_UNKNOWN_CA_CODES: Final = frozenset({2, 18, 19, 20, 21})  # OpenSSL's X509_V_ERR codes for a missing or self-signed CA


def classify_error(operation: str, error: Exception) -> SealError:
    """Return the seal error for an exception from an AWS operation such as `Encrypt`."""
    if isinstance(error, exceptions.ClientError):
        return _classify_error_response(error)
    if cause := _describe_transport_cause(error):
        return SealUnavailable(f"the AWS endpoint cannot be reached: {cause}")
    for exception_types, error_type, reason in _TRANSPORT_ERRORS:
        if isinstance(error, exception_types):
            return error_type(reason)
    return SealUnavailable(f"{operation} failed: {type(error).__name__}")


def _describe_transport_cause(error: Exception) -> str:
    """Describe the error that botocore has wrapped, unless the text in `_TRANSPORT_ERRORS` is as exact."""
    if not isinstance(error, exceptions.EndpointConnectionError | exceptions.SSLError):
        return ""
    cause = unwrap_connection_error(error.kwargs.get("error") or error)
    is_numbered = isinstance(cause, OSError) and cause.errno  # the message of any other error may have an address
    is_unknown_ca = getattr(cause, "verify_code", None) in _UNKNOWN_CA_CODES
    return describe_connection_error(cause) if is_numbered and not is_unknown_ca else ""


def _classify_error_response(error: exceptions.ClientError) -> SealError:
    operation = error.operation_name  # may be a preparatory call, such as AssumeRole
    code = str(error.response.get("Error", {}).get("Code", ""))[:_CODE_CHARACTERS_MAX]
    status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
    code = code if code.isascii() and code.isalnum() else str(status)
    if code in _WRONG_KEY_CODES:
        return UnwrapFailed(f"AWS KMS: {code}: the stored key was not wrapped by this key, or was changed")
    if code in _RETRYABLE_CODES or is_throttling_status(status) or is_outage_status(status):
        return SealUnavailable(f"AWS {operation} failed with {code}")
    reason = _REASONS.get(code)
    return SealRefused(f"AWS rejected {operation}: {code}" + (f": {reason}" if reason else ""))
