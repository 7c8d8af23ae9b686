"""Log in with a role ID and a secret ID, and renew the resulting tokens."""

import re
from collections.abc import Iterator, Mapping
from typing import Final

import msgspec

from strongroom_node.auth.approle.engine import ROLE_ID_CHARACTERS_MAX, ROLES, AppRoleEngine, Role
from strongroom_node.auth.approle.secret_id_store import (
    SecretID,
    build_secret_id_storage_key,
    consume_use,
    find_secret_id,
)
from strongroom_node.sdk.diagnosis.notes import note_failure
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.login import Login, LoginPreview, Renewal
from strongroom_node.sdk.parsing.cidr import is_address_allowed, is_within
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

INVALID_CREDENTIALS_MESSAGE: Final = "invalid role or secret ID"
_PLACEHOLDER_ROLE: Final = Role(role_id="", secret_id_prefix="none", hash_key=bytes(32))
"""Placeholder for an unknown role, so that the secret ID lookup still runs."""
_GENERATED_FORM: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


async def login(engine: AppRoleEngine, request: Request) -> Response | None:
    """Verify the role ID, and the secret ID if the role requires one.

    An unknown role and a wrong secret ID produce the same error. CIDR restrictions are checked after the secret ID, so
    that only its holder learns of them. They are checked before a use is consumed, so that a caller at another address
    cannot exhaust the secret ID's uses.
    """
    role_id, secret_id = str(request.get("role_id", "")), str(request.get("secret_id", ""))
    if not role_id:
        raise BadRequest("missing role_id")
    name, role = engine.find_role_by_id(role_id) or ("", _PLACEHOLDER_ROLE)
    if not role.bind_secret_id:
        return _build_login_response(name, role, None, request)
    if not secret_id:
        raise BadRequest("missing secret_id")
    key, secret_id_entry = _find_entry(engine, role, secret_id)
    if secret_id_entry is None:
        raise CredentialsInvalid(INVALID_CREDENTIALS_MESSAGE)
    response = _build_login_response(name, role, secret_id_entry, request)
    if secret_id_entry.uses_left and not await consume_use(engine, key):
        raise CredentialsInvalid(INVALID_CREDENTIALS_MESSAGE)
    if (engine.get_role(name) or _PLACEHOLDER_ROLE).secret_id_prefix != role.secret_id_prefix:  # it was just deleted
        raise CredentialsInvalid(INVALID_CREDENTIALS_MESSAGE)
    return response


def _find_entry(engine: AppRoleEngine, role: Role, secret_id: str) -> tuple[str, SecretID | None]:
    """Return a secret ID's storage key, and its record if it is valid."""
    key = build_secret_id_storage_key(role, secret_id)
    secret_id_entry = find_secret_id(engine, key)
    if secret_id_entry is None and secret_id != secret_id.strip():  # such as the newline of a file, which Vault ignores
        return _find_entry(engine, role, secret_id.strip())
    return key, secret_id_entry


def is_exempt_from_lockout(engine: AppRoleEngine, request: Request) -> bool:
    """Return whether a login has a valid secret ID that the server generated, or a role that needs no secret ID."""
    _, role = engine.find_role_by_id(str(request.get("role_id", ""))) or ("", _PLACEHOLDER_ROLE)
    if not role.bind_secret_id:
        return True
    secret_id = str(request.get("secret_id", ""))
    # A locked-out caller's guesses are unlimited, so the duration of a lookup could reveal a custom secret ID.
    if _GENERATED_FORM.fullmatch(secret_id.strip()):
        _, secret_id_entry = _find_entry(engine, role, secret_id)
        if secret_id_entry is not None and secret_id_entry.is_generated:
            return True
    note_failure(
        "The role or secret ID is invalid, or not known to be generated, and the client is locked out after too many"
        " failed logins.",
        "Check the role ID, and generate a new secret ID, which passes the lockout.",
    )
    return False


def _build_login_response(name: str, role: Role, secret_id_entry: SecretID | None, request: Request) -> Response:
    """Build the login response. Raise BadRequest or PermissionDenied if a CIDR restriction excludes the caller."""
    address = request.remote_address
    if secret_id_entry is not None and not is_address_allowed(address, secret_id_entry.bound_cidrs):
        raise BadRequest(f'source address "{address}" unauthorized through CIDR restrictions on the secret ID')
    if not is_address_allowed(address, role.secret_id_bound_cidrs):
        raise BadRequest(f'source address "{address}" unauthorized by CIDR restrictions on the role')
    if not role.token.allows_address(address):
        raise PermissionDenied
    metadata, token = {"role_name": name}, role.token
    if secret_id_entry is not None and secret_id_entry.token_bound_cidrs:
        # The role's CIDRs may have been narrowed since the secret ID was created.
        bound_cidrs = tuple(cidr for cidr in secret_id_entry.token_bound_cidrs if is_within(cidr, token.bound_cidrs))
        if not bound_cidrs or not is_address_allowed(address, bound_cidrs):
            raise PermissionDenied
        token = msgspec.structs.replace(token, bound_cidrs=bound_cidrs)
    return Response(
        login=Login(
            alias=role.role_id,
            alias_metadata=metadata,
            # A secret ID's metadata goes only to the token, because all secret IDs of a role share one alias.
            metadata=metadata if secret_id_entry is None else {**secret_id_entry.metadata, **metadata},
            token=token,
            records=(ROLES.prefix + name,),
        )
    )


def resolve_login_role(engine: AppRoleEngine, request: Request) -> str:
    """Return the name of the role that the request's role ID belongs to, or ""."""
    name_and_role = engine.find_role_by_id(str(request.get("role_id", "")))
    return "" if name_and_role is None else name_and_role[0]


async def renew(engine: AppRoleEngine, request: Request) -> Response | None:
    """Renew a token with the role's current TTLs. Raise BadRequest if the role no longer exists."""
    token = request.auth
    role = None if token is None else engine.get_role(token.meta.get("role_name", "").lower())
    if token is None or role is None:
        raise BadRequest("failed to renew entry: the role no longer exists")
    return Response(login=Renewal(token=role.token))


def preview_logins(engine: AppRoleEngine, alias: str, _metadata: Mapping[str, str]) -> Iterator[LoginPreview]:
    """Yield the login of the role whose role ID is an alias's name."""
    if (name_and_role := engine.find_role_by_id(alias)) is not None:
        name, role = name_and_role
        yield LoginPreview(f"role/{name}", role.token)


def resolve_login_alias(request: Request) -> str:
    """Return the role ID for user lockout, or "" if it is too long to be valid."""
    role_id = str(request.fields.get("role_id", "")).strip()  # or each padding would get its own count
    return role_id if len(role_id) <= ROLE_ID_CHARACTERS_MAX else ""


PATHS = (
    Path(
        "login",
        fields={"role_id": Text("Role ID of the role."), "secret_id": Text("A secret ID of the role.", secret=True)},
        update=login,
        unauthenticated=True,
        help="Log in with a role ID and a secret ID.",
    ),
)
