"""The kubernetes auth method."""

from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.auth.kubernetes import config, roles
from strongroom_node.auth.kubernetes.engine import CONFIG, ROLES, Config, Role
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.records import (
    apply_record,
    convert_config,
    convert_records,
)
from strongroom_node.takeover.converters.auth.token_fields import COMMON_LEGACY_FIELDS, read_token_params
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_CONFIG_FIELDS: Final = (
    *("disable_iss_validation", "disable_local_ca_jwt", "issuer", "pem_keys", "token_reviewer_jwt"),
    "use_annotations_as_alias_metadata",
)
_ROLE_FIELDS: Final = (
    *("alias_name_source", "audience", "bound_service_account_names", "bound_service_account_namespaces"),
    "bound_service_account_namespace_selector",
)


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the roles."""
    convert_config(mount, "config", CONFIG, partial(_read_config, mount), "replace")
    convert_records(mount, "role/", "role/", "roles", ROLES, _read_role)


def _read_config(mount: SourceMount, item: Item, fields: JSONFields, corrections: Corrections) -> Config:
    stored_as = {"kubernetes_host": "host", "kubernetes_ca_cert": "ca_cert"}
    build = partial(config.build_config, None)
    settings = apply_record(corrections, fields, config.PATHS, "config", build, *_CONFIG_FIELDS, stored_as=stored_as)
    has_own_credentials = settings.token_reviewer_jwt and settings.ca_cert
    if settings.allow_local_ca_jwt and not has_own_credentials and not mount.namespace.namespace.is_root:
        item.report_change("in a namespace, the server's pod supplies no token_reviewer_jwt or kubernetes_ca_cert")
    if settings.validate_issuer and not settings.issuer:
        item.report_change("it has no issuer, so any is accepted until its next write: set disable_iss_validation then")
        return replace(settings, accepts_any_issuer=True)
    return settings


def _read_role(_item: Item, fields: JSONFields, corrections: Corrections) -> Role:
    token_params = read_token_params(
        corrections, fields, *COMMON_LEGACY_FIELDS, "num_uses", stored_as={"bound_cidrs": "BoundCIDRs"}
    )
    build = partial(roles.update_role, Role(token=token_params))
    return apply_record(corrections, fields, roles.PATHS, "role/{name}", build, *_ROLE_FIELDS)


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return the role's name and the JWT. Only OpenBao stores the JWT; without it, a renewal looks the account up."""
    return {"role": login.internal.text("role"), "jwt": login.internal.text("jwt")}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
