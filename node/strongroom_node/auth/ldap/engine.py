"""An ldap mount and its stored records: the configuration, and the policies of users and groups."""

from typing import Final
from urllib.parse import unquote

import msgspec

from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.ldap.directory import Directory
from strongroom_node.sdk.ldap.settings import Settings
from strongroom_node.sdk.names.validation import encode_key_segment
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams

_KEY_CHARACTERS_MAX: Final = 400


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Directory settings and token parameters. `next_bindpass` is the new password of an unfinished rotation."""

    settings: Settings = Settings()
    token: TokenParams = TokenParams()
    password_policy: str = ""
    next_bindpass: str = ""
    rotation_url: str = ""
    schema: str = "openldap"
    enable_samaccountname_login: bool = False

    def __repr__(self) -> str:
        """Omit the passwords."""
        return f"<Config {self.settings}>"


class PolicyMapping(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The locally assigned policies of a user or group. Only users have groups."""

    policies: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()


CONFIG: Final = Records("config", Config, built_in={"": Config()})
# `key` encodes a name as a storage key segment, and `name_of` decodes it.
USERS: Final = LoginRecords(
    "user/",
    PolicyMapping,
    key=encode_key_segment,
    name_of=unquote,
    kind=RecordKind.MAPPED_USER,
    token_field="username",
    get_policies=lambda user: user.policies,
)
GROUPS: Final = Records("group/", PolicyMapping, key=encode_key_segment, name_of=unquote)
_DEFAULT_CONFIG: Final = Config()


class LDAPEngine(Engine):
    """An ldap mount, and its connections to the directory."""

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self.is_rotating = False
        self._directory: Directory | None = None

    def get_config(self) -> Config:
        """Return the mount's configuration."""
        return CONFIG.get(self.view) or _DEFAULT_CONFIG

    def get_directory_client(self) -> Directory:
        """Return the directory client for the current settings."""
        settings = self.get_config().settings
        if self._directory is None or self._directory.settings != settings:
            if self._directory is not None:
                self._directory.close()
            self._directory = Directory(settings)
        return self._directory

    async def close(self) -> None:
        """Close idle connections. Connections in use close soon after their login finishes."""
        if self._directory is not None:
            self._directory.close()

    def find_mappings(self, records: Records[PolicyMapping], name: str) -> dict[str, PolicyMapping]:
        """Return the mappings of a user or group by storage key. The name may contain any character."""
        key = encode_key_segment(name)
        keys = records.keys(self, self.view, key) if len(key) <= _KEY_CHARACTERS_MAX else []
        return {records.prefix + key: mapping for key in keys if (mapping := records.get(self.view, key)) is not None}

    def get_mapping(self, records: Records[PolicyMapping], name: str) -> PolicyMapping | None:
        """Return the first mapping that `find_mappings` finds for this name, or None."""
        return next(iter(self.find_mappings(records, name).values()), None)

    @property
    def has_case_sensitive_names(self) -> bool:
        """Return whether user and group names are case-sensitive. This overrides the property of `Engine`."""
        return self.get_config().settings.case_sensitive_names

    def normalize_name(self, name: str) -> str:
        """Return a user or group name as it is stored: in lowercase, unless names are case-sensitive."""
        return name if self.has_case_sensitive_names else name.lower()
