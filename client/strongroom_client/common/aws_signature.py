"""Request signing for the AWS Query APIs (STS, IAM and EC2), for Route 53, and for listings in S3.

Source: https://docs.aws.amazon.com/IAM/latest/UserGuide/create-signed-request.html (Signature Version 4)
"""

import hashlib
import hmac
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import urlsplit

ALGORITHM: Final = "AWS4-HMAC-SHA256"
FORM: Final = "application/x-www-form-urlencoded; charset=utf-8"
"""The `Content-Type` of a Query API request, whose body is form-encoded."""


@dataclass(frozen=True, slots=True)
class AWSKeys:
    """An access key, with a session token if it is a temporary one."""

    access_key: str
    secret_key: str = field(repr=False)
    session_token: str = field(default="", repr=False)


def sign_request(
    keys: AWSKeys,
    service: str,
    region: str,
    url: str,
    body: bytes,
    now: float,
    extra_headers: Mapping[str, str] | None = None,
) -> dict[str, str]:
    """Return all headers of a signed POST to a URL without path or query. Headers in `extra_headers` are signed too."""
    headers = {"Content-Type": FORM, "Host": urlsplit(url).netloc, **(extra_headers or {})}
    return _sign(keys, service, region, ("POST", "/", ""), headers, body, now)


def sign_rest_request(
    keys: AWSKeys, service: str, region: str, method: str, url: str, body: bytes, now: float
) -> dict[str, str]:
    """Return all headers of a signed request to a path without escapes. The URL's query must be sorted and encoded."""
    parts = urlsplit(url)
    return _sign(keys, service, region, (method, parts.path, parts.query), {"Host": parts.netloc}, body, now)


def sign_s3_get(keys: AWSKeys, region: str, url: str, now: float, extra_headers: Mapping[str, str]) -> dict[str, str]:
    """Return all headers of a signed GET. The URL's query must be sorted, and percent-encoded as in RFC 3986."""
    parts = urlsplit(url)
    headers = {"Host": parts.netloc, "X-Amz-Content-Sha256": hashlib.sha256().hexdigest(), **extra_headers}
    return _sign(keys, "s3", region, ("GET", parts.path or "/", parts.query), headers, b"", now)


def _sign(
    keys: AWSKeys,
    service: str,
    region: str,
    target: tuple[str, str, str],
    headers: dict[str, str],
    body: bytes,
    now: float,
) -> dict[str, str]:
    """Add the signature to `headers`, and return them. `target` has the canonical method, path and query."""
    timestamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(now))
    headers.setdefault("X-Amz-Date", timestamp)
    if keys.session_token:
        headers["X-Amz-Security-Token"] = keys.session_token
    canonical_headers = sorted((name.lower(), " ".join(value.split())) for name, value in headers.items())
    signed_headers = ";".join(name for name, _ in canonical_headers)
    canonical_request = "\n".join(
        (
            *target,
            *(f"{name}:{value}" for name, value in canonical_headers),
            "",
            signed_headers,
            hashlib.sha256(body).hexdigest(),
        )
    )
    scope = f"{timestamp[:8]}/{region}/{service}/aws4_request"
    signature = f"AWS4{keys.secret_key}".encode()
    for part in (
        *scope.split("/"),
        "\n".join((ALGORITHM, timestamp, scope, hashlib.sha256(canonical_request.encode()).hexdigest())),
    ):
        signature = hmac.digest(signature, part.encode(), "sha256")
    credential = f"Credential={keys.access_key}/{scope}"
    headers["Authorization"] = f"{ALGORITHM} {credential}, SignedHeaders={signed_headers}, Signature={signature.hex()}"
    return headers
