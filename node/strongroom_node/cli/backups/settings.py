"""Translate between a destination such as `s3://bucket/prefix` and the fields of a schedule. No I/O."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

from strongroom_client.response import Body
from strongroom_node.cli.errors import UsageFailed

LOCAL: Final = "local"


class ObjectStoreType(NamedTuple):
    """A `storage_type` with the field that names its bucket, and its other fields."""

    name: str
    bucket_field: str
    fields: tuple[str, ...]


OBJECT_STORES: Final[Mapping[str, ObjectStoreType]] = MappingProxyType({
    "s3": ObjectStoreType(
        "aws-s3",
        "aws_s3_bucket",
        (
            "aws_s3_region", "aws_access_key_id", "aws_secret_access_key", "aws_session_token", "aws_s3_endpoint",
            "aws_s3_disable_tls", "aws_s3_force_path_style", "aws_s3_server_side_encryption", "aws_s3_enable_kms",
            "aws_s3_kms_key",
        ),
    ),
    "az": ObjectStoreType(
        "azure-blob",
        "azure_container_name",
        (
            "azure_account_name", "azure_account_key", "azure_auth_mode", "azure_client_id", "azure_blob_environment",
            "azure_endpoint",
        ),
    ),
    "gs": ObjectStoreType(
        "google-gcs", "google_gcs_bucket", ("google_service_account_key", "google_endpoint", "google_disable_tls")
    ),
})  # fmt: skip
"""The object stores by the scheme of their address, as `operator recover -from` takes it."""

CREDENTIAL_FIELDS: Final = frozenset(
    {"aws_secret_access_key", "aws_session_token", "azure_account_key", "google_service_account_key"}
)


def parse_destination(destination: str) -> Body:
    """Return the fields that select a directory or a bucket. Raises UsageFailed."""
    scheme, separator, location = destination.removeprefix("file://").partition("://")
    if not separator:
        directory = scheme
        if not directory or directory.startswith((".", "~")):
            raise UsageFailed("-to needs a bucket's address, or the full path of a directory on the server")
        return {"storage_type": LOCAL, "path_prefix": directory}
    if scheme not in OBJECT_STORES:
        raise UsageFailed("-to must be a directory on the server, or start with s3://, az:// or gs://")
    store = OBJECT_STORES[scheme]
    bucket, _, prefix = location.partition("/")
    return {"storage_type": store.name, store.bucket_field: bucket, "path_prefix": prefix.strip("/")}


def format_destination(config: Body) -> str:
    """Return a schedule's destination in the form that `parse_destination` accepts."""
    for scheme, store in OBJECT_STORES.items():
        if store.name == config["storage_type"]:
            return f"{scheme}://{config[store.bucket_field]}/{config['path_prefix'].strip('/')}".rstrip("/")
    return str(config["path_prefix"])


def list_setting_names(storage_type: str) -> tuple[str, ...]:
    """List the fields of a storage type that have no flag, and are passed as KEY=VALUE."""
    fields = (field for store in OBJECT_STORES.values() if store.name == storage_type for field in store.fields)
    return (*fields, "file_prefix")
