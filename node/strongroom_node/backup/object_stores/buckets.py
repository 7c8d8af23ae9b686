"""The settings of a bucket in each cloud, with Vault's field names, and their validation.

The node's own identity may be able to use the seal's key. So it is sent only to the cloud itself, or to an endpoint in
the node's environment, and never to an endpoint that only the API named.
"""

import base64
import binascii
import os
import re
from typing import Final

from msgspec import Struct

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.web import parse_base_url

SECRET_FIELDS: Final = ("aws_secret_access_key", "aws_session_token", "azure_account_key", "google_service_account_key")
"""The fields that are never returned."""

BUCKET_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,254}")
_REGION: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,62}")
_AZURE_ACCOUNT: Final = re.compile(r"[a-z0-9]{3,24}")
HEADER_VALUE: Final = re.compile(r"[!-~]*")

S3_ENDPOINT_VARIABLES: Final = ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT")
AZURE_ENDPOINT_VARIABLES: Final = ("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT")
AZURE_AUTH_MODES: Final = ("shared", "managed", "environment")


class S3Bucket(Struct, frozen=True, kw_only=True, omit_defaults=True, tag="aws-s3"):
    """A bucket in S3, or in a service with its API."""

    aws_s3_bucket: str = ""
    aws_s3_region: str = ""
    aws_access_key_id: str = ""
    aws_secret_access_key: str = ""
    aws_session_token: str = ""
    aws_s3_endpoint: str = ""
    aws_s3_disable_tls: bool = False
    aws_s3_force_path_style: bool = False
    aws_s3_enable_kms: bool = False
    aws_s3_server_side_encryption: bool = False
    aws_s3_kms_key: str = ""

    def __repr__(self) -> str:
        """Omit the credentials."""
        return f"<S3Bucket {self.aws_s3_bucket}>"

    @property
    def endpoint(self) -> str:
        """Return the URL of the configured endpoint, or "" if there is none. Raises BadRequest."""
        return _parse_endpoint("aws_s3", self.aws_s3_endpoint, disables_tls=self.aws_s3_disable_tls)

    @property
    def address(self) -> tuple[str, ...]:
        """Return the settings that decide where the objects and the credentials go."""
        return (self.aws_s3_bucket, self.aws_s3_region, self.endpoint)

    def validate(self) -> None:
        """Raise BadRequest, naming the field, unless the settings are complete and consistent."""
        _require_match("aws_s3_bucket", self.aws_s3_bucket, BUCKET_NAME, "a bucket's name, without s3:// or a path")
        _require_match("aws_s3_region", self.aws_s3_region, _REGION, "a region, such as us-east-1")
        for name in ("aws_access_key_id", "aws_secret_access_key", "aws_session_token", "aws_s3_kms_key"):
            if not HEADER_VALUE.fullmatch(getattr(self, name)):
                raise BadRequest(f"{name} must not contain spaces, line breaks or non-ASCII characters")
        if bool(self.aws_access_key_id) != bool(self.aws_secret_access_key):
            raise BadRequest("aws_access_key_id and aws_secret_access_key must both be set, or both be empty")
        if self.aws_session_token and not self.aws_access_key_id:
            raise BadRequest("aws_session_token requires aws_access_key_id and aws_secret_access_key")
        if self.aws_s3_enable_kms and self.aws_s3_server_side_encryption:
            raise BadRequest("aws_s3_enable_kms and aws_s3_server_side_encryption cannot both be true")
        if self.aws_s3_kms_key and not self.aws_s3_enable_kms:
            raise BadRequest("aws_s3_kms_key requires aws_s3_enable_kms=true")
        if self.endpoint and not self.aws_access_key_id:
            _require_node_endpoint("aws_s3_endpoint", self.endpoint, "aws_access_key_id", S3_ENDPOINT_VARIABLES)


class AzureContainer(Struct, frozen=True, kw_only=True, omit_defaults=True, tag="azure-blob"):
    """A container in Azure Blob Storage."""

    azure_container_name: str = ""
    azure_account_name: str = ""
    azure_account_key: str = ""
    azure_blob_environment: str = ""
    azure_endpoint: str = ""
    azure_auth_mode: str = ""
    azure_client_id: str = ""

    def __repr__(self) -> str:
        """Omit the credentials."""
        return f"<AzureContainer {self.azure_container_name}>"

    @property
    def endpoint(self) -> str:
        """Return the URL of the configured endpoint, or "" if there is none. Raises BadRequest."""
        return _parse_endpoint("azure", self.azure_endpoint)

    @property
    def address(self) -> tuple[str, ...]:
        """Return the settings that decide where the objects and the credentials go."""
        return (self.azure_container_name, self.azure_account_name, self.azure_blob_environment, self.endpoint)

    def validate(self) -> None:
        """Raise BadRequest, naming the field, unless the settings are complete and consistent."""
        _require_match("azure_container_name", self.azure_container_name, BUCKET_NAME, "a container's name")
        _require_match("azure_account_name", self.azure_account_name, _AZURE_ACCOUNT, "a storage account's name")
        try:
            base64.b64decode(self.azure_account_key, validate=True)
        except binascii.Error, ValueError:
            raise BadRequest("azure_account_key must be a storage account's key, in base64") from None
        if self.azure_auth_mode not in {"", *AZURE_AUTH_MODES}:
            raise BadRequest(f"azure_auth_mode must be one of {', '.join(AZURE_AUTH_MODES)}")
        if self.azure_auth_mode and (self.azure_auth_mode == "shared") != bool(self.azure_account_key):
            raise BadRequest("azure_account_key must be set for azure_auth_mode=shared, and empty for the other modes")
        if self.azure_client_id and (self.azure_account_key or not HEADER_VALUE.fullmatch(self.azure_client_id)):
            raise BadRequest("azure_client_id must be the ID of the node's identity, and excludes azure_account_key")
        if self.endpoint and not self.azure_account_key:
            _require_node_endpoint("azure_endpoint", self.endpoint, "azure_account_key", AZURE_ENDPOINT_VARIABLES)


class GCSBucket(Struct, frozen=True, kw_only=True, omit_defaults=True, tag="google-gcs"):
    """A bucket in Google Cloud Storage. Requests to a configured endpoint are anonymous unless there is a key."""

    google_gcs_bucket: str = ""
    google_service_account_key: str = ""
    google_endpoint: str = ""
    google_disable_tls: bool = False

    def __repr__(self) -> str:
        """Omit the credentials."""
        return f"<GCSBucket {self.google_gcs_bucket}>"

    @property
    def endpoint(self) -> str:
        """Return the URL of the configured endpoint without the JSON API's path, or "". Raises BadRequest."""
        url = _parse_endpoint("google", self.google_endpoint, disables_tls=self.google_disable_tls)
        return url.removesuffix("/storage/v1")

    @property
    def address(self) -> tuple[str, ...]:
        """Return the settings that decide where the objects and the credentials go."""
        return (self.google_gcs_bucket, self.endpoint)

    def validate(self) -> None:
        """Raise BadRequest, naming the field, unless the settings are complete. The key is parsed when it is used."""
        _require_match("google_gcs_bucket", self.google_gcs_bucket, BUCKET_NAME, "a bucket's name, without gs://")
        _parse_endpoint("google", self.google_endpoint, disables_tls=self.google_disable_tls)


Bucket = S3Bucket | AzureContainer | GCSBucket

BUCKET_TYPES: Final[dict[str, type[Bucket]]] = {
    "aws-s3": S3Bucket,
    "azure-blob": AzureContainer,
    "google-gcs": GCSBucket,
}
"""The settings of each `storage_type` except `local`."""


def find_node_endpoint(variables: tuple[str, ...]) -> str:
    """Return the endpoint in the first of these environment variables that is set, or ""."""
    return next(filter(None, map(os.environ.get, variables)), "").rstrip("/")


def _require_match(field: str, value: str, pattern: re.Pattern[str], description: str) -> None:
    if not pattern.fullmatch(value):
        raise BadRequest(f"{field} is required, and must be {description}")


def _parse_endpoint(field_prefix: str, endpoint: str, *, disables_tls: bool = False) -> str:
    if disables_tls and (not endpoint or endpoint.lower().startswith("https://")):
        raise BadRequest(f"{field_prefix}_disable_tls requires a {field_prefix}_endpoint without https://")
    if not endpoint:
        return ""
    scheme = "" if "://" in endpoint else "http://" if disables_tls else "https://"
    try:
        if HEADER_VALUE.fullmatch(endpoint):
            return parse_base_url(scheme + endpoint)
    except ValueError:
        pass
    raise BadRequest(f"{field_prefix}_endpoint must be a host or an HTTP(S) URL, without user info or a query")


def _require_node_endpoint(field: str, endpoint: str, key_field: str, variables: tuple[str, ...]) -> None:
    if endpoint != find_node_endpoint(variables):
        raise BadRequest(
            f"{field} requires {key_field}, because the node's own identity is sent only to the cloud or to the"
            f" endpoint in the node's {variables[0]}"
        )
