"""The stored configuration and roles of a jwt or oidc mount. Durations are in seconds."""

from typing import Any, Final

import msgspec

from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams

CALLBACK_MODE_CLIENT: Final = "client"
CALLBACK_MODE_DIRECT: Final = "direct"
CALLBACK_MODE_DEVICE: Final = "device"
"""The callback modes: the browser is redirected to the client, or directly to the server; `device` is RFC 8628."""


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The source of signing keys, and the OIDC client credentials.

    `state_key` authenticates the OAuth state that a browser carries from the authorization URL to the callback. Each
    configuration write generates a new key, so that a login cannot finish under a different configuration.
    """

    state_key: bytes
    bound_issuer: str = ""
    default_role: str = ""
    jwks_ca_pem: str = ""
    jwks_url: str = ""
    jwt_supported_algs: tuple[str, ...] = ()
    jwt_validation_pubkeys: tuple[str, ...] = ()
    namespace_in_state: bool = True
    oidc_client_id: str = ""
    oidc_client_secret: str = ""
    oidc_discovery_ca_pem: str = ""
    oidc_discovery_url: str = ""
    oidc_response_mode: str = ""
    oidc_response_types: tuple[str, ...] = ()
    provider_config: dict[str, Any] = {}
    jwks_pairs: tuple[dict[str, Any], ...] = ()
    unsupported_critical_cert_extensions: tuple[str, ...] = ()
    """Has no effect. It is stored so that a read returns what was written."""
    oidc_public_device_client: bool = False

    def __repr__(self) -> str:
        """Omit keys and secrets."""
        return f"<Config {self.oidc_discovery_url or self.jwks_url or 'with multiple keys'}>"

    def split_by_key_set(self) -> list[Config]:
        """Return one configuration for each remote key set (JWKS), or an empty list if the keys are static."""
        if self.jwks_pairs:
            return [
                Config(state_key=self.state_key, jwks_url=pair["jwks_url"], jwks_ca_pem=pair.get("jwks_ca_pem") or "")
                for pair in self.jwks_pairs
            ]
        return [] if self.jwt_validation_pubkeys else [self]

    @property
    def provider(self) -> str:
        """Return the name of a provider that needs special handling; usually empty."""
        return str(self.provider_config.get("provider", ""))


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A role: its constraints on claims, its claim mappings and its token parameters."""

    role_type: str
    user_claim: str
    allowed_redirect_uris: tuple[str, ...] = ()
    bound_audiences: tuple[str, ...] = ()
    bound_claims: dict[str, Any] = {}
    bound_claims_type: str = "string"
    bound_subject: str = ""
    claim_mappings: dict[str, str] = {}
    clock_skew_leeway: float = 0.0
    expiration_leeway: float = 0.0
    groups_claim: str = ""
    max_age: float = 0.0
    not_before_leeway: float = 0.0
    oidc_scopes: tuple[str, ...] = ()
    user_claim_json_pointer: bool = False
    verbose_oidc_logging: bool = False
    token: TokenParams = TokenParams()
    callback_mode: str = CALLBACK_MODE_CLIENT
    poll_interval: int = 0
    oidc_disable_confirmation: bool = False

    @property
    def scope(self) -> str:
        """Return the OAuth `scope` parameter."""
        return " ".join(dict.fromkeys(("openid", *self.oidc_scopes)))


CONFIG: Final = Records("config", Config)
ROLES: Final = LoginRecords("role/", Role, kind=RecordKind.ROLE, token_field="role")
