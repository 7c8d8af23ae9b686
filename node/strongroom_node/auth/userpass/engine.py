"""A userpass mount and its user records."""

import re
from typing import Final

import msgspec

from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import UnsupportedPath
from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.token_fields import TokenParams

_NAME: Final = re.compile(r"\w([\w.@-]*\w)?", re.ASCII)
NAME_CHARACTERS_MAX: Final = 256


class User(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A user."""

    password_hash: bytes
    token: TokenParams = TokenParams()
    is_password_carried: bool = False
    """Whether a takeover carried the hash. Old versions of Vault hashed the first 72 bytes of a longer password."""

    def __repr__(self) -> str:
        """Omit the password hash."""
        return f"<User {self.token}>"


def validate_username(name: str) -> str:
    """Return the username unchanged. Raise UnsupportedPath if it is invalid.

    The character set is restricted so that a name in a policy template can neither traverse paths nor act as a
    wildcard.
    """
    if len(name) > NAME_CHARACTERS_MAX or _NAME.fullmatch(name) is None:
        raise UnsupportedPath
    return name


USERS: Final = LoginRecords(
    "user/",
    User,
    field="username",
    key=validate_username,
    kind=RecordKind.LOCAL_USER,
    token_field="username",
    get_policies=lambda user: user.token.policies,
)


class UserpassEngine(Engine):
    """A userpass mount: users at `user/<name>`."""

    def get_user(self, name: str) -> User | None:
        """Return the user with this lowercase name, or None."""
        return USERS.get(self.view, name)
