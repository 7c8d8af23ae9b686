"""An AWS mount: its stored records and its calls to AWS."""

import asyncio
import os
import re
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from typing import Final
from xml.etree import ElementTree as ET

import msgspec

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.sdk.cloud.aws.client import (
    AWS,
    AWSErrorResponse,
    AWSUnavailable,
    describe_aws_error,
    list_members,
    load_node_credentials,
    resolve_endpoint,
)
from strongroom_node.sdk.cloud.aws.rotation import RootKeyEngine
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.errors import BadRequest, RequestError, SystemRejected, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.names.usernames import TemplateInvalid, UsernameTemplate
from strongroom_node.sdk.records import ROLES_MAX, Records
from strongroom_node.sdk.request import Request

CALL_TIMEOUT_SECONDS: Final = 10.0
"""Timeout for an AWS call, including retries.

Revocation relies on this timeout to know how long a call from another node may still be creating an IAM user.
"""

IAM: Final = "IAM"
STS: Final = "STS"
NAME_CHARACTERS_MAX: Final = {IAM: 64, STS: 32}
"""AWS name length limits: `IAM` for users and role sessions, `STS` for federated users."""

TEMPLATE_FIELDS: Final = ("DisplayName", "PolicyName", "Type")
USERNAME_TEMPLATE: Final = (
    '{{ if (eq .Type "STS") }}{{ printf "vault-%s-%s" (unix_time) (random 15) }}{{ else }}{{ printf "vault-%s-%s-%s" '
    '(printf "%s-%s" (.DisplayName) (.PolicyName) | truncate 26) (unix_time) (random 20) }}{{ end }}'
)
_INVALID_NAME_CHARACTERS: Final = re.compile(r"[^\w+=,.@-]", re.ASCII)

_ROOT_CREDENTIAL_ERRORS: Final = frozenset(
    {
        "AccessDenied",
        "ExpiredToken",
        "IncompleteSignature",
        "InvalidClientTokenId",
        "SignatureDoesNotMatch",
        "UnrecognizedClientException",
    }
)
"""AWS error codes that mean the `config/root` credentials are invalid or lack permissions."""


class RootConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Root credentials and endpoints. Empty fields fall back to the node's environment."""

    access_key: str = ""
    secret_key: str = ""
    region: str = ""
    iam_endpoint: str = ""
    sts_endpoint: str = ""
    sts_region: str = ""
    max_retries: int = -1
    username_template: str = ""
    sts_fallback_endpoints: tuple[str, ...] = ()
    sts_fallback_regions: tuple[str, ...] = ()

    def __repr__(self) -> str:
        """Omit the secret key."""
        return f"<RootConfig {self.access_key}>"


class AWSLeaseConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Default and maximum lease TTL of IAM users, in seconds; 0 selects the mount's value."""

    lease: float = 0.0
    lease_max: float = 0.0


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings with which credentials are issued."""

    credential_type: str
    role_arns: tuple[str, ...] = ()
    policy_arns: tuple[str, ...] = ()
    policy_document: str = ""
    iam_groups: tuple[str, ...] = ()
    iam_tags: dict[str, str] = {}
    default_sts_ttl: float = 0.0
    max_sts_ttl: float = 0.0
    user_path: str = ""
    permissions_boundary_arn: str = ""
    mfa_serial_number: str = ""
    external_id: str = ""
    session_tags: dict[str, str] = {}


ROOT_CONFIG: Final = Records("config/root", RootConfig)
LEASE: Final = Records("config/lease", AWSLeaseConfig)
ROLES: Final = Records("role/", Role, count_max=ROLES_MAX)


class AWSSecretsEngine(RootKeyEngine):
    """An AWS mount. It holds no connection, because calls are rare and come from only one node."""

    root_records = ROOT_CONFIG

    def __init__(self, context: MountContext) -> None:
        """Initialize the mount without calling AWS."""
        super().__init__(context)
        self.rotation_lock = asyncio.Lock()
        """Held during a static role's key rotation: concurrent rotations would delete each other's keys."""

    def get_root_config(self) -> RootConfig:
        """Return the root configuration, or the defaults if none is stored."""
        return ROOT_CONFIG.get(self.view) or RootConfig()

    async def call_iam(self, operation: str, action: str, **parameters: str) -> ET.Element:
        """Call IAM with the root configuration; see `call_aws`."""
        return await self.call_aws(self.get_root_config(), "iam", operation, action, **parameters)

    async def call_sts(self, operation: str, action: str, **parameters: str) -> ET.Element:
        """Call STS with the root configuration; see `call_aws`."""
        return await self.call_aws(self.get_root_config(), "sts", operation, action, **parameters)

    async def call_aws(
        self, root: RootConfig, service: str, operation: str, action: str, **parameters: str
    ) -> ET.Element:
        """Call AWS, with retries and fallback endpoints. `operation` is the label for the call's metrics.

        Raises AWSErrorResponse for errors that the caller can fix, SystemRejected for those that the operator must fix,
        and SystemUnreachable if AWS is unreachable. When the caller tests keys other than those of `config/root`,
        every rejection is an AWSErrorResponse.
        """
        endpoints = _list_endpoints(root, service)
        with self.system.get_health_tracker().track_call(operation):
            async with asyncio.timeout(CALL_TIMEOUT_SECONDS):
                aws = AWS(
                    await self._resolve_credentials(root),
                    self.system.now,
                    max_retries=root.max_retries,
                    client=self.web_client,
                )
                try:
                    for url, region in endpoints[:-1]:
                        with suppress(AWSUnavailable, TimeoutError):
                            async with asyncio.timeout(CALL_TIMEOUT_SECONDS / len(endpoints)):
                                return await aws.call(service, url, region, action, **parameters)
                    return await aws.call(service, *endpoints[-1], action, **parameters)
                except AWSUnavailable as error:
                    raise error.classify() from None
                except AWSErrorResponse as error:
                    if _is_root_credential_error(error) and root.access_key == self.get_root_config().access_key:
                        raise SystemRejected(describe_aws_error(error)) from None
                    raise

    async def call_iam_paginated(self, operation: str, action: str, **parameters: str) -> list[ET.Element]:
        """Return the members on every page of an IAM list."""
        return await list_members(partial(self.call_iam, operation, action, **parameters))

    async def call_with_key(self, keys: AWSKeys, service: str, action: str, **parameters: str) -> ET.Element:
        """Call AWS with `keys` instead of the root credentials, during a key rotation; see `call_aws`."""
        root = msgspec.structs.replace(self.get_root_config(), access_key=keys.access_key, secret_key=keys.secret_key)
        return await self.call_aws(root, service, "rotate", action, **parameters)

    async def _resolve_credentials(self, root: RootConfig) -> AWSKeys:
        """Return the keys of `root`, or else the node's own AWS credentials. Raises SystemUnreachable if absent."""
        if root.access_key:
            return AWSKeys(root.access_key, root.secret_key)
        try:
            return await load_node_credentials(self.system)
        except UpstreamFailed as error:
            raise SystemUnreachable(*error.messages) from None

    def generate_name(self, request: Request, role: str, name_type: str) -> str:
        """Generate the name of a user or session for a caller. Raises BadRequest."""
        display_name = "" if request.auth is None else request.auth.display_name
        name = render_name(self.get_root_config().username_template, display_name, role, name_type, self.system.now())
        if not 0 < len(name) <= NAME_CHARACTERS_MAX[name_type]:
            raise BadRequest(
                f"username_template generates {name[:80]!r}; "
                f"AWS accepts 1 to {NAME_CHARACTERS_MAX[name_type]} characters"
            )
        return name


def _list_endpoints(root: RootConfig, service: str) -> list[tuple[str, str]]:
    """Return the URLs to try in order, each with its signing region. Only STS has fallbacks."""
    default_region = root.region or os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION") or "us-east-1"
    configured = [(root.iam_endpoint, "")]
    if service == "sts":
        default_region = root.sts_region or default_region
        fallbacks = zip_longest(root.sts_fallback_endpoints, root.sts_fallback_regions, fillvalue="")
        configured = [(root.sts_endpoint, ""), *fallbacks]
    endpoints = []
    for endpoint, region in configured:
        default_url, signing_region = resolve_endpoint(service, region or default_region)
        endpoints.append((endpoint or default_url, signing_region))
    return endpoints


def normalize_name(name: str) -> str:
    """Replace the characters that AWS does not allow in a name with underscores."""
    return _INVALID_NAME_CHARACTERS.sub("_", name)


def render_name(template: str, display_name: str, role: str, name_type: str, now: float) -> str:
    """Render a username template, or the default one if it is empty. Raises BadRequest."""
    values = {"DisplayName": normalize_name(display_name), "PolicyName": normalize_name(role), "Type": name_type}
    try:
        return UsernameTemplate(template or USERNAME_TEMPLATE, TEMPLATE_FIELDS).fill(values, now)
    except TemplateInvalid as error:
        raise BadRequest(f"username_template: {error}") from None


def _is_root_credential_error(error: AWSErrorResponse) -> bool:
    """Return whether AWS rejected the root credentials, rather than the caller's parameters or MFA code."""
    return error.code in _ROOT_CREDENTIAL_ERRORS and not error.reason.startswith("MultiFactorAuthentication")


def translate_rejection(error: AWSErrorResponse | RequestError) -> RequestError:
    """Convert an AWS rejection to a BadRequest with the reason that AWS gave. Other errors pass through."""
    return BadRequest(describe_aws_error(error)) if isinstance(error, AWSErrorResponse) else error
