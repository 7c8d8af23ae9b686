"""Userpass login and token renewal."""

from collections.abc import Iterator, Mapping
from functools import partial

import msgspec

from strongroom_node.auth.userpass.engine import USERS, User, UserpassEngine
from strongroom_node.auth.userpass.passwords import has_default_cost, hash_password, is_password_correct
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied
from strongroom_node.sdk.fields import Name, Text
from strongroom_node.sdk.login import Login, LoginPreview, Renewal, require_same_policies
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


async def login(engine: UserpassEngine, request: Request) -> Response | None:
    """Log in with a username and a password.

    An unknown user and a wrong password produce the same error and take equally long. Bound CIDRs are checked last, so
    that only a caller who knows the password learns of them.
    """
    name = USERS.key(request)
    password = str(request.get("password", ""))
    if not password:
        raise BadRequest("missing password")
    user = await authenticate_user(engine, name, password)
    if not has_default_cost(user.password_hash):
        await _rehash_password(engine, name, user, password)
        user = await authenticate_user(engine, name, password)  # the user may have changed during rehashing
    if not user.token.allows_address(request.remote_address):
        raise PermissionDenied
    return Response(
        login=Login(
            alias=name,
            display_name=name,
            metadata={"username": name},
            token=user.token,
            records=(USERS.prefix + name,),
        )
    )


async def authenticate_user(engine: UserpassEngine, name: str, password: str) -> User:
    """Return the user if the password is correct. Otherwise raise CredentialsInvalid."""
    user, checked_hash = engine.get_user(name), b""
    while user is None or user.password_hash != checked_hash:
        checked_hash = b"" if user is None else user.password_hash
        check = partial(is_password_correct, may_truncate=user is not None and user.is_password_carried)
        if not await engine.system.run_blocking(check, password, checked_hash or None):
            raise CredentialsInvalid("invalid username or password")
        user = engine.get_user(name)  # the user may have been deleted or changed during hashing
    return user


async def _rehash_password(engine: UserpassEngine, name: str, user: User, password: str) -> None:
    """Rehash an imported password at the default cost, so that login timing does not reveal that the user exists."""
    default_cost_hash = await engine.system.run_blocking(hash_password, password)
    with engine.view.transaction() as tx:
        current_user = USERS.get(tx, name)
        if current_user is not None and current_user.password_hash == user.password_hash:
            USERS.put(tx, name, current_user, msgspec.structs.replace(current_user, password_hash=default_cost_hash))
    await tx.commit()


async def renew(engine: UserpassEngine, request: Request) -> Response | None:
    """Renew a token with the user's current TTLs. Raise BadRequest if the user is deleted or has other policies."""
    token = request.auth
    user = None if token is None else engine.get_user(token.meta.get("username", ""))
    if token is None or user is None:
        raise BadRequest("failed to renew entry: the user no longer exists")
    require_same_policies(token, user.token)
    return Response(login=Renewal(token=user.token))


def preview_logins(engine: UserpassEngine, alias: str, _metadata: Mapping[str, str]) -> Iterator[LoginPreview]:
    """Yield the login of the user that an alias names, unless the user is deleted."""
    if (user := engine.get_user(alias.lower())) is not None:
        yield LoginPreview(f"users/{alias.lower()}", user.token)


def resolve_login_alias(request: Request) -> str:
    """Return the username under which user lockout counts failed logins."""
    return str(request.fields.get("username", ""))


PATHS = (
    Path(
        "login/{username}",
        fields={"username": Name("Name of the user."), "password": Text("Password of the user.", secret=True)},
        update=login,
        unauthenticated=True,
        help="Log in with a username and password.",
    ),
)
