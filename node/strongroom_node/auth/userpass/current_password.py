"""Require the current password of a user who sets their own, so that a leaked token cannot become a lasting login."""

from strongroom_node.auth.userpass.engine import USERS, User, UserpassEngine
from strongroom_node.auth.userpass.login import authenticate_user
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token import TokenEntry


async def verify_current_password(engine: UserpassEngine, request: Request) -> bytes | None:
    """Return the hash that `current_password` matches, or None if the request neither has nor needs that field.

    Raises BadRequest or PermissionDenied. A wrong password counts toward the user's lockout.
    """
    name = USERS.key(request)
    password = str(request.get("current_password", ""))
    if not password:
        if not request.has_sudo and request.auth is not None and _is_token_of_user(engine, request.auth, name):
            raise BadRequest(
                "setting your own password requires current_password, because a token alone may have leaked. "
                "Another administrator, or a token with sudo on this path, can set it without"
            )
        return None
    with engine.system._count_password_attempt(name, request.remote_address):  # noqa: SLF001
        try:
            return (await authenticate_user(engine, name, password)).password_hash
        except CredentialsInvalid:
            raise CredentialsInvalid("current_password is wrong") from None


def require_same_password(user: User | None, verified_hash: bytes | None) -> None:
    """Raise BadRequest if the user was deleted or got another password since `verify_current_password`."""
    if verified_hash is not None and (user is None or user.password_hash != verified_hash):
        raise BadRequest("the user was deleted, or its password was changed, during the request")


def _is_token_of_user(engine: UserpassEngine, token: TokenEntry, name: str) -> bool:
    """Return whether a user exists, and the token is from their login, has their entity, or was created through it."""
    if engine.get_user(name) is None:
        return False
    is_from_mount = (
        token.path.startswith(engine.mount.path) and token.namespace == engine.system.namespace.token_namespace_id
    )
    if is_from_mount and token.meta.get("username", "").lower() == name:
        return True
    entity_ids = filter(None, (token.entity_id, *(entity_id for _, entity_id in token.creators)))
    return any(
        alias["mount_accessor"] == engine.mount.accessor and alias["name"].lower() == name
        for entity in filter(None, map(engine.system.entity_info, entity_ids))
        for alias in entity["aliases"]
    )
