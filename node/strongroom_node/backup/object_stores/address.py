"""Open an object store by its address or its settings. The cloud library is imported only when it is needed."""

import os
from importlib.util import find_spec
from pathlib import Path

from strongroom_client.common.extras import format_install_hint
from strongroom_client.common.paths import is_directory
from strongroom_node.backup.object_stores.buckets import Bucket
from strongroom_node.backup.object_stores.directory import DirectoryObjectStore
from strongroom_node.backup.object_stores.store import ObjectStore, SourceReport
from strongroom_node.sdk.errors import BadRequest


def require_cloud_support() -> None:
    """Raise BadRequest unless the library for S3, Azure and Google Cloud Storage is installed."""
    if find_spec("obstore") is None:
        raise BadRequest(f"object storage needs obstore: {format_install_hint('backup')}")


def open_object_store(
    address: str, report: SourceReport | None = None, *, is_current_only: bool = False
) -> ObjectStore:
    """Open `s3://bucket/prefix`, `az://container/prefix`, `gs://bucket/prefix` or a directory. Raises BadRequest.

    No request is sent. The store uses the endpoint and identity of this process's environment, so
    the address must come from the machine's operator. With `report`, a bucket is the source of a recovery: it retries
    for minutes, and includes the deleted objects whose versions remain, unless `is_current_only`.
    """
    scheme, separator, location = address.partition("://")
    if not separator or scheme == "file":
        directory = Path(os.path.realpath(location if separator else address))
        try:
            if not address or not is_directory(directory):
                raise BadRequest(f"{address} is not a directory")
        except OSError as error:
            raise BadRequest(f"{address}: {error.strerror}") from error
        return DirectoryObjectStore(directory)
    if scheme not in {"s3", "az", "gs"}:
        raise BadRequest("the address must be a directory, or start with s3://, az:// or gs://")
    require_cloud_support()
    from strongroom_node.backup.object_stores import providers  # noqa: PLC0415 - optional dependency

    bucket, _, prefix = location.partition("/")
    return providers.open_from_environment(scheme, bucket, prefix, report, is_current_only=is_current_only)


def open_bucket(bucket: Bucket, prefix: str) -> ObjectStore:
    """Open a configured bucket without sending a request. Blocks while the library loads. Raises BadRequest."""
    require_cloud_support()
    from strongroom_node.backup.object_stores import providers  # noqa: PLC0415 - optional dependency

    return providers.open_bucket(bucket, prefix)
