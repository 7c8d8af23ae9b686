"""Classify the failures of a bucket, without quoting a URL or a response: either may contain a credential."""

import re
from typing import Final

from obstore import exceptions

from strongroom_node.backup.object_stores.store import ObjectExists, ObjectMissing
from strongroom_node.sdk.errors import ObjectUnusable, RequestError, SystemRejected, SystemThrottled, SystemUnreachable

CLIENT_ERRORS: Final = (exceptions.BaseError, OSError, ValueError)
"""What obstore raises. `OSError` includes the `TimeoutError` of a deadline."""

NO_IDENTITY_MESSAGE: Final = "no keys are set, and this machine's own identity is not available"


class NoConnection(SystemUnreachable):
    """No service was reached, which a wrong address or a missing identity causes too."""


class CredentialsRejected(SystemRejected):
    """The credentials are wrong or expired, or lack a permission."""


class RequestUnsupported(SystemRejected):
    """The service does not understand the request, possibly because of an optional header."""


class ForeignName(ObjectUnusable):
    """A listing has a name that obstore cannot represent, such as `a//b`."""


_STATUS: Final = re.compile(r"status code: (\d{3})")
_ERROR_CODE: Final = re.compile(r'(?:<Code>|"(?:error|reason)": ?")([A-Za-z][A-Za-z._]{0,63})[<"]')
_FOREIGN_NAME: Final = re.compile(r'(?:EmptySegment|BadSegment) \{\s*path: "(.{0,2048}?)",')
_THROTTLING_CODES: Final = frozenset(
    {
        "SlowDown",
        "ServerBusy",
        "RequestLimitExceeded",
        "BandwidthLimitExceeded",
        "TooManyRequestsException",
        "rateLimitExceeded",
    }
)
_TEMPORARY_CODES: Final = frozenset(
    {
        "RequestTimeout",
        "RequestTimeoutException",
        "PriorRequestNotComplete",
        "BadDigest",
        "ConditionalRequestConflict",
        "OperationAborted",
    }
)
_EXPIRY_CODES: Final = frozenset({"ExpiredToken", "InvalidToken", "TokenRefreshRequired"})
_MISSING_BUCKET_CODES: Final = frozenset({"NoSuchBucket", "ContainerNotFound"})
_TRANSPORT_FAILURES: Final = (
    ("InvalidCertificate(Expired", SystemRejected, "its TLS certificate has expired"),
    ("InvalidCertificate", SystemRejected, "its TLS certificate is not trusted, or is for another name"),
    ("InvalidContentType", SystemRejected, "the endpoint does not use TLS"),
    ("BadScheme", SystemRejected, "the endpoint must use HTTPS"),
    ("without LOCATION", SystemRejected, "the bucket is in another region"),
    ("ConnectionRefused", NoConnection, "the connection was refused"),
    ("dns error", NoConnection, "its host name cannot be resolved"),
    ("TimedOut", SystemUnreachable, "it did not respond in time"),
)
"""Texts in obstore's errors that have no HTTP status, with their class and our description."""


def classify_error(error: Exception, action: str, url: str) -> RequestError:
    """Translate an error of obstore. Only the HTTP status and the service's error code are taken from its message."""
    text = "TimedOut" if isinstance(error, TimeoutError) else str(error)
    if match := _FOREIGN_NAME.search(text):
        return ForeignName(f"cannot {action} {url}: the object {match[1]!r} has an unsupported name")
    status = int(match[1]) if (match := _STATUS.search(text)) else 0
    if "token request" in text:  # one of the Azure identities that obstore resolves
        error_type: type[RequestError] = SystemRejected if 400 <= status < 500 and status != 429 else NoConnection
        return error_type(f"cannot {action} {url}: {NO_IDENTITY_MESSAGE}")
    code = find_error_code(text)
    if (isinstance(error, exceptions.AlreadyExistsError) and status != 409) or code == "BlobAlreadyExists":
        return ObjectExists(url)
    if isinstance(error, FileNotFoundError) and action in {"read", "delete"} and code not in _MISSING_BUCKET_CODES:
        return ObjectMissing(url)
    if status:
        return classify_response(status, code, action, url)
    return _classify_transport_failure(text, action, url)


def _classify_transport_failure(text: str, action: str, url: str) -> RequestError:
    for marker, error_type, reason in _TRANSPORT_FAILURES:
        if marker in text:
            return error_type(f"cannot {action} {url}: {reason}")
    return SystemUnreachable(f"cannot {action} {url}: the connection failed, or the response was invalid")


def find_error_code(text: str) -> str:
    """Return the service's error code in a response, or ""."""
    return match[1] if (match := _ERROR_CODE.search(text)) else ""


def classify_response(status: int, code: str, action: str, url: str) -> RequestError:
    """Translate an error response. It is temporary, a SystemUnreachable, if the cloud's own SDK would retry it."""
    error_type: type[RequestError]
    if status == 404 and code != "NoSuchUpload":
        error_type, reason = SystemRejected, "the bucket does not exist"
    elif status in {429, 509} or "Throttl" in code or code in _THROTTLING_CODES:
        error_type, reason = SystemThrottled, "the request was throttled"
    elif status in {401, 403} or code in _EXPIRY_CODES:
        error_type, reason = CredentialsRejected, "the credentials are wrong or lack the permission"
    elif (
        status == 408
        or code in _TEMPORARY_CODES
        or (status == 409 and not code)
        or (status >= 500 and status not in {501, 507})
    ):
        error_type, reason = SystemUnreachable, "the service failed"
    else:
        error_type, reason = (
            RequestUnsupported if status in {400, 405, 501} else SystemRejected,
            "the request was rejected",
        )
    return error_type(f"cannot {action} {url}: {reason} (status {f'{status} {code}'.strip()})")
