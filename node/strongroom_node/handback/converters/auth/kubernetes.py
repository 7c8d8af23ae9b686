"""The kubernetes auth method."""

from typing import Any, Final

from strongroom_node.auth.kubernetes.account import ISSUER_DEFAULT
from strongroom_node.auth.kubernetes.engine import ROLES, Config, Role
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.auth.records import convert_config, convert_records
from strongroom_node.handback.converters.auth.token_fields import encode_token_params
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout

_CONFIG: Final = Layout(
    Config,
    copied="host ca_cert token_reviewer_jwt pem_keys use_annotations=use_annotations_as_alias_metadata",
    custom="issuer validate_issuer accepts_any_issuer allow_local_ca_jwt",
)
_ROLE: Final = Layout(
    Role,
    copied="account_names=bound_service_account_names namespaces=bound_service_account_namespaces audience "
    "namespace_selector=bound_service_account_namespace_selector alias_source=alias_name_source",
    custom="token",
)


def convert(mount: HandbackMount) -> None:
    """Convert the configuration and the roles."""
    convert_config(mount, _CONFIG, _encode_config)
    convert_records(mount, ROLES.prefix, "role/", "roles", _ROLE, _encode_role)


def _encode_config(mount: HandbackMount, item: HandbackItem, config: Config) -> dict[str, Any]:
    issuer = config.issuer
    if config.validate_issuer and not (issuer or config.accepts_any_issuer):
        issuer = ISSUER_DEFAULT
        item.report_change(f"its issuer becomes {issuer}, because an empty one would accept any")
    if config.use_annotations and mount.handback.is_openbao:
        item.report_change("OpenBao has no use_annotations_as_alias_metadata, so aliases lose that metadata")
    allows_local = config.allow_local_ca_jwt
    if allows_local and not mount.namespace.namespace.is_root and not (config.token_reviewer_jwt and config.ca_cert):
        allows_local = False
        item.report_change("disable_local_ca_jwt is set, so that a namespace still cannot use the server's own token")
    return {
        "issuer": issuer,
        "disable_iss_validation": not config.validate_issuer,
        "disable_local_ca_jwt": not allows_local,
    }


def _encode_role(mount: HandbackMount, item: HandbackItem, role: Role) -> dict[str, Any]:
    return encode_token_params(mount, item, role.token, {"bound_cidrs": "BoundCIDRs"})


CONVERTER: Final = HandbackConverter(convert)
