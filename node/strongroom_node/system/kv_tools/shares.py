"""`sys/wrapping/share`: create, list and withdraw the links that share a secret's values."""

from typing import TYPE_CHECKING, Final

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.components import Components
from strongroom_node.core.shares import Share
from strongroom_node.core.wrapping import WRAP_PATH
from strongroom_node.engines.kv.catalog import has_secret, is_kv_mount, is_versioned_mount, read_secret_metadata
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, AnyValue, Duration, Int, Map, Text
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_node.system.self_service import authorize_self_service, deny_request

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


def _identify_sender(components: Components, request: Request) -> str:
    """Return the caller's entity, so that a later login finds its links, or else its token's key."""
    return (request.auth and request.auth.entity_id) or components.tokens.compute_key(request.token)


async def _may_read_secret(authorizer: Authorizer, mount: Mount, path: str) -> bool:
    """Return whether a path has a KV secret's values, and the caller may read it without approval or MFA."""
    if not is_kv_mount(mount) or path.endswith("/"):
        return False
    if is_versioned_mount(mount) and not path.startswith(f"{mount.path}data/"):
        return False
    return (await authorizer.load_decision(Operation.READ, path)).allowed


async def _may_wrap(authorizer: Authorizer, request: Request) -> bool:
    """Return whether the caller could wrap the same values at `sys/wrapping/wrap`.

    The token's own namespace decides that request. A `deny` in this one counts too, because the share is stored here.
    """
    if authorizer.is_denied(Operation.UPDATE, WRAP_PATH):
        return False
    return (
        await authorizer.load_decision(Operation.UPDATE, WRAP_PATH, request.get("data"), request.get("ttl"))
    ).allowed


def _identify_version(components: Components, mount: Mount, request: Request) -> tuple[str, int, int]:
    """Return the ID and creation time of the request's KV v2 secret, and the shared version. They may be empty."""
    view = components.scope.view(mount.storage_prefix)
    name = request.get("path").removeprefix(f"{mount.path}data/")
    secret = read_secret_metadata(view, name) if is_versioned_mount(mount) and has_secret(view, name) else None
    if secret is None:
        return "", 0, 0
    return secret.id, secret.created, request.get("version", 0) or secret.current_version


async def create_share(engine: SystemEngine, request: Request) -> Response:
    """Wrap values so that the caller can withdraw them. Their source, if named, must be a secret that it may read."""
    components = engine.components
    authorizer = await authorize_self_service(components, request)
    path, data, ttl = request.get("path", ""), request.get("data"), request.get("ttl")
    if not data or ttl < 1:
        raise BadRequest("data is required, and ttl must be at least one second")
    route = authorizer.find_route(path) if path else None
    is_source_allowed = not path or (route and await _may_read_secret(authorizer, route.mount, path))
    if not (is_source_allowed and await _may_wrap(authorizer, request)):
        raise deny_request(request)
    share = Share(
        path and components.namespace.path + path,
        _identify_sender(components, request),
        request.auth.display_name if request.auth else "",
        engine.system.now(),
        components.namespace.path + route.mount.path if route else "",
        route.mount.accessor if route else "",
        *(_identify_version(components, route.mount, request) if route else ("", 0, 0)),
    )
    info = await components.wrapping.create_share(request, Response(data=data), share, ttl)
    return Response(wrap_info=info, source=share.build_event("share"))


async def list_shares(engine: SystemEngine, request: Request) -> Response:
    """Return the caller's own open links."""
    components = engine.components
    await authorize_self_service(components, request)
    shares = [
        {
            "accessor": entry.accessor,
            "path": share.path.removeprefix(components.namespace.path),
            "shared_at": format_rfc3339(share.shared_at),
            "expire_time": format_rfc3339(entry.expire_time),
        }
        for entry, share in components.wrapping.list_shares(_identify_sender(components, request))
    ]
    return Response(data={"shares": shares})


async def withdraw_share(engine: SystemEngine, request: Request) -> Response:
    """Revoke one of the caller's own open links."""
    components = engine.components
    await authorize_self_service(components, request)
    share = await components.wrapping.withdraw_share(_identify_sender(components, request), request.get("accessor", ""))
    return Response(raw=EncodedResponse(204, content_type=""), source=share.build_event("withdraw-share"))


PATHS: Final = allow_in_namespaces(
    Path(
        "wrapping/share",
        fields={
            "path": Text("API path of the values' KV secret, if any, such as secret/data/db.", max_length=4096),
            "version": Int("Their KV v2 version, whose destruction withdraws the link. Default: the latest."),
            "data": Map("The values to share.", required=True, secret=True, max_length=BULK_LENGTH_MAX),
            "ttl": Duration("How long the link can be opened.", default=3600),
        },
        read=list_shares,
        update=create_share,
        any_token=True,
        response_fields={"shares": AnyValue("Your open links, with accessor, path, shared_at and expire_time.")},
        reaches=Reach.CHECKED_BY_HANDLER,
        write_exposure=Exposure.TRANSIENT,
        help="Share a secret's values through a wrapping token, or list your open links.",
        description="Needs `update` on `sys/wrapping/wrap`, and with `path` also `read` on the secret, without "
        "approval or MFA. `sys/audit-find` then reports the share and its opening under the secret's path.",
    ),
    Path(
        "wrapping/share/withdraw",
        fields={"accessor": Text("Accessor of the link's wrapping token.", required=True, max_length=256)},
        update=withdraw_share,
        any_token=True,
        reaches=Reach.OWN_OBJECTS,
        help="Withdraw one of your open links.",
    ),
)
