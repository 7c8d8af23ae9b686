"""The aws auth method."""

from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.auth.aws import config, documents, roles
from strongroom_node.auth.aws.arn import is_wildcard, parse_arn, validate_bound_arn
from strongroom_node.auth.aws.documents import CERTIFICATES, AWSCertificate
from strongroom_node.auth.aws.engine import (
    CLIENT_CONFIG,
    EC2,
    IAM,
    IDENTITY_CONFIG,
    ROLES,
    STS_ROLES,
    ClientConfig,
    IdentityConfig,
    Role,
    STSRoleConfig,
    validate_account_number,
)
from strongroom_node.auth.aws.lists import (
    ACCESS_LIST,
    DENY_LIST,
    TIDY_CONFIGS,
    AccessOrDenyListEntry,
    TidyConfig,
    put_entry,
)
from strongroom_node.sdk.parsing.durations import parse_duration
from strongroom_node.sdk.parsing.encoding import decode_base64
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.alias_metadata import read_metadata_names
from strongroom_node.takeover.converters.auth.enterprise import drop_root_rotation_schedule, reject_workload_identity
from strongroom_node.takeover.converters.auth.records import (
    apply_record,
    convert_config,
    convert_records,
)
from strongroom_node.takeover.converters.auth.token_fields import COMMON_LEGACY_FIELDS, read_token_params
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.structs import read_list_or_single
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_storage.crypto.entropy import random_uuid

_CLIENT_FIELDS: Final = (
    *("access_key", "allowed_sts_header_values", "endpoint", "iam_endpoint", "iam_server_id_header_value"),
    *("max_retries", "secret_key", "sts_endpoint", "sts_region", "use_sts_region_from_client"),
)
_ROLE_VERSION_MAX: Final = 3
_EXPLICIT_WILDCARDS_VERSION: Final = 2
"""In roles of earlier versions, the ARNs of instance profiles and their roles were always prefixes."""
_EC2_SETTINGS: Final = (
    *("inferred_entity_type", "inferred_aws_region", "allow_instance_migration", "disallow_reauthentication"),
    "role_tag",
)
_VALID_ARN: Final = "arn:aws:iam::000000000000:role/placeholder"
_ROLE_ARN: Final = "bound_iam_role_arn"
_PROFILE_ARN: Final = "bound_iam_instance_profile_arn"


def convert(mount: SourceMount) -> None:
    """Convert the configuration, the roles, the identity access list and the role tag deny list."""
    convert_config(mount, "config/client", CLIENT_CONFIG, _read_client)
    convert_config(mount, "config/identity", IDENTITY_CONFIG, _read_identity)
    convert_config(mount, "config/tidy/identity-whitelist", TIDY_CONFIGS[ACCESS_LIST], _read_tidy)
    convert_config(mount, "config/tidy/roletag-blacklist", TIDY_CONFIGS[DENY_LIST], _read_tidy)
    convert_records(
        mount, "config/sts/", "config/sts/", "accounts", STS_ROLES, _read_account, build_key=validate_account_number
    )
    convert_records(
        mount, "config/certificate/", "config/certificate/", "certificates", CERTIFICATES, _read_certificate
    )
    convert_records(mount, "role/", "role/", "roles", ROLES, _read_role)
    # A lost entry would let anyone with the instance's identity document log in, or make a denied tag work again.
    for record in mount.scan("whitelist/identity/"):
        with mount.item(f"{ACCESS_LIST}/{record.name}", "instances", is_essential=True) as item:
            put_entry(item.tx, ACCESS_LIST, record.name, _read_list_entry(item.read_json(record)))
    for record in mount.scan("blacklist/roletag/"):
        with mount.item(DENY_LIST, "denied_role_tags", is_essential=True) as item:
            put_entry(item.tx, DENY_LIST, decode_base64(record.name).decode(), _read_list_entry(item.read_json(record)))
    mount.discard("config/version")


def _read_client(item: Item, fields: JSONFields, corrections: Corrections) -> ClientConfig:
    reject_workload_identity(fields)
    drop_root_rotation_schedule(item, fields)
    build = partial(config.update_client_config, None)
    return apply_record(corrections, fields, config.PATHS, "config/client", build, *_CLIENT_FIELDS)


def _read_identity(_item: Item, fields: JSONFields, corrections: Corrections) -> IdentityConfig:
    metadata: dict[str, Any] = {f"{kind}_metadata": read_metadata_names(fields, kind) for kind in (IAM, EC2)}
    build = partial(config.update_identity_config, None)
    return apply_record(
        corrections, fields, config.PATHS, "config/identity", build, "iam_alias", "ec2_alias", **metadata
    )


def _read_tidy(_item: Item, fields: JSONFields, _corrections: Corrections) -> TidyConfig:
    return TidyConfig(
        safety_buffer=fields.integer("safety_buffer"), disable_periodic_tidy=fields.boolean("disable_periodic_tidy")
    )


def _read_account(_item: Item, fields: JSONFields, corrections: Corrections) -> STSRoleConfig:
    build = partial(config.build_sts_role, None)
    return apply_record(corrections, fields, config.PATHS, "config/sts/{account_id}", build, "sts_role", "external_id")


def _read_certificate(_item: Item, fields: JSONFields, corrections: Corrections) -> AWSCertificate:
    build = partial(documents.build_certificate, None)
    pattern = "config/certificate/{cert_name}"
    return apply_record(corrections, fields, documents.PATHS, pattern, build, "aws_public_cert", "type")


def _read_role(item: Item, fields: JSONFields, corrections: Corrections) -> Role:
    role = Role(
        auth_type=fields.text("auth_type") or EC2,
        role_id=fields.text("role_id") or random_uuid(),
        constraints=_read_instance_constraints(fields),
        principals=_read_constraint(fields, "bound_iam_principal_arn"),
        principal_ids=_read_constraint(fields, "bound_iam_principal_id"),
        resolve_unique_ids=fields.boolean("resolve_aws_unique_ids"),
        inferred_entity_type=fields.text("inferred_entity_type"),
        inferred_aws_region=fields.text("inferred_aws_region"),
        allow_instance_migration=fields.boolean("allow_instance_migration"),
        disallow_reauthentication=fields.boolean("disallow_reauthentication"),
        role_tag=fields.text("role_tag"),
        tag_key=fields.text("hmac_key").encode(),
        token=read_token_params(corrections, fields, *COMMON_LEGACY_FIELDS),
    )
    if role.auth_type not in {IAM, EC2}:
        raise Omitted("its auth_type is not supported")
    if fields.integer("version") > _ROLE_VERSION_MAX:
        raise Omitted("its storage version is not supported")
    _check_constraints(role, corrections)
    if role.auth_type == EC2:
        item.report_change("only one AWS certificate is built in: add those of your regions under config/certificate")
    return role


def _check_constraints(role: Role, corrections: Corrections) -> None:
    """Raise Omitted if a role admits any account, or has a constraint that a login would not check.

    The other rules for `bound_iam_principal_arn` concern only writes: a login compares the ARNs as Vault does.
    """
    for arn in filter(is_wildcard, role.principals):
        with corrections.omit_on_error("bound_iam_principal_arn", "has a wildcard that admits any AWS account"):
            validate_bound_arn(arn)
    checked_role = replace(role, principals=(_VALID_ARN,) if role.principals else ())
    values = {name: getattr(role, name) for name in _EC2_SETTINGS}
    defaults = {name: type(value)() for name, value in values.items()}
    if not (role.principals or role.constraints):
        name = "bound_iam_principal_arn" if role.auth_type == IAM else "bound_account_id"
        raise corrections.build_omission(name, "is empty, and it has no other constraint")
    corrections.validate(values, lambda subset: roles.validate_role(replace(checked_role, **defaults | dict(subset))))


def _read_constraint(fields: JSONFields, name: str) -> tuple[str, ...]:
    """Return the values of a `bound_*` constraint. Before Vault 0.9.6 it had one value and no `_list` suffix."""
    return read_list_or_single(fields, f"{name}_list", name)


def _read_instance_constraints(fields: JSONFields) -> dict[str, tuple[str, ...]]:
    constraints = {name: values for name in roles.INSTANCE_CONSTRAINTS if (values := _read_constraint(fields, name))}
    if ":instance-profile/" in fields.text(_ROLE_ARN):  # early releases stored instance profile ARNs in this field
        constraints[_PROFILE_ARN] = constraints.pop(_ROLE_ARN)
    if fields.integer("version") < _EXPLICIT_WILDCARDS_VERSION:
        for name in constraints.keys() & {_ROLE_ARN, _PROFILE_ARN}:
            constraints[name] = tuple(f"{arn}*" for arn in constraints[name])
    return constraints


def _read_list_entry(fields: JSONFields) -> AccessOrDenyListEntry:
    return AccessOrDenyListEntry(
        created=fields.time("creation_time"),
        expires=fields.time("expiration_time"),
        updated=fields.time("last_updated_time"),
        role=fields.text("role"),
        nonce=fields.text("client_nonce"),
        pending_time=fields.text("pending_time"),
        disallow_reauthentication=fields.boolean("disallow_reauthentication"),
    )


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return the role and the principal or instance, which a renewal checks again."""
    read = partial(_read_login_value, login)
    login.internal.ignore("account_id", "inferred_aws_region", "inferred_hostname", "role_id")
    if not read("canonical_arn"):
        tag_max_ttl = parse_duration(read("role_tag_max_ttl") or "0s")
        return {name: read(name) for name in ("role", "instance_id", "region", "account_id")} | {"max_ttl": tag_max_ttl}
    arn = read("canonical_arn")
    principal = parse_arn(arn)
    instance_id = read("inferred_entity_id")
    if principal.kind == "role":  # EC2 inference reads the instance ID from the session name
        session = f"{principal.name}/{instance_id or 'unknown'}"
        arn = f"arn:{principal.partition}:sts::{principal.account}:assumed-role/{session}"
    # `lacks_path` marks an ARN that has no IAM path, because Vault stored only the canonical ARN.
    return {"role": read("role_name"), "arn": arn, "user_id": read("client_user_id"), "lacks_path": True}


def _read_login_value(login: SourceLogin, name: str) -> str:
    """Return a field of a login's internal data. Before Vault 1.5, most fields were only in the token's metadata."""
    return login.internal.text(name) or login.metadata.get(name, "")


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
