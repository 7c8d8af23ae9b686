"""`sys/rekey`, `sys/generate-root` and `sys/rotate/root`: each step has an unauthenticated and an authenticated path.

A *ceremony* is an operation that key holders perform together, here a rekey or the generation of a root token.

The unauthenticated paths are Vault's, and are necessary because an operator who generates a root token may have no
token. They need one too, except for the ceremonies in `enable_unauthenticated_access`. An attempt that was started with
an authorized token cannot be canceled or replaced without one.
"""

from typing import TYPE_CHECKING, Final

from strongroom_node.core.ceremonies import endpoints
from strongroom_node.core.ceremonies.access import CeremonyFamily
from strongroom_node.core.ceremonies.bodies import RekeyBody, parse_body
from strongroom_node.core.mounts.held_requests import consume_token_use
from strongroom_node.sdk.errors import InvalidToken, PermissionDenied, PolicyDenied
from strongroom_node.sdk.fields import Bool, Field, Int, StringList, Text
from strongroom_node.sdk.names.equivalents import declare_alias
from strongroom_node.sdk.path import Exposure, Handler, Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_top_level_response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.self_service import deny_request

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

SECRET_FIELDS: Final = frozenset(
    {"key", "keys", "keys_base64", "otp", "encoded_token", "encoded_root_token", "token"}  # hidden from log readers
)
"""Fields that hold key shares or could reveal a root token. Audit records omit them, even as HMACs."""

_AUTO_VERIFY_FIELD: Final = Bool(
    "The client that receives unencrypted new shares verifies them, and they wait for that."
)
_KEYS_FIELD: Final = StringList("All new shares, to verify them in one request, which may be repeated.", secret=True)
_REKEY_FIELDS: Final[dict[str, Field]] = {
    "secret_shares": Int("Number of shares to split the new key into.", required=True),
    "secret_threshold": Int("Number of shares required to reconstruct the key.", required=True),
    "pgp_keys": StringList("PGP public keys in base64, one for each share, to encrypt them with."),
    "backup": Bool("Store a backup of the PGP-encrypted shares."),
    "require_verification": Bool("Activate the new key only after a threshold of its shares has been submitted."),
    "recovery_unseal": Bool("For recovery keys: let the new ones unseal. By default the setting stays as it is."),
    "skip_seals": StringList("For the root key: names of seals that are unreachable, and are rewrapped on return."),
    "auto_verify": _AUTO_VERIFY_FIELD,
}
GENERATE_ROOT_FIELDS: Final[dict[str, Field]] = {
    "otp": Text("One-time password that masks the token.", secret=True),
    "pgp_key": Text("PGP public key in base64 to encrypt the token with."),
}
SHARE_FIELDS: Final[dict[str, Field]] = {
    "key": Text("One key share.", required=True, secret=True),
    "nonce": Text("Nonce of the attempt."),
}
_REKEY_STEP_FIELDS: Final[dict[str, dict[str, Field]]] = {
    "init": _REKEY_FIELDS,
    "update": SHARE_FIELDS | {"auto_verify": _AUTO_VERIFY_FIELD},
    "verify": SHARE_FIELDS | {"keys": _KEYS_FIELD},
}
_RECOVERY_INIT_PATH: Final = "rotate/recovery/init"
_OPERATIONS: Final = (
    Operation.READ,
    Operation.UPDATE,
    Operation.PATCH,
    Operation.DELETE,
    Operation.LIST,
    Operation.SCAN,
)
_AUTHENTICATED_PATHS: Final = {
    "sys/generate-root/attempt": "generate-root-token/attempt",
    "sys/generate-root/update": "generate-root-token/update",
    "sys/rekey/init": "rotate/root/init",
    "sys/rekey/update": "rotate/root/update",
    "sys/rekey/verify": "rotate/root/verify",
    "sys/rekey-recovery-key/init": "rotate/recovery/init",
    "sys/rekey-recovery-key/update": "rotate/recovery/update",
    "sys/rekey-recovery-key/verify": "rotate/recovery/verify",
}


async def authorize_ceremony_request(engine: SystemEngine, request: Request, family: CeremonyFamily) -> bool:
    """Return whether the request's token authorizes a step. Raises PermissionDenied if not and a token is required."""
    if request.declaration is not None and not request.declaration.unauthenticated:
        return True
    resolver, is_authorized = engine.components.acl_resolver, False
    if request.auth is not None:
        authorizer = await engine.components.authorizers.load(request)
        is_authorized = authorizer.decide(request.operation, request.path, request.data).allowed
    elif engine.core.replication.gate.find_operation_token_entry(request) is not None:
        is_authorized = True
    if not engine.core.seal_manager.access.needs_token(family):
        return is_authorized
    request.is_allowed = is_authorized
    if request.auth is not None and request.auth.num_uses:  # unauthenticated paths do not decrement num_uses
        tokens = resolver.get_token_store(request.auth)
        request.auth = await consume_token_use(engine.components.takeover_hold, tokens, request.auth)
    if is_authorized:
        return True
    if request.auth is not None:
        raise PolicyDenied
    raise InvalidToken() if request.token else PermissionDenied()


async def _require_sudo(engine: SystemEngine, request: Request) -> None:
    """Raise PolicyDenied unless the caller has `sudo`.

    Creating the first recovery keys requires `sudo`, because their holder can generate a root token.
    """
    if not (await engine.components.authorizers.load(request)).has_sudo(request.operation, request.path):
        raise deny_request(request)


def _create_handler(endpoint: str, method: str) -> Handler:
    family = CeremonyFamily.REKEY if endpoint.startswith("sys/rekey") else CeremonyFamily.GENERATE_ROOT

    async def handle(engine: SystemEngine, request: Request) -> Response | None:
        request.wrap_ttl = 0.0  # shares must reach their holders, so ignore default response wrapping
        # Other methods have only a query string. Shares must not travel in URLs, which intermediaries log.
        body = {**request.data, **request.fields} if method in {"POST", "PATCH"} else None
        is_authorized = await authorize_ceremony_request(engine, request, family)
        seal_manager = engine.core.seal_manager
        # Only the authenticated path creates the first recovery keys, because Vault's rekey clients do not expect keys
        # in the response to `init` and would discard them.
        is_recovery_init = method == "POST" and request.relative == _RECOVERY_INIT_PATH
        if is_recovery_init and request.fields.get("keys"):  # the token that created the keys may have only this path
            return build_top_level_response(await seal_manager.rekey_recovery.verify_shares(request.fields["keys"]))
        if is_recovery_init and seal_manager.rekey_recovery.lacks_recovery_keys:
            await _require_sudo(engine, request)
            keys = await seal_manager.rekey_recovery.create_first_recovery_keys(parse_body(RekeyBody, body))
            return build_top_level_response(keys)
        response = await endpoints.handle_ceremony_request(
            seal_manager, method, endpoint, body, is_authorized=is_authorized
        )
        return None if response is None else build_top_level_response(response)

    return handle


def _select_fields(endpoint: str, pattern: str) -> dict[str, Field]:
    step = endpoint.rpartition("/")[2]
    if not endpoint.startswith("sys/rekey"):
        return GENERATE_ROOT_FIELDS if step == "attempt" else SHARE_FIELDS
    return _REKEY_STEP_FIELDS[step] | ({"keys": _KEYS_FIELD} if pattern == _RECOVERY_INIT_PATH else {})


def _declare_path(
    endpoint: str, pattern: str, help_text: str, on_secondary: OnSecondary, *, is_unauthenticated: bool
) -> Path:
    return Path(
        pattern,
        fields=_select_fields(endpoint, pattern),
        read=_create_handler(endpoint, "GET"),
        update=_create_handler(endpoint, "POST"),
        patch=_create_handler(endpoint, "PATCH"),
        delete=_create_handler(endpoint, "DELETE"),
        list=_create_handler(endpoint, "LIST"),
        scan=_create_handler(endpoint, "SCAN"),
        unauthenticated=is_unauthenticated,
        accepts_any_fields=True,
        unaudited_fields=SECRET_FIELDS,
        where=Where.ACTIVE,
        on_secondary=on_secondary,
        reaches=None if is_unauthenticated else declare_alias(endpoint.removeprefix("sys/"), *_OPERATIONS),
        write_exposure=Exposure.UNKNOWN,
        help=help_text,
    )


def _declare_path_pair(endpoint: str) -> tuple[Path, Path]:
    if "root" in endpoint:
        # A secondary generates a DR operation token instead of a root token.
        description, on_secondary = "root token generation", OnSecondary.NO_REDIRECT
    else:
        description, on_secondary = "a rekey", OnSecondary.LOCAL | OnSecondary.REKEY_ACCESS
    return (
        _declare_path(
            endpoint, endpoint.removeprefix("sys/"), f"A step of {description}.", on_secondary, is_unauthenticated=True
        ),
        _declare_path(
            endpoint,
            _AUTHENTICATED_PATHS[endpoint],
            f"A step of {description}, for authenticated callers.",
            (on_secondary & ~OnSecondary.REKEY_ACCESS) | OnSecondary.NO_REDIRECT,
            is_unauthenticated=False,
        ),
    )


PATHS: Final = tuple(path for endpoint in _AUTHENTICATED_PATHS for path in _declare_path_pair(endpoint))
