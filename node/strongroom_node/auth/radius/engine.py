"""A radius mount and its stored records: the configuration and the policies of users."""

from typing import Any, Final
from urllib.parse import unquote

import msgspec

from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.names.validation import encode_key_segment
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Server settings and token parameters. Durations are in seconds."""

    host: str = ""
    port: int = 1812
    secret: str = ""
    nas_port: int = 10
    nas_identifier: str = ""
    dial_timeout: float = 10.0
    read_timeout: float = 10.0
    unregistered_user_policies: tuple[str, ...] = ()
    token: TokenParams = TokenParams()

    def __repr__(self) -> str:
        """Omit the shared secret."""
        return f"<Config {self.host}:{self.port}>"

    def describe(self) -> dict[str, Any]:
        """Return the configuration in API format, without the shared secret."""
        return {
            "dial_timeout": int(self.dial_timeout),
            "host": self.host,
            "nas_identifier": self.nas_identifier,
            "nas_port": self.nas_port,
            "port": self.port,
            "read_timeout": int(self.read_timeout),
            "unregistered_user_policies": list(self.unregistered_user_policies),
            **self.token.describe(),
        }


def build_user_key(username: str) -> str:
    """Encode a username as one case-insensitive segment of a storage key."""
    return encode_key_segment(username.lower())


CONFIG: Final = Records("config", Config)
USERS: Final = LoginRecords(
    "user/",
    tuple[str, ...],
    key=build_user_key,
    name_of=unquote,
    kind=RecordKind.MAPPED_USER,
    token_field="username",
    get_policies=lambda policies: policies,
)
"""Policies by username."""


class RADIUSEngine(Engine):
    """A radius mount."""

    logins_in_flight = 0

    def get_config(self) -> Config | None:
        """Return the configuration, or None if the mount is not configured."""
        return CONFIG.get(self.view)

    def get_user_policies(self, username: str) -> tuple[str, ...] | None:
        """Return a user's policies, or None if the user is not registered."""
        equivalent_keys = USERS.keys(self, self.view, build_user_key(username))
        user_records = [USERS.get(self.view, key) for key in equivalent_keys]
        return (
            None
            if None in user_records
            else tuple(dict.fromkeys(policy for policies in user_records for policy in policies or ()))
        )
