"""The kubernetes auth method."""

from typing import Any, Final

from strongroom_node.auth.kubernetes import config, roles
from strongroom_node.auth.kubernetes.engine import CONFIG, ROLES, Config, Role
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.records import build_request_from_record, convert_config, convert_records
from strongroom_node.takeover.converters.auth.token_fields import COMMON_LEGACY_FIELDS, read_token_params
from strongroom_node.takeover.errors import omit_on_error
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
    convert_config(mount, "config", CONFIG, _read_config)
    convert_records(mount, "role/", "role/", "roles", ROLES, _read_role)


def _read_config(_item: Item, fields: JSONFields) -> Config:
    stored_as = {"kubernetes_host": "host", "kubernetes_ca_cert": "ca_cert"}
    request = build_request_from_record(fields, config.PATHS, "config", *_CONFIG_FIELDS, stored_as=stored_as)
    with omit_on_error("its kubernetes_host or pem_keys are invalid"):
        return config.build_config(None, request)


def _read_role(_item: Item, fields: JSONFields) -> Role:
    token_params = read_token_params(fields, *COMMON_LEGACY_FIELDS, "num_uses", stored_as={"bound_cidrs": "BoundCIDRs"})
    request = build_request_from_record(fields, roles.PATHS, "role/{name}", *_ROLE_FIELDS)
    with omit_on_error("its bound names or its namespace selector are invalid"):
        return roles.update_role(Role(token=token_params), request)


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return the role's name and the JWT. Only OpenBao stores the JWT; without it, a renewal looks the account up."""
    return {"role": login.internal.text("role"), "jwt": login.internal.text("jwt")}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
