"""Create obstore's clients, from an endpoint and credentials that we have resolved.

obstore adds the environment's variables to any configuration. Credentials are therefore passed as a provider, which
takes precedence. Otherwise the node's session token could accompany configured keys to a configured endpoint.
"""

import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, ClassVar, Final

from obstore import exceptions
from obstore.store import AzureStore, GCSStore, S3Store

from strongroom_node.backup.object_stores.listing import ListingPage, ListingQuery
from strongroom_node.sdk.errors import BadRequest, SystemRejected

Client = S3Store | AzureStore | GCSStore

_CLIENT_TYPES: Final[dict[str, Callable[..., Client]]] = {"s3": S3Store, "az": AzureStore, "gs": GCSStore}
_ENDPOINT: Final = re.compile(r"https?://[!-~]+", re.IGNORECASE)
_TIMEOUTS: Final = {
    "connect_timeout": timedelta(seconds=5),
    "read_timeout": timedelta(seconds=120),  # covers sending a part, at 140 KB/s or more
    "timeout": timedelta(hours=12),  # covers a whole download
}
_RETRY_DELAYS: Final = {
    "retry_timeout": timedelta(minutes=3),
    "backoff": {"init_backoff": timedelta(seconds=0.2), "max_backoff": timedelta(seconds=5), "base": 3},
}


class BucketAccess(ABC):
    """A bucket's endpoint and credentials. `config` has obstore's options. The constructor raises BadRequest."""

    scheme: ClassVar[str]

    def __init__(self, bucket: str, config: Mapping[str, Any], ca_file: str = "") -> None:
        self.bucket = bucket
        self.config = config
        self.credential: dict[str, Any] | None = {}
        """The latest credential in obstore's form, or None if obstore finds it. obstore's threads read it."""
        try:
            self.ca_pem = Path(ca_file).read_bytes() if ca_file else b""
        except OSError as error:
            raise BadRequest(f"cannot read AWS_CA_BUNDLE: {error.strerror}") from None

    @abstractmethod
    async def refresh_credential(self) -> None:
        """Make `credential` valid for the next minutes. Raises RequestError."""

    @abstractmethod
    def invalidate_credential(self) -> None:
        """Make the next refresh bypass its cache."""

    @abstractmethod
    def build_listing_request(self, query: ListingQuery, marker: Mapping[str, str]) -> tuple[str, Mapping[str, str]]:
        """Return the URL and the headers of a GET for one page. `marker` is that of the previous page."""

    @abstractmethod
    def parse_listing(self, body: bytes) -> ListingPage:
        """Parse one page. Raises ValueError."""

    def build_url(self, prefix: str) -> str:
        """Return the address of a prefix, for messages."""
        return f"{self.scheme}://{self.bucket}/{prefix}".rstrip("/")

    def create_client(self, prefix: str, *, has_checksums: bool = False, retries: int = 0) -> Client:
        """Create a client. Blocks. Raises BadRequest."""
        self._require_valid_config(prefix)
        # obstore follows redirects, and would leave TLS for one unless plaintext is disabled.
        allows_plaintext = any(str(value).strip().lower().startswith("http:") for value in self.config.values())
        options: dict[str, Any] = {**_TIMEOUTS, "allow_http": allows_plaintext}
        if self.ca_pem:
            options["root_certificate"] = self.ca_pem
        try:
            return _CLIENT_TYPES[self.scheme](
                self.bucket,
                prefix=prefix or None,
                config={**self.config, **({"checksum_algorithm": "SHA256"} if has_checksums else {})},
                client_options=options,
                retry_config={**_RETRY_DELAYS, "max_retries": retries},
                credential_provider=None if self.credential is None else self._get_credential,
            )
        except exceptions.BaseError, ValueError:  # its message may quote a credential
            url = self.build_url(prefix)
            raise BadRequest(
                f"cannot open {url}: its prefix or the cloud's environment variables are invalid"
            ) from None

    def require_valid_credential(self) -> None:
        """Raise SystemRejected for a credential that no header can hold, because obstore would panic."""
        if not all(((self.credential or {}).get(name) or "").isprintable() for name in ("access_key_id", "token")):
            raise SystemRejected(
                f"the access key or token for {self.build_url('')} has a line break or control character"
            )

    def _require_valid_config(self, prefix: str) -> None:
        """Reject the values for which obstore would panic at the first request."""
        url = self.build_url(prefix)
        if not self.config.get("region", "").isprintable():
            raise BadRequest(f"cannot open {url}: its region has a line break or control character")
        endpoint = self.config.get("endpoint") or self.config["base_url"]
        if not _ENDPOINT.fullmatch(endpoint.strip() if self.scheme == "az" else endpoint):  # obstore trims only Azure's
            raise BadRequest(f"cannot open {url}: its endpoint must start with https:// or http://, and have no spaces")

    def _get_credential(self) -> dict[str, Any]:
        return {**(self.credential or {}), "expires_at": datetime.now(UTC)}  # so that obstore does not cache it
