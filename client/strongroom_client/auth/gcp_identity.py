"""This machine's identity in GCP: Application Default Credentials, which the optional library google-auth finds.

The functions block, and raise CredentialsUnavailable.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final, NamedTuple

from strongroom_client.common.extras import format_install_hint
from strongroom_client.errors import CredentialsUnavailable

CLOUD_PLATFORM_SCOPE: Final = "https://www.googleapis.com/auth/cloud-platform"
REQUEST_TIMEOUT_SECONDS: Final = 10.0
"""The timeout of each request. The library's default is two minutes."""
REASON_CHARACTERS_MAX: Final = 300
_FALLBACK_TOKEN_TTL_SECONDS: Final = 600.0


class GoogleUnreachable(CredentialsUnavailable):
    """Google's token service or the metadata server did not respond, so a retry may succeed."""


class GoogleIdentity(NamedTuple):
    """An access token, its TTL in seconds, and the service account's email if the credentials name one."""

    token: str
    expires_in: float
    email: str

    def __repr__(self) -> str:
        """Omit the token."""
        return f"<GoogleIdentity {self.email}>"


@contextmanager
def open_transport() -> Iterator[Any]:
    """Yield the HTTP transport of google-auth, and translate the library's errors."""
    try:
        from google.auth import exceptions  # noqa: PLC0415  -- optional, and slow to import
        from google.auth.transport.requests import Request  # noqa: PLC0415

        from strongroom_client.auth._host_cas import create_requests_session  # noqa: PLC0415
    except ImportError:
        message = f"loading GCP credentials requires google-auth: {format_install_hint('gcp')}"
        raise CredentialsUnavailable(message) from None
    transport = Request(create_requests_session())
    try:
        yield partial(transport, timeout=REQUEST_TIMEOUT_SECONDS)
    except exceptions.GoogleAuthError as error:
        reason = " ".join(str(error.args[0] if error.args else error).split())[:REASON_CHARACTERS_MAX]
        is_transient = error.retryable or exceptions.TransportError in {type(error), type(error.__cause__)}
        error_type = GoogleUnreachable if is_transient else CredentialsUnavailable
        raise error_type(f"cannot obtain GCP credentials: {reason}") from None
    finally:
        transport.session.close()


def fetch_identity(key_file: str = "") -> GoogleIdentity:
    """Obtain an access token.

    `key_file` is the content of a service account's JSON key file, not its path. If it is empty, Application Default
    Credentials are used.
    """
    with open_transport() as transport:
        import google.auth  # noqa: PLC0415

        if key_file:
            credentials = _parse_key_json(key_file)
        else:
            credentials, _ = google.auth.default([CLOUD_PLATFORM_SCOPE], transport)
        credentials.refresh(transport)
    expiry = credentials.expiry and credentials.expiry.replace(tzinfo=UTC)
    expires_in = (expiry - datetime.now(UTC)).total_seconds() if expiry else _FALLBACK_TOKEN_TTL_SECONDS
    return GoogleIdentity(credentials.token, expires_in, getattr(credentials, "service_account_email", None) or "")


def _parse_key_json(text: str) -> Any:
    from google.oauth2 import service_account  # noqa: PLC0415

    load: Any = service_account.Credentials.from_service_account_info  # the library has no annotations
    try:
        return load(json.loads(text.removeprefix("\ufeff")), scopes=[CLOUD_PLATFORM_SCOPE])
    except ValueError, TypeError, AttributeError, RecursionError:
        raise CredentialsUnavailable("credentials must be the content of a service account's JSON key file") from None
