"""The endpoint, credentials and listings of a bucket in Google Cloud Storage. The functions raise BadRequest."""

from collections.abc import Mapping
from typing import Final

import msgspec

from strongroom_node.backup.object_stores.buckets import GCSBucket, find_node_endpoint
from strongroom_node.backup.object_stores.clients import BucketAccess
from strongroom_node.backup.object_stores.listing import (
    ListingPage,
    ListingQuery,
    ObjectVersion,
    encode_query,
    omit_empty,
)
from strongroom_node.sdk.cloud.gcp.client import GCPClient, parse_key_file
from strongroom_node.sdk.cloud.tokens import TokenCache
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

_DEFAULT_ENDPOINT: Final = "https://storage.googleapis.com"
_GENERATION_DIGITS: Final = 20


class GCSAccess(BucketAccess):
    """Sends the access tokens of `tokens`, or an empty one: with `skip_signature`, writes use the node's identity."""

    scheme = "gs"

    def __init__(self, bucket: str, endpoint: str, tokens: TokenCache | None) -> None:
        super().__init__(bucket, {"base_url": endpoint})
        self._tokens = tokens
        self._token = ""

    async def refresh_credential(self) -> None:
        """Obtain an access token; see `BucketAccess`."""
        if self._tokens is not None:
            self._token = await self._tokens.get()
        self.credential = {"token": self._token}

    def invalidate_credential(self) -> None:
        """Discard the cached token."""
        if self._tokens is not None:
            self._tokens.invalidate(self._token)

    def build_listing_request(self, query: ListingQuery, marker: Mapping[str, str]) -> tuple[str, Mapping[str, str]]:
        """Return a request for `objects.list` of the JSON API."""
        parameters = {
            "prefix": query.prefix,
            "delimiter": query.delimiter,
            "startOffset": query.start_after,
            "versions": "true" if query.has_versions else "",
            **marker,
        }
        url = f"{self.config['base_url']}/storage/v1/b/{self.bucket}/o?{encode_query(omit_empty(parameters))}"
        return url, {"Authorization": f"Bearer {self._token}"} if self._token else {}

    def parse_listing(self, body: bytes) -> ListingPage:
        """Parse the response to `objects.list`."""
        try:
            page = msgspec.json.decode(body)
            versions = [
                ObjectVersion(
                    key=str(item["name"]),
                    size=int(item["size"]),
                    version_id=item["generation"],
                    is_current="timeDeleted" not in item,
                    order=item["generation"].zfill(_GENERATION_DIGITS),
                    digest=item.get("md5Hash") or item["generation"],
                )
                for item in page.get("items", ())
            ]
        except (*JSON_ERRORS, AttributeError, KeyError, TypeError):
            raise ValueError("the listing is malformed") from None
        return ListingPage(versions, omit_empty({"pageToken": str(page.get("nextPageToken") or "")}))


def resolve_address(bucket: str) -> BucketAccess:
    """Resolve `gs://bucket` with this machine's Application Default Credentials."""
    return resolve_bucket(GCSBucket(google_gcs_bucket=bucket))


def resolve_bucket(bucket: GCSBucket) -> BucketAccess:
    """Resolve a schedule's bucket. Blocks."""
    try:
        key = parse_key_file(bucket.google_service_account_key) if bucket.google_service_account_key else None
    except BadRequest as error:
        raise BadRequest(f"google_service_account_key has {error}") from None
    endpoint = bucket.endpoint or _find_emulator()
    if endpoint and key is None:
        return GCSAccess(bucket.google_gcs_bucket, endpoint, None)
    tokens = GCPClient(lambda: key, require_host_identity=lambda _advice: None, is_pooled=False).tokens
    endpoint = endpoint or find_node_endpoint(("GOOGLE_BASE_URL",)) or _DEFAULT_ENDPOINT
    return GCSAccess(bucket.google_gcs_bucket, endpoint, tokens)


def _find_emulator() -> str:
    host = find_node_endpoint(("STORAGE_EMULATOR_HOST",))
    return host if not host or "://" in host else f"http://{host}"
