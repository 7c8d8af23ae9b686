"""The fields of `sys/storage/raft/snapshot-auto/config/{name}`. Null counts as an omitted field."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from strongroom_node.backup.object_stores.buckets import AZURE_AUTH_MODES
from strongroom_node.backup.snapshots.schedule import STORAGE_TYPES
from strongroom_node.sdk.fields import Bool, ByteSize, Duration, Field, Int, Text, Unsupported

_NODE_IDENTITY: Final = "If empty, the node's own identity is used."
_KEY_FILE_CHARACTERS_MAX: Final = 64 << 10

_FIELDS: Final[Mapping[str, Field]] = {
    "retain": Int("Number of scheduled snapshots to retain, at least 2 with archive_log; older ones are deleted."),
    "path_prefix": Text(
        "Prefix in the bucket, or the directory: below snapshots/ in the storage directory, or an allowed directory."
    ),
    "file_prefix": Text("Prefix of the file names."),
    "storage_type": Text(
        "Type of the snapshot storage: local, aws-s3, azure-blob or google-gcs.", options=STORAGE_TYPES
    ),
    "archive_log": Bool("Also archive the log continuously, for recovery to any point in time."),
    "archive_interval": Duration("Interval between uploads of the log. The default is 5 seconds."),
    "local_max_space": ByteSize("Maximum total size of a local schedule's snapshots: bytes, or a size such as 10GB."),
    "aws_s3_bucket": Text("Name of the S3 bucket."),
    "aws_s3_region": Text("Region of the S3 bucket."),
    "aws_access_key_id": Text(f"AWS access key ID. {_NODE_IDENTITY}"),
    "aws_secret_access_key": Text("AWS secret access key.", secret=True),
    "aws_session_token": Text("Session token of temporary AWS credentials.", secret=True),
    "aws_s3_endpoint": Text("Host or URL of a service with S3's API. It needs an access key."),
    "aws_s3_disable_tls": Bool("Use HTTP for aws_s3_endpoint."),
    "aws_s3_force_path_style": Bool("Put the bucket into the URL's path instead of its host name."),
    "aws_s3_enable_kms": Bool("Request server-side encryption with AWS KMS."),
    "aws_s3_server_side_encryption": Bool("Request server-side encryption with S3's own keys."),
    "aws_s3_kms_key": Text("KMS key for aws_s3_enable_kms. Do not use the seal's key."),
    "azure_container_name": Text("Name of the Azure container."),
    "azure_account_name": Text("Name of the Azure storage account."),
    "azure_account_key": Text(f"Key of the storage account. {_NODE_IDENTITY}", secret=True),
    "azure_auth_mode": Text(
        "Credentials: shared for the account key, managed for a managed identity, or environment.",
        options=AZURE_AUTH_MODES,
    ),
    "azure_client_id": Text("Client ID of the node's identity, if it has several."),
    "azure_blob_environment": Text("Azure cloud, such as AzureUSGovernmentCloud. The default is the public cloud."),
    "azure_endpoint": Text("URL of the storage account's blob service. It needs an account key."),
    "google_gcs_bucket": Text("Name of the Google Cloud Storage bucket."),
    "google_service_account_key": Text(
        f"JSON key file of a service account. {_NODE_IDENTITY}",
        secret=True,
        syntax="file",
        max_length=_KEY_FILE_CHARACTERS_MAX,
    ),
    "google_endpoint": Text("Host or URL of another endpoint. Without a key, requests to it are anonymous."),
    "google_disable_tls": Bool("Use HTTP for google_endpoint."),
}

SCHEDULE_FIELDS: Final[Mapping[str, Field]] = {
    "interval": Duration("Interval between snapshots."),
    **{name: replace(field, ignores_null=True) for name, field in _FIELDS.items()},
    "autoload_enabled": Unsupported("snapshots are not loaded; retrieve secrets with `kv undo -from`", default=False),
}
