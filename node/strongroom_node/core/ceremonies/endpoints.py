"""Dispatches ceremony requests (init, unseal, rekey and root token generation) by path and method.

`http/local.py` calls this for init, unseal and seal status; the `sys/` engine calls it for the rest, with or without a
token.
"""

from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple

from strongroom_node.core.ceremonies.bodies import (
    GenerateRootBody,
    InitBody,
    RekeyBody,
    RekeyShareBody,
    ShareBody,
    UnsealBody,
    parse_body,
)
from strongroom_node.core.ceremonies.errors import translate_errors
from strongroom_node.core.ceremonies.generate_root import GenerateRoot
from strongroom_node.core.ceremonies.rekey import Rekey
from strongroom_node.core.ceremonies.seal_manager import SealManager
from strongroom_node.sdk.errors import BadRequest, Sealed, UnsupportedOperation
from strongroom_storage.seal.shares import decode_share

CeremonyResponse = dict[str, Any] | None
"""A JSON object, or None for an empty response (204)."""


class CeremonyRequest(NamedTuple):
    """A ceremony request: its method, its body, and whether the caller's token authorizes it."""

    method: str
    body: object
    is_authorized: bool

    def __repr__(self) -> str:
        """Omit the body, which may hold a key share."""
        return f"<CeremonyRequest {self.method}>"


class UnsupportedMethod(UnsupportedOperation):
    """The path does not support this method. The error list is empty, as in Vault."""

    def __init__(self, *verbs: str) -> None:
        super().__init__(verbs=verbs)
        self.messages = ()


async def handle_ceremony_request(
    seal_manager: SealManager, method: str, path: str, body: object = None, *, is_authorized: bool = False
) -> CeremonyResponse:
    """Handle a request. `path` is below `/v1/` and in PATHS, `method` is uppercase, and `body` is decoded JSON.

    Raises RequestError. No token is required, because an operator who generates a root token may have none. Anyone can
    therefore read the nonce and submit bogus shares. For that reason, a ceremony started by an authorized caller
    (`is_authorized`) can be canceled only by an authorized caller.
    """
    if path not in LOCAL_PATHS and seal_manager.is_sealed:
        raise Sealed
    return await _HANDLERS[path](
        seal_manager, CeremonyRequest("POST" if method == "PUT" else method, body, is_authorized)
    )


async def _handle_init(seal_manager: SealManager, request: CeremonyRequest) -> CeremonyResponse:
    match request.method:
        case "GET":
            return {"initialized": seal_manager.is_initialized}
        case "POST":
            return await seal_manager.initialize(parse_body(InitBody, request.body))
    raise UnsupportedMethod("GET", "POST", "PUT")


async def _handle_unseal(seal_manager: SealManager, request: CeremonyRequest) -> CeremonyResponse:
    if request.method != "POST":
        raise UnsupportedMethod("POST", "PUT")
    return await seal_manager.unseal(parse_body(UnsealBody, request.body))


async def _handle_seal_status(seal_manager: SealManager, request: CeremonyRequest) -> CeremonyResponse:
    if request.method != "GET":
        raise UnsupportedMethod("GET")
    return seal_manager.get_seal_status()


async def _handle_rekey_init(rekey: Rekey, request: CeremonyRequest) -> CeremonyResponse:
    match request.method:
        case "GET":
            return rekey.get_status()
        case "POST":
            return await rekey.start(parse_body(RekeyBody, request.body), is_authorized=request.is_authorized)
        case "DELETE":
            await rekey.cancel(is_authorized=request.is_authorized)
            return None
    raise UnsupportedMethod("GET", "POST", "PUT", "DELETE")


async def _handle_rekey_update(rekey: Rekey, request: CeremonyRequest) -> CeremonyResponse:
    body = parse_body(RekeyShareBody, request.body)
    return await rekey.submit_share(
        *_decode_share(body), is_authorized=request.is_authorized, auto_verify=body.auto_verify
    )


async def _handle_rekey_verify(rekey: Rekey, request: CeremonyRequest) -> CeremonyResponse:
    match request.method:
        case "GET":
            return rekey.get_verification_status()
        case "POST":
            body = parse_body(RekeyShareBody, request.body)
            if body.keys:
                return await rekey.verify_shares(body.keys)
            return await rekey.submit_verification_share(*_decode_share(body), is_authorized=request.is_authorized)
        case "DELETE":
            return await rekey.restart_verification(is_authorized=request.is_authorized)
    raise UnsupportedMethod("GET", "POST", "PUT", "DELETE")


async def handle_generate_token_attempt(ceremony: GenerateRoot, request: CeremonyRequest) -> CeremonyResponse:
    """Show, start or cancel the generation of a root token or a DR operation token."""
    match request.method:
        case "GET":
            return ceremony.get_status()
        case "POST":
            return await ceremony.start(parse_body(GenerateRootBody, request.body), is_authorized=request.is_authorized)
        case "DELETE":
            await ceremony.cancel(is_authorized=request.is_authorized)
            return None
    raise UnsupportedMethod("GET", "POST", "PUT", "DELETE")


async def handle_generate_token_update(ceremony: GenerateRoot, request: CeremonyRequest) -> CeremonyResponse:
    """Submit a key share for the generation of a root token or a DR operation token."""
    body = parse_body(ShareBody, request.body)
    return await ceremony.submit_share(*_decode_share(body), is_authorized=request.is_authorized)


def _decode_share(share_body: ShareBody) -> tuple[bytes, str]:
    if not share_body.key:
        raise BadRequest("'key' must be specified in request body as JSON")
    with translate_errors():
        return decode_share(share_body.key), share_body.nonce


Handler = Callable[[SealManager, CeremonyRequest], Awaitable[CeremonyResponse]]
RekeyHandler = Callable[[Rekey, CeremonyRequest], Awaitable[CeremonyResponse]]


def _bind_unseal_rekey(handler: RekeyHandler) -> Handler:
    return lambda seal_manager, request: handler(seal_manager.rekey, request)


def _bind_recovery_rekey(handler: RekeyHandler) -> Handler:
    async def handle(seal_manager: SealManager, request: CeremonyRequest) -> CeremonyResponse:
        if not seal_manager.uses_auto_unseal:
            raise BadRequest("recovery rekeying not supported")
        return await handler(seal_manager.rekey_recovery, request)

    return handle


_HANDLERS: Final[dict[str, Handler]] = {
    "sys/init": _handle_init,
    "sys/unseal": _handle_unseal,
    "sys/seal-status": _handle_seal_status,
    "sys/rekey/init": _bind_unseal_rekey(_handle_rekey_init),
    "sys/rekey/update": _bind_unseal_rekey(_handle_rekey_update),
    "sys/rekey/verify": _bind_unseal_rekey(_handle_rekey_verify),
    "sys/rekey-recovery-key/init": _bind_recovery_rekey(_handle_rekey_init),
    "sys/rekey-recovery-key/update": _bind_recovery_rekey(_handle_rekey_update),
    "sys/rekey-recovery-key/verify": _bind_recovery_rekey(_handle_rekey_verify),
    "sys/generate-root/attempt": lambda seal_manager, request: handle_generate_token_attempt(
        seal_manager.generate_root, request
    ),
    "sys/generate-root/update": lambda seal_manager, request: handle_generate_token_update(
        seal_manager.generate_root, request
    ),
}

PATHS: Final = frozenset(_HANDLERS)
"""All paths that `handle_ceremony_request` handles."""

LOCAL_PATHS: Final = frozenset({"sys/init", "sys/unseal", "sys/seal-status"})
"""The paths that a sealed node serves, and that are never forwarded to the active node."""
