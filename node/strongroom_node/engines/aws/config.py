"""The configuration of an AWS mount: root credentials and the lease TTLs of IAM users."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.aws.engine import (
    IAM,
    LEASE,
    ROOT_CONFIG,
    STS,
    USERNAME_TEMPLATE,
    AWSLeaseConfig,
    AWSSecretsEngine,
    RootConfig,
    render_name,
)
from strongroom_node.sdk.cloud.aws.client import ENTERPRISE_DEFAULTS, ENTERPRISE_FIELDS, check_endpoint
from strongroom_node.sdk.cloud.aws.recipients import SigningTargets, protect_aws_credentials
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Int, StringList, Text
from strongroom_node.sdk.parsing.durations import format_duration
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

STS_FALLBACK_ENDPOINTS_MAX: Final = 8
"""The maximum number of fallback STS endpoints, which all share the 10 s timeout of one call."""


def update_root(before: RootConfig | None, request: Request) -> RootConfig:
    """Apply the fields of a request; omitted ones keep their values. Raises BadRequest.

    An omitted secret key keeps its value only if the access key is unchanged, so `access_key=""` removes both.
    """
    before = before or RootConfig()
    root = apply_request_fields(before, request)
    if not request.get("secret_key"):
        is_same_key = root.access_key == before.access_key
        root = msgspec.structs.replace(root, secret_key=before.secret_key if is_same_key else "")
    if bool(root.access_key) != bool(root.secret_key):
        raise BadRequest("access_key and secret_key must be provided together")
    check_endpoint("iam_endpoint", root.iam_endpoint)
    check_endpoint("sts_endpoint", root.sts_endpoint)
    for endpoint in root.sts_fallback_endpoints:
        check_endpoint("sts_fallback_endpoints", endpoint)
    for name_type in (IAM, STS):
        render_name(root.username_template, "name", "role", name_type, 0.0)
    protect_aws_credentials(request, _extract_targets(before), _extract_targets(root))
    return root


def _extract_targets(root: RootConfig) -> SigningTargets:
    endpoints = (root.iam_endpoint, root.sts_endpoint, *root.sts_fallback_endpoints)
    return SigningTargets(root.access_key, endpoints, (root.region, root.sts_region, *root.sts_fallback_regions))


async def _write_root(engine: AWSSecretsEngine, request: Request) -> Response | None:
    await ROOT_CONFIG.update_from_request(engine, request, update_root)
    await engine.system.retry_revocations()
    return None


def _describe_root(root: RootConfig) -> dict[str, Any]:
    """Describe the root configuration, omitting the secret key."""
    response_data = {name: getattr(root, name) for name in _ROOT_FIELDS if name != "secret_key"}
    return response_data | ENTERPRISE_DEFAULTS | {"username_template": root.username_template or USERNAME_TEMPLATE}


def _parse_lease_config(_before: AWSLeaseConfig | None, request: Request) -> AWSLeaseConfig:
    for name in ("lease", "lease_max"):
        if not request.has(name):
            raise BadRequest(f"'{name}' is a required parameter")
    return apply_request_fields(AWSLeaseConfig(), request)


def _describe_lease(lease_config: AWSLeaseConfig) -> dict[str, str]:
    return {name: format_duration(seconds) for name, seconds in msgspec.structs.asdict(lease_config).items()}


_ROOT_FIELDS: Final = {
    "access_key": Text("Access key with permission to create credentials. Default: the node's AWS credential chain."),
    "secret_key": Text("Secret access key for `access_key`.", secret=True),
    "region": Text("AWS region. Default: the node's AWS_REGION, else us-east-1."),
    "iam_endpoint": Text("Custom IAM endpoint."),
    "sts_endpoint": Text("Custom STS endpoint."),
    "sts_region": Text("Region of STS, if it differs from `region`."),
    "sts_fallback_endpoints": StringList(
        "Fallback STS endpoints, tried in order.", max_items=STS_FALLBACK_ENDPOINTS_MAX
    ),
    "sts_fallback_regions": StringList(
        "Regions of sts_fallback_endpoints, in the same order.", max_items=STS_FALLBACK_ENDPOINTS_MAX
    ),
    "max_retries": Int(
        "Maximum retries after throttling or a 5xx response, up to 5; -1 for the default of 3.", default=-1
    ),
    "username_template": Text("Template for the names of users and sessions."),
}

PATHS = (
    *ROOT_CONFIG.paths(
        "config/root",
        fields={**_ROOT_FIELDS, **ENTERPRISE_FIELDS},
        describe=_describe_root,
        write=_write_root,
        setting=False,  # the access key can be written only together with its secret key
        allowed_during_takeover_hold=True,
        keeps_omitted_fields=True,
        help="Configure the root credentials.",
        title="Root credentials",
    ),
    *LEASE.paths(
        "config/lease",
        fields={
            "lease": Duration("Default lease TTL of users."),
            "lease_max": Duration("Maximum lease TTL, including renewals."),
        },
        describe=_describe_lease,
        build_record=_parse_lease_config,
        help="Configure the lease TTLs of users.",
    ),
)
