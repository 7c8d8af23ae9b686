"""Open a bucket in any cloud. The functions block and raise BadRequest, and the module needs the extra `backup`."""

from typing import Final

from strongroom_node.backup.object_stores import azure, gcs, s3
from strongroom_node.backup.object_stores.buckets import BUCKET_NAME, AzureContainer, Bucket, S3Bucket
from strongroom_node.backup.object_stores.cloud import CloudObjectStore
from strongroom_node.backup.object_stores.retries import Retrier
from strongroom_node.backup.object_stores.store import SourceReport
from strongroom_node.backup.object_stores.versions import VersionedObjectStore
from strongroom_node.sdk.errors import BadRequest

_ADDRESS_RESOLVERS: Final = {"s3": s3.resolve_address, "az": azure.resolve_address, "gs": gcs.resolve_address}


def open_from_environment(
    scheme: str, bucket: str, prefix: str, report: SourceReport | None, *, is_current_only: bool
) -> CloudObjectStore:
    """Open a bucket as the cloud's own tools would on this machine."""
    if not BUCKET_NAME.fullmatch(bucket):
        raise BadRequest(f"the address must have the form {scheme}://bucket/prefix")
    access = _ADDRESS_RESOLVERS[scheme](bucket)
    if report is None or is_current_only:
        return CloudObjectStore(access, prefix, Retrier(access, report.on_retry if report else None))
    return VersionedObjectStore(access, prefix, report)


def open_bucket(bucket: Bucket, prefix: str) -> CloudObjectStore:
    """Open a schedule's bucket."""
    bucket.validate()
    if isinstance(bucket, S3Bucket):
        access = s3.resolve_bucket(bucket)
    else:
        access = azure.resolve_bucket(bucket) if isinstance(bucket, AzureContainer) else gcs.resolve_bucket(bucket)
    return CloudObjectStore(access, prefix, Retrier(access))
