"""An entry of the static secret cache, and the requests and responses that it can hold. No I/O."""

import asyncio
import math
import re
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from strongroom_client.errors import ResponseInvalid
from strongroom_client.response import Body, Response
from strongroom_client.subscription import Subscription
from strongroom_node.agent.proxy.messages import ProxyRequest, Send, is_stale
from strongroom_node.agent.proxy.write_effects import SecretLocation

MOUNT_LOOKUP_PREFIX: Final = "sys/internal/ui/mounts/"

_HEADERS_OMITTED_FROM_KEY: Final = frozenset(
    {"accept", "accept-encoding", "content-type", "user-agent", "x-vault-request"}
)
"""Headers that the cache key omits, so that different programs with the same token share an entry."""

_BATCH_TOKEN_PREFIXES: Final = ("hvb.", "b.")
"""The prefixes of batch tokens. Their reads are never a hit: a watch does not detect their expiry in time."""

_VERSION_QUERY: Final = re.compile(r"(version=\d{1,9})?")
_LIST_REQUESTS: Final = frozenset({("LIST", ""), ("LIST", "list=true"), ("GET", "list=true")})


class EntryKey(NamedTuple):
    """The key of an entry. `namespace` comes from the header; `path` may start with child namespaces."""

    token: str
    namespace: str
    path: str
    """The watched path. That of a listing ends in a slash."""
    query: str
    caller: str
    """A hash of the headers by which the server may authorize, including the token and the namespace."""

    @property
    def is_listing(self) -> bool:
        """Whether the entry holds the names in a folder."""
        return self.path.endswith("/")

    @property
    def variant_group(self) -> tuple[str, str, str]:
        """What a token's entries for one path have in common. They differ in their queries or headers."""
        return self.token, self.namespace, self.path

    @property
    def has_batch_token(self) -> bool:
        """Whether the caller's token is a batch token."""
        return self.token.startswith(_BATCH_TOKEN_PREFIXES)

    @property
    def is_for_outage_only(self) -> bool:
        """Whether the request is always forwarded while the server responds."""
        return self.is_listing or bool(self.query) or self.has_batch_token


class MountLookup(NamedTuple):
    """The response to the preflight request of a KV client. `path` is empty if the server has rejected it."""

    response: Response
    path: str
    is_versioned: bool

    def contains(self, path: str) -> bool:
        """Return whether a path is in this mount."""
        return bool(self.path) and f"{path}/".startswith(self.path)


@dataclass(slots=True, eq=False, repr=False)
class Entry:
    """One token's watch on one secret or listing, and the response that the watch keeps valid."""

    key: EntryKey
    location: SecretLocation
    request: ProxyRequest
    forward: Send
    used_at: float
    subscription: Subscription = field(init=False)
    cleanup: ExitStack = field(default_factory=ExitStack)
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    generation: int = 0
    """Counts invalidations. A response is cached only if none happened while it was in flight."""
    write_count: int = 0
    """Counts the writes through the proxy that may have changed the secret. A read that overlaps one is no hit."""
    response: Response | None = None
    index: int | None = None
    """The watch's index when `response` was read."""
    fetched_at: float = 0.0
    deleted_at: float = math.inf
    """The monotonic time at which `delete_version_after` deletes the version in `response`."""
    mount: MountLookup | None = None
    is_fresh: bool = False
    """Whether `response` can be a hit. Otherwise it is only served during an outage."""
    needs_refetch: bool = False
    is_evicted: bool = False
    reads_in_flight: int = 0
    children: frozenset[str] | None = None
    """The paths in a listing's latest response. They outlast its invalidation."""


def build_entry_key(request: ProxyRequest) -> EntryKey | None:
    """Return the key of a request, or None if it is not a read or a listing that a watch covers."""
    is_listing = (request.method, request.query.lower()) in _LIST_REQUESTS
    raw_path = unquote(request.target.partition("?")[0])
    if is_listing or request.api_path.startswith(MOUNT_LOOKUP_PREFIX):
        raw_path = raw_path.removesuffix("/")
    if not (
        (is_listing or (request.method == "GET" and _VERSION_QUERY.fullmatch(request.query)))
        and raw_path == request.path
        and raw_path.startswith("/v1/")
        and not (request.body or request.is_wrapped)
        and request.token
    ):
        return None
    caller = ProxyRequest("", "", request.headers).compute_cache_key(_HEADERS_OMITTED_FROM_KEY)
    if is_listing:
        return EntryKey(request.token, request.namespace, f"{request.api_path}/", "", caller)
    return EntryKey(request.token, request.namespace, request.api_path, request.query, caller)


def build_read(request: ProxyRequest, path: str) -> ProxyRequest:
    """Return the same caller's read of another path, or its listing if the path ends in a slash."""
    return replace(request, method="GET", target=f"/v1/{quote(path)}{'?list=true' if path.endswith('/') else ''}")


def parse_mount_lookup(response: Response) -> MountLookup:
    """Parse any response to a mount lookup."""
    data = _parse_data(response)
    options = data.get("options")
    is_versioned = isinstance(options, dict) and str(options.get("version")) == "2"
    return MountLookup(response, str(data.get("path") or ""), is_versioned)


def list_children(folder: str, listing: Response, mount: MountLookup) -> frozenset[str]:
    """Return the paths at which a client reads the secrets, and lists the subfolders, that a listing names."""
    secret_prefix = folder.replace(f"{mount.path}metadata/", f"{mount.path}data/", 1) if mount.is_versioned else folder
    keys = _parse_data(listing).get("keys")
    names = map(str, keys if isinstance(keys, list) else ())
    return frozenset((folder if name.endswith("/") else secret_prefix) + name for name in names)


def _parse_data(response: Response) -> Body:
    try:
        return response.data() if response.status == 200 else {}
    except ResponseInvalid:
        return {}


def is_static_secret(response: Response) -> bool:
    """Return whether a response is from a KV engine, and has neither a lease nor a wrapping token."""
    try:
        envelope = response.envelope() if response.status == 200 and not is_stale(response) else None
    except ResponseInvalid:
        return False
    if envelope is None or envelope.lease_id or envelope.wrap_info:
        return False
    return envelope.mount_type in ("kv", "generic")


def compute_seconds_until_deletion(response: Response) -> float:
    """Return how long a version remains readable by the server's clock: infinity without a limit, and 0 if unknown."""
    metadata = _parse_data(response).get("metadata")
    if not (isinstance(metadata, dict) and (deletion_time := metadata.get("deletion_time"))):
        return math.inf
    try:
        remaining = datetime.fromisoformat(deletion_time) - parsedate_to_datetime(response.get_header("Date"))
    except TypeError, ValueError:
        return 0.0
    return remaining.total_seconds() - 1  # `Date` is rounded down
