"""An okta mount and its stored records."""

from typing import Final
from urllib.parse import unquote

import msgspec

from strongroom_node.sdk.api import BadRequest, Engine, MountContext, Records, TokenParams, WebClient
from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.names.validation import encode_key_segment


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The Okta organization, and the parameters of issued tokens."""

    org_name: str = ""
    base_url: str = ""
    api_token: str = ""
    bypass_okta_mfa: bool = False
    production: bool | None = None
    """The predecessor of `base_url`; False selects Okta's preview domain."""
    token: TokenParams = TokenParams()

    @property
    def origin(self) -> str:
        """Return the organization's URL."""
        domain = self.base_url or ("oktapreview.com" if self.production is False else "okta.com")
        return f"https://{self.org_name}.{domain}".lower()

    def __repr__(self) -> str:
        """Omit the API token."""
        return f"<Config {self.origin}>"


class User(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The policies of a user, and groups in addition to those in Okta."""

    groups: tuple[str, ...] = ()
    policies: tuple[str, ...] = ()


def build_group_key(name: str) -> str:
    """Encode a group's name as one case-insensitive segment of a storage key."""
    return encode_key_segment(name.lower())


CONFIG: Final = Records("config", Config)
USERS: Final = LoginRecords(
    "user/",
    User,
    key=encode_key_segment,
    name_of=unquote,
    kind=RecordKind.MAPPED_USER,
    token_field="username",
    get_policies=lambda user: user.policies,
)
GROUPS: Final = Records("group/", tuple[str, ...], key=build_group_key, name_of=unquote)
"""Policies by group name."""


class OktaEngine(Engine):
    """An okta mount, with its connections to Okta."""

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self.client = WebClient()
        self.logins_in_flight = 0
        self.challenges: dict[str, int] = {}
        """The number that each waiting user must select in Okta Verify, by the login's nonce."""

    def get_config(self) -> Config:
        """Return the configuration. Raises BadRequest if there is none."""
        config = CONFIG.get(self.view)
        if config is None:
            raise BadRequest("Okta auth method not configured")
        return config

    async def close(self) -> None:
        """Close the connections."""
        await self.client.close()
