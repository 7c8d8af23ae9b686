"""The jwt auth method, which is also mounted as oidc."""

from typing import Any, Final

from strongroom_node.auth.jwt import config, roles
from strongroom_node.auth.jwt.engine import parse_provider_config
from strongroom_node.auth.jwt.record import CONFIG, ROLES, Config, Role
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.records import build_request_from_record, convert_config, convert_records
from strongroom_node.takeover.converters.auth.token_fields import COMMON_LEGACY_FIELDS, read_token_params
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_storage.crypto.entropy import random_bytes

_CONFIG_FIELDS: Final = (
    *("bound_issuer", "default_role", "jwks_ca_pem", "jwks_pairs", "jwks_url", "jwt_supported_algs"),
    *("jwt_validation_pubkeys", "namespace_in_state", "oidc_client_id", "oidc_client_secret", "oidc_discovery_ca_pem"),
    *("oidc_discovery_url", "oidc_response_mode", "oidc_response_types", "provider_config"),
)
_ROLE_FIELDS: Final = (
    *("allowed_redirect_uris", "bound_audiences", "bound_claims", "bound_claims_type", "bound_subject"),
    *("claim_mappings", "clock_skew_leeway", "expiration_leeway", "groups_claim", "max_age", "not_before_leeway"),
    *("oidc_scopes", "user_claim", "user_claim_json_pointer", "verbose_oidc_logging"),
    *("callback_mode", "oidc_disable_confirmation", "poll_interval"),
)


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the roles."""
    convert_config(mount, "config", CONFIG, _read_config)
    convert_records(mount, "role/", "role/", "roles", ROLES, _read_role)
    for record in mount.scan("cel/role/"):
        mount.omit(f"cel/role/{record.name}", "CEL roles are not supported", record)


def _read_config(item: Item, fields: JSONFields) -> Config:
    extensions = fields.texts("unsupported_critical_cert_extensions")
    if extensions:
        item.report_change(
            "unsupported_critical_cert_extensions has no effect: certificates with such extensions are rejected"
        )
    settings = apply_request_fields(
        Config(state_key=random_bytes(32), unsupported_critical_cert_extensions=extensions),
        build_request_from_record(fields, config.PATHS, "config", *_CONFIG_FIELDS),
    )
    with omit_on_error("its key source, a key (RSA needs 2048 bits), an algorithm or its provider is not supported"):
        config.validate_config(settings)
        parse_provider_config(settings)
    return settings


def _read_role(_item: Item, fields: JSONFields) -> Role:
    token = read_token_params(fields, *COMMON_LEGACY_FIELDS, "bound_cidrs", "num_uses")
    role_type = fields.text("role_type") or "jwt"
    request = build_request_from_record(fields, roles.PATHS, "role/{name}", *_ROLE_FIELDS, role_type=role_type)
    with omit_on_error("it has no bound constraint, or its bound_claims, claim_mappings or poll_interval are invalid"):
        return roles.update_role(Role(role_type=role_type, user_claim="", token=token), request)


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return no data, because a renewal finds the role through the token's metadata."""
    if login.internal.text("role_type") not in {"", "native"}:
        raise Omitted("CEL roles are not supported")
    if login.internal.text("role") != login.metadata.get("role", ""):
        raise Omitted("its metadata does not name its role")
    return {}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
