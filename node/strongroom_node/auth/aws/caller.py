"""Verify a caller through a GetCallerIdentity request that the caller signs and this node sends to STS.

A caller who controlled that request could make AWS, or another server, return any response. The node therefore sends
only this one action, with the signed headers, to the configured endpoint.
Source: https://docs.aws.amazon.com/STS/latest/APIReference/API_GetCallerIdentity.html
"""

import re
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec

from strongroom_client.common.aws_signature import ALGORITHM, FORM
from strongroom_node.auth.aws.engine import ClientConfig
from strongroom_node.sdk.cloud.aws.client import build_endpoint_url
from strongroom_node.sdk.cloud.aws.partitions import REGION, build_service_host, is_sts
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

SERVER_ID_HEADER: Final = "x-vault-aws-iam-server-id"
DEFAULT_STS_URL: Final = "https://sts.amazonaws.com"
INPUT_CHARACTERS_MAX: Final = 1 << 15
"""The length limit of a field or header value. The longest, a session token, has a few thousand characters."""
HEADERS_CHARACTERS_MAX: Final = 2 * INPUT_CHARACTERS_MAX
HEADER_COUNT_MAX: Final = 100
"""The limit on the number of headers in `iam_request_headers`. Clients send about ten."""

_Headers = dict[str, str | list[str]]

_ALLOWED_BODIES: Final = frozenset(
    {b"Action=GetCallerIdentity&Version=2011-06-15", b"Version=2011-06-15&Action=GetCallerIdentity"}
)
_ALLOWED_HEADERS: Final = frozenset(
    {
        "amz-sdk-invocation-id",
        "amz-sdk-request",
        "content-length",
        "content-type",
        "host",
        "user-agent",
        "x-amz-content-sha256",
        "x-amz-date",
        "x-amz-security-token",
        "x-amz-user-agent",
        SERVER_ID_HEADER,
    }
)
_AUTHORIZATION: Final = re.compile(
    rf"{ALGORITHM} Credential=[A-Za-z0-9]{{1,128}}/\d{{8}}/(?P<region>{REGION})/sts/aws4_request, ?"
    r"SignedHeaders=(?P<names>[a-z0-9;-]+), ?Signature=[0-9a-f]{64}"
)


@dataclass(frozen=True, slots=True)
class SignedSTSRequest:
    """A validated request for STS, and its target URL."""

    url: str
    headers: dict[str, str] = field(repr=False)
    body: bytes


def parse_signed_request(fields: dict[str, Any], config: ClientConfig) -> SignedSTSRequest:
    """Validate the caller's signed request for forwarding. Raise BadRequest for any missing or unexpected part."""
    if fields["iam_http_request_method"] != "POST":
        raise BadRequest("invalid iam_http_request_method; currently only 'POST' is supported")
    url, body = _decode_field(fields, "iam_request_url"), _decode_field(fields, "iam_request_body")
    if body not in _ALLOWED_BODIES:
        raise BadRequest("iam_request_body must contain only the GetCallerIdentity action")
    headers = _parse_headers(fields["iam_request_headers"])
    authorization = _AUTHORIZATION.fullmatch(headers.get("authorization", ""))
    if authorization is None:
        raise BadRequest("iam_request_headers has no Signature Version 4 Authorization header for sts")
    signed_names = authorization["names"].split(";")
    if config.iam_server_id_header_value:
        _check_server_id(headers, signed_names, config.iam_server_id_header_value)
    target = _select_sts_endpoint(config, authorization["region"])
    host = _validate_signed_host(url, headers, target)
    allowed = _ALLOWED_HEADERS.union(name.lower() for name in config.allowed_sts_header_values)
    forwarded_headers = {"authorization": headers["authorization"], "content-type": FORM}
    for name in signed_names:
        if name not in allowed:
            raise BadRequest(f"invalid request header: {name[:64]}")
        if name != "content-length":  # computed from the body
            forwarded_headers[name] = host if name == "host" else headers.get(name, "")
    if not forwarded_headers["content-type"].startswith(FORM.partition(";")[0]):
        raise BadRequest("the request's Content-Type must be application/x-www-form-urlencoded")
    return SignedSTSRequest(target, forwarded_headers, body)


def _decode_field(fields: dict[str, Any], name: str) -> bytes:
    try:
        return decode_base64(fields[name][:INPUT_CHARACTERS_MAX])
    except Base64Invalid as error:
        raise BadRequest(f"failed to base64 decode {name}") from error


def _parse_headers(encoded_headers: Any) -> dict[str, str]:
    """Parse the headers, keyed by lowercase name. Reject duplicates, because STS might use the other value."""
    if isinstance(encoded_headers, str) and len(encoded_headers) > HEADERS_CHARACTERS_MAX:
        raise BadRequest(f"iam_request_headers is longer than {HEADERS_CHARACTERS_MAX} characters")
    try:
        if isinstance(encoded_headers, str):
            text = encoded_headers if encoded_headers.lstrip().startswith("{") else decode_base64(encoded_headers)
            decoded_headers = msgspec.json.decode(text, type=_Headers)
        else:
            decoded_headers = msgspec.convert(encoded_headers, _Headers)
    except (Base64Invalid, *JSON_ERRORS) as error:
        raise BadRequest("iam_request_headers must be a JSON object, optionally base64-encoded") from error
    if len(decoded_headers) > HEADER_COUNT_MAX:
        raise BadRequest(f"iam_request_headers has more than {HEADER_COUNT_MAX} headers")
    headers: dict[str, str] = {}
    for name, values in decoded_headers.items():
        value, *extra_values = [values] if isinstance(values, str) else values or [""]
        is_valid_value = value.isascii() and value.isprintable() and len(value) <= INPUT_CHARACTERS_MAX
        if extra_values or not is_valid_value or name.lower() in headers:
            raise BadRequest(f"iam_request_headers must have a single printable ASCII value per header: {name[:64]!r}")
        headers[name.lower()] = value
    return headers


def _check_server_id(headers: dict[str, str], signed_names: list[str], expected: str) -> None:
    """Raise BadRequest unless the request was signed for this server. This prevents replays from other servers."""
    if SERVER_ID_HEADER not in headers:
        raise BadRequest(
            'error validating X-Vault-AWS-IAM-Server-ID header: missing header "X-Vault-AWS-IAM-Server-ID"'
        )
    if headers[SERVER_ID_HEADER] != expected:
        raise BadRequest("error validating X-Vault-AWS-IAM-Server-ID header: the value does not match")
    if SERVER_ID_HEADER not in signed_names:
        raise BadRequest("error validating X-Vault-AWS-IAM-Server-ID header: vault header wasn't signed")


def _select_sts_endpoint(config: ClientConfig, region: str) -> str:
    """Return the STS endpoint. The caller can choose only the region, and only if the operator allows that."""
    if config.sts_endpoint:
        return build_endpoint_url(config.sts_endpoint)
    if config.use_sts_region_from_client:
        return f"https://{build_service_host('sts', region)}"
    return DEFAULT_STS_URL


def _validate_signed_host(url: bytes, headers: dict[str, str], target: str) -> str:
    """Return the host that the request was signed for. Raise BadRequest unless it is STS or the configured host."""
    try:
        parts = urlsplit(url.decode("ascii"))
    except ValueError as error:
        raise BadRequest("error parsing iam_request_url") from error
    host = headers.get("host", parts.netloc)
    is_root_url = parts.path in {"", "/"} and not (parts.query or parts.fragment) and host == parts.netloc
    if not is_root_url or not (is_sts(host) or host == urlsplit(target).netloc):
        raise BadRequest("iam_request_url must be the STS endpoint, without a path or query")
    return host
