"""`sys/search`: find KV secrets by name or custom metadata, in all mounts.

Visibility is checked before a name is compared with the query. The work for a hidden name thus does not depend on the
query, and response times reveal nothing about its text.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import msgspec

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.engines.kv.catalog import is_kv_mount, is_versioned_mount, list_secret_names, read_secret_metadata
from strongroom_node.policy.visibility import SecretFilter, Visibility
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import AnyValue, Int, KeyValue, Text
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.search_cursor import KEY_PURPOSE, ScanPosition, decrypt_cursor, encrypt_cursor
from strongroom_node.system.self_service import authorize_self_service
from strongroom_storage.errors import KeyTooLong
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

DEADLINE_SECONDS: Final = 2.0
"""How long one request scans before it returns its results with a cursor."""
NAMES_PER_PAGE: Final = 128
"""How many names are listed at once. The deadline is checked, and hidden folders are skipped, after each such page."""

RESULTS_DEFAULT: Final = 100
RESULTS_MAX: Final = 1000
TEXT_CHARACTERS_MAX: Final = 256
WHERE_ITEMS_MAX: Final = 16

_LAST_CHARACTER: Final = "\U0010ffff"


@dataclass(frozen=True, slots=True)
class _Query:
    """The search criteria. `words` are case-folded; `path` is empty or ends with a slash."""

    words: tuple[str, ...]
    path: str
    where: dict[str, str]


DescribeSecret = Callable[[Mount, StorageView, str, Visibility], dict[str, Any] | None]
"""Formats a visible secret, given its mount's view and its name, or returns None to leave it out."""


class _Search:
    """One search request, which scans the KV mounts and collects a page of results."""

    def __init__(
        self, engine: SystemEngine, authorizer: Authorizer, query: _Query, limit: int, describe: DescribeSecret
    ) -> None:
        self._describe = describe
        self.results: list[dict[str, Any]] = []
        self._engine, self._authorizer, self._query, self._limit = engine, authorizer, query, limit
        self._deadline = engine.components.now() + DEADLINE_SECONDS
        self._last_visible: ScanPosition | None = None
        self._has_scanned_page = self._is_limit_reached = False

    async def run(self, start: ScanPosition) -> ScanPosition | None:
        """Collect the results after `start`. Return the position at which to continue, or None at the end."""
        for path, mount in sorted(self._engine.components.mounts.all().items()):
            is_selected = path.startswith(self._query.path) or self._query.path.startswith(path)
            if path >= start.mount and is_selected and is_kv_mount(mount) and not mount.tainted:
                position = await self._scan_mount(mount, start.name if path == start.mount else "")
                if position is not None:
                    return position
        return None

    async def _scan_mount(self, mount: Mount, after: str) -> ScanPosition | None:
        components, folder = self._engine.components, self._query.path[len(mount.path) :]
        secret_filter = self._authorizer.create_secret_filter(
            mount.path, is_versioned=is_versioned_mount(mount), start=folder
        )
        if secret_filter.find_hidden_folder(folder) is not None:
            return None
        try:
            view = components.router.get_route(mount).engine.view
        except NotFound:  # the mount was disabled during the scan
            return None
        while True:
            if self._has_scanned_page and components.now() >= self._deadline:
                # Prefer the last visible name, so that probing with the cursor reveals nothing about hidden names.
                return self._last_visible or ScanPosition(mount.path, after)
            self._has_scanned_page = True
            try:
                names = list_secret_names(view, folder, after, NAMES_PER_PAGE)
            except KeyTooLong:  # no secret can be below such a folder
                return None
            await self._engine.scans.run_steps(self._scan_names(mount, view, secret_filter, names))
            if self._is_limit_reached:
                return self._last_visible
            if len(names) < NAMES_PER_PAGE:
                return None
            hidden_folder = secret_filter.find_hidden_folder(names[-1])
            after = max(names[-1], hidden_folder + _LAST_CHARACTER) if hidden_folder else names[-1]

    def _scan_names(
        self, mount: Mount, view: StorageView, secret_filter: SecretFilter, names: list[str]
    ) -> Iterator[None]:
        """Collect the matches among `names`, one name per step. Stop at the first match that exceeds the limit."""
        last_visible, words = "", [word for word in self._query.words if "*" not in word]
        patterns = [word.split("*") for word in self._query.words if "*" in word]
        try:
            for name in names:
                yield
                visibility = secret_filter.check(name)
                if visibility is Visibility.HIDDEN:
                    continue
                folded_path = (mount.path + name).casefold()
                is_match = all(map(folded_path.__contains__, words)) and _matches_patterns(folded_path, patterns)
                if is_match and (result := self._describe(mount, view, name, visibility)):
                    if len(self.results) == self._limit:
                        self._is_limit_reached = True
                        return
                    self.results.append(result)
                last_visible = name
        finally:
            if last_visible:
                self._last_visible = ScanPosition(mount.path, last_visible)


def _matches_patterns(path: str, patterns: list[list[str]]) -> bool:
    """Return whether a path contains the fragments of each pattern in their order. This never backtracks."""
    for fragments in patterns:
        end = 0
        for fragment in fragments:
            start = path.find(fragment, end)
            if start < 0:
                return False
            end = start + len(fragment)
    return True


def _describe_match(
    where: dict[str, str], now: Callable[[], float], mount: Mount, view: StorageView, name: str, visibility: Visibility
) -> dict[str, Any] | None:
    """Format a result, or return None if `where` excludes it. Metadata that the caller cannot read is absent."""
    secret = read_secret_metadata(view, name) if visibility is Visibility.METADATA else None
    custom_metadata = {} if secret is None else secret.custom_metadata or {}
    if not where.items() <= custom_metadata.items():
        return None
    version = None if secret is None else secret.get_version(secret.current_version)
    return {
        "path": mount.path + name,
        "mount": mount.path,
        "name": name,
        "kv_version": 2 if is_versioned_mount(mount) else 1,
        "version": None if secret is None or version is None else secret.current_version,
        "updated_time": None if version is None else format_micros(version.created),
        "deleted": None if version is None else version.is_deleted_or_destroyed(seconds_to_micros(now())),
    }


async def search_secrets(engine: SystemEngine, request: Request) -> Response:
    """Return one page of the matching secrets that the caller may see."""
    authorizer = await authorize_self_service(engine.components, request)
    describe = partial(_describe_match, request.get("where", {}), engine.components.now)
    results, cursor = await scan_secrets(engine, request, authorizer, describe)
    return Response(data={"results": results, "next": cursor})


def parse_limit(request: Request) -> int:
    """Return the field `limit`. Raises BadRequest."""
    limit: int = request.get("limit")
    if not 1 <= limit <= RESULTS_MAX:
        raise BadRequest(f"limit must be between 1 and {RESULTS_MAX}")
    return limit


async def scan_secrets(
    engine: SystemEngine, request: Request, authorizer: Authorizer, describe: DescribeSecret
) -> tuple[list[dict[str, Any]], str]:
    """Describe one page of the secrets that an ACL may see, and return the next cursor.

    The request's fields `text`, `path`, `limit` and `after` select the page.
    """
    limit = parse_limit(request)
    path = request.get("path", "").strip("/")
    if not path.isprintable():
        raise BadRequest("path must not contain control characters")
    query = _Query(tuple(request.get("text", "").casefold().split()), path and path + "/", request.get("where", {}))
    key = engine.components.tokens.derive_key(KEY_PURPOSE)
    associated_data = msgspec.json.encode([request.token, query], order="sorted")
    start = decrypt_cursor(key, associated_data, cursor) if (cursor := request.get("after", "")) else ScanPosition()
    search = _Search(engine, authorizer, query, limit, describe)
    position = await search.run(start)
    return search.results, "" if position is None else encrypt_cursor(key, associated_data, position)


PATHS: Final = (
    Path(
        "search",
        fields={
            "text": Text(
                "Words that the secret's path must all contain, case-insensitively. * matches any text.",
                max_length=TEXT_CHARACTERS_MAX,
            ),
            "path": Text("Search only this mount or folder, such as secret/team/.", max_length=1024),
            "where": KeyValue("Custom metadata that the secret must have.", max_items=WHERE_ITEMS_MAX),
            "limit": Int(
                f"Maximum number of results, up to {RESULTS_MAX}.", default=RESULTS_DEFAULT, ignores_null=True
            ),
            "after": Text("The `next` cursor of the previous response."),
        },
        update=search_secrets,
        any_token=True,
        where=Where.ANY_NODE,
        in_namespaces=True,
        body_bytes_max=64 << 10,
        response_fields={
            "results": AnyValue("Secrets, with path, mount, name, kv_version, version, updated_time, deleted."),
            "next": Text("The cursor for `after`; empty when the search is complete."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        write_exposure=Exposure.NOTHING,
        help="Find KV secrets by name or custom metadata.",
        description="Returns the secrets whose folder the token may list, and never their values. "
        "A `deny` on this path forbids searching.",
    ),
)
