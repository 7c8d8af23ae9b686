"""`sys/wrapping/`: wrap, unwrap, look up and rewrap."""

from typing import TYPE_CHECKING, Final

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Text
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_node.sdk.treatment import NamespaceFrom

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def echo_data_for_wrapping(engine: SystemEngine, request: Request) -> Response:  # noqa: ARG001  -- handler signature
    """Echo the request data, which the pipeline then wraps."""
    if not request.wrap_ttl:
        raise BadRequest("endpoint requires response wrapping to be used")
    return Response(data=dict(request.data))


async def unwrap_response(engine: SystemEngine, request: Request) -> Response | None:
    """Return the wrapped response as it would originally have been sent.

    If the token stands for a control group request, execute that request instead, provided that it has been approved.
    """
    token = request.get("token", "") or request.token
    if engine.components.approvals.is_pending(token):
        return await engine.components.approvals.execute(request, token)
    body, share = await engine.components.wrapping.unwrap(request, request.get("token", ""))
    return Response(raw=EncodedResponse(200, body), source=share and share.build_event("open-share")) if body else None


async def rewrap_response(engine: SystemEngine, request: Request) -> Response:
    """Move a wrapped response to a new wrapping token."""
    owners = () if request.auth is None else engine.components.tokens.list_owners(request.auth)
    return await engine.components.wrapping.rewrap(request.get("token", "") or request.token, owners)


async def lookup_wrapping_token(engine: SystemEngine, request: Request) -> Response:
    """Return a wrapping token's creation path, creation time and TTL."""
    token = request.get("token", "") or request.token
    if not token:
        raise BadRequest('missing "token" value in input')
    record = engine.components.wrapping.lookup(token)
    return Response(
        data={
            "creation_path": record.creation_path,
            "creation_time": format_rfc3339(record.creation_time),
            "creation_ttl": int(record.creation_ttl),
        }
    )


async def read_public_key(engine: SystemEngine, request: Request) -> Response:  # noqa: ARG001  -- handler signature
    """Return the public key for JWT wrapping tokens in Vault's format: its coordinates as two large integers."""
    x, y = await engine.components.wrapping.get_public_key()
    data = {"jwt_x": msgspec.Raw(str(x).encode()), "jwt_y": msgspec.Raw(str(y).encode()), "jwt_curve": "p521"}
    return Response(data=data)


_TOKEN: Final[dict[str, Field]] = {
    "token": Text("The wrapping token. Default: the request's client token.", secret=True)
}

PATHS: Final = allow_in_namespaces(
    Path(
        "wrapping/wrap",
        update=echo_data_for_wrapping,
        accepts_any_fields=True,
        namespace_from=NamespaceFrom.CALLER,
        write_exposure=Exposure.TRANSIENT,
        help="Wrap any JSON object.",
    ),
    Path(
        "wrapping/unwrap",
        fields=_TOKEN,
        update=unwrap_response,
        namespace_from=NamespaceFrom.CALLER,
        takes_wrapping_token=True,
        write_exposure=Exposure.UNKNOWN,
        help="Return the wrapped response and revoke the wrapping token.",
        title="Unwrap a response",
        shown_once=True,
    ),
    Path(
        "wrapping/rewrap",
        fields=_TOKEN,
        update=rewrap_response,
        namespace_from=NamespaceFrom.CALLER,
        takes_wrapping_token=True,
        write_exposure=Exposure.TRANSIENT,
        help="Move a wrapped response to a new wrapping token.",
        title="Rewrap a response",
        shown_once=True,
    ),
    Path(
        "wrapping/lookup",
        fields=_TOKEN,
        read=lookup_wrapping_token,
        update=lookup_wrapping_token,
        where=Where.ANY_NODE,
        unauthenticated=True,
        takes_wrapping_token=True,
        help="Look up a wrapping token.",
    ),
    Path(
        "wrapping/pubkey",
        read=read_public_key,
        unauthenticated=True,
        help="Read the public key that verifies JWT wrapping tokens.",
    ),
)
