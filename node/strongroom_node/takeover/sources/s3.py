"""Read the records of a stopped Vault from its `s3` storage, where each is an object below the configured path.

Importing this module needs the extra `backup`. It bypasses `ObjectStore`, whose names cannot hold Vault's keys.
"""

import asyncio
import hashlib
import re
from asyncio import Runner
from collections.abc import AsyncIterator, Generator, Iterator, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import TYPE_CHECKING, Any, Final

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.backup.object_stores.buckets import HEADER_VALUE
from strongroom_node.backup.object_stores.reader import BucketReader
from strongroom_node.backup.object_stores.retries import Retrier
from strongroom_node.backup.object_stores.s3 import S3Access
from strongroom_node.backup.object_stores.store import ObjectMissing, print_notice
from strongroom_node.sdk.cloud.aws.partitions import build_service_host
from strongroom_node.sdk.errors import RequestError
from strongroom_node.takeover.errors import TakeoverFailed
from strongroom_node.takeover.sources.snapshot import RECORD_BYTES_MAX

if TYPE_CHECKING:
    from obstore import ObjectMeta
    from obstore.store import S3Config

_CONCURRENT_READS_MAX: Final = 64
_BATCH_BYTES_MAX: Final = 16 << 20
_CHANGED_MESSAGE: Final = "the old storage changed while it was read: stop every old server first"
_TRUE_VALUES: Final = frozenset({"1", "t", "true"})
_IP_ADDRESS: Final = re.compile(r"\[|[\d.]+(:|/|$)")
_CREDENTIAL_NAMES: Final = {
    "access_key_id": "access_key",
    "secret_access_key": "secret_key",
    "session_token": "session_token",
}
_FIXED_CONFIG: Final = {
    "request_payer": False,
    "s3_express": False,
    "server_side_encryption": "AES256",  # no read sends this, whereas `sse-c` would send the environment's key
    "skip_signature": False,
}
"""obstore would take these options from environment variables that Vault ignores."""


def build_client_config(settings: Mapping[str, Any], environ: Mapping[str, str]) -> S3Config:
    """Translate the stanza, with the environment variables that override it in Vault. Raises TakeoverFailed."""
    bucket = environ.get("AWS_S3_BUCKET") or settings.get("bucket")
    if not bucket:
        raise TakeoverFailed('the old storage "s3" has no bucket')
    region = environ.get("AWS_REGION") or environ.get("AWS_DEFAULT_REGION") or settings.get("region") or "us-east-1"
    config: Any = {"bucket": str(bucket), "region": str(region)}
    if settings.get("access_key"):  # otherwise the client uses the environment, or the machine's role
        if not settings.get("secret_key"):
            raise TakeoverFailed('the old storage "s3" has an access_key but no secret_key')
        config |= {option: str(settings[name]) for option, name in _CREDENTIAL_NAMES.items() if settings.get(name)}
    if endpoint := str(environ.get("AWS_S3_ENDPOINT") or settings.get("endpoint") or ""):
        scheme, _, host = endpoint.rstrip("/").rpartition("://")
        scheme = scheme or ("http" if _is_true(settings.get("disable_ssl")) else "https")
        is_virtual_host = not (_is_true(settings.get("s3_force_path_style")) or _IP_ADDRESS.match(host))
        config["endpoint"] = f"{scheme}://{bucket}.{host}" if is_virtual_host else f"{scheme}://{host}"
        config["virtual_hosted_style_request"] = is_virtual_host
    for option, value in config.items():  # the client would report such a value as a failure to connect
        if option != "secret_access_key" and not HEADER_VALUE.fullmatch(str(value)):  # that key is never sent
            name = _CREDENTIAL_NAMES.get(option, option)
            raise TakeoverFailed(f'the old storage "s3": {name} must not contain whitespace or non-ASCII characters')
    return config  # type: ignore[no-any-return]  # its keys are computed


def resolve_storage(settings: Mapping[str, Any], environ: Mapping[str, str]) -> S3Access:
    """Resolve the stanza. The shell's endpoint never gets its keys, nor its endpoint the shell's token beside them."""
    config: dict[str, Any] = {**_FIXED_CONFIG, **build_client_config(settings, environ)}
    config.setdefault("endpoint", f"https://{build_service_host('s3', config['region'])}")
    keys = AWSKeys(*(config.pop(option, "") for option in _CREDENTIAL_NAMES))
    return S3Access(config.pop("bucket"), config, keys if keys.access_key else None, environ.get("AWS_CA_BUNDLE", ""))


def _is_true(value: object) -> bool:
    return str(value).lower() in _TRUE_VALUES


def read_s3(settings: Mapping[str, Any], environ: Mapping[str, str], runner: Runner) -> Generator[tuple[bytes, bytes]]:
    """Yield the records, and then check that none has changed since it was listed. Raises TakeoverFailed."""
    try:
        access = resolve_storage(settings, environ)
        reader = BucketReader(access, str(settings.get("path") or "").strip("/"), Retrier(access, print_notice))
        first_listing = hashlib.sha256()
        for batch in _iter_batches(reader, runner):
            first_listing.update(_encode_versions(batch))
            yield from runner.run(_download(reader, batch))
        second_listing = hashlib.sha256()
        for batch in _iter_batches(reader, runner):
            second_listing.update(_encode_versions(batch))
    except RequestError as error:
        raise TakeoverFailed(f"the old storage: {error}") from error
    if first_listing.digest() != second_listing.digest():
        raise TakeoverFailed(_CHANGED_MESSAGE)


def _iter_objects(reader: BucketReader, runner: Runner) -> Iterator[ObjectMeta]:
    """Yield the objects below `core/` and then the others, without the empty ones that mark a folder."""

    async def read_page(pages: AsyncIterator[list[ObjectMeta]]) -> list[ObjectMeta] | None:
        return await anext(pages, None)

    for prefix in ("core/", ""):
        pages = reader.iter_pages(prefix)
        while page := runner.run(read_page(pages)):
            yield from (entry for entry in page if entry["size"] and (prefix or not entry["path"].startswith("core/")))


def _iter_batches(reader: BucketReader, runner: Runner) -> Iterator[list[ObjectMeta]]:
    batch: list[ObjectMeta] = []
    size = 0
    for entry in _iter_objects(reader, runner):
        if entry["size"] > RECORD_BYTES_MAX:
            raise TakeoverFailed(f"the old storage: {entry['path']} is too large for a record: check `path`")
        batch.append(entry)
        size += entry["size"]
        if len(batch) >= _CONCURRENT_READS_MAX or size >= _BATCH_BYTES_MAX:
            yield batch
            batch = []
            size = 0
    yield batch


def _encode_versions(batch: Sequence[ObjectMeta]) -> bytes:
    return "".join(f"{entry['path']}\0{entry['e_tag']}\0" for entry in batch).encode()


async def _download(reader: BucketReader, batch: Sequence[ObjectMeta]) -> list[tuple[bytes, bytes]]:
    async def read(entry: ObjectMeta) -> tuple[bytes, bytes]:
        content = bytearray()
        with suppress(ObjectMissing):
            async with aclosing(reader.download(entry["path"])) as chunks:
                while len(content) <= entry["size"] and (chunk := await anext(chunks, None)):
                    content += chunk
        if len(content) != entry["size"]:
            raise TakeoverFailed(_CHANGED_MESSAGE)
        return entry["path"].encode(), bytes(content)

    results = await asyncio.gather(*map(read, batch), return_exceptions=True)  # leaves no request running
    records = []
    for result in results:
        if isinstance(result, BaseException):
            raise result
        records.append(result)
    return records
