"""The jwt auth method, which is also mounted as oidc."""

from typing import Any, Final

from strongroom_node.auth.jwt.engine import parse_provider_config
from strongroom_node.auth.jwt.entra import EntraSettings
from strongroom_node.auth.jwt.google import GoogleSettings
from strongroom_node.auth.jwt.polling import ConfirmedLogin
from strongroom_node.auth.jwt.provider import DeviceAuthorization, DiscoveryDocument
from strongroom_node.auth.jwt.record import CALLBACK_MODE_CLIENT, CONFIG, ROLES, Config, Role
from strongroom_node.auth.jwt.state import STATE_PREFIX, OAuthState
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.auth.records import convert_config, convert_records, report_laxer_logins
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


def convert(mount: HandbackMount) -> None:
    """Convert the configuration and the roles."""
    convert_config(mount, _CONFIG, _encode_config)
    convert_records(mount, ROLES.prefix, "role/", "roles", _ROLE, _encode_role)
    mount.discard(STATE_PREFIX)
    report_laxer_logins(mount, "users whose names differ only in case share one entity, and so do groups")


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
            item.report_change("Vault rejects JWT logins on a mount with an oidc_client_id: move the role to another")
        if role.poll_interval or role.oidc_disable_confirmation:
            item.report_change("Vault has no poll_interval or oidc_disable_confirmation")
    return encode_token_params(mount, item, role.token)


CONVERTER: Final = HandbackConverter(convert)
