"""Convert a gcp auth mount from Vault's storage."""

from functools import partial
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from strongroom_node.auth.gcp import config, roles
from strongroom_node.auth.gcp.records import CONFIG, ENDPOINTS, GCE, IAM, JWT_TTL_SECONDS_DEFAULT, ROLES, Config, Role
from strongroom_node.auth.gcp.tokens import InstanceClaims, TokenSubject
from strongroom_node.sdk.cloud.gcp.client import ServiceAccountKey, parse_key_file
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.alias_metadata import read_metadata_names
from strongroom_node.takeover.converters.auth.enterprise import reject_workload_identity
from strongroom_node.takeover.converters.auth.records import (
    apply_record,
    convert_config,
    convert_records,
)
from strongroom_node.takeover.converters.auth.token_fields import COMMON_LEGACY_FIELDS, read_token_params
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.rotation import read_root_schedule, schedule_root_rotation
from strongroom_node.takeover.converters.structs import read_list_or_single
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_storage.crypto.entropy import random_uuid

_VALIDATED_FIELDS: Final = ("bound_service_accounts", "max_jwt_exp", "bound_instance_groups", "bound_labels")


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the roles."""
    convert_config(mount, "config", CONFIG, partial(_read_config, mount))
    convert_records(mount, "role/", "role/", "roles", ROLES, _read_role)


def _read_config(mount: SourceMount, item: Item, fields: JSONFields, corrections: Corrections) -> Config:
    reject_workload_identity(fields)
    fields.ignore("google_certs_endpoint")  # Vault has not used it since 1.1
    credentials = fields.object("credentials")
    key_fields = {name: credentials.text(name) for name in ServiceAccountKey.__struct_fields__}
    key_file = msgspec.json.encode(key_fields).decode() if any(key_fields.values()) else None
    with corrections.omit_on_error("credentials", "is not the key of a service account"):
        key = parse_key_file(key_file) if key_file else None
    values: dict[str, Any] = {f"{kind}_metadata": read_metadata_names(fields, kind) for kind in (IAM, GCE)}
    values["custom_endpoint"] = {service: fields.text(f"{service}_custom_endpoint") for service in ENDPOINTS}
    settings = apply_record(
        corrections,
        fields,
        config.PATHS,
        "config",
        lambda request: config.update_config(request, Config()),
        "iam_alias",
        "gce_alias",
        credentials=key_file,
        **values,
    )
    schedule = read_root_schedule(fields, mount.conversion.now)
    schedule_root_rotation(mount, item, schedule)
    return replace(settings, credentials=key, schedule=schedule)


def _read_role(_item: Item, fields: JSONFields, corrections: Corrections) -> Role:
    role = Role(
        type=fields.text("role_type"),
        role_id=fields.text("role_id") or random_uuid(),
        bound_service_accounts=fields.texts("bound_service_accounts", "service_accounts"),
        bound_projects=read_list_or_single(fields, "bound_projects", "project_id"),
        add_group_aliases=fields.boolean("add_group_aliases"),
        max_jwt_exp=fields.seconds("max_jwt_exp") or JWT_TTL_SECONDS_DEFAULT,
        allow_gce_inference=fields.boolean("allow_gce_inference"),
        bound_zones=read_list_or_single(fields, "bound_zones", "bound_zone"),
        bound_regions=read_list_or_single(fields, "bound_regions", "bound_region"),
        bound_instance_groups=read_list_or_single(fields, "bound_instance_groups", "bound_instance_group"),
        bound_labels=fields.text_map("bound_labels"),
        token=read_token_params(corrections, fields, *COMMON_LEGACY_FIELDS),
    )
    if role.type not in {IAM, GCE}:
        raise Omitted("its type is not supported")
    if len(role.bound_instance_groups) > roles.GROUPS_MAX:
        raise corrections.build_omission("bound_instance_groups", f"has more than {roles.GROUPS_MAX} groups")
    values = {name: getattr(role, name) for name in _VALIDATED_FIELDS}
    defaults = {name: type(value)() for name, value in values.items()}
    return corrections.validate(values, lambda subset: roles.validate_role(replace(role, **defaults | dict(subset))))


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return the role and the subject from the token's metadata. Vault does not renew a token that lacks them."""
    metadata = login.metadata
    account = metadata.get("service_account_id", "")
    is_instance = "instance_id" in metadata
    instance_fields = {name: metadata[name] for name in InstanceClaims.__struct_fields__ if name in metadata}
    try:
        instance = msgspec.convert(instance_fields, InstanceClaims, strict=False) if is_instance else None
    except msgspec.ValidationError:
        return {}
    if not account or "role" not in metadata:
        return {}
    subject = TokenSubject(account, metadata.get("service_account_email", ""), instance)
    return {"role": metadata["role"].lower(), "subject": msgspec.to_builtins(subject)}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
