"""The jwt auth method, which is also mounted as oidc."""

from typing import Any, Final

from strongroom_node.auth.jwt.engine import parse_provider_config
from strongroom_node.auth.jwt.entra import EntraSettings
from strongroom_node.auth.jwt.google import GoogleSettings
from strongroom_node.auth.jwt.polling import ConfirmedLogin
from strongroom_node.auth.jwt.provider import DeviceAuthorization, DiscoveryDocument
from strongroom_node.auth.jwt.record import CALLBACK_MODE_CLIENT, CONFIG, ROLES, Config, Role
from strongroom_node.auth.jwt.state import STATE_PREFIX, OAuthState
from strongroom_node.differences import logins
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.auth.records import convert_config, convert_records
from strongroom_node.handback.converters.auth.token_fields import encode_token_params
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.takeover.errors import Omitted

_CONFIG: Final = Layout(
    Config,
    copied="bound_issuer default_role jwks_ca_pem jwks_url jwt_supported_algs jwt_validation_pubkeys jwks_pairs "
    "namespace_in_state oidc_client_id oidc_client_secret oidc_discovery_ca_pem oidc_discovery_url "
    "oidc_response_mode oidc_response_types provider_config unsupported_critical_cert_extensions",
    ignored="state_key",
    changed={"oidc_public_device_client": "oidc_public_device_client is lost, so OIDC logins need a client secret"},
)
_ROLE: Final = Layout(
    Role,
    copied="role_type user_claim allowed_redirect_uris bound_audiences bound_claims bound_claims_type bound_subject "
    "claim_mappings groups_claim oidc_scopes user_claim_json_pointer verbose_oidc_logging callback_mode "
    "poll_interval oidc_disable_confirmation",
    durations="clock_skew_leeway expiration_leeway max_age not_before_leeway",
    custom="token",
)
# These two are parsed from `provider_config`, which is copied.
Layout(EntraSettings, custom="fetch_groups")
Layout(
    GoogleSettings,
    custom="gsuite_service_account gsuite_admin_impersonate impersonate_principal fetch_groups fetch_user_info "
    "groups_recurse_max_depth user_custom_schemas domain",
)
NOT_RETURNED: Final = (ConfirmedLogin, DeviceAuthorization, DiscoveryDocument, OAuthState)

_STRING_CLAIMS: Final = frozenset({"email", "family_name", "given_name", "iss", "name", "preferred_username", "sub"})
"""Common claims that OpenID Connect defines as strings."""
_SAFE_INTEGER_MAX: Final = 2**53 - 1
"""The target decodes claims as 64-bit floats, which cannot distinguish all larger integers."""


def convert(mount: HandbackMount) -> None:
    """Convert the configuration and the roles."""
    convert_config(mount, _CONFIG, _encode_config)
    convert_records(mount, ROLES.prefix, "role/", "roles", _ROLE, _encode_role)
    mount.discard(STATE_PREFIX)


def _encode_config(mount: HandbackMount, item: HandbackItem, config: Config) -> dict[str, Any]:
    provider = item.check(parse_provider_config(config))
    if isinstance(provider, GoogleSettings) and provider.gsuite_service_account.lstrip()[:1] not in {"", "{"}:
        item.report_change("logins fail unless every node of the target has the Google key file")
    if not mount.handback.is_openbao:
        if config.unsupported_critical_cert_extensions:
            item.report_change("its unsupported_critical_cert_extensions take effect")
        return {}
    if config.jwks_pairs:
        raise Omitted("OpenBao has no jwks_pairs: configure one jwks_url")
    if isinstance(provider, EntraSettings) and provider.fetch_groups:
        raise Omitted("OpenBao has no fetch_groups for Entra ID, so a login could miss a group that restricts it")
    if config.unsupported_critical_cert_extensions:
        item.report_change("OpenBao has no unsupported_critical_cert_extensions")
    return {}


def _encode_role(mount: HandbackMount, item: HandbackItem, role: Role) -> dict[str, Any]:
    if not mount.handback.is_openbao:
        if role.callback_mode != CALLBACK_MODE_CLIENT:
            raise Omitted(f"Vault has no callback_mode {role.callback_mode}")
        config = CONFIG.get(mount.view)
        if role.role_type == "jwt" and config is not None and config.oidc_client_id:
            mount.handback.report_difference(logins.JWT_ON_OIDC_MOUNT, item)
        if role.poll_interval or role.oidc_disable_confirmation:
            item.report_change("Vault has no poll_interval or oidc_disable_confirmation")
    _check_claims(mount, item, role)
    return encode_token_params(mount, item, role.token)


def _check_claims(mount: HandbackMount, item: HandbackItem, role: Role) -> None:
    """Name the claims that the target may read differently. No record shows their types in future tokens."""
    numbers = [
        (name, value)
        for name, bound in role.bound_claims.items()
        for value in (bound if isinstance(bound, list) else [bound])
        if type(value) in {int, float}
    ]
    for difference, names in (
        (logins.MAPPED_CLAIM, role.claim_mappings.keys() - _STRING_CLAIMS),
        (logins.NUMERIC_BOUND_CLAIM, {name for name, _ in numbers}),
        (logins.LONG_BOUND_CLAIM, {name for name, value in numbers if abs(value) > _SAFE_INTEGER_MAX}),
    ):
        if names:
            mount.handback.report_difference(difference, item, claims=", ".join(sorted(names)))


CONVERTER: Final = HandbackConverter(convert)
