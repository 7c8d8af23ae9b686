"""Downloads and listings of a bucket, which resume after a temporary error. The methods raise RequestError."""

import asyncio
import ssl
from collections.abc import AsyncGenerator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.backup.object_stores.clients import BucketAccess
from strongroom_node.backup.object_stores.failures import classify_response, find_error_code
from strongroom_node.backup.object_stores.listing import ListingPage, ListingQuery, ObjectVersion
from strongroom_node.backup.object_stores.retries import RESPONSE_TIMEOUTS, Retrier
from strongroom_node.sdk import web
from strongroom_node.sdk.errors import ObjectUnusable, SystemRejected, SystemUnreachable

if TYPE_CHECKING:
    from obstore import GetOptions, ObjectMeta

_CHUNK_BYTES: Final = 1 << 20
_PAGE_OBJECTS: Final = 1000
_PAGE_BYTES_MAX: Final = 32 << 20
"""Azure's pages have 5,000 entries, each of about 1 KB plus a name of up to 1 KB."""


class BucketReader:
    """Reads the objects below a prefix, whatever their names. The constructor blocks."""

    def __init__(self, access: BucketAccess, prefix: str, retrier: Retrier) -> None:
        self.url = access.build_url(prefix)
        self.key_prefix = f"{prefix}/" if prefix else ""
        self.client = access.create_client(prefix)
        self.has_seen_versions = False
        """Whether a response has shown that the bucket keeps versions."""
        self._access = access
        self._retrier = retrier
        self._tls: ssl.SSLContext | None = None

    async def fetch_size(self, name: str, version_id: str = "") -> int:
        """Return the size of an object or of one of its versions. Raises ObjectMissing."""
        options: GetOptions = {"head": True, "version": version_id} if version_id else {"head": True}
        send = partial(self.client.get_async, name, options=options)
        return (await self._retrier.run("read", f"{self.url}/{name}", send)).meta["size"]

    async def download(self, name: str, version_id: str = "") -> AsyncGenerator[bytes]:
        """Yield the content of an object or of one of its versions. Raises ObjectMissing."""
        options: GetOptions = {"version": version_id} if version_id else {}
        url = f"{self.url}/{name}"
        first_meta: ObjectMeta | None = None
        stream: Any = None
        offset = 0

        async def read_chunk() -> bytes:
            nonlocal stream, first_meta
            chunks, stream = stream, None  # a failed stream is not used again
            if chunks is None:
                if offset:
                    options["range"] = {"offset": offset}
                response = await self.client.get_async(name, options=options)
                first_meta = first_meta or response.meta
                if response.meta["e_tag"] != first_meta["e_tag"]:
                    raise ObjectUnusable(f"{url} was replaced while it was read")
                self.has_seen_versions |= first_meta["version"] not in {None, "null"}
                chunks = response.stream(_CHUNK_BYTES)
            chunk = bytes(await anext(chunks, b""))
            stream = chunks
            return chunk

        while chunk := await self._retrier.run("read", url, read_chunk, _CHUNK_BYTES):
            offset += len(chunk)
            yield chunk
            if first_meta is not None and offset == first_meta["size"]:
                return

    async def iter_pages(
        self, prefix: str, start_after: str = "", *, is_recursive: bool = True
    ) -> AsyncGenerator[list[ObjectMeta]]:
        """Yield the pages of obstore's listing. Raises ForeignName."""
        url = f"{self.url}/{prefix}"
        if not is_recursive:
            send = partial(self.client.list_with_delimiter_async, prefix or None)
            yield list((await self._retrier.run("list", url, send, _CHUNK_BYTES))["objects"])
            return
        stream: Any = None

        async def read_page() -> list[ObjectMeta]:
            nonlocal stream
            pages, stream = stream, None  # a failed stream is not used again
            if pages is None:
                pages = self.client.list(prefix or None, offset=start_after or None, chunk_size=_PAGE_OBJECTS)
            page: list[ObjectMeta] = await anext(pages, [])
            stream = pages
            return page

        while page := await self._retrier.run("list", url, read_page, _CHUNK_BYTES):
            start_after = page[-1]["path"]
            yield page

    async def iter_entries(
        self, prefix: str, start_after: str, *, is_recursive: bool, has_versions: bool
    ) -> AsyncGenerator[tuple[str, ObjectVersion]]:
        """Yield the entries of the service's own listing, each with its name below the store's prefix."""
        first_key = start_after and self.key_prefix + start_after
        query = ListingQuery(self.key_prefix + prefix, first_key, "" if is_recursive else "/", has_versions)
        url = f"{self.url}/{prefix}"
        marker: Mapping[str, str] = {}
        while True:
            page = await self._retrier.run("list", url, partial(self._fetch_page, url, query, marker), _CHUNK_BYTES)
            for version in page.versions:
                if version.key.startswith(query.prefix) and version.key > first_key:
                    yield version.key.removeprefix(self.key_prefix), version
            if not page.marker:
                return
            if page.marker == marker:
                raise SystemRejected(f"cannot list {url}: the service repeats a page")
            marker = page.marker

    async def _fetch_page(self, url: str, query: ListingQuery, marker: Mapping[str, str]) -> ListingPage:
        if self._access.ca_pem and self._tls is None:
            self._tls = await asyncio.to_thread(_create_tls_context, self._access.ca_pem)
        request_url, headers = self._access.build_listing_request(query, marker)
        try:
            response = await web.send_request(
                "GET",
                request_url,
                headers=headers,
                tls=self._tls,
                timeout_seconds=RESPONSE_TIMEOUTS.max_seconds,
                bytes_max=_PAGE_BYTES_MAX,
            )
        except web.WebRequestFailed as error:
            raise SystemUnreachable(f"cannot list {url}: {error}") from None
        if response.status != 200:
            raise classify_response(response.status, find_error_code(response.body.decode("latin-1")), "list", url)
        try:
            return await asyncio.to_thread(self._access.parse_listing, response.body)
        except ValueError:
            raise SystemRejected(f"cannot list {url}: the response is not a listing") from None


def _create_tls_context(ca_pem: bytes) -> ssl.SSLContext:
    """Create a context that trusts private CAs and the system's, as obstore does."""
    context = web.create_tls_context(ca_pem.decode(errors="ignore"))
    context.load_default_certs()
    return context
