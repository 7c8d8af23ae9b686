"""The region of this machine. AWS' SDK cannot find that of an ECS task. The functions raise UpstreamFailed."""

import re
from collections.abc import Mapping
from typing import Final

import msgspec

from strongroom_node.sdk import web
from strongroom_node.sdk.cloud.aws.partitions import REGION
from strongroom_node.sdk.cloud.aws.session import find_metadata_endpoint
from strongroom_node.sdk.cloud.environment import is_variable_true, read_variable
from strongroom_node.sdk.errors import UpstreamFailed
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

_INSTANCE_METADATA_URL: Final = "http://169.254.169.254"
_METADATA_TIMEOUT_SECONDS: Final = 2.0


async def fetch_host_region() -> str:
    """Return the region of this ECS task or EC2 instance, from its metadata service."""
    if task_url := read_variable("ECS_CONTAINER_METADATA_URI_V4"):
        task = _parse_document(await _query_metadata("GET", f"{task_url}/task", {}))
        region = str(task.get("TaskARN")).partition(":ecs:")[2].partition(":")[0]
    elif is_variable_true("AWS_EC2_METADATA_DISABLED"):
        raise UpstreamFailed("AWS_EC2_METADATA_DISABLED disables the metadata service")
    else:
        url, headers = await _open_metadata_session()
        identity = _parse_document(await _query_metadata("GET", f"{url}/dynamic/instance-identity/document", headers))
        region = str(identity.get("region"))
    if not re.fullmatch(REGION, region):
        raise UpstreamFailed("the metadata service names no region")
    return region


async def _open_metadata_session() -> tuple[str, dict[str, str]]:
    """Return the base URL of the instance metadata service, and the headers that it requires."""
    url = (find_metadata_endpoint() or _INSTANCE_METADATA_URL).rstrip("/") + "/latest"
    headers = {}
    try:
        lifetime = {"X-aws-ec2-metadata-token-ttl-seconds": "60"}
        headers["X-aws-ec2-metadata-token"] = await _query_metadata("PUT", f"{url}/api/token", lifetime)
    except UpstreamFailed as error:
        if not is_variable_true("AWS_IMDSV1_FALLBACK"):
            raise UpstreamFailed(f"{error}; if it supports only IMDSv1, set AWS_IMDSV1_FALLBACK=true") from error
    return url, headers


async def _query_metadata(method: str, url: str, headers: Mapping[str, str]) -> str:
    try:
        response = await web.send_request(method, url, headers=headers, timeout_seconds=_METADATA_TIMEOUT_SECONDS)
    except web.WebRequestFailed as error:
        raise UpstreamFailed(f"the metadata service is unreachable: {error}") from error
    if response.status != 200:
        raise UpstreamFailed(f"the metadata service responded with status {response.status}")
    return response.body.decode(errors="replace").strip()


def _parse_document(text: str) -> dict[str, object]:
    try:
        return msgspec.json.decode(text, type=dict[str, object])
    except JSON_ERRORS:
        raise UpstreamFailed("the response of the metadata service is not JSON") from None
