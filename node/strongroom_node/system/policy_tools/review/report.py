"""`sys/policies/review`: everyone who has access below a folder, and whether they used that access.

The cursor holds the position of the last principal and the number of hidden rows. Any node can therefore continue the
scan after a failover, and no principal is skipped or repeated. The index is cached for the next page, and loaded again
if it is missing.
"""

from contextlib import aclosing
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import msgspec

from strongroom_node.core.mounts.query_routing import RoutedQuery, find_route
from strongroom_node.policy.query import Query
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import AnyValue, Bool, Int, StringList, Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.search import RESULTS_MAX, parse_limit
from strongroom_node.system.kv_tools.search_cursor import (
    CURSOR_CHARACTERS_MAX,
    KEY_PURPOSE,
    ScanPosition,
    decrypt_cursor,
    encrypt_cursor,
)
from strongroom_node.system.policy_tools.explain import API_PREFIX_HINT, has_api_prefix, suggest_api_path
from strongroom_node.system.policy_tools.principals import PrincipalIndex
from strongroom_node.system.policy_tools.review.folder_usage import FolderUsage
from strongroom_node.system.policy_tools.review.rows import RowBuilder
from strongroom_node.system.usage.lease_owners import SCAN_TIMEOUT_SECONDS
from strongroom_node.system.usage.query import UsageQuery

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_LIMITATIONS: Final = (
    "Not listed: batch tokens, and the identities of other namespaces, including the administrators of ancestors.",
    "A provider's users are listed once they have an entity or a mapping. The rows of roles and groups cover others.",
    "A person's account and groups at a provider are as of their last login or SCIM update, and may be gone.",
    "Access through an auth method's group mapping is listed for a person only while they hold a token.",
    "Not listed: what someone could gain by changing policies, identities or auth methods, or with a child token.",
    "A change that was made during the review may be missing.",
)


@dataclass(slots=True)
class _ReviewIndex:
    """What every page needs, and only a scan can provide."""

    principals: PrincipalIndex = field(default_factory=PrincipalIndex)
    usage: FolderUsage = field(default_factory=FolderUsage)

    def __len__(self) -> int:
        return self.usage.size + len(self.principals.credentials)


def _parse_folder(engine: SystemEngine, request: Request) -> str:
    """Return the folder of API paths that a request names, or "" for the namespace. Raises BadRequest."""
    folder: str = request.get("path", "").removeprefix("/").removesuffix("*")
    if not folder.isprintable() or "*" in folder or not {"", "+"}.isdisjoint(folder.split("/")[:-1]):
        raise BadRequest("path must be a folder without wildcards, empty segments or control characters")
    if folder and not folder.endswith("/"):
        raise BadRequest('path must be a folder, which ends with "/"; for a single path, use "policy who"')
    descendants = engine.components.descendants
    namespace_id, relative = descendants.locate(folder)
    route = find_route(descendants.open(namespace_id).router, relative)
    target = RoutedQuery(Query((Operation.READ,), relative), route)
    if has_api_prefix(target):
        raise BadRequest(API_PREFIX_HINT)
    return folder.removesuffix(relative) + (suggest_api_path(target) or relative)


async def review_access(engine: SystemEngine, request: Request) -> Response:
    """Return one page of the review of a folder."""
    components = engine.components
    limit = parse_limit(request)
    folder = _parse_folder(engine, request)
    key = components.tokens.derive_key(KEY_PURPOSE)
    associated_data = msgspec.json.encode([request.token, "review of principals", folder])  # 0.10.0 has another order
    cursor = request.get("after", "")
    after = decrypt_cursor(key, associated_data, cursor) if cursor else ScanPosition(counts=(0,))
    authorizer = await components.authorizers.load(request)
    notes = []
    index: _ReviewIndex | None = engine.scans.pop_lookup_table(cursor)
    if index is None:
        index = _ReviewIndex()
        await index.principals.load(engine, request)
        notes += [*_LIMITATIONS, *await index.usage.load(UsageQuery(engine, authorizer), folder)]
    review = RowBuilder(engine, authorizer, folder, index.usage, hidden_count=after.counts[0])
    await review.load_token_roles(index.principals.credentials.records)
    mounts = components.mounts.all().values()
    if namespace_path := folder.removesuffix(components.descendants.locate(folder)[1]):
        notes.append(f"The folder is in the namespace {namespace_path}. Repeat the review there, for its identities.")
    elif not any(mount.path.startswith(folder) or folder.startswith(mount.path) for mount in mounts):
        notes.insert(0, "No mount of this namespace serves the folder. Check its spelling, and the namespace.")
    deadline = components.now() + SCAN_TIMEOUT_SECONDS
    cursor = ""
    async with aclosing(index.principals.iter_principals(components, after)) as principals:
        async for position, principal in principals:
            if principal is not None:
                await review.add_rows(principal)
            if len(review.rows) >= limit or components.now() >= deadline:
                cursor = encrypt_cursor(key, associated_data, position._replace(counts=(review.hidden_count,)))
                engine.scans.cache_lookup_table(cursor, index)
                break
    gaps = []
    if review.hidden_count:
        gaps.append(f"This token may not see the policy, identity, group or role of {review.hidden_count:,} row(s).")
    if any(mount.is_auth and mount.is_external for mount in mounts):
        gaps.append("The roles of external auth plugins cannot be read. Only their current tokens are listed.")
    data = {"path": folder, "rows": review.rows, "hidden": review.hidden_count, "gaps": gaps, "notes": notes}
    return Response(data={**data, "next": cursor, "complete": not (cursor or gaps)})


PATHS: Final = (
    Path(
        "policies/review",
        fields={
            "path": Text("A folder of API paths or of KV secrets, with its final slash. Empty for the namespace."),
            "limit": Int(
                f"A page ends with the identity that reaches this number of rows, up to {RESULTS_MAX}.",
                default=RESULTS_MAX,
                ignores_null=True,
            ),
            "after": Text("The `next` of the previous page.", max_length=CURSOR_CHARACTERS_MAX),
        },
        update=review_access,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        body_bytes_max=64 << 10,
        response_fields={
            "path": Text("The folder of API paths that was reviewed."),
            "rows": AnyValue(
                "Each has identity, kind, entity_id, path, capabilities, access, policy, via, last_used, "
                "last_active, source and created_by. A page that is not the last may have none."
            ),
            "hidden": Int("The number of rows up to this page that the token may not see."),
            "gaps": StringList("Why rows are missing, up to this page."),
            "notes": StringList("What a review cannot know. Collect them from all pages."),
            "next": Text("The cursor of the next page; empty on the last page."),
            "complete": Bool("Whether this is the last page, and no page lacks a row."),
        },
        reaches=(Equivalent(Operation.LIST, "policies/acl/", applies_to=Operation.UPDATE),),
        help="List the people, roles and tokens that have access below a folder, with their last use.",
    ),
)
