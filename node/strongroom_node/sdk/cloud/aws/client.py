"""Signed calls to AWS: the Query APIs of IAM, STS and EC2, and JSON APIs such as Secrets Manager."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping
from functools import cache
from typing import Any, Final
from urllib.parse import urlencode
from xml.etree import ElementTree as ET

import msgspec

from strongroom_client.common.aws_signature import AWSKeys, sign_request
from strongroom_client.common.backoff import Backoff
from strongroom_node.sdk import web
from strongroom_node.sdk.cloud.aws.codes import OUTAGE_CODES
from strongroom_node.sdk.cloud.aws.partitions import build_service_host, find_region_partition
from strongroom_node.sdk.cloud.aws.session import create_session, has_expired_keys, resolve_keys
from strongroom_node.sdk.enterprise import SCHEDULED_ROTATION_FIELDS
from strongroom_node.sdk.errors import BadRequest, SystemThrottled, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.fields import Bool, Field, Ignored, Int, Text, Unsupported
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.system import SystemView
from strongroom_node.sdk.web.status import is_outage_status, is_throttling_status

_IDEMPOTENT_PREFIXES: Final = ("Get", "List", "Describe", "AssumeRole", "Encrypt", "Decrypt", "Sign")
"""The prefixes of the actions that change nothing in the account."""
_API_VERSIONS: Final = {"autoscaling": "2011-01-01", "ec2": "2016-11-15", "iam": "2010-05-08", "sts": "2011-06-15"}

REASON_CHARACTERS_MAX: Final = 512

NO_SUCH_ENTITY: Final = "NoSuchEntity"
"""The IAM error code for an object that does not exist."""
PAGES_MAX: Final = 100
"""Maximum pages of one IAM list. A user or group has at most a few dozen keys, policies or groups."""

DEFAULT_RETRIES: Final = 3
"""The number of retries if `max_retries` is negative, as in the AWS SDK."""
_THROTTLING_CODES: Final = frozenset({"RequestLimitExceeded", "TooManyRequestsException"})
"""The throttling codes that do not contain "Throttl"."""
RETRY_BACKOFF: Final = Backoff(0.25)
RETRIES_MAX: Final = 5
"""The upper limit of `max_retries`. Five backoff delays add up to 7.75 s, during which the client's request waits."""

_NO_FEDERATION: Final = (
    "workload identity is a feature of Vault Enterprise; omit access_key to use the node's credentials"
)
ENTERPRISE_FIELDS: Final[Mapping[str, Field]] = {
    **SCHEDULED_ROTATION_FIELDS,
    "identity_token_audience": Unsupported(_NO_FEDERATION, default=""),  # ignoring it would use the wrong identity
    "identity_token_ttl": Ignored(_NO_FEDERATION, default=0),
    "role_arn": Unsupported(_NO_FEDERATION, default=""),
}
"""Enterprise fields that Vault declares alongside the access key, in the engine and in the auth method."""
ENTERPRISE_DEFAULTS: Final = {name: field.default for name, field in ENTERPRISE_FIELDS.items()}
"""The values of the Enterprise fields in a read response."""
ENTERPRISE_RESPONSE: Final[Mapping[str, Field]] = {
    name: {bool: Bool, int: Int, str: Text}[type(value)]("Always empty.") for name, value in ENTERPRISE_DEFAULTS.items()
}


class AWSUnavailable(UpstreamFailed):
    """AWS is unreachable (`status` is 0), failed, or throttled a call. A throttled call had no effect."""

    def __init__(self, message: str, *, is_throttled: bool = False, status: int = 0) -> None:
        super().__init__(message)
        self.status = status
        self.is_throttled = is_throttled

    def classify(self) -> SystemUnreachable:
        """Return this error as throttling or as an outage; see `sdk/connections.py`."""
        return (SystemThrottled if self.is_throttled else SystemUnreachable)(*self.messages)


class AWSErrorResponse(UpstreamFailed):
    """An AWS error response. `reason` is the AWS error message, which may name accounts and users."""

    def __init__(self, action: str, code: str, reason: str = "") -> None:
        super().__init__(f"AWS rejected {action}: {code}")
        self.code = code
        self.reason = reason


def describe_aws_error(error: AWSErrorResponse) -> str:
    """Return the action and error code with AWS' message, which names the resource at fault."""
    return f"{error.messages[0]}: {error.reason}" if error.reason else error.messages[0]


def build_endpoint_url(endpoint: str) -> str:
    """Return the URL of a configured endpoint. A missing scheme means HTTPS, as in AWS' SDK."""
    return endpoint if not endpoint or "://" in endpoint else f"https://{endpoint}"


def check_endpoint(field: str, endpoint: str) -> None:
    """Raise BadRequest, naming the field, unless an endpoint is empty, a host or an HTTP URL."""
    try:
        if endpoint:
            web.parse_base_url(build_endpoint_url(endpoint))
    except ValueError as error:
        raise BadRequest(f"{field} is {error}") from error


def resolve_endpoint(service: str, region: str) -> tuple[str, str]:
    """Return the endpoint URL and the signing region of a service, for an account in the given region.

    `AWS_ENDPOINT_URL_<SERVICE>`, then `AWS_ENDPOINT_URL`, override the URL, as they do for AWS' own tools.
    """
    partition = find_region_partition(region)
    host, signing_region = (
        (partition.iam_host, partition.iam_region)
        if service == "iam"
        else (build_service_host(service, region), region)
    )
    service_id = "AUTO_SCALING" if service == "autoscaling" else service.upper()
    override = os.environ.get(f"AWS_ENDPOINT_URL_{service_id}") or os.environ.get("AWS_ENDPOINT_URL")
    return override or f"https://{host}", signing_region


class AWS:
    """An AWS client that signs calls with the given credentials. `now` returns Unix seconds."""

    def __init__(
        self, keys: AWSKeys, now: Callable[[], float], *, max_retries: int = 0, client: web.WebClient | None = None
    ) -> None:
        """Create the client. See `send` for `max_retries` and `client`."""
        self._client = client
        self._max_retries = max_retries
        self.keys = keys
        self._now = now

    async def call(self, service: str, url: str, region: str, action: str, **parameters: str) -> ET.Element:
        """Sign and send one call. Raises AWSErrorResponse, or AWSUnavailable if there is no usable response."""
        url = build_endpoint_url(url)
        body = urlencode({"Action": action, "Version": _API_VERSIONS[service], **parameters}).encode()
        headers = sign_request(self.keys, service, region, url, body, self._now())
        return await send(url, headers, body, action, max_retries=self._max_retries, client=self._client)

    async def call_json(
        self,
        service: str,
        url: str,
        region: str,
        action: str,
        parameters: Mapping[str, object],
        *,
        client: web.WebClient,
        target: str = "",
    ) -> dict[str, Any]:
        """Sign and send one call of a JSON 1.1 API, without retries. Raises AWSErrorResponse or AWSUnavailable.

        `target` is the API's name in `X-Amz-Target`, if that is not `service`.
        """
        url, body = build_endpoint_url(url), msgspec.json.encode(parameters)
        protocol_headers = {
            "Content-Type": "application/x-amz-json-1.1",
            "X-Amz-Target": f"{target or service}.{action}",
        }
        headers = sign_request(self.keys, service, region, url, body, self._now(), protocol_headers)
        try:
            response = await client.send_request(
                "POST",
                url.rstrip("/") + "/",
                headers=headers,
                body=body,
                is_idempotent=action.startswith(_IDEMPOTENT_PREFIXES),
            )
        except web.WebRequestFailed as error:
            raise AWSUnavailable(f"AWS is unreachable: {error}") from error
        try:
            document = msgspec.json.decode(response.body or b"{}", type=dict[str, Any])
        except JSON_ERRORS:
            message = f"AWS returned a non-JSON response to {action}"
            raise AWSUnavailable(
                message, is_throttled=is_throttling_status(response.status), status=response.status
            ) from None
        if response.status == 200:
            return document
        code = str(document.get("__type", "")).rpartition("#")[2].partition(":")[0]
        raise _build_error(action, response.status, code, str(document.get("message") or document.get("Message") or ""))


async def list_members(call: Callable[..., Awaitable[ET.Element]]) -> list[ET.Element]:
    """Return the `member` elements of all pages of an IAM list call. IAM may truncate a list of any length."""
    members: list[ET.Element] = []
    marker: dict[str, str] = {}
    for _ in range(PAGES_MAX):
        page = await call(**marker)
        members += page.iterfind("*/*/{*}member")
        if page.findtext("*/{*}IsTruncated") != "true":
            return members
        marker = {"Marker": page.findtext("*/{*}Marker", "")}
    raise UpstreamFailed(f"AWS returned more than {PAGES_MAX} pages")


def parse_temporary_credentials(root: ET.Element) -> AWSKeys:
    """Return the temporary credentials in an STS response."""
    names = ("AccessKeyId", "SecretAccessKey", "SessionToken")
    return AWSKeys(*(root.findtext(f".//{{*}}Credentials/{{*}}{name}", "") for name in names))


async def load_node_credentials(system: SystemView) -> AWSKeys:
    """Return the node's AWS credentials. Raises UpstreamFailed, or BadRequest outside the root namespace.

    The AWS SDK searches the environment, files, web identity, and container and instance metadata.
    """
    system.require_host_identity("set access_key and secret_key")
    session = await system.run_blocking(_get_sdk_session)  # importing the SDK is slow
    keys = await resolve_keys(session)
    if keys is not None and await has_expired_keys(session):
        _get_sdk_session.cache_clear()
        keys = await resolve_keys(await system.run_blocking(_get_sdk_session))
    if keys is None:
        raise UpstreamFailed(
            "no AWS credentials found: set access_key and secret_key, or give the node an AWS identity"
        )
    return keys


@cache
def _get_sdk_session() -> Any:
    """Return the SDK session, which caches and refreshes credentials."""
    return create_session()


async def send(
    url: str,
    headers: Mapping[str, str],
    body: bytes,
    action: str,
    *,
    max_retries: int = 0,
    client: web.WebClient | None = None,
) -> ET.Element:
    """Send a signed call and return the root of its response. Raises AWSErrorResponse or AWSUnavailable.

    A call is retried up to `max_retries` times if it is throttled or gets a 5xx. A call that creates a user or a key is
    not retried after a 5xx, because it may have taken effect. A retry would then create a duplicate, and no lease or
    role would track the first one. Only an idempotent call uses the pool of `client`, so that a stale connection
    cannot leave the outcome of a change unknown.
    """
    for retry in range(min(DEFAULT_RETRIES if max_retries < 0 else max_retries, RETRIES_MAX)):
        try:
            return await _send_once(url, headers, body, action, client)
        except AWSUnavailable as error:
            if not (error.is_throttled or (is_outage_status(error.status) and not action.startswith("Create"))):
                raise
        await asyncio.sleep(RETRY_BACKOFF.compute_delay(retry + 1))
    return await _send_once(url, headers, body, action, client)


async def _send_once(
    url: str, headers: Mapping[str, str], body: bytes, action: str, client: web.WebClient | None
) -> ET.Element:
    is_idempotent = action.startswith(_IDEMPOTENT_PREFIXES)
    send_request = client.send_request if client and is_idempotent else web.send_request
    try:
        response = await send_request(
            "POST", url.rstrip("/") + "/", headers=headers, body=body, is_idempotent=is_idempotent
        )
    except web.WebRequestFailed as error:
        raise AWSUnavailable(f"AWS is unreachable: {error}") from error
    root = _parse_xml(response.body)
    if response.status == 200 and root is not None:
        return root
    code, reason = ("" if root is None else root.findtext(f".//{{*}}{name}", "") for name in ("Code", "Message"))
    raise _build_error(action, response.status, code, reason)


def _build_error(action: str, status: int, code: str, reason: str) -> AWSUnavailable | AWSErrorResponse:
    is_throttled = "Throttl" in code or code in _THROTTLING_CODES or is_throttling_status(status)
    is_outage = is_outage_status(status) and code != "KeyUnavailableException"  # that error of KMS concerns one key
    if code in OUTAGE_CODES and not (is_outage or is_throttled):
        return AWSUnavailable(f"AWS responded to {action} with {code}", status=status)
    if is_outage or is_throttled or not code.replace(".", "").isalnum() or len(code) > 64:
        message = f"AWS throttled {action}" if is_throttled else f"AWS responded to {action} with status {status}"
        return AWSUnavailable(message, is_throttled=is_throttled, status=status)
    # Drop the message of a signature error, because it echoes the request and its session token.
    return AWSErrorResponse(action, code, "" if "Signature" in code else reason[:REASON_CHARACTERS_MAX])


def _parse_xml(body: bytes) -> ET.Element | None:
    """Parse XML, or return None. DTDs are rejected: entities could expand to gigabytes, or read files."""
    try:
        text = body.decode()
        return None if "<!" in text else ET.fromstring(text)  # noqa: S314 - see above
    except UnicodeError, ET.ParseError:
        return None
