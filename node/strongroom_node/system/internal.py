"""`sys/internal/*`: data for user interfaces, and the OpenAPI document."""

import asyncio
from typing import TYPE_CHECKING, Any

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.fields import Bool, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, allow_in_namespaces
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_node.sdk.treatment import NamespaceFrom
from strongroom_node.system.mounts.entries import describe_mount
from strongroom_node.system.openapi.document import list_visible_mounts

if TYPE_CHECKING:
    from strongroom_node.sdk.mount import Mount
    from strongroom_node.system.engine import SystemEngine

COUNT_PAGE_SIZE = 1000
"""Entries counted between yields to the event loop."""


async def list_ui_mounts(engine: SystemEngine, request: Request) -> Response:
    """List the mounts that are publicly visible or on which the token has any capability."""
    components = engine.components
    secret_mounts: dict[str, Any] = {}
    auth_mounts: dict[str, Any] = {}
    authorizer = None if request.auth is None else await components.authorizers.load(request)
    mounts = components.mounts.all()
    async for path in iter_time_sliced(sorted(mounts)):
        mount = mounts[path]
        is_public = mount.config.listing_visibility == "unauth"
        if authorizer is None:
            if not is_public:
                continue
            description: dict[str, Any] = {
                "type": mount.type,
                "description": mount.description,
                "options": mount.options,
            }
        elif is_public or authorizer.has_mount_access(path):
            description = describe_mount(components, mount)
        else:
            continue
        if mount.is_auth:
            auth_mounts[path.removeprefix("auth/")] = pre_encode_if_many_records(description, len(mounts))
        else:
            secret_mounts[path] = pre_encode_if_many_records(description, len(mounts))
    return Response(data={"auth": auth_mounts, "secret": secret_mounts})


async def read_ui_mount(engine: SystemEngine, request: Request) -> Response:
    """Return the mount that contains a path. CLIs call this as a preflight check before accessing a KV path."""
    path: str = request.get("path")
    prefix = path if path.endswith("/") else path + "/"
    if request.auth is None:
        raise PermissionDenied
    namespace_id, relative = engine.components.descendants.locate(prefix)
    with engine.components.descendants.keep_open(namespace_id) as components:
        route = components.router.find(relative)
        authorizer = await components.authorizers.load(request)
    if route is None or not _is_mount_visible(authorizer, route.mount, relative):
        raise PermissionDenied(
            f'preflight capability check returned 403, please ensure client\'s policies grant access to path "{prefix}"'
        )
    description = describe_mount(components, route.mount)
    return Response(data={**description, "path": prefix.removesuffix(relative) + route.mount.path})


def _is_mount_visible(authorizer: Authorizer, mount: Mount, path: str) -> bool:
    """Return whether the caller's policies grant anything on the mount or on the requested path."""
    return authorizer.has_mount_access(mount.path) or authorizer.list_capabilities(path) != ["deny"]


async def read_resultant_acl(engine: SystemEngine, request: Request) -> Response:
    """Return the effective ACL of the caller's token."""
    authorizer = await engine.components.authorizers.load(request)
    return Response(data=await authorizer.describe_rules(engine.components.namespace.path))


async def count_tokens(engine: SystemEngine, _request: Request) -> Response:
    """Count the service tokens."""
    view = engine.components.scope.view("token/accessor/")
    total, after = 0, ""
    while page := view.list_page("", after, COUNT_PAGE_SIZE):
        total, after = total + len(page), page[-1]
        await asyncio.sleep(0)
    return Response(data={"counters": {"service_tokens": {"total": total}}})


async def count_entities(engine: SystemEngine, _request: Request) -> Response:
    """Count the entities."""
    return Response(data={"counters": {"entities": {"total": engine.components.identity.count_entities()}}})


async def read_openapi(engine: SystemEngine, request: Request) -> Response:
    """Return the OpenAPI document for the mounts that are visible to the token."""
    is_generic = bool(request.get("generic_mount_paths"))
    visible_paths, selected_mount = (
        await list_visible_mounts(engine.components, request),
        request.get("mount", "").strip("/"),
    )
    paths = tuple(path for path in visible_paths if not selected_mount or path == f"{selected_mount}/")
    document = await engine.openapi_cache.load(engine.components, paths, generic_mount_paths=is_generic)
    return Response(raw=EncodedResponse(200, document))


PATHS = allow_in_namespaces(
    Path("internal/ui/mounts", read=list_ui_mounts, unauthenticated=True, help="List the mounts a user may see."),
    Path(
        "internal/ui/mounts/{path+}",
        fields={"path": Text("A path inside the mount.")},
        read=read_ui_mount,
        any_token=True,
        usage_omits_path_params=True,  # usage counters must not reveal a path of another mount
        namespace_from=NamespaceFrom.MOUNT_PATH,
        help="Find the mount of a path.",
    ),
    Path(
        "internal/ui/resultant-acl",
        read=read_resultant_acl,
        describes_caller=True,
        help="Show the effective ACL of the calling token.",
    ),
    Path("internal/counters/tokens", read=count_tokens, reaches=Reach.OWN_OBJECTS, help="Count the service tokens."),
    Path("internal/counters/entities", read=count_entities, help="Count the entities."),
    Path(
        "internal/specs/openapi",
        fields={
            "generic_mount_paths": Bool("Represent mount paths as path parameters.", query=True, default=False),
            "mount": Text("Describe only the mount at this path, such as `transit/` or `auth/ldap/`.", query=True),
            "context": Text("Context for readers of the document."),
        },
        read=read_openapi,
        update=read_openapi,
        unauthenticated=True,
        help="Describe all mounted paths as OpenAPI 3.",
    ),
)
