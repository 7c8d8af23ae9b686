"""`sys/mfa/webauthn/`: challenges, and the paths with which people manage their own passkeys."""

from dataclasses import dataclass, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.identity.mfa.factors import Factors, get_passcode, parse_payload
from strongroom_node.identity.mfa.passkeys import challenges
from strongroom_node.identity.mfa.passkeys.challenges import ChallengeScope, Purpose
from strongroom_node.identity.mfa.passkeys.store import EntityPasskeys, Proof
from strongroom_node.identity.mfa.records import WEBAUTHN_RESPONSE_CHARACTERS_MAX, MFAMethod, WebAuthnSettings
from strongroom_node.identity.mfa.services.service import FactorRejected, ServiceEnvironment
from strongroom_node.identity.mfa.validator import LoginUser, MFAValidator
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import AnyValue, Field, StringList, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.mfa.validate import MFAPayload
from strongroom_node.system.self_service import authorize_self_service

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_NAME_CHARACTERS_MAX: Final = 64
_ID_CHARACTERS_MAX: Final = 1024
"""The limit of a method's name, which also covers every ID."""
_PATH_CHARACTERS_MAX: Final = 4096
_BODY_BYTES_MAX: Final = 3 * WEBAUTHN_RESPONSE_CHARACTERS_MAX
"""Room for a credential, an assertion and the other fields."""
_OPERATIONS: Final = ("read", "list", "scan", "update", "patch", "delete")
_LOGIN_PURPOSES: Final = (Purpose.LOGIN, Purpose.CREATE, Purpose.ENROLL)


@dataclass(frozen=True)
class _Caller:
    """A person with a token or a pending login. `identity` is the store of the namespace that has their entity."""

    identity: IdentityStore
    user: LoginUser
    session: str

    @cached_property
    def has_passkey(self) -> bool:
        """Return whether the caller has a passkey for any method."""
        return self.identity.mfa.has_passkey(self.user.identity.id)

    def open_passkeys(self, method_name: str) -> EntityPasskeys:
        """Return the caller's passkeys for a method, given by ID or name. Raises BadRequest."""
        method = self.identity.mfa.find_method(method_name)
        if method is None:
            raise BadRequest(f'no MFA method has the ID or name "{method_name[:64]}"')
        entity_id = self.user.identity.id
        return EntityPasskeys(self.identity.mfa, method, entity_id, generation=self.identity.get_generation(entity_id))

    def list_enrollment_methods(self, passkeys: EntityPasskeys) -> list[MFAMethod]:
        """Return the other methods that may authorize the caller's first passkey for a method.

        Once the caller has a passkey for any method, only passkeys count, because an approval accepts every method.
        """
        mfa = self.identity.mfa
        method_ids = () if passkeys.list_all() else passkeys.settings.enrollment_method_ids
        methods = [method for method in map(mfa.get_method, method_ids) if method is not None]
        if self.has_passkey:
            return [method for method in methods if isinstance(method.settings, WebAuthnSettings)]
        return methods


def _identify_token_holder(engine: SystemEngine, request: Request) -> _Caller:
    entry = request.auth
    if entry is None:
        raise PermissionDenied
    identity = engine.components.acl_resolver.get_identity_store(entry)
    context = identity.get_template_context(entry.entity_id) if entry.entity_id else None
    if context is None:
        raise BadRequest("passkeys need a token with an entity")
    return _Caller(identity, LoginUser(context, request.remote_address), entry.key)


async def _authorize_caller(engine: SystemEngine, request: Request, *, ignores_conditions: bool = False) -> _Caller:
    """Identify the caller by `mfa_request_id` if the path has that field and it is set, and otherwise by its token."""
    if login_id := request.fields.get("mfa_request_id"):
        return _Caller(engine.components.identity, engine.logins.identify_pending_login(login_id), login_id)
    await authorize_self_service(engine.components, request, ignores_conditions=ignores_conditions)
    return _identify_token_holder(engine, request)


def _require_field(request: Request, name: str) -> str:
    value: str = request.get(name, "")
    if not value:
        raise BadRequest(f"missing {name}")
    return value


async def list_passkeys(engine: SystemEngine, request: Request) -> Response:
    """Return each WebAuthn method with the caller's passkeys."""
    caller = await _authorize_caller(engine, request, ignores_conditions=True)
    mfa = caller.identity.mfa
    methods = [
        _describe_method(caller, EntityPasskeys(mfa, method, caller.user.identity.id))
        async for method in iter_time_sliced(mfa.list_methods())
        if isinstance(method.settings, WebAuthnSettings)
    ]
    return Response(data={"methods": methods})


def _describe_method(caller: _Caller, passkeys: EntityPasskeys) -> dict[str, Any]:
    return {
        "id": passkeys.method.id,
        "name": passkeys.method.name,
        "rp_id": passkeys.settings.rp_id,
        "allowed_origins": list(passkeys.settings.allowed_origins),
        "passkeys": [passkey.describe() for passkey in passkeys.list_all()],
        "enrollment_methods": [method.summarize() for method in caller.list_enrollment_methods(passkeys)],
    }


async def create_challenge(engine: SystemEngine, request: Request) -> Response:
    """Return the browser's options for one purpose. A rule such as `sys/*` with `mfa_methods` must not block this."""
    caller = await _authorize_caller(engine, request, ignores_conditions=True)
    scope = await _parse_scope(engine, request, caller.session)
    passkeys = caller.open_passkeys(_require_field(request, "method_id"))
    data: dict[str, Any] = {
        "options": passkeys.build_options(scope, caller.user.identity.name),
        "method_id": passkeys.method.id,
        "allowed_origins": list(passkeys.settings.allowed_origins),
    }
    if scope.purpose is Purpose.CREATE:
        data["enrollment_methods"] = [method.summarize() for method in caller.list_enrollment_methods(passkeys)]
    return Response(data=data)


async def _parse_scope(engine: SystemEngine, request: Request, session: str) -> ChallengeScope:
    try:
        purpose = Purpose(request.get("purpose") or Purpose.LOGIN)
    except ValueError:
        raise BadRequest(f"purpose must be one of {', '.join(Purpose)}") from None
    if purpose is Purpose.LOGIN:
        _require_field(request, "mfa_request_id")
    if purpose in _LOGIN_PURPOSES:
        return ChallengeScope(purpose, session)
    if request.get("mfa_request_id") or request.auth is None:
        raise BadRequest(f'the purpose "{purpose}" needs a token instead of mfa_request_id')
    if purpose is Purpose.REMOVE:
        return ChallengeScope(purpose, session, _require_field(request, "passkey_id"))
    if purpose is Purpose.APPROVAL:
        return challenges.build_approval_scope(request.auth, _require_field(request, "accessor"))
    if request.get("operation") not in _OPERATIONS:
        raise BadRequest(f"operation must be one of {', '.join(_OPERATIONS)}")
    operation = Operation(request.get("operation"))
    authorizer = await engine.components.authorizers.load(request)
    path = authorizer.route(operation, _require_field(request, "path").removeprefix("/")).query.path
    return challenges.build_request_scope(request.auth, operation, engine.components.namespace.path + path)


async def enroll(engine: SystemEngine, request: Request) -> Response:
    """Add a passkey for the caller, who must also prove a second factor or present an invitation."""
    caller = await _authorize_caller(engine, request)
    passkeys = caller.open_passkeys(_require_field(request, "method_id"))
    name, credential = _parse_name(request), _require_field(request, "credential")
    factors = parse_payload(request.get("mfa_payload", {}))
    try:
        proof = _parse_proof(request, passkeys.method, factors)
        if not (proof.invitation or proof.assertion):
            proof = await _validate_enrollment_method(caller, passkeys, factors)
            _authenticate_again(engine, request)
        passkey = await passkeys.enroll(credential, name, caller.session, proof)
    except FactorRejected as rejection:
        raise PermissionDenied(f"permission denied: {rejection}") from None
    return Response(data={**passkey.describe(), "entity_id": caller.user.identity.id})


async def _validate_enrollment_method(caller: _Caller, passkeys: EntityPasskeys, factors: Factors) -> Proof:
    for method in caller.list_enrollment_methods(passkeys):
        if method.id in factors or (method.name and method.name in factors):
            user = replace(caller.user, challenge_scope=ChallengeScope(Purpose.ENROLL, caller.session))
            validator = MFAValidator(caller.identity.mfa, ServiceEnvironment(now=caller.identity.mfa.now))
            await validator.validate_all([method.id], user, factors)
            return Proof(has_other_factor=True)
    return Proof()


def _authenticate_again(engine: SystemEngine, request: Request) -> None:
    """Check that the token or the pending login is still valid, because an MFA push can take a minute."""
    if login_id := request.get("mfa_request_id"):
        engine.logins.identify_pending_login(login_id)
    else:
        engine.components.authorizers.authenticate(request.token, request.remote_address)


async def rename(engine: SystemEngine, request: Request) -> None:
    """Rename one of the caller's passkeys."""
    caller = await _authorize_caller(engine, request)
    passkeys = caller.open_passkeys(_require_field(request, "method_id"))
    await passkeys.rename(_require_field(request, "passkey_id"), _parse_name(request))


async def remove(engine: SystemEngine, request: Request) -> None:
    """Remove one of the caller's passkeys, with an assertion of any of them or an invitation."""
    caller = await _authorize_caller(engine, request)
    passkeys = caller.open_passkeys(_require_field(request, "method_id"))
    try:
        proof = _parse_proof(request, passkeys.method, parse_payload(request.get("mfa_payload", {})))
        await passkeys.remove(_require_field(request, "passkey_id"), caller.session, proof)
    except FactorRejected as rejection:
        raise PermissionDenied(f"permission denied: {rejection}") from None


async def verify_approval(engine: SystemEngine, request: Request, accessor: str, factors: Factors) -> None:
    """Verify that one of the caller's passkeys has signed the approval of this request. Raises RequestError."""
    if request.auth is None or len(factors) != 1:
        raise BadRequest("mfa_payload must have exactly one MFA method")
    ((method_name, assertions),) = factors.items()
    passkeys = _identify_token_holder(engine, request).open_passkeys(method_name)
    try:
        await passkeys.verify(get_passcode(assertions), challenges.build_approval_scope(request.auth, accessor))
    except FactorRejected as rejection:
        raise PermissionDenied(f"permission denied: {rejection}") from None


def _parse_proof(request: Request, method: MFAMethod, factors: Factors) -> Proof:
    if factors and request.get("invitation"):
        raise BadRequest("send either invitation or mfa_payload")
    assertions = factors.get(method.id, factors.get(method.name or method.id, ()))
    return Proof(request.get("invitation", "").strip(), get_passcode(assertions))


def _parse_name(request: Request) -> str:
    name = _require_field(request, "name")
    if not name.isprintable():
        raise BadRequest("the name contains unprintable characters")
    return name


PROOF_PAYLOAD: Final = MFAPayload(
    "Maps an MFA method's ID or name to a list with its passkey assertion or passcode.",
    secret=True,
    max_length=WEBAUTHN_RESPONSE_CHARACTERS_MAX + _ID_CHARACTERS_MAX,
)
_METHOD: Final[dict[str, Field]] = {
    "method_id": Text("ID or name of the passkey method.", required=True, max_length=_ID_CHARACTERS_MAX)
}
_LOGIN: Final[dict[str, Field]] = {
    "mfa_request_id": Text("MFA request ID of a pending login, instead of a token.", max_length=_ID_CHARACTERS_MAX)
}
_PASSKEY: Final[dict[str, Field]] = {
    "passkey_id": Text("ID of the passkey.", required=True, max_length=_ID_CHARACTERS_MAX)
}
_NAME: Final[dict[str, Field]] = {"name": Text("Name of the passkey.", required=True, max_length=_NAME_CHARACTERS_MAX)}
_PROOF: Final[dict[str, Field]] = {
    "mfa_payload": PROOF_PAYLOAD,
    "invitation": Text("An administrator's invitation, instead of mfa_payload.", secret=True, max_length=256),
}

PATHS: Final = allow_in_namespaces(
    Path(
        "mfa/webauthn/passkeys",
        read=list_passkeys,
        any_token=True,
        reaches=Reach.OWN_OBJECTS,
        response_fields={"methods": AnyValue("Each passkey method, with the caller's `passkeys`.")},
        help="Read the caller's own passkeys.",
        ui_hidden=True,
    ),
    Path(
        "mfa/webauthn/challenge",
        fields={
            **_METHOD,
            **_LOGIN,
            "purpose": Text(
                "`create` for a new passkey; otherwise what the assertion will authorize.",
                default=Purpose.LOGIN.value,
                options=tuple(purpose.value for purpose in Purpose),
                max_length=_NAME_CHARACTERS_MAX,
            ),
            "passkey_id": Text("For `remove`: ID of the passkey.", max_length=_ID_CHARACTERS_MAX),
            "accessor": Text("For `approval`: accessor of the request.", max_length=_ID_CHARACTERS_MAX),
            "operation": Text("For `request`: its operation.", options=_OPERATIONS, max_length=_NAME_CHARACTERS_MAX),
            "path": Text("For `request`: its path, without /v1/ and the query.", max_length=_PATH_CHARACTERS_MAX),
        },
        update=create_challenge,
        unauthenticated=True,
        where=Where.ACTIVE,  # a secondary site may not have the pending login or the newest passkey yet
        body_bytes_max=_BODY_BYTES_MAX,
        reaches=Reach.OWN_OBJECTS,
        response_fields={
            "options": AnyValue("The options for the browser, in WebAuthn's JSON form."),
            "method_id": Text("ID of the passkey method."),
            "allowed_origins": StringList("Origins on which the passkey can be used."),
            "enrollment_methods": AnyValue("For `create`: the other MFA methods that may authorize the enrollment."),
        },
        help="Create a passkey challenge for a token or a pending login. It is valid once, for five minutes.",
        ui_hidden=True,
    ),
    Path(
        "mfa/webauthn/enroll",
        fields={
            **_METHOD,
            **_LOGIN,
            **_NAME,
            **_PROOF,
            "credential": Text(
                "The new PublicKeyCredential as JSON, in unpadded base64url.",
                required=True,
                max_length=WEBAUTHN_RESPONSE_CHARACTERS_MAX,
            ),
        },
        update=enroll,
        unauthenticated=True,
        body_bytes_max=_BODY_BYTES_MAX,
        reaches=Reach.OWN_OBJECTS,
        help="Add a passkey for a token or a pending login, with a second factor or an invitation.",
        ui_hidden=True,
    ),
    Path(
        "mfa/webauthn/rename",
        fields={**_METHOD, **_PASSKEY, **_NAME},
        update=rename,
        any_token=True,
        reaches=Reach.OWN_OBJECTS,
        help="Rename one of the caller's own passkeys.",
        ui_hidden=True,
    ),
    Path(
        "mfa/webauthn/remove",
        fields={**_METHOD, **_PASSKEY, **_PROOF},
        update=remove,
        any_token=True,
        reaches=Reach.OWN_OBJECTS,
        help="Remove one of the caller's own passkeys, with an assertion or an invitation.",
        ui_hidden=True,
    ),
)
