"""Paths of entities' TOTP secrets. A secret is returned only once, when it is generated."""

from typing import Final, cast

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.identity.mfa.pending import PendingLogins
from strongroom_node.identity.mfa.records import MFAMethod, TOTPSettings
from strongroom_node.identity.mfa.self_enrollment import select_self_enrollable
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.identity.mfa.validator import check_passcode
from strongroom_node.identity.records import Entity
from strongroom_node.sdk.crypto.qr import QRCapacityExceeded, render_png
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import PAGE_FIELDS, AnyValue, Field, Text
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.crypto.entropy import random_bytes


async def generate_for_caller(engine: IdentityEngine, request: Request) -> Response:
    """Generate a TOTP secret for the caller's own entity, unless it has a passkey, which a passcode could bypass."""
    method = _require_totp_method(engine, request)
    entity = _require_caller_entity(engine, request)
    if engine.store.mfa.has_passkey(entity.id):
        raise PermissionDenied(
            "permission denied: the entity has a passkey, so only an administrator can enroll it in TOTP"
        )
    return await _generate_secret(engine, method, entity)


async def self_enroll(engine: IdentityEngine, request: Request) -> Response:
    """Generate a TOTP secret for a pending login. The entity gets it only if that login then passes with it."""
    mfa, login_id = engine.store.mfa, request.get("mfa_request_id", "")
    pending_logins = PendingLogins(mfa)
    pending = pending_logins.get(login_id)
    if pending is None:
        raise BadRequest("invalid request ID")
    method = _require_totp_method(engine, request, "mfa_method_id")
    entity, settings = require_entity(engine, pending.entity_id), cast("TOTPSettings", method.settings)
    if not await select_self_enrollable(mfa, [method.id], entity.id):
        raise PermissionDenied(
            "permission denied: self-enrollment is disabled for this method, or would bypass another second factor"
        )
    secret, response = await _create_secret(engine, settings, entity)
    await pending_logins.add_new_secret(login_id, method.id, secret)
    return response


async def generate_for_entity(engine: IdentityEngine, request: Request) -> Response:
    """Generate a TOTP secret for any entity."""
    method = _require_totp_method(engine, request)
    return await _generate_secret(engine, method, require_entity(engine, request.get("entity_id", "")))


async def _generate_secret(engine: IdentityEngine, method: MFAMethod, entity: Entity) -> Response:
    """Generate a secret unless one exists. Replacing it would let a stolen token take over the second factor."""
    settings, mfa = method.settings, engine.store.mfa
    if mfa.has_secret(method.id, entity.id) or not isinstance(settings, TOTPSettings):
        return _build_secret_exists_response(method)
    secret, response = await _create_secret(engine, settings, entity)
    return response if await mfa.add_secret(method.id, entity.id, secret) else _build_secret_exists_response(method)


async def _create_secret(engine: IdentityEngine, settings: TOTPSettings, entity: Entity) -> tuple[TOTP, Response]:
    """Return a new secret, and the response that has its URL and QR code."""
    secret = TOTP(
        secret=random_bytes(settings.key_size),
        period=settings.period,
        algorithm=settings.algorithm,
        digits=settings.digits,
        skew=settings.skew,
    )
    url, barcode = secret.url(settings.issuer, entity.id), b""
    if settings.qr_size:
        try:
            barcode = await engine.system.run_blocking(render_png, url, settings.qr_size)
        except QRCapacityExceeded as error:
            raise BadRequest(f"{error}: change qr_size of the MFA method, or set it to 0 for no QR code") from None
    return secret, Response(data={"barcode": encode_base64(barcode), "url": url})


def _build_secret_exists_response(method: MFAMethod) -> Response:
    return Response(warnings=[f'Entity already has a secret for MFA method "{method.name}"'])


async def destroy(engine: IdentityEngine, request: Request) -> Response | None:
    """Delete an entity's TOTP secret, so that a new one can be generated."""
    method = _require_totp_method(engine, request)
    await engine.store.mfa.destroy_secret(method.id, require_entity(engine, request.get("entity_id", "")).id)
    return None


async def verify_for_caller(engine: IdentityEngine, request: Request) -> Response | None:
    """Check a passcode of the caller's own entity."""
    await _verify_passcode(engine, request, _require_caller_entity(engine, request))
    return None


async def verify_for_entity(engine: IdentityEngine, request: Request) -> Response | None:
    """Check a passcode of any entity."""
    await _verify_passcode(engine, request, require_entity(engine, request.get("entity_id", "")))
    return None


async def _verify_passcode(engine: IdentityEngine, request: Request, entity: Entity) -> None:
    """Check a passcode. A failure counts as a failed MFA attempt, so that callers cannot brute-force passcodes here."""
    method = _require_totp_method(engine, request)
    settings = cast("TOTPSettings", method.settings)
    try:
        await check_passcode(engine.store.mfa, method, settings, entity.id, request.get("passcode", ""))
    except FactorRejected as rejection:
        raise BadRequest(str(rejection)) from None


async def read_status(engine: IdentityEngine, request: Request) -> Response:
    """List the TOTP methods, and whether the caller's own entity has a secret for each."""
    entity, mfa = _require_caller_entity(engine, request), engine.store.mfa
    methods = [
        {"id": method.id, "name": method.name, "enrolled": mfa.has_secret(method.id, entity.id)}
        for method in mfa.list_methods()
        if isinstance(method.settings, TOTPSettings)
    ]
    return Response(data={"methods": methods})


async def list_enrolled(engine: IdentityEngine, request: Request) -> Response | None:
    """List the IDs of the entities that have a secret for a TOTP method."""
    return listing(engine.store.mfa.list_enrolled(_require_totp_method(engine, request).id, *request.page))


def _require_caller_entity(engine: IdentityEngine, request: Request) -> Entity:
    if request.auth is None or not request.auth.entity_id:
        raise BadRequest("missing entityID")
    return require_entity(engine, request.auth.entity_id)


def _require_totp_method(engine: IdentityEngine, request: Request, field_name: str = "method_id") -> MFAMethod:
    method_id = request.get(field_name, "")
    if not method_id:
        raise BadRequest("missing method ID")
    method = engine.store.mfa.get_method(method_id)
    if method is None:
        raise BadRequest(f'configuration for method ID "{method_id[:64]}" does not exist')
    if not isinstance(method.settings, TOTPSettings):
        raise BadRequest("the MFA method is not of type TOTP")
    return method


def require_entity(engine: IdentityEngine, entity_id: str) -> Entity:
    """Return the entity with this ID. Raises BadRequest."""
    entity = engine.store.get_entity(entity_id)
    if entity is None:
        raise BadRequest("invalid entity ID" if entity_id else "missing entity ID")
    return entity


_METHOD: Final[dict[str, Field]] = {
    "method_id": Text("ID of the TOTP method.", required=True, values_from="/identity/mfa/method", label="MFA method")
}
_METHOD_AND_ENTITY: Final[dict[str, Field]] = {
    **_METHOD,
    "entity_id": Text("ID of the entity.", required=True, values_from="/identity/entity/id", label="Entity"),
}
_PASSCODE: Final[dict[str, Field]] = {"passcode": Text("Current passcode.", required=True, secret=True)}

PATHS = (
    Path(
        "mfa/method/totp/generate",
        fields=_METHOD,
        update=generate_for_caller,
        write_exposure=Exposure.TRANSIENT,
        help="Generate the caller's own TOTP secret.",
        title="Enroll in TOTP",
        ui_shown_if=({"token.entity_id": True},),
        shown_once=True,
    ),
    Path(
        "mfa/method/totp/self-enroll",
        fields={
            "mfa_request_id": Text("MFA request ID from the login response.", required=True),
            "mfa_method_id": Text("ID of the TOTP method.", required=True),
        },
        update=self_enroll,
        unauthenticated=True,
        reaches=Reach.OWN_OBJECTS,
        help="Generate a TOTP secret during a login. It is stored when sys/mfa/validate accepts its passcode.",
        ui_hidden=True,
        shown_once=True,
    ),
    Path(
        "mfa/method/totp/admin-generate",
        fields=_METHOD_AND_ENTITY,
        update=generate_for_entity,
        write_exposure=Exposure.CREDENTIAL,
        help="Generate an entity's TOTP secret.",
        title="Enroll an entity in TOTP",
        shown_once=True,
    ),
    Path(
        "mfa/method/totp/admin-destroy",
        fields=_METHOD_AND_ENTITY,
        update=destroy,
        help="Delete an entity's TOTP secret.",
    ),
    Path(
        "mfa/method/totp/verify",
        fields={**_METHOD, **_PASSCODE},
        update=verify_for_caller,
        reaches=Reach.OWN_OBJECTS,
        help="Verify and consume one of the caller's own passcodes.",
        title="Test your TOTP device",
        ui_shown_if=({"token.entity_id": True},),
    ),
    Path(
        "mfa/method/totp/admin-verify",
        fields={**_METHOD_AND_ENTITY, **_PASSCODE},
        update=verify_for_entity,
        # It completes an administrator's enrollment. In other hands, wrong passcodes could lock any entity out.
        reaches=(Equivalent(Operation.UPDATE, "mfa/method/totp/admin-generate"),),
        help="Verify and consume an entity's passcode.",
        title="Test an entity's TOTP device",
    ),
    Path(
        "mfa/method/totp/status",
        read=read_status,
        reaches=Reach.OWN_OBJECTS,
        response_fields={
            "methods": AnyValue("The `id` and `name` of each method, and whether the caller is `enrolled`.")
        },
        help="Read the caller's enrollment status for each TOTP method.",
        title="Your TOTP enrollments",
        ui_shown_if=({"token.entity_id": True},),
    ),
    Path(
        "mfa/method/totp/{method_id}/entities",
        fields={**_METHOD, **PAGE_FIELDS},
        list=list_enrolled,
        reaches=(Equivalent(Operation.LIST, "entity/id/"),),
        help="List the entities that are enrolled in a TOTP method.",
        title="Enrolled entities",
    ),
)
