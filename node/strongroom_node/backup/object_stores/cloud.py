"""An object store in S3, Azure Blob Storage or Google Cloud Storage. Importing it needs the extra `backup`."""

import re
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from typing import TYPE_CHECKING, Final

from obstore import exceptions
from obstore.store import AzureStore, GCSStore, S3Store

from strongroom_node.backup.object_stores.store import (
    ObjectExists,
    ObjectMissing,
    StoredObject,
    is_valid_name,
    iter_chunks,
    require_valid_name,
    require_valid_prefix,
)
from strongroom_node.sdk.errors import RequestError, SystemRejected, SystemThrottled, SystemUnreachable

if TYPE_CHECKING:
    from obstore.store import ClientConfig, RetryConfig

PART_BYTES: Final = 16 << 20
"""The size of an uploaded part. S3 allows 10,000 parts, so the largest object has 156 GiB."""

_CONCURRENT_PARTS_MAX: Final = 2
_READ_CHUNK_BYTES: Final = 1 << 20
_LIST_PAGE_OBJECTS: Final = 1000

_CLIENT_OPTIONS: Final["ClientConfig"] = {
    "connect_timeout": timedelta(seconds=5),
    "read_timeout": timedelta(seconds=120),  # covers sending a part, at 140 KB/s or more
    "timeout": timedelta(hours=12),  # covers a whole download
}
RETRY_CONFIG: Final["RetryConfig"] = {
    "max_retries": 3,
    "retry_timeout": timedelta(seconds=30),
    "backoff": {"init_backoff": timedelta(seconds=0.1), "max_backoff": timedelta(seconds=2), "base": 2},
}

_ADDRESS_VARIABLE: Final = re.compile(
    r"AWS_ENDPOINT(_URL(_S3)?)?|AZURE_(STORAGE_)?(ENDPOINT|AUTHORITY_HOST)|GOOGLE_BASE_URL"
)
_STATUS: Final = re.compile(r"status code: (\d{3})")
_ERROR_CODE: Final = re.compile(r'(?:<Code>|"(?:error|reason)": ?")([A-Za-z][A-Za-z._]{0,63})[<"]')
_IDENTITY_LOOKUP: Final = re.compile(
    r"token request|AssumeRoleWithWebIdentity|/latest/(?:api/token|meta-data/)|/v[12]/credentials"
)
_THROTTLING_CODES: Final = frozenset({"SlowDown", "ServerBusy"})
_MISSING_BUCKET_CODES: Final = frozenset({"NoSuchBucket", "ContainerNotFound"})
_TRANSPORT_FAILURES: Final = (
    ("InvalidCertificate", SystemRejected, "its TLS certificate is not trusted, or is for another name"),
    ("InvalidContentType", SystemRejected, "the endpoint does not use TLS"),
    ("BadScheme", SystemRejected, "the endpoint must use HTTPS"),
    ("without LOCATION", SystemRejected, "the bucket is in another region"),
    ("ConnectionRefused", SystemUnreachable, "the connection was refused"),
    ("dns error", SystemUnreachable, "its host name cannot be resolved"),
    ("TimedOut", SystemUnreachable, "it did not respond in time"),
)
"""Texts in obstore's errors that have no HTTP status, with their class and our description."""


def build_client_options(config: Mapping[str, object], environ: Mapping[str, str]) -> "ClientConfig":
    """Return the options of a client, which allow plaintext only if the operator has configured such an address.

    obstore follows redirects, and would otherwise leave TLS for one. Its requests for the host's identity are exempt.
    """
    settings = [*config.values(), *(value for name, value in environ.items() if _ADDRESS_VARIABLE.fullmatch(name))]
    has_plaintext_address = any(str(value).strip().lower().startswith("http:") for value in settings)
    return {**_CLIENT_OPTIONS, "allow_http": has_plaintext_address or "AZURE_STORAGE_USE_EMULATOR" in environ}


class CloudObjectStore:
    """The objects below the prefix of an obstore client. `refresh_credentials` is awaited before each request."""

    def __init__(
        self,
        client: S3Store | AzureStore | GCSStore,
        url: str,
        *,
        refresh_credentials: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._refresh_credentials = refresh_credentials
        self._client = client
        self.url = url

    async def create(self, name: str, content: bytes | AsyncIterable[bytes]) -> None:
        """Upload an object with one conditional request, or in parts if it is a long stream; see `ObjectStore`."""
        require_valid_name(name)
        chunks = iter_chunks(content)
        head = bytearray()
        async for chunk in chunks:
            head += chunk
            if len(head) > PART_BYTES and not isinstance(content, bytes):
                await self._upload_parts(name, head, chunks)
                return
        async with self._call("write", name):
            await self._client.put_async(name, head, mode="create")

    async def _upload_parts(self, name: str, head: bytearray, tail: AsyncIterable[bytes]) -> None:
        source_errors: list[Exception] = []  # obstore would wrap them in its own

        async def iter_content() -> AsyncGenerator[bytes]:
            yield bytes(head)
            head.clear()
            try:
                async for chunk in tail:
                    if self._refresh_credentials is not None:
                        await self._refresh_credentials()
                    yield chunk
            except Exception as error:
                source_errors.append(error)
                raise

        with suppress(ObjectMissing):
            async with self._call("read", name):
                await self._client.head_async(name)
            raise ObjectExists(f"{self.url}/{name}")
        try:
            async with self._call("write", name):
                await self._client.put_async(
                    name, iter_content(), chunk_size=PART_BYTES, max_concurrency=_CONCURRENT_PARTS_MAX
                )
        except Exception:
            if source_errors:
                raise source_errors[0] from None
            raise

    async def read(self, name: str) -> AsyncGenerator[bytes]:
        """Download an object; see `ObjectStore`."""
        require_valid_name(name)
        async with self._call("read", name):
            response = await self._client.get_async(name)
            async for chunk in response.stream(_READ_CHUNK_BYTES):
                yield bytes(chunk)

    async def list(
        self, prefix: str = "", *, start_after: str = "", is_recursive: bool = True
    ) -> AsyncGenerator[StoredObject]:
        """List objects page by page; see `ObjectStore`."""
        require_valid_prefix(prefix)
        async with self._call("list", prefix):
            async for stored in self._list_unfiltered(prefix, start_after, is_recursive=is_recursive):
                if stored.name > start_after and is_valid_name(stored.name):
                    yield stored

    async def _list_unfiltered(
        self, prefix: str, start_after: str, *, is_recursive: bool
    ) -> AsyncGenerator[StoredObject]:
        if not is_recursive:
            for entry in (await self._client.list_with_delimiter_async(prefix or None))["objects"]:
                yield StoredObject(entry["path"], entry["size"])
            return
        async for page in self._client.list(prefix or None, offset=start_after or None, chunk_size=_LIST_PAGE_OBJECTS):
            for entry in page:
                yield StoredObject(entry["path"], entry["size"])

    async def delete(self, name: str) -> None:
        """Delete an object if it exists."""
        require_valid_name(name)
        with suppress(ObjectMissing):
            async with self._call("delete", name):
                await self._client.delete_async(name)

    def close(self) -> None:
        """Do nothing: the client's connections are closed with its last reference."""

    @asynccontextmanager
    async def _call(self, action: str, name: str) -> AsyncIterator[None]:
        if self._refresh_credentials is not None:
            await self._refresh_credentials()
        try:
            yield
        except (exceptions.BaseError, OSError, ValueError) as error:
            # obstore's message quotes the request's URL and the response, and either may contain a credential.
            raise classify_error(error, action, f"{self.url}/{name}") from None


def classify_error(error: Exception, action: str, url: str) -> RequestError:
    """Translate an error of obstore. Only the HTTP status and the service's error code are taken from its message."""
    text = str(error)
    code = match[1] if (match := _ERROR_CODE.search(text)) else ""
    status = int(match[1]) if (match := _STATUS.search(text)) else 0
    if _IDENTITY_LOOKUP.search(text):
        error_type: type[RequestError] = SystemRejected if 400 <= status < 500 and status != 429 else SystemUnreachable
        return error_type(f"cannot {action} {url}: no keys are set, and this machine's own identity is not available")
    if (isinstance(error, exceptions.AlreadyExistsError) and status != 409) or code == "BlobAlreadyExists":
        return ObjectExists(url)
    if isinstance(error, FileNotFoundError) and action in {"read", "delete"} and code not in _MISSING_BUCKET_CODES:
        return ObjectMissing(url)
    if status:
        error_type, reason = _classify_response(status, code)
        reason += f" (status {status} {code})" if code else f" (status {status})"
    else:
        error_type, reason = _classify_transport_failure(text)
    return error_type(f"cannot {action} {url}: {reason}")


def _classify_response(status: int, code: str) -> tuple[type[RequestError], str]:
    if status == 404 and code != "NoSuchUpload":
        return SystemRejected, "the bucket does not exist"
    if status == 429 or code in _THROTTLING_CODES:
        return SystemThrottled, "the request was throttled"
    if status in {401, 403}:
        return SystemRejected, "the credentials are wrong or lack the permission"
    if status == 507 or (300 <= status < 500 and status not in {408, 409}):
        return SystemRejected, "the request was rejected"
    return SystemUnreachable, "the service failed"


def _classify_transport_failure(text: str) -> tuple[type[RequestError], str]:
    for marker, error_type, reason in _TRANSPORT_FAILURES:
        if marker in text:
            return error_type, reason
    return SystemUnreachable, "the connection failed, or the response was invalid"
