"""Signed calls to Route 53, whose API has resource paths and XML bodies."""

import os
from typing import Final
from xml.etree import ElementTree as ET

from strongroom_client.common.aws_signature import AWSKeys, sign_rest_request
from strongroom_node.sdk import web
from strongroom_node.sdk.cloud.aws.client import AWSUnavailable, _build_error, _parse_xml
from strongroom_node.sdk.cloud.aws.partitions import find_region_partition

_SPECIAL_ENDPOINTS: Final = {
    "cn-": ("route53.amazonaws.com.cn", "cn-northwest-1"),
    "us-gov-": ("route53.us-gov.amazonaws.com", "us-gov-west-1"),
}
"""The host and the signing region, by a partition's region prefix, where they do not follow from its domain and IAM."""


def resolve_route53_endpoint(region: str) -> tuple[str, str]:
    """Return the URL and the signing region of Route 53 in a region's partition. AWS' variables override the URL."""
    partition = find_region_partition(region)
    default = f"route53.{partition.domain}", partition.iam_region
    host, signing_region = _SPECIAL_ENDPOINTS.get(partition.regions, default)
    override = os.environ.get("AWS_ENDPOINT_URL_ROUTE_53") or os.environ.get("AWS_ENDPOINT_URL")
    return (override or f"https://{host}").rstrip("/"), signing_region


async def call_route53(
    keys: AWSKeys, region: str, action: str, target: str, body: bytes | None, now: float
) -> ET.Element:
    """Send one call, a POST if it has a body. Raises AWSErrorResponse or AWSUnavailable.

    `target` is the path below the API's version, with a sorted and percent-encoded query.
    """
    endpoint, signing_region = resolve_route53_endpoint(region)
    url = f"{endpoint}/2013-04-01/{target}"
    method = "GET" if body is None else "POST"
    headers = sign_rest_request(keys, "route53", signing_region, method, url, body or b"", now)
    try:
        response = await web.send_request(method, url, headers=headers | {"Content-Type": "text/xml"}, body=body)
    except web.WebRequestFailed as error:
        raise AWSUnavailable(f"AWS is unreachable: {error}") from error
    root = _parse_xml(response.body)
    if root is None:
        raise _build_error(action, response.status, "", "")
    if response.status in {200, 201}:
        return root
    code = root.findtext(".//{*}Code") or root.tag.rpartition("}")[2]  # InvalidChangeBatch has its own element
    raise _build_error(action, response.status, code, root.findtext(".//{*}Message", ""))
