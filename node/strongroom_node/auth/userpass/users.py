"""Create, read and update users."""

from typing import Any, Final

import msgspec

from strongroom_node.auth.userpass.current_password import require_same_password, verify_current_password
from strongroom_node.auth.userpass.engine import USERS, User, UserpassEngine
from strongroom_node.auth.userpass.passwords import (
    DUMMY_HASH,
    PasswordInvalid,
    has_default_cost,
    hash_password,
    is_password_correct,
    validate_hash,
    validate_password,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Name, Text
from strongroom_node.sdk.internal.field_aliases import ConfirmationField
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS, parse_token_params

_PASSWORD_MISSING_MESSAGE: Final = "must provide either password or password_hash"


async def write(engine: UserpassEngine, request: Request) -> Response | None:
    """Create a user, or update the provided fields."""
    sets_password = request.get("password") or request.get("password_hash")
    verified_hash = await verify_current_password(engine, request) if sets_password else None
    new_hash = await _resolve_password_hash(engine, request)

    def update_user(user: User | None, request: Request) -> User:
        require_same_password(user, verified_hash)
        if user is None and new_hash is None:
            raise BadRequest(_PASSWORD_MISSING_MESSAGE)
        user = user or User(password_hash=b"")
        return _apply_token_params(user if new_hash is None else _with_new_hash(user, new_hash), request)

    return await USERS.write_user(engine, request, update_user)


async def write_password(engine: UserpassEngine, request: Request) -> Response | None:
    """Set a user's password."""
    verified_hash = await verify_current_password(engine, request)
    new_hash = await _resolve_password_hash(engine, request)
    if new_hash is None:
        raise BadRequest(_PASSWORD_MISSING_MESSAGE)

    def update_user(user: User | None, _request: Request) -> User:
        require_same_password(user, verified_hash)
        return _with_new_hash(_require_user(user), new_hash)

    await USERS.update_from_request(engine, request, update_user)
    return None


async def write_policies(engine: UserpassEngine, request: Request) -> Response | None:
    """Set a user's policies."""
    await USERS.update_from_request(
        engine, request, lambda user, request: _apply_token_params(_require_user(user), request)
    )
    return None


async def _resolve_password_hash(engine: UserpassEngine, request: Request) -> bytes | None:
    """Return the hash of the request's new password, or None if it sets none. Raise BadRequest if it is invalid."""
    password, provided_hash = str(request.get("password", "")), str(request.get("password_hash", ""))
    if password and provided_hash:
        raise BadRequest("only one of password and password_hash may be given")
    if password.endswith(("\n", "\r")):  # not in `validate_password`, which a takeover applies to existing passwords
        raise BadRequest(
            "password ends in a line break, which its user could not type: write it without one, as with printf %s, "
            "or set password_hash if the line break is intended"
        )
    try:
        if provided_hash:
            return validate_hash(provided_hash)
        if password:
            validate_password(password)
            user = engine.get_user(USERS.key(request))
            return await engine.system.run_blocking(_hash_unless_same, password, user)
    except PasswordInvalid as error:
        raise BadRequest(str(error)) from error
    return None


def _hash_unless_same(password: str, user: User | None) -> bytes:
    """Return the stored hash if it matches, because a restore does not undo a write that has changed the hash."""
    stored_hash = DUMMY_HASH if user is None else user.password_hash
    is_same = stored_hash != DUMMY_HASH and has_default_cost(stored_hash) and is_password_correct(password, stored_hash)
    return stored_hash if is_same else hash_password(password)


def _describe_user(user: User) -> dict[str, Any]:
    """Return a user in API format. Add `password_set: false` if `operator import` created it without a password."""
    return user.token.describe() | ({"password_set": False} if user.password_hash == DUMMY_HASH else {})


def _require_user(user: User | None) -> User:
    if user is None:
        raise BadRequest("username does not exist")
    return user


def _with_new_hash(user: User, password_hash: bytes) -> User:
    return msgspec.structs.replace(user, password_hash=password_hash, is_password_carried=False)


def _apply_token_params(user: User, request: Request) -> User:
    return msgspec.structs.replace(user, token=parse_token_params(request, user.token))


_USER_FIELD: Final[dict[str, Field]] = {"username": Name("Name of the user.")}
_PASSWORD_FIELDS: Final[dict[str, Field]] = {
    "password": Text("Password of the user, at most 72 bytes.", secret=True, common=True),
    "password_hash": Text("A bcrypt hash, instead of the password.", secret=True),
    "current_password": ConfirmationField(
        "The user's current password. Required to set one's own password without sudo.", secret=True
    ),
}


PATHS = (
    *USERS.paths(
        "users/{username}",
        fields={
            **_USER_FIELD,
            **_PASSWORD_FIELDS,
            **TOKEN_FIELDS,
            **{name: DEPRECATED_TOKEN_FIELDS[name] for name in ("policies", "ttl", "max_ttl", "bound_cidrs")},
        },
        describe=_describe_user,
        write=write,
        has_create=True,
        keeps_omitted_fields=True,
        write_exposure=Exposure.PASSWORD,
        help="Manage users that may log in.",
        list_help="List users.",
    ),
    Path(
        "users/{username}/password",
        fields={**_USER_FIELD, **_PASSWORD_FIELDS},
        update=write_password,
        locate_version=USERS.locate_version,
        write_exposure=Exposure.PASSWORD,
        help="Set a user's password.",
        title="Set the password",
    ),
    Path(
        "users/{username}/policies",
        fields={
            **_USER_FIELD,
            "policies": DEPRECATED_TOKEN_FIELDS["policies"],
            "token_policies": TOKEN_FIELDS["token_policies"],
        },
        update=write_policies,
        locate_version=USERS.locate_version,
        help="Set a user's policies.",
        title="Set the policies",
    ),
)
