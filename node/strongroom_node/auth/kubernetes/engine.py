"""A kubernetes mount and its stored records."""

from typing import Final

import msgspec

from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_node.sdk.web.engine import WebEngine

ALIAS_SOURCE_UID: Final = "serviceaccount_uid"
ALIAS_SOURCE_NAME: Final = "serviceaccount_name"


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Connection settings. Without `token_reviewer_jwt`, the local pod's token or the login JWT is used."""

    host: str
    ca_cert: str = ""
    token_reviewer_jwt: str = msgspec.field(name="reviewer", default="")
    pem_keys: tuple[str, ...] = ()
    issuer: str = ""
    validate_issuer: bool = msgspec.field(name="checks_issuer", default=False)
    allow_local_ca_jwt: bool = msgspec.field(name="is_local_allowed", default=True)
    """Whether the token and CA of this node's pod may be used: the inverse of `disable_local_ca_jwt`."""
    use_annotations: bool = msgspec.field(name="uses_annotations", default=False)
    accepts_any_issuer: bool = False
    """Whether a takeover carried a configuration without `issuer`, for which Vault validates no issuer."""

    def __repr__(self) -> str:
        """Omit the token reviewer JWT."""
        return f"<Config {self.host}>"


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A role: the service accounts that may log in, and their token parameters. Names and namespaces may use `*`."""

    account_names: tuple[str, ...] = msgspec.field(name="names", default=())
    namespaces: tuple[str, ...] = ()
    namespace_selector: str = ""
    audience: str = ""
    alias_source: str = ALIAS_SOURCE_UID
    token: TokenParams = TokenParams()


CONFIG: Final = Records("config", Config)
ROLES: Final = LoginRecords("role/", Role, kind=RecordKind.ROLE, token_field="role")


class KubernetesEngine(WebEngine):
    """A kubernetes mount: its configuration, and roles at `role/<name>`."""

    def get_config(self) -> Config | None:
        """Return the configuration, or None if the mount is not configured."""
        return CONFIG.get(self.view)

    def get_role(self, name: str) -> Role | None:
        """Return a role by its case-insensitive name, or None."""
        return ROLES.get(self.view, name.lower())
