"""`sys/capabilities*`: a token's capabilities on a path."""

from typing import TYPE_CHECKING, Any

from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, format_multierror
from strongroom_node.sdk.fields import StringList, Text, Unsupported
from strongroom_node.sdk.path import Exposure, Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_top_level_response
from strongroom_node.sdk.token import TokenEntry

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

PATHS_MAX = 1000
"""Maximum paths per request."""


async def read_token_capabilities(engine: SystemEngine, request: Request) -> Response:
    """Return the capabilities of the token in the request body."""
    paths = _parse_paths(request)
    token = request.get("token", "")
    if not token:
        raise BadRequest(format_multierror("no token found"))
    entry = engine.components.acl_resolver.lookup_token(token) or engine.components.descendants.lookup_token(token)
    if entry is None:
        raise BadRequest(format_multierror("invalid token"))
    return await _build_response(engine, entry, paths)


async def read_accessor_capabilities(engine: SystemEngine, request: Request) -> Response:
    """Return the capabilities of the token with the given accessor."""
    paths = _parse_paths(request)
    entry = engine.components.tokens.lookup_accessor(request.get("accessor", ""))
    if entry is None:
        raise BadRequest(format_multierror("invalid accessor"))
    return await _build_response(engine, entry, paths)


async def read_self_capabilities(engine: SystemEngine, request: Request) -> Response:
    """Return the capabilities of the caller's token."""
    if request.auth is None:
        raise PermissionDenied
    return await _build_response(engine, request.auth, _parse_paths(request))


def _parse_paths(request: Request) -> list[str]:
    paths: list[str] = request.get("paths") or request.get("path") or []
    if not paths:
        raise BadRequest("paths must be supplied")
    if len(paths) > PATHS_MAX:
        raise BadRequest(f"at most {PATHS_MAX} paths are allowed per request")
    return paths


async def _build_response(engine: SystemEngine, entry: TokenEntry, paths: list[str]) -> Response:
    descendants = engine.components.descendants
    data: dict[str, Any] = {}
    async for path in iter_time_sliced(paths):
        namespace_id, relative_path = descendants.locate(path.removeprefix("/"))
        with descendants.keep_open(namespace_id) as components:
            resolver = components.acl_resolver
            identity_policies = (
                resolver.get_identity_store(entry).get_policies(entry.entity_id) if entry.entity_id else ()
            )
            is_descendant = namespace_id != engine.components.namespace.id
            load = components.authorizers.load_in_subtree if is_descendant else components.authorizers.load_for_token
            authorizer = await load(entry, identity_policies)
            await authorizer.compile_rules(Operation.HELP, relative_path)
            data[path] = authorizer.list_capabilities(relative_path)
    if len(paths) == 1:
        data["capabilities"] = data[paths[0]]
    return build_top_level_response(data)


_PATHS_LENGTH_MAX = PATHS_MAX * 4100  # a request path has at most 4,096 bytes
_PATHS_FIELDS = {
    "paths": StringList("Paths to check.", max_length=_PATHS_LENGTH_MAX),
    "path": StringList("Deprecated name of `paths`.", deprecated=True, max_length=_PATHS_LENGTH_MAX),
}

PATHS = allow_in_namespaces(
    Path(
        "capabilities",
        fields={**_PATHS_FIELDS, "token": Text("Token to check.", secret=True)},
        update=read_token_capabilities,
        where=Where.ANY_NODE,
        write_exposure=Exposure.NOTHING,
        help="List a token's capabilities on the given paths.",
    ),
    Path(
        "capabilities-accessor",
        fields={**_PATHS_FIELDS, "accessor": Text("Accessor of the token to check.")},
        update=read_accessor_capabilities,
        where=Where.ANY_NODE,
        write_exposure=Exposure.NOTHING,
        help="List the capabilities of an accessor's token on the given paths.",
    ),
    Path(
        "capabilities-self",
        fields={
            **_PATHS_FIELDS,
            "token": Text("Not used.", secret=True),
            "namespace": Unsupported("send the header X-Vault-Namespace instead.", default="root"),
        },
        update=read_self_capabilities,
        where=Where.ANY_NODE,
        describes_caller=True,
        write_exposure=Exposure.NOTHING,
        help="List the calling token's capabilities on the given paths.",
    ),
)
