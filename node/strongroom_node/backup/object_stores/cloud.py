"""An object store in S3, Azure Blob Storage or Google Cloud Storage. Importing it needs the extra `backup`."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, Sequence
from contextlib import aclosing, suppress
from functools import partial
from typing import Final, NamedTuple

from strongroom_node.backup.object_stores.clients import BucketAccess, Client
from strongroom_node.backup.object_stores.failures import ForeignName, RequestUnsupported
from strongroom_node.backup.object_stores.reader import BucketReader
from strongroom_node.backup.object_stores.retries import Retrier
from strongroom_node.backup.object_stores.store import (
    PROBE_PREFIX,
    ObjectExists,
    ObjectMissing,
    StoredObject,
    is_valid_name,
    iter_chunks,
    read_object,
    require_valid_name,
    require_valid_prefix,
)
from strongroom_node.sdk.errors import ObjectUnusable, RequestError
from strongroom_storage.crypto.entropy import random_bytes

PART_BYTES: Final = 16 << 20
"""The size of an uploaded part. S3 allows 10,000 parts, so the largest object has 156 GiB."""

_CONCURRENT_PARTS_MAX: Final = 2
_PART_RETRIES: Final = 8
"""obstore retries parts itself, because the stream cannot be read again."""


class _WriteFeatures(NamedTuple):
    is_conditional: bool
    has_checksums: bool
    """A bucket with object lock rejects an upload without a checksum."""


_S3_FEATURES: Final = tuple(
    _WriteFeatures(is_conditional, has_checksums) for is_conditional in (True, False) for has_checksums in (True, False)
)
"""The combinations that services with S3's API accept, best first."""
_OTHER_FEATURES: Final = (_WriteFeatures(is_conditional=True, has_checksums=False),)


class CloudObjectStore:
    """The objects below a prefix of a bucket. The constructor blocks, and raises BadRequest."""

    def __init__(self, access: BucketAccess, prefix: str, retrier: Retrier) -> None:
        self._access = access
        self._prefix = prefix.strip("/")
        self._retrier = retrier
        self._reader = BucketReader(access, self._prefix, retrier)
        self._checksum_client: Client | None = None
        self._candidates = _S3_FEATURES if access.scheme == "s3" else _OTHER_FEATURES
        self._features: _WriteFeatures | None = None
        self.url = self._reader.url

    def describe_missing_features(self) -> Sequence[str]:
        """Return a warning for each feature that the latest write had to omit."""
        features = self._features or self._candidates[0]
        warnings = []
        if not features.is_conditional:
            warnings.append(f"{self.url} rejects conditional writes, so each name is checked before its upload")
        if features.has_checksums != self._candidates[0].has_checksums:
            warnings.append(f"{self.url} rejects SHA-256 checksums, so uploads are sent without them")
        return warnings

    async def create(self, name: str, content: bytes | AsyncIterable[bytes]) -> None:
        """Upload an object with one request, or in parts if it is a long stream; see `ObjectStore`."""
        require_valid_name(name)
        chunks = iter_chunks(content)
        head = bytearray()
        async for chunk in chunks:
            head += chunk
            if len(head) > PART_BYTES and not isinstance(content, bytes):
                await self._upload_parts(name, head, chunks)
                return
        rejections = []
        for features in sorted(self._candidates, key=lambda features: features != self._features):
            try:
                await self._upload_whole(name, head, features)
            except RequestUnsupported as error:
                rejections.append(error)
            else:
                self._features = features
                return
        raise rejections[0]

    async def _upload_whole(self, name: str, content: bytearray, features: _WriteFeatures) -> None:
        client = await self._open_checksum_client() if features.has_checksums else self._reader.client
        if not features.is_conditional:
            await self._require_unused(name)
        attempts = 0

        async def send() -> None:
            nonlocal attempts
            attempts += 1
            await client.put_async(
                name, content, mode="create" if features.is_conditional else "overwrite", use_multipart=False
            )

        try:
            await self._retrier.run("write", f"{self.url}/{name}", send, len(content))
        except ObjectExists:
            with suppress(ObjectUnusable):
                if attempts > 1 and await read_object(self, name, len(content)) == content:
                    return  # an earlier attempt stored it, and its response was lost
            raise

    async def _open_checksum_client(self) -> Client:
        if self._checksum_client is None:
            self._checksum_client = await asyncio.to_thread(
                self._access.create_client, self._prefix, has_checksums=True
            )
        return self._checksum_client

    async def _upload_parts(self, name: str, head: bytearray, tail: AsyncIterable[bytes]) -> None:
        source_errors: list[Exception] = []  # obstore would wrap them in its own
        final_size = 0

        async def iter_content() -> AsyncGenerator[bytes]:
            nonlocal final_size
            size = len(head)
            yield bytes(head)
            head.clear()
            try:
                async for chunk in tail:
                    await self._access.refresh_credential()
                    size += len(chunk)
                    yield chunk
            except Exception as error:
                source_errors.append(error)
                raise
            final_size = size

        await self._require_unused(name)
        features = await self._detect_features()
        client = await asyncio.to_thread(
            self._access.create_client, self._prefix, has_checksums=features.has_checksums, retries=_PART_RETRIES
        )
        send = partial(
            client.put_async, name, iter_content(), chunk_size=PART_BYTES, max_concurrency=_CONCURRENT_PARTS_MAX
        )
        try:
            await self._retrier.run_once("write", f"{self.url}/{name}", send, None)
        except Exception:
            if source_errors:
                raise source_errors[0] from None
            with suppress(RequestError):
                if final_size and await self._reader.fetch_size(name) == final_size:
                    return  # the name was unused, so only the response to the completion was lost
            raise

    async def _detect_features(self) -> _WriteFeatures:
        """Find the features with a small object if they are unknown, because a stream can be sent only once."""
        if self._features is None and len(self._candidates) > 1:
            name = PROBE_PREFIX + random_bytes(8).hex()
            with suppress(RequestError):  # the upload may be permitted nevertheless
                await self.create(name, b"\n")
                await self.delete(name)
        return self._features or self._candidates[0]

    async def _require_unused(self, name: str) -> None:
        with suppress(ObjectMissing):
            await self._reader.fetch_size(name)
            raise ObjectExists(f"{self.url}/{name}")

    async def read(self, name: str) -> AsyncGenerator[bytes]:
        """Download an object; see `ObjectStore`."""
        require_valid_name(name)
        async with aclosing(self._download(name)) as chunks:
            async for chunk in chunks:
                yield chunk

    def _download(self, name: str) -> AsyncGenerator[bytes]:
        return self._reader.download(name)

    async def list(
        self, prefix: str = "", *, start_after: str = "", is_recursive: bool = True
    ) -> AsyncGenerator[StoredObject]:
        """List objects page by page; see `ObjectStore`."""
        require_valid_prefix(prefix)
        last_name = start_after
        with suppress(ForeignName):  # obstore fails a whole page for one such name
            async for page in self._reader.iter_pages(prefix, start_after, is_recursive=is_recursive):
                for entry in page:
                    if entry["path"] > start_after and is_valid_name(entry["path"]):
                        last_name = entry["path"]
                        modified_at = entry["last_modified"].timestamp()
                        yield StoredObject(last_name, entry["size"], entry["e_tag"] or str(modified_at), modified_at)
            return
        async for name, version in self._reader.iter_entries(
            prefix, last_name, is_recursive=is_recursive, has_versions=False
        ):
            if is_valid_name(name):
                yield StoredObject(name, version.size, version.digest)

    async def list_directories(self, prefix: str) -> Sequence[str]:
        """List the common prefixes of the current objects; see `ObjectStore`."""
        require_valid_prefix(prefix)
        send = partial(self._reader.client.list_with_delimiter_async, prefix or None)
        try:
            paths = set((await self._retrier.run("list", f"{self.url}/{prefix}", send))["common_prefixes"])
        except ForeignName:
            entries = self._reader.iter_entries(prefix, "", is_recursive=True, has_versions=False)
            paths = {name[:end] async for name, _ in entries if (end := name.find("/", len(prefix))) > 0}
        return sorted(path.removeprefix(prefix) for path in paths if path.startswith(prefix) and is_valid_name(path))

    async def delete(self, name: str) -> None:
        """Delete an object if it exists."""
        require_valid_name(name)
        with suppress(ObjectMissing):
            await self._retrier.run("delete", f"{self.url}/{name}", partial(self._reader.client.delete_async, name))

    def close(self) -> None:
        """Do nothing: the clients' connections are closed with their last reference."""
