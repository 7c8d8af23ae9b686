"""Convert a Vault or OpenBao mount of the Azure auth method."""

from functools import partial
from typing import Any, Final

from strongroom_node.auth.azure import roles
from strongroom_node.auth.azure.config import RETRIES_MAX
from strongroom_node.auth.azure.engine import CONFIG, ROLES, Config, Role
from strongroom_node.sdk.cloud.azure.client import find_environment
from strongroom_node.sdk.cloud.azure.mount import ROOT_PASSWORD_TTL_SECONDS
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.enterprise import reject_workload_identity
from strongroom_node.takeover.converters.auth.records import (
    apply_record,
    convert_config,
    convert_records,
)
from strongroom_node.takeover.converters.auth.token_fields import COMMON_LEGACY_FIELDS, read_token_params
from strongroom_node.takeover.converters.azure_rotation import apply_root_rotation
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.rotation import read_root_schedule, schedule_root_rotation
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_ROLE_FIELDS: Final = (
    *("bound_group_ids", "bound_locations", "bound_resource_groups", "bound_scale_sets"),
    *("bound_service_principal_ids", "bound_subscription_ids"),
)


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the roles."""
    convert_config(mount, "config", CONFIG, partial(_read_config, mount))
    convert_records(mount, "role/", "role/", "roles", ROLES, _read_role)
    mount.discard("wal/")  # WAL entries only mark root rotations, whose secrets are in the configuration


def _read_config(mount: SourceMount, item: Item, fields: JSONFields, corrections: Corrections) -> Config:
    reject_workload_identity(fields)
    now = mount.conversion.now
    defaults = Config()
    config = Config(
        tenant_id=fields.text("tenant_id"),
        resource=fields.text("resource"),
        environment=fields.text("environment"),
        client_id=fields.text("client_id"),
        client_secret=fields.text("client_secret"),
        root_password_ttl=fields.seconds("root_password_ttl") or ROOT_PASSWORD_TTL_SECONDS,
        max_retries=min(fields.integer("max_retries") or defaults.max_retries, RETRIES_MAX),
        retry_delay=fields.seconds("retry_delay") or defaults.retry_delay,
        max_retry_delay=fields.seconds("max_retry_delay") or defaults.max_retry_delay,
        schedule=read_root_schedule(fields, now),
    )
    with corrections.omit_on_error("environment", "is not supported"):
        find_environment(config.environment)
    schedule_root_rotation(mount, item, config.schedule)
    return apply_root_rotation(item, fields, config, now)


def _read_role(item: Item, fields: JSONFields, corrections: Corrections) -> Role:
    token = read_token_params(corrections, fields, *COMMON_LEGACY_FIELDS, "num_uses")
    build = partial(roles.update_role, Role(token=token))
    role = apply_record(corrections, fields, roles.PATHS, "role/{name}", build, *_ROLE_FIELDS)
    if role.binds_resource:
        item.report_change("a login must name its resource exactly, and that or its identity must meet every binding")
    return role


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return the internal data that is needed to renew the token: the name of its role."""
    return {"role": login.internal.text("role")}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
