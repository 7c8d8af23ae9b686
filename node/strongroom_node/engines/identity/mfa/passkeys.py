"""Paths with which administrators invite people to enroll a passkey, and list and remove their passkeys."""

from typing import Final

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.mfa.secrets import require_entity
from strongroom_node.identity.mfa.passkeys.store import EntityPasskeys
from strongroom_node.identity.mfa.records import MFAMethod, WebAuthnSettings
from strongroom_node.policy.query import Query
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, AnyValue, Duration, Field, Text
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing

INVITATION_TTL_SECONDS: Final = 24 * 3600
INVITATION_TTL_SECONDS_MAX: Final = 7 * 24 * 3600
"""Long enough for an invitation that is sent in the week before a person's first day."""


async def invite(engine: IdentityEngine, request: Request) -> Response:
    """Create an entity's invitation, which replaces any earlier one."""
    ttl = request.get("ttl") or INVITATION_TTL_SECONDS
    if ttl > INVITATION_TTL_SECONDS_MAX:
        raise BadRequest("ttl must be at most 7 days")
    expire_time = engine.store.mfa.now() + ttl
    passkeys = _open_passkeys(engine, request)
    is_reset = passkeys.is_entity_enrolled()
    if is_reset:
        await _authorize_reset(engine, request)
    code = await passkeys.invite(expire_time, is_reset=is_reset)
    return Response(data={"invitation": code, "expire_time": format_rfc3339(expire_time)})


async def _authorize_reset(engine: IdentityEngine, request: Request) -> None:
    """Apply the restrictions on `admin-destroy`, because an invitation's holder can replace the entity's factor."""
    authorizer = await engine.load_authorizer(request)
    parameters = {name: value for name, value in request.data.items() if name in _METHOD_AND_ENTITY}
    for method_type in ("totp", "webauthn"):  # one by one, so that `webauthn/*` needs no grant for TOTP
        query = Query((Operation.UPDATE,), f"identity/mfa/method/{method_type}/admin-destroy", parameters)
        await authorizer.require_equivalents(request, [query])


async def revoke_invitation(engine: IdentityEngine, request: Request) -> None:
    """Delete an entity's invitation."""
    await _open_passkeys(engine, request).revoke_invitation()


async def destroy(engine: IdentityEngine, request: Request) -> None:
    """Remove one of an entity's passkeys, or all of them with its invitation. An empty `passkey_id` removes nothing."""
    passkeys = _open_passkeys(engine, request)
    await (passkeys.destroy(request.get("passkey_id")) if request.has("passkey_id") else passkeys.destroy_all())


async def read_passkeys(engine: IdentityEngine, request: Request) -> Response:
    """Return an entity's passkeys, and when its invitation expires."""
    passkeys = _open_passkeys(engine, request)
    invitation = passkeys.get_invitation()
    return Response(
        data={
            "passkeys": [passkey.describe() for passkey in passkeys.list_all()],
            "invitation_expire_time": invitation and format_rfc3339(invitation.expire_time),
        }
    )


async def list_enrolled(engine: IdentityEngine, request: Request) -> Response | None:
    """List the IDs of the entities that have a passkey for a method."""
    return listing(engine.store.mfa.list_enrolled(_require_method(engine, request).id, *request.page))


def _require_method(engine: IdentityEngine, request: Request) -> MFAMethod:
    method = engine.store.mfa.get_method(request.get("method_id", ""))
    if method is None or not isinstance(method.settings, WebAuthnSettings):
        raise BadRequest("method_id is not the ID of an MFA method of type webauthn")
    return method


def _open_passkeys(engine: IdentityEngine, request: Request) -> EntityPasskeys:
    method = _require_method(engine, request)
    entity_id = require_entity(engine, request.get("entity_id", "")).id
    return EntityPasskeys(engine.store.mfa, method, entity_id, generation=engine.store.get_generation(entity_id))


_METHOD: Final[dict[str, Field]] = {
    "method_id": Text(
        "ID of the passkey method.", required=True, values_from="/identity/mfa/method/webauthn", label="MFA method"
    )
}
_METHOD_AND_ENTITY: Final[dict[str, Field]] = {
    **_METHOD,
    "entity_id": Text("ID of the entity.", required=True, values_from="/identity/entity/id", label="Entity"),
}
_LIKE_DESTROY: Final = (Equivalent(Operation.UPDATE, "mfa/method/totp/admin-destroy"),)

PATHS = (
    Path(
        "mfa/method/webauthn/admin-invite",
        fields={
            **_METHOD_AND_ENTITY,
            "ttl": Duration("How long the invitation is valid; at most 7 days.", default=INVITATION_TTL_SECONDS),
        },
        update=invite,
        reaches=(Equivalent(Operation.UPDATE, "mfa/method/totp/admin-generate"), Reach.CHECKED_BY_HANDLER),
        response_fields={
            "invitation": Text("Single-use code. The person also needs their first factor or token.", secret=True),
            "expire_time": Text("When the invitation expires."),
        },
        write_exposure=Exposure.CREDENTIAL,
        help="Invite an entity to enroll a passkey.",
        shown_once=True,
    ),
    Path(
        "mfa/method/webauthn/admin-revoke-invitation",
        fields=_METHOD_AND_ENTITY,
        update=revoke_invitation,
        reaches=_LIKE_DESTROY,
        help="Revoke an entity's passkey invitation.",
    ),
    Path(
        "mfa/method/webauthn/admin-destroy",
        fields={
            **_METHOD_AND_ENTITY,
            "passkey_id": Text("ID of the passkey. If omitted, all passkeys and the invitation are deleted."),
        },
        update=destroy,
        reaches=_LIKE_DESTROY,
        help="Delete an entity's passkeys.",
    ),
    Path(
        "mfa/method/webauthn/{method_id}/entities",
        fields={**_METHOD, **PAGE_FIELDS},
        list=list_enrolled,
        reaches=(Equivalent(Operation.LIST, "entity/id/"),),
        help="List the entities that have a passkey.",
        title="Enrolled entities",
    ),
    Path(
        "mfa/method/webauthn/{method_id}/entities/{entity_id}",
        fields=_METHOD_AND_ENTITY,
        read=read_passkeys,
        reaches=(Equivalent(Operation.READ, "entity/id/{entity_id}"),),
        response_fields={
            "passkeys": AnyValue("The `id`, `name`, `synced`, `creation_time` and `last_used_time` of each passkey."),
            "invitation_expire_time": Text("When the entity's invitation expires; null without one."),
        },
        help="Read an entity's passkeys.",
        title="Passkeys",
    ),
)
