"""Configure obstore's client for each cloud. Importing this module needs the extra `backup`."""

import os
import re
from typing import Any, Final

from obstore import exceptions
from obstore.store import AzureStore, GCSStore, S3Store

from strongroom_node.ha.object_stores.cloud import CLIENT_OPTIONS, RETRY_CONFIG, CloudObjectStore
from strongroom_node.sdk.errors import BadRequest

_BUCKET: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,254}")


def open_from_environment(scheme: str, bucket: str, prefix: str) -> CloudObjectStore:
    """Open a bucket with the cloud's usual environment variables, most of which obstore reads. Raises BadRequest."""
    if not _BUCKET.fullmatch(bucket):
        raise BadRequest(f"the address must have the form {scheme}://bucket/prefix")
    prefix = prefix.strip("/")
    config: dict[str, Any] = {}
    if scheme == "gs" and (emulator := os.environ.get("STORAGE_EMULATOR_HOST")):
        config = {"base_url": emulator if "://" in emulator else f"http://{emulator}", "skip_signature": True}
    client_type = {"s3": S3Store, "az": AzureStore, "gs": GCSStore}[scheme]
    url = f"{scheme}://{bucket}/{prefix}".rstrip("/")
    try:
        client = client_type(
            bucket,
            prefix=prefix or None,
            config=config,
            client_options={**CLIENT_OPTIONS, "allow_http": True},
            retry_config=RETRY_CONFIG,
        )
    except (exceptions.BaseError, ValueError):
        raise BadRequest(f"cannot open {url}: the cloud's environment variables are incomplete or invalid") from None
    return CloudObjectStore(client, url)
