"""Configure obstore's client for each cloud. The functions block, and the module needs the extra `backup`.

obstore adds the environment's variables to any configuration. Configured keys are therefore passed as a credential
provider, which takes precedence. Otherwise the node's session token could accompany them to a configured endpoint.
"""

import ipaddress
import os
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from obstore import exceptions
from obstore.store import AzureStore, GCSStore, S3Store

from strongroom_node.backup.object_stores.buckets import (
    AZURE_ENDPOINT_VARIABLES,
    BUCKET_NAME,
    S3_ENDPOINT_VARIABLES,
    AzureContainer,
    Bucket,
    GCSBucket,
    S3Bucket,
    find_node_endpoint,
)
from strongroom_node.backup.object_stores.cloud import RETRY_CONFIG, CloudObjectStore, build_client_options
from strongroom_node.sdk.cloud.aws.partitions import build_service_host
from strongroom_node.sdk.cloud.azure.client import find_environment
from strongroom_node.sdk.cloud.gcp.client import GCPClient, ServiceAccountKey, parse_key_file
from strongroom_node.sdk.errors import BadRequest

_CLIENT_TYPES: Final[dict[str, Callable[..., S3Store | AzureStore | GCSStore]]] = {
    "s3": S3Store,
    "az": AzureStore,
    "gs": GCSStore,
}
_AZURE_BLOB_DOMAINS: Final = {
    "AzurePublicCloud": "blob.core.windows.net",
    "AzureUSGovernmentCloud": "blob.core.usgovcloudapi.net",
    "AzureChinaCloud": "blob.core.chinacloudapi.cn",
}
_S3_DEFAULTS: Final = {
    "checksum_algorithm": "SHA256",  # a bucket with object lock rejects an upload without a checksum
    "disable_bulk_delete": True,  # only a single deletion reports its failure with a status
}


def open_from_environment(scheme: str, bucket: str, prefix: str) -> CloudObjectStore:
    """Open a bucket with the cloud's usual environment variables, most of which obstore reads. Raises BadRequest."""
    if not BUCKET_NAME.fullmatch(bucket):
        raise BadRequest(f"the address must have the form {scheme}://bucket/prefix")
    if scheme == "gs":
        return _open_gcs(GCSBucket(google_gcs_bucket=bucket), prefix)
    config = dict(_S3_DEFAULTS) if scheme == "s3" else _read_azure_environment()
    return CloudObjectStore(*_create_client(scheme, bucket, prefix, config))


def open_bucket(bucket: Bucket, prefix: str) -> CloudObjectStore:
    """Open a configured bucket. Raises BadRequest if its settings are invalid on this node."""
    bucket.validate()
    if isinstance(bucket, S3Bucket):
        return _open_s3(bucket, prefix)
    return _open_azure(bucket, prefix) if isinstance(bucket, AzureContainer) else _open_gcs(bucket, prefix)


def build_s3_endpoint(bucket: S3Bucket) -> tuple[str, bool]:
    """Return the endpoint for a bucket, and whether its host name includes the bucket."""
    node_endpoint = find_node_endpoint(S3_ENDPOINT_VARIABLES)
    endpoint = bucket.endpoint or node_endpoint or f"https://{build_service_host('s3', bucket.aws_s3_region)}"
    parts = urlsplit(endpoint)
    name = bucket.aws_s3_bucket
    is_host_label = name.replace("-", "").isalnum() and name == name.lower()  # a certificate's wildcard has no dots
    if bucket.aws_s3_force_path_style or endpoint == node_endpoint or not is_host_label or _is_ip(parts.hostname):
        return endpoint, False
    return parts._replace(netloc=f"{name}.{parts.netloc}").geturl(), True


def _open_s3(bucket: S3Bucket, prefix: str) -> CloudObjectStore:
    endpoint, is_virtual_host = build_s3_endpoint(bucket)
    config = {
        **_S3_DEFAULTS,
        "region": bucket.aws_s3_region,
        "endpoint": endpoint,
        "aws_endpoint_url_s3": endpoint,
        "virtual_hosted_style_request": is_virtual_host,
    }
    if bucket.aws_s3_enable_kms or bucket.aws_s3_server_side_encryption:
        config["server_side_encryption"] = "aws:kms" if bucket.aws_s3_enable_kms else "AES256"
    if bucket.aws_s3_kms_key:
        config["sse_kms_key_id"] = bucket.aws_s3_kms_key
    keys = {
        "access_key_id": bucket.aws_access_key_id,
        "secret_access_key": bucket.aws_secret_access_key,
        "token": bucket.aws_session_token or None,
        "expires_at": None,
    }
    provider = keys.copy if bucket.aws_access_key_id else None
    return CloudObjectStore(*_create_client("s3", bucket.aws_s3_bucket, prefix, config, provider))


def _open_azure(container: AzureContainer, prefix: str) -> CloudObjectStore:
    try:
        environment = find_environment(container.azure_blob_environment)
    except BadRequest as error:
        raise BadRequest(f"azure_blob_environment is invalid: {error}") from None
    default_endpoint = f"https://{container.azure_account_name}.{_AZURE_BLOB_DOMAINS[environment.name]}"
    config = {
        "account_name": container.azure_account_name,
        "endpoint": container.endpoint or find_node_endpoint(AZURE_ENDPOINT_VARIABLES) or default_endpoint,
        "authority_host": environment.authority,
        "use_emulator": False,
    }
    if container.azure_auth_mode == "managed":
        config["credential_type"] = "managed_identity"
    if container.azure_client_id:
        config["client_id"] = container.azure_client_id
    key = {"access_key": container.azure_account_key, "expires_at": None}
    provider = key.copy if container.azure_account_key else None
    return CloudObjectStore(*_create_client("az", container.azure_container_name, prefix, config, provider))


def _open_gcs(bucket: GCSBucket, prefix: str) -> CloudObjectStore:
    try:
        key = parse_key_file(bucket.google_service_account_key) if bucket.google_service_account_key else None
    except BadRequest as error:
        raise BadRequest(f"google_service_account_key has {error}") from None
    endpoint = bucket.endpoint or _find_gcs_emulator()
    token = _GoogleToken(key)
    # An anonymous client gets an empty token. With obstore's `skip_signature`, writes would use the node's identity.
    is_anonymous = bool(endpoint) and key is None
    config = {"base_url": endpoint} if endpoint else {}
    client, url = _create_client("gs", bucket.google_gcs_bucket, prefix, config, token.get_latest)
    return CloudObjectStore(client, url, refresh_credentials=None if is_anonymous else token.refresh)


class _GoogleToken:
    """A key's or the node's access token. It is refreshed on the event loop, and read on obstore's threads."""

    def __init__(self, key: ServiceAccountKey | None) -> None:
        self._tokens = GCPClient(lambda: key, require_host_identity=lambda _advice: None, is_pooled=False).tokens
        self._value = ""

    async def refresh(self) -> None:
        self._value = await self._tokens.get()

    def get_latest(self) -> dict[str, Any]:
        return {"token": self._value, "expires_at": datetime.now(UTC)}  # so that obstore does not cache it


def _create_client(
    scheme: str, bucket: str, prefix: str, config: dict[str, Any], provider: Callable[[], Any] | None = None
) -> tuple[S3Store | AzureStore | GCSStore, str]:
    prefix = prefix.strip("/")
    url = f"{scheme}://{bucket}/{prefix}".rstrip("/")
    options = build_client_options(config, os.environ)
    if scheme == "s3" and (ca_file := os.environ.get("AWS_CA_BUNDLE")):
        try:
            options["root_certificate"] = Path(ca_file).read_bytes()
        except OSError as error:
            raise BadRequest(f"cannot read AWS_CA_BUNDLE: {error.strerror}") from None
    try:
        client = _CLIENT_TYPES[scheme](
            bucket,
            prefix=prefix or None,
            config=config,
            client_options=options,
            retry_config=RETRY_CONFIG,
            credential_provider=provider,
        )
    except (exceptions.BaseError, ValueError):  # its message may quote a credential
        raise BadRequest(f"cannot open {url}: its prefix or the cloud's environment variables are invalid") from None
    return client, url


def _read_azure_environment() -> dict[str, Any]:
    """Translate the variables of the Azure CLI that obstore does not read."""
    pairs = (part.partition("=") for part in os.environ.get("AZURE_STORAGE_CONNECTION_STRING", "").split(";"))
    connection = {name.strip(): value.strip() for name, _, value in pairs}
    account = connection.get("AccountName") or os.environ.get("AZURE_STORAGE_ACCOUNT")
    if not (account := account or os.environ.get("AZURE_STORAGE_ACCOUNT_NAME")):
        raise BadRequest("az:// needs the storage account in AZURE_STORAGE_ACCOUNT or AZURE_STORAGE_CONNECTION_STRING")
    suffix = connection.get("EndpointSuffix")
    config = {
        "account_name": account,
        "account_key": connection.get("AccountKey") or os.environ.get("AZURE_STORAGE_KEY"),
        "sas_key": connection.get("SharedAccessSignature"),
        "endpoint": connection.get("BlobEndpoint") or (suffix and f"https://{account}.blob.{suffix}"),
    }
    return {name: value for name, value in config.items() if value}


def _find_gcs_emulator() -> str:
    host = find_node_endpoint(("STORAGE_EMULATOR_HOST",))
    return host if not host or "://" in host else f"http://{host}"


def _is_ip(host: str | None) -> bool:
    try:
        ipaddress.ip_address(host or "")
    except ValueError:
        return False
    return True
