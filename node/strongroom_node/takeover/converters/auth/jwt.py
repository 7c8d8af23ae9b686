"""The jwt auth method, which is also mounted as oidc."""

from functools import partial
from typing import Any, Final

from strongroom_node.auth.jwt import config, roles
from strongroom_node.auth.jwt.engine import parse_provider_config
from strongroom_node.auth.jwt.google import GoogleSettings
from strongroom_node.auth.jwt.record import CONFIG, ROLES, Config, Role
from strongroom_node.differences import logins
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.records import (
    apply_record,
    convert_config,
    convert_records,
)
from strongroom_node.takeover.converters.auth.token_fields import COMMON_LEGACY_FIELDS, read_token_params
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_storage.crypto.entropy import random_bytes

_CONFIG_FIELDS: Final = (
    *("bound_issuer", "default_role", "jwks_ca_pem", "jwks_pairs", "jwks_url", "jwt_supported_algs"),
    *("jwt_validation_pubkeys", "namespace_in_state", "oidc_client_id", "oidc_client_secret", "oidc_discovery_ca_pem"),
    *("oidc_discovery_url", "oidc_response_mode", "oidc_response_types", "provider_config"),
)
_ROLE_FIELDS: Final = (
    *("bound_audiences", "allowed_redirect_uris", "bound_claims", "bound_claims_type", "bound_subject"),
    *("claim_mappings", "clock_skew_leeway", "expiration_leeway", "groups_claim", "max_age", "not_before_leeway"),
    *("oidc_scopes", "user_claim", "user_claim_json_pointer", "verbose_oidc_logging"),
    *("callback_mode", "oidc_disable_confirmation", "poll_interval"),
)


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the roles."""
    convert_config(mount, "config", CONFIG, _read_config, "replace")
    convert_records(mount, "role/", "role/", "roles", ROLES, _read_role, mode="replace")
    for record in mount.scan("cel/role/"):
        mount.omit(f"cel/role/{record.name}", "CEL roles are not supported", record)


def _read_config(item: Item, fields: JSONFields, corrections: Corrections) -> Config:
    extensions = fields.texts("unsupported_critical_cert_extensions")
    if extensions:
        item.report_change(
            "unsupported_critical_cert_extensions has no effect: certificates with such extensions are rejected"
        )
    defaults = Config(state_key=random_bytes(32), unsupported_critical_cert_extensions=extensions)

    def build_config(request: Request) -> Config:
        settings = apply_request_fields(defaults, request)
        config.validate_config(settings)
        return settings

    settings = apply_record(corrections, fields, config.PATHS, "config", build_config, *_CONFIG_FIELDS)
    with corrections.omit_on_error("provider_config"):
        provider = parse_provider_config(settings)
    is_google_used = isinstance(provider, GoogleSettings) and (provider.fetch_groups or provider.fetch_user_info)
    if is_google_used and not settings.provider_config.get("gsuite_service_account", "").lstrip().startswith("{"):
        corrections.report_difference(logins.GOOGLE_CREDENTIALS)
    if not settings.jwt_validation_pubkeys:
        corrections.report_difference(logins.JWT_PROVIDER_KEYS)
    if settings.oidc_discovery_url:
        corrections.report_difference(logins.OIDC_DISCOVERY_HOST)
    if settings.oidc_client_id:
        corrections.report_difference(logins.REDIRECT_URI_CASE)
    if settings.oidc_response_mode == "form_post":
        corrections.report_difference(logins.FORM_POST)
    return settings


def _read_role(_item: Item, fields: JSONFields, corrections: Corrections) -> Role:
    token = read_token_params(corrections, fields, *COMMON_LEGACY_FIELDS, "bound_cidrs", "num_uses")
    role_type = fields.text("role_type") or "jwt"
    build = partial(roles.update_role, Role(role_type=role_type, user_claim="", token=token))
    return apply_record(corrections, fields, roles.PATHS, "role/{name}", build, *_ROLE_FIELDS, role_type=role_type)


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return no data, because a renewal finds the role through the token's metadata."""
    if login.internal.text("role_type") not in {"", "native"}:
        raise Omitted("CEL roles are not supported")
    if login.internal.text("role") != login.metadata.get("role", ""):
        raise Omitted("its metadata does not name its role")
    return {}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
