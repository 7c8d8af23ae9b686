"""The endpoint, credentials and listings of a bucket in S3. The functions block, and raise BadRequest."""

import ipaddress
import time
from collections.abc import Mapping
from typing import Any
from urllib.parse import unquote_plus, urlsplit

from strongroom_client.common.aws_signature import AWSKeys, sign_s3_get
from strongroom_node.backup.object_stores.buckets import S3_ENDPOINT_VARIABLES, S3Bucket, find_node_endpoint
from strongroom_node.backup.object_stores.clients import BucketAccess
from strongroom_node.backup.object_stores.failures import NO_IDENTITY_MESSAGE, NoConnection
from strongroom_node.backup.object_stores.listing import (
    ListingPage,
    ListingQuery,
    ObjectVersion,
    encode_query,
    omit_empty,
    parse_xml,
)
from strongroom_node.backup.object_stores.store import print_notice
from strongroom_node.sdk.cloud.aws.client import AWSUnavailable
from strongroom_node.sdk.cloud.aws.host import HostKeys, load_s3_settings
from strongroom_node.sdk.cloud.aws.partitions import build_service_host
from strongroom_node.sdk.cloud.environment import is_variable_true, read_variable
from strongroom_node.sdk.errors import BadRequest, SystemRejected, UpstreamFailed


class S3Access(BucketAccess):
    """Signs with `keys`, or else with this machine's identity. `config` has at least `region` and `endpoint`."""

    scheme = "s3"

    def __init__(self, bucket: str, config: Mapping[str, Any], keys: AWSKeys | None, ca_file: str) -> None:
        defaults = {
            "aws_endpoint_url_s3": config["endpoint"],  # its variable would take precedence over `endpoint`
            "virtual_hosted_style_request": False,
            "disable_bulk_delete": True,  # only a single deletion reports its failure with a status
            "skip_signature": keys is None and is_variable_true("AWS_SKIP_SIGNATURE"),
            "request_payer": is_variable_true("AWS_REQUEST_PAYER")
            or read_variable("AWS_REQUEST_PAYER").lower() == "requester",
        }
        super().__init__(bucket, {**defaults, **config}, ca_file)
        self._keys = keys
        self._host_keys = None if keys or self.config["skip_signature"] else HostKeys(config["region"])

    async def refresh_credential(self) -> None:
        """Resolve the keys; see `BucketAccess`."""
        if self._host_keys is not None:
            try:
                self._keys = await self._host_keys.get()
            except UpstreamFailed as error:
                # The SDK does not distinguish a missing role from an outage, but an identity that worked exists.
                is_temporary = self._keys is not None or isinstance(error, AWSUnavailable)
                raise (NoConnection if is_temporary else SystemRejected)(f"{NO_IDENTITY_MESSAGE}: {error}") from None
        if keys := self._keys:
            self.credential = {
                "access_key_id": keys.access_key,
                "secret_access_key": keys.secret_key,
                "token": keys.session_token or None,
            }

    def invalidate_credential(self) -> None:
        """Discard this machine's cached keys."""
        if self._host_keys is not None:
            self._host_keys.invalidate()

    def build_listing_request(self, query: ListingQuery, marker: Mapping[str, str]) -> tuple[str, Mapping[str, str]]:
        """Return a request for ListObjectVersions or ListObjectsV2."""
        parameters = {"versions": ""} if query.has_versions else {"list-type": "2"}
        parameters |= omit_empty({"encoding-type": "url", "prefix": query.prefix, "delimiter": query.delimiter})
        parameters |= marker or omit_empty({"key-marker" if query.has_versions else "start-after": query.start_after})
        path = "" if self.config["virtual_hosted_style_request"] else self.bucket
        url = f"{self.config['endpoint']}/{path}?{encode_query(parameters)}"
        headers = {"x-amz-request-payer": "requester"} if self.config["request_payer"] else {}
        return url, sign_s3_get(self._keys, self.config["region"], url, time.time(), headers) if self._keys else headers

    def parse_listing(self, body: bytes) -> ListingPage:
        """Parse the response to either request."""
        root = parse_xml(body)
        decode_key = unquote_plus if root.findtext("{*}EncodingType") == "url" else str
        versions = [
            ObjectVersion(
                key=decode_key(entry.findtext("{*}Key", "")),
                size=int(entry.findtext("{*}Size") or 0),
                version_id=entry.findtext("{*}VersionId", ""),
                is_current=entry.findtext("{*}IsLatest") != "false",
                order="",  # the latest is listed first, and times have only whole seconds
                digest=entry.findtext("{*}ETag", ""),
            )
            for entry in (*root.iterfind("{*}Version"), *root.iterfind("{*}Contents"))
        ]
        marker = {
            "continuation-token": root.findtext("{*}NextContinuationToken"),
            "key-marker": decode_key(root.findtext("{*}NextKeyMarker", "")),
            "version-id-marker": root.findtext("{*}NextVersionIdMarker"),
        }
        return ListingPage(versions, {} if root.findtext("{*}IsTruncated") == "false" else omit_empty(marker))


def resolve_address(bucket: str) -> BucketAccess:
    """Resolve `s3://bucket` with this machine's variables and profile."""
    try:
        settings = load_s3_settings(on_warning=print_notice)
    except UpstreamFailed as error:
        raise BadRequest(str(error)) from error
    if settings.endpoint:
        endpoint, is_virtual_host = settings.endpoint, is_variable_true("AWS_VIRTUAL_HOSTED_STYLE_REQUEST")
    else:
        endpoint, is_virtual_host = _add_bucket_to_host(f"https://{settings.host}", bucket)
    config = {"region": settings.region, "endpoint": endpoint, "virtual_hosted_style_request": is_virtual_host}
    return S3Access(bucket, config, None, settings.ca_file)


def resolve_bucket(bucket: S3Bucket) -> BucketAccess:
    """Resolve a schedule's bucket. A profile supplies only credentials, so that it cannot move existing backups."""
    endpoint, is_virtual_host = build_s3_endpoint(bucket)
    config = {"region": bucket.aws_s3_region, "endpoint": endpoint, "virtual_hosted_style_request": is_virtual_host}
    if bucket.aws_s3_enable_kms or bucket.aws_s3_server_side_encryption:
        config["server_side_encryption"] = "aws:kms" if bucket.aws_s3_enable_kms else "AES256"
    if bucket.aws_s3_kms_key:
        config["sse_kms_key_id"] = bucket.aws_s3_kms_key
    keys = AWSKeys(bucket.aws_access_key_id, bucket.aws_secret_access_key, bucket.aws_session_token)
    return S3Access(bucket.aws_s3_bucket, config, keys if keys.access_key else None, read_variable("AWS_CA_BUNDLE"))


def build_s3_endpoint(bucket: S3Bucket) -> tuple[str, bool]:
    """Return the endpoint for a bucket, and whether its host name includes the bucket."""
    node_endpoint = find_node_endpoint(S3_ENDPOINT_VARIABLES)
    endpoint = bucket.endpoint or node_endpoint or f"https://{build_service_host('s3', bucket.aws_s3_region)}"
    if bucket.aws_s3_force_path_style or endpoint == node_endpoint:
        return endpoint, False
    return _add_bucket_to_host(endpoint, bucket.aws_s3_bucket)


def _add_bucket_to_host(endpoint: str, name: str) -> tuple[str, bool]:
    parts = urlsplit(endpoint)
    is_host_label = name.replace("-", "").isalnum() and name == name.lower()  # a certificate's wildcard has no dots
    if not is_host_label or _is_ip(parts.hostname):
        return endpoint, False
    return parts._replace(netloc=f"{name}.{parts.netloc}").geturl(), True


def _is_ip(host: str | None) -> bool:
    try:
        ipaddress.ip_address(host or "")
    except ValueError:
        return False
    return True
