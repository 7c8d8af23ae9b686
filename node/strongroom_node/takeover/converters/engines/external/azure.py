"""The Azure engine: roles, their persistent applications, and the leases of service principals and passwords."""

from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from strongroom_node.engines.azure import applications, credentials, role_fields, roles
from strongroom_node.engines.azure.credentials import AzureLease
from strongroom_node.engines.azure.engine import APPLICATIONS, CONFIG, ROLES, Application, Config, Role
from strongroom_node.sdk.cloud.azure.client import find_environment
from strongroom_node.sdk.cloud.azure.mount import ROOT_PASSWORD_TTL_SECONDS
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.azure_rotation import apply_root_rotation
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.engines.external.wal import omit_wal_entries
from strongroom_node.takeover.converters.requests import build_request
from strongroom_node.takeover.converters.rotation import read_root_schedule, schedule_root_rotation
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_LEGACY_PASSWORD_TTL_SECONDS: Final = 10 * 365 * 86400.0
"""The assumed lifetime of a leased password whose expiry an older Vault did not store in the lease."""


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the roles."""
    if record := mount.get("config"):
        with mount.item("config", is_essential=True) as item:  # without it, the node's credentials are used
            config = _read_config(mount, item, item.read_json(record))
            CONFIG.put(item.tx, "", None, config)
            schedule_root_rotation(mount, item, config.schedule)
    for record in mount.scan("roles/"):
        with mount.item(f"roles/{record.name}", "roles") as item:
            _convert_role(mount, item, record.name, item.read_json(record))
    omit_wal_entries(mount, "AppID", "SpID")


def _read_config(mount: SourceMount, item: Item, fields: JSONFields) -> Config:
    now = mount.conversion.now
    fields.ignore("identity_token_ttl")  # it has no effect without identity_token_audience
    config = Config(
        subscription_id=fields.text("subscription_id"),
        tenant_id=fields.text("tenant_id"),
        client_id=fields.text("client_id"),
        client_secret=fields.text("client_secret"),
        environment=fields.text("environment"),
        root_password_ttl=fields.seconds("root_password_ttl") or ROOT_PASSWORD_TTL_SECONDS,
        schedule=read_root_schedule(fields, now),
    )
    with Corrections(mount, item).omit_on_error("environment", "is not supported"):
        find_environment(config.environment)
    return apply_root_rotation(item, fields, config, now)


def _require_tenant(mount: SourceMount, item: Item) -> str:
    """Return the tenant of the mount's applications. Revocation treats "not found" as success only in this tenant."""
    config = CONFIG.get(mount.view)
    if config is None or not config.tenant_id:
        raise Corrections(mount, item).build_omission("tenant_id", "is not in the mount's configuration", path="config")
    return config.tenant_id


def _convert_role(mount: SourceMount, item: Item, name: str, fields: JSONFields) -> None:
    is_persistent = fields.boolean("persist_app")
    object_id = fields.text("application_object_id")
    data = {
        **{field: fields.raw(field) for field in ("azure_roles", "azure_groups")},
        **{field: fields.seconds(field) for field in ("ttl", "max_ttl", "explicit_max_ttl")},
        "application_object_id": "" if is_persistent else object_id,
        "persist_app": is_persistent,
        "permanently_delete": fields.boolean("permanently_delete"),
        "sign_in_audience": fields.text("sign_in_audience"),
        "tags": fields.texts("tags"),
    }
    key = ROLES.key(build_request(roles.PATHS, "roles/{name}", {"name": name}))
    build = partial(role_fields.update_role, Role())
    role = Corrections(mount, item).apply_request(roles.PATHS, "roles/{name}", data, build)
    role = replace(role, client_id=fields.text("application_id"))
    if is_persistent:
        object_id = fields.text("managed_application_object_id") or object_id
        application = _read_application(fields, object_id, _require_tenant(mount, item), 0.0)
        application = _match_assignments(replace(application, role=key, client_id=role.client_id), role)
        APPLICATIONS.put(item.tx, application.name, None, application)
        role = replace(role, application_object_id=object_id, application_name=application.name)
    ROLES.put(item.tx, key, None, role)


def _read_application(fields: JSONFields, object_id: str, tenant_id: str, changed_at: float) -> Application:
    """Read the application of a role or a lease. Vault gives it no `uniqueName`, so only its IDs locate it."""
    if not object_id:
        raise Omitted("it has no application object ID")
    assignment_ids = fields.texts("role_assignment_ids")
    group_ids = fields.texts("group_membership_ids")
    return Application(
        name=f"imported-{object_id}",
        tenant_id=tenant_id,
        changed_at=changed_at,
        assignment_ids=assignment_ids,
        group_ids=group_ids,
        granted_ids=(*assignment_ids, *group_ids),
        permanently_delete=fields.boolean("permanently_delete"),
        object_id=object_id,
        principal_id=fields.text("sp_object_id"),
    )


def _match_assignments(application: Application, role: Role) -> Application:
    """Match the Azure role assignments that Vault created to the role's `azure_roles`.

    Otherwise the next update of the role would delete the assignments as unused.
    """
    if len(application.assignment_ids) != len(role.azure_roles):
        raise Omitted("its role assignments do not match its azure_roles")
    derived_ids = (applications.build_assignment_id(application, grant).lower() for grant in role.azure_roles)
    return replace(application, imported_assignments=dict(zip(derived_ids, application.assignment_ids, strict=True)))


def convert_lease(mount: SourceMount, item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of a service principal, or of a password of an existing application."""
    fields = lease.internal
    object_id = fields.text("app_object_id")
    expires_at = fields.time("key_end_date")
    converted = AzureLease(
        role=fields.text("role").lower(),
        tenant_id=_require_tenant(mount, item),
        created_at=lease.issue_time,
        max_ttl=expires_at - lease.issue_time if expires_at else _LEGACY_PASSWORD_TTL_SECONDS,
        password_name=fields.text("key_id") or object_id,
        key_id=fields.text("key_id"),
    )
    if lease.secret_type == credentials.SERVICE_PRINCIPAL.name:
        application = _read_application(fields, object_id, converted.tenant_id, lease.issue_time)
        internal = msgspec.to_builtins(replace(converted, application=application))
        return ConvertedLease(credentials.SERVICE_PRINCIPAL.name, internal)
    if not (object_id and converted.key_id):
        raise Omitted("the lease has no password key ID")
    return ConvertedLease(credentials.PASSWORD.name, msgspec.to_builtins(replace(converted, object_id=object_id)))


CONVERTER: Final = MountConverter(convert, convert_lease)
