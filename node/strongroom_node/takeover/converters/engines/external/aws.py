"""The AWS engine: roles of every credential type, static roles, and the leases of IAM users and STS sessions."""

from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.aws import config, roles, sessions, static_roles, users
from strongroom_node.engines.aws.engine import LEASE, ROLES, ROOT_CONFIG, AWSLeaseConfig, Role, RootConfig
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.engines.external.wal import omit_wal_entries
from strongroom_node.takeover.converters.requests import build_request
from strongroom_node.takeover.converters.rotation import schedule_rotation
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_ROOT_STRING_FIELDS: Final = (
    *("access_key", "secret_key", "region", "iam_endpoint", "sts_endpoint", "sts_region", "username_template"),
)
_ROLE_STRING_FIELDS: Final = (
    "policy_document",
    "user_path",
    "permissions_boundary_arn",
    "mfa_serial_number",
    "external_id",
)
_LEGACY_ROLE_PROBLEM: Final = "was never set, because the role was written with the legacy field policy or arn"
"""Such a role issues different credentials at `creds/` and `sts/`, so either type would widen one of the paths."""


def convert(mount: SourceMount) -> None:
    """Convert the configuration, the roles and the static roles."""
    if record := mount.get("config/root"):
        # This item is essential because, without it, the mount would fall back to the node's own AWS credentials.
        with mount.item("config/root", is_essential=True) as item:
            ROOT_CONFIG.put(item.tx, "", None, _read_root(Corrections(mount, item, "replace"), item.read_json(record)))
    if record := mount.get("config/lease"):
        with mount.item("config/lease", is_essential=True) as item:
            fields = item.read_json(record)
            lease_config = AWSLeaseConfig(lease=fields.seconds("Lease"), lease_max=fields.seconds("LeaseMax"))
            LEASE.put(item.tx, "", None, lease_config)
    for record in mount.scan("role/"):
        mount.discard(f"policy/{record.name}")
        with mount.item(f"roles/{record.name}", "roles") as item:
            role = _read_role(Corrections(mount, item), item.read_json(record))
            ROLES.put(item.tx, ROLES.key(build_request(roles.PATHS, "roles/{name}", {"name": record.name})), None, role)
    for record in mount.scan("policy/"):
        with mount.item(f"roles/{record.name}") as item:
            item.claim(record)
            raise Corrections(mount, item).build_omission("credential_type", _LEGACY_ROLE_PROBLEM)
    for record in mount.scan("static-roles/"):
        with mount.item(f"static-roles/{record.name}", "static_roles") as item:
            _convert_static_role(mount, item, record.name, item.read_json(record))
    omit_wal_entries(mount, "UserName")


def _read_root(corrections: Corrections, fields: JSONFields) -> RootConfig:
    fields.ignore("identity_token_ttl")  # it has no effect without identity_token_audience
    data = {
        **{name: fields.text(name) for name in _ROOT_STRING_FIELDS},
        **{name: fields.texts(name) for name in ("sts_fallback_endpoints", "sts_fallback_regions")},
        "max_retries": fields.integer("max_retries") if fields.has("max_retries") else None,
    }
    build = partial(config.update_root, None)
    return corrections.apply_request(config.PATHS, "config/root", data, build, tolerated=("username_template",))


def _read_role(corrections: Corrections, fields: JSONFields) -> Role:
    fields.ignore("version")
    credential_types = fields.texts("credential_types")
    if len(credential_types) != 1 or fields.boolean("prohibit_flexible_cred_path"):
        raise corrections.build_omission("credential_type", _LEGACY_ROLE_PROBLEM)
    data: dict[str, Any] = {
        "credential_type": credential_types[0],
        **{name: fields.text(name) for name in _ROLE_STRING_FIELDS},
        **{name: fields.texts(name) for name in ("role_arns", "policy_arns", "iam_groups")},
        **{name: fields.seconds(name) for name in ("default_sts_ttl", "max_sts_ttl")},
        **{name: fields.text_map(name) for name in ("iam_tags", "session_tags")},
    }
    # Old versions of Vault kept the fields of the previous type when credential_type changed.
    for name, allowed_types in roles.TYPES_BY_PARAMETER.items():
        if data[name] and credential_types[0] not in allowed_types:
            corrections.item.report_change(f"its {name} is dropped, because its credential_type does not use it")
            data[name] = None
    if default_ttl := data["default_sts_ttl"]:
        data["default_sts_ttl"] = corrections.cap("default_sts_ttl", default_ttl, "max_sts_ttl", data["max_sts_ttl"])
    return corrections.apply_request(roles.PATHS, "roles/{name}", data, partial(roles.build_role, None))


def _convert_static_role(mount: SourceMount, item: Item, name: str, fields: JSONFields) -> None:
    key_record = mount.get(f"static-creds/{name}")
    key = JSONFields(None) if key_record is None else item.read_json(key_record)
    fields.ignore("name")
    data = {"name": name, "username": fields.text("username"), "rotation_period": fields.seconds("rotation_period")}
    request = build_request(static_roles.PATHS, "static-roles/{name}", data)
    build = partial(static_roles.build_role, None)
    role = Corrections(mount, item).apply_request(static_roles.PATHS, "static-roles/{name}", data, build)
    if any(other.username == role.username for other in static_roles.STATIC_ROLES.all(mount.view).values()):
        raise Omitted("another static role has the same user, and they would delete each other's keys")
    now = mount.conversion.now
    # Vault before 1.19 stored no expiration, because it restarted the rotation period at each unseal.
    due_at = key.time("expiration") or now + role.rotation_period
    role = replace(
        role,
        user_id=fields.text("id"),
        access_key=key.text("access_key"),
        secret_key=key.text("secret_key"),
        changed_at=min(due_at - role.rotation_period, now),  # time of the last rotation
    )
    static_roles.STATIC_ROLES.put(item.tx, static_roles.STATIC_ROLES.key(request), None, role)
    rotate_at = role.changed_at + role.rotation_period if role.access_key else now
    schedule_rotation(mount, item, static_roles.TASK.name, name, rotate_at)


def convert_lease(_mount: SourceMount, _item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of an IAM user or of an STS session."""
    lease.internal.ignore("policy")  # a copy of the role
    username = lease.internal.text("username")
    if lease.internal.boolean("is_sts"):
        return ConvertedLease(sessions.SESSION_SECRET_TYPE.name, {})
    if not username:
        raise Omitted("the lease has no IAM username")
    return ConvertedLease(users.USER_SECRET_TYPE.name, {"username": username, users.CREATED_AT_KEY: lease.issue_time})


CONVERTER: Final = MountConverter(convert, convert_lease, reuse_inputs=())
