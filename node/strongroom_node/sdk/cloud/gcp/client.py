"""Calls to Google's REST APIs: service account key files, access tokens and errors.

    gcp = GCPClient(lambda: config.credentials, require_host_identity=system.require_host_identity)
    account = await gcp.call("GET", build_api_url(IAM, "projects", project, "serviceAccounts", email), operation="...")

Source: https://developers.google.com/identity/protocols/oauth2/service-account, and https://google.aip.dev/193.
"""

import asyncio
import json
import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final
from urllib.parse import quote

import msgspec
from cryptography.hazmat.primitives.asymmetric import rsa
from joserfc import jwt
from joserfc.jwk import RSAKey

from strongroom_client.auth.gcp_identity import CLOUD_PLATFORM_SCOPE, GoogleUnreachable, fetch_identity
from strongroom_client.errors import CredentialsUnavailable
from strongroom_node.sdk.cloud.rest import CloudError, ErrorCause, ErrorDetails, RESTClient
from strongroom_node.sdk.cloud.tokens import AccessToken, TokenCache
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, parse_pem_blocks
from strongroom_node.sdk.crypto.keys import load_private_key, validate_private_key
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web import WebResponse

IAM: Final = "https://iam.googleapis.com/v1"
TOKEN_URL: Final = "https://oauth2.googleapis.com/token"
_TOKEN_URLS: Final = frozenset(
    {TOKEN_URL, "https://accounts.google.com/o/oauth2/token", "https://www.googleapis.com/oauth2/v4/token"}
)
"""The accepted values of `token_uri`. Older key files contain legacy URLs of the token endpoint."""

ASSERTION_TTL_SECONDS: Final = 3600
"""The longest lifetime of a JWT assertion that Google accepts."""
KEY_FILE_CHARACTERS_MAX: Final = 64 << 10
"""The maximum length of a key file. A real one has about 2,400 characters."""
PRIVATE_KEY_CHARACTERS_MAX: Final = 4096
"""The maximum length of a private key in PEM, which is enough for RSA with 4096 bits."""
RSA_BITS_MIN: Final = 2048

_RATE_LIMIT_REASONS: Final = frozenset({"rateLimitExceeded", "userRateLimitExceeded"})
"""The error reasons that mean a rate limit. BigQuery, Compute Engine and Cloud Storage send them with status 403."""
_QUOTA_MESSAGE_PREFIX: Final = "Maximum number of "
"""The start of IAM's error message for too many accounts or keys. Its status is 429, as for a rate limit."""

EMAIL: Final = re.compile(r"[\w.+-]{1,100}@[\w.-]{1,150}", re.ASCII)
"""A service account's email address."""


class ServiceAccountKey(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The fields of a service account's JSON key file that are needed to act as the account.

    `private_key` is empty for a placeholder: a key file without a usable key. Every call with a placeholder fails.
    """

    client_email: str
    private_key: str
    private_key_id: str
    project_id: str = ""
    client_id: str = ""

    def __repr__(self) -> str:
        """Omit the private key."""
        return f"<ServiceAccountKey {self.private_key_id} of {self.client_email}>"


class _TokenResponse(msgspec.Struct):
    access_token: str
    expires_in: float = ASSERTION_TTL_SECONDS


def parse_key_file(text: str) -> ServiceAccountKey:
    """Parse and validate a JSON key file. Blocks for a few ms. Raises BadRequest, which never quotes the file.

    Other types of credentials are rejected, because they can make the node read its files and fetch URLs.
    """
    key = _convert_key_fields(_parse_key_fields(text))
    if not EMAIL.fullmatch(key.client_email) or not key.private_key_id:
        raise BadRequest("invalid credentials: client_email and private_key_id must identify a service account's key")
    validate_key(key)
    return key


def parse_placeholder_key_file(text: str) -> ServiceAccountKey:
    """Parse a key file that lacks a usable key. Raises BadRequest unless it is JSON of a service account."""
    return _convert_key_fields(
        {"client_email": "", "private_key_id": ""} | _parse_key_fields(text) | {"private_key": ""}
    )


def _parse_key_fields(text: str) -> dict[str, Any]:
    if len(text) > KEY_FILE_CHARACTERS_MAX:
        raise BadRequest(f"invalid credentials: the key file must not exceed {KEY_FILE_CHARACTERS_MAX} characters")
    try:
        fields = msgspec.json.decode(text.removeprefix("\ufeff"), type=dict[str, Any])
    except JSON_ERRORS:
        raise BadRequest(f"invalid credentials: {_describe_syntax_error(text)}") from None
    if fields.get("type", "service_account") != "service_account":
        raise BadRequest(
            'invalid credentials: type must be "service_account"; use GOOGLE_APPLICATION_CREDENTIALS for other types'
        )
    if str(fields.get("token_uri", TOKEN_URL)) not in _TOKEN_URLS:
        raise BadRequest(f"invalid credentials: token_uri must be {TOKEN_URL}")
    if fields.get("universe_domain", "googleapis.com") != "googleapis.com":
        raise BadRequest("invalid credentials: universe_domain must be googleapis.com")
    return fields


def _describe_syntax_error(text: str) -> str:
    """Return the position of a syntax error, which only the standard library reports as a line and a column."""
    text = text.removeprefix("\ufeff")
    try:
        json.loads(text)
    except json.JSONDecodeError as error:
        if "{" in text:
            return f"the key file is not valid JSON at line {error.lineno}, column {error.colno}"
    except ValueError, RecursionError:
        pass
    return "expected the content of a JSON key file, as in @key.json"


def _convert_key_fields(fields: dict[str, Any]) -> ServiceAccountKey:
    try:
        return msgspec.convert(fields, ServiceAccountKey)
    except msgspec.ValidationError as error:
        raise BadRequest(f"invalid credentials: {error}") from None


def validate_key(key: ServiceAccountKey) -> None:
    """Raise BadRequest unless the private key can sign. Blocks for a few ms, without holding the GIL for long."""
    try:
        validate_private_key(_load_rsa_key(key.private_key))
    except PARSE_ERRORS:
        message = "invalid credentials: private_key is not an unencrypted RSA key of 2048 to 4096 bits in PEM"
        raise BadRequest(message) from None


def _load_rsa_key(pem: str) -> rsa.RSAPrivateKey:
    """Load a key without validating it. Raises one of `PARSE_ERRORS`."""
    blocks = parse_pem_blocks(pem) if len(pem) <= PRIVATE_KEY_CHARACTERS_MAX else []
    key = load_private_key(blocks[0].der) if blocks else None
    if not isinstance(key, rsa.RSAPrivateKey) or key.key_size < RSA_BITS_MIN:
        raise ValueError("not an RSA key of a supported size")
    return key


def sign_assertion(
    key: ServiceAccountKey, scopes: Sequence[str], now: float, *, subject: str = "", audience: str = TOKEN_URL
) -> str:
    """Sign the JWT assertion for an access token (RFC 7523) with a validated key. Blocks for a few ms.

    `subject` is a Workspace user to act as, with domain-wide delegation.
    """
    claims = {"iss": key.client_email, "scope": " ".join(scopes), "aud": audience}
    claims |= {"sub": subject} if subject else {}
    times = {"iat": int(now), "exp": int(now) + ASSERTION_TTL_SECONDS}
    signing_key = RSAKey.import_key(_load_rsa_key(key.private_key))
    return jwt.encode({"alg": "RS256", "kid": key.private_key_id}, claims | times, signing_key)


def parse_error(response: WebResponse) -> ErrorDetails:
    """Return the code and message of an error from an API, such as `PERMISSION_DENIED`, or from OAuth."""
    document = response.json()
    error = document.get("error") if isinstance(document, dict) else None
    if isinstance(error, str):
        return ErrorDetails(error, str(document.get("error_description", "")))
    if not isinstance(error, dict):
        return ErrorDetails()
    code, message, error_items = str(error.get("status", "")), str(error.get("message", "")), error.get("errors")
    if response.status == 429 and message.startswith(_QUOTA_MESSAGE_PREFIX):
        return ErrorDetails(code, message, ErrorCause.QUOTA)
    reasons = (
        {str(item.get("reason")) for item in error_items if isinstance(item, dict)}
        if isinstance(error_items, list)
        else ()
    )
    return ErrorDetails(code, message, None if _RATE_LIMIT_REASONS.isdisjoint(reasons) else ErrorCause.RATE_LIMIT)


def build_api_url(base: str, *segments: str) -> str:
    """Append path segments to an API's URL, escaping each. Raises BadRequest for one that would change the path."""
    if any(segment in {"", ".", ".."} for segment in segments):
        raise BadRequest("a segment of a GCP resource name must not be empty, '.' or '..'")
    return "/".join((base, *(quote(segment, safe="@") for segment in segments)))


def convert_response[T](document: object, kind: type[T]) -> T:
    """Convert a response to a struct.

    A malformed response raises SystemUnreachable, not SystemRejected, because the call may have taken effect.
    """
    try:
        return msgspec.convert(document, kind, strict=False)  # 64-bit integers arrive as strings
    except msgspec.ValidationError as error:
        raise SystemUnreachable(f"GCP sent an unexpected response: {error}") from None


class GCPClient:
    """Calls Google's APIs with the configured credentials. With `is_pooled`, the owner must close the client.

    `get_credentials` returns the current key, or None for the node's Application Default Credentials. Those need
    google-auth, and `require_host_identity` is called first.
    """

    def __init__(
        self,
        get_credentials: Callable[[], ServiceAccountKey | None],
        *,
        require_host_identity: Callable[[str], None],
        is_pooled: bool = True,
    ) -> None:
        self.rest = RESTClient("GCP", parse_error, is_pooled=is_pooled)
        self._get_credentials = get_credentials
        self._require_host_identity = require_host_identity
        self._cached_tokens: tuple[ServiceAccountKey | None, TokenCache] | None = None

    @property
    def tokens(self) -> TokenCache:
        """Return the access token cache of the current credentials, for calls through `rest`."""
        credentials = self._get_credentials()
        if self._cached_tokens is None or self._cached_tokens[0] != credentials:
            self._cached_tokens = credentials, self.create_token_cache(credentials)
        return self._cached_tokens[1]

    async def call(
        self,
        method: str,
        url: str,
        *,
        operation: str,
        query: Mapping[str, str] | None = None,
        json: Any = None,
        headers: Mapping[str, str] | None = None,
        is_idempotent: bool = False,
    ) -> dict[str, Any]:
        """Send an authorized call; see `RESTClient.call`. Raises SystemRejected if GCP rejects the credentials."""
        return await self.rest.call(
            method,
            url,
            operation=operation,
            tokens=self.tokens,
            query=query,
            json=json,
            headers=headers,
            is_idempotent=is_idempotent,
        )

    def create_token_cache(self, credentials: ServiceAccountKey | None) -> TokenCache:
        """Create a cache of access tokens for other credentials than the current ones."""
        if credentials is not None:
            return TokenCache(partial(self._log_in_with_key, credentials), self.rest.clock)
        self._require_host_identity("set credentials to a service account's key")
        return TokenCache(_log_in_as_host, self.rest.clock)

    async def fetch_access_token(
        self, key: ServiceAccountKey, scopes: Sequence[str] = (CLOUD_PLATFORM_SCOPE,)
    ) -> AccessToken:
        """Exchange a key for a new access token. Raises CloudError, with `invalid_grant` for an unknown key."""
        assertion = await asyncio.to_thread(sign_assertion, key, scopes, self.rest.clock.time())
        form = {"grant_type": "urn:ietf:params:oauth:grant-type:jwt-bearer", "assertion": assertion}
        operation = "obtain an access token"
        response = await self.rest.call("POST", TOKEN_URL, operation=operation, form=form, is_idempotent=True)
        if "access_token" not in response and "id_token" in response:  # Google reads an unknown scope as an audience
            raise CloudError("GCP", operation, 400, "invalid_scope", "the scope is not the URL of an OAuth scope")
        token = convert_response(response, _TokenResponse)
        return AccessToken(token.access_token, token.expires_in)

    async def close(self) -> None:
        """Close the pooled connections."""
        await self.rest.close()

    async def _log_in_with_key(self, key: ServiceAccountKey) -> AccessToken:
        if not key.private_key:
            raise SystemRejected("the configured credentials are a placeholder; write a service account's key file")
        try:
            return await self.fetch_access_token(key)
        except CloudError as error:
            cause = f"{error.code or error.status}: {error.reason}"
            raise SystemRejected(f"GCP rejected the key {key.private_key_id} of {key.client_email}: {cause}") from None


async def _log_in_as_host() -> AccessToken:
    try:
        identity = await asyncio.to_thread(fetch_identity)
    except GoogleUnreachable as error:
        raise SystemUnreachable(str(error)) from None
    except CredentialsUnavailable as error:
        raise SystemRejected(str(error)) from None
    return AccessToken(identity.token, identity.expires_in)
