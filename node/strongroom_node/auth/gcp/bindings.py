"""Check a service account or an instance against a role's bindings. No I/O."""

from collections.abc import Iterable
from typing import Final

import msgspec

from strongroom_node.auth.gcp.records import ANY_ACCOUNT, Role
from strongroom_node.auth.gcp.tokens import InstanceClaims
from strongroom_node.sdk.cloud.gcp.iam import ServiceAccount
from strongroom_node.sdk.errors import BadRequest

_LIVE_STATUSES: Final = frozenset({"PROVISIONING", "STAGING", "RUNNING"})


class Instance(msgspec.Struct, frozen=True):
    """An instance, as the API describes it."""

    id: str
    status: str
    labels: dict[str, str] = {}


def check_project(role: Role, project: str) -> None:
    """Raise BadRequest unless the role allows the project."""
    if role.bound_projects and project not in role.bound_projects:
        raise BadRequest(f'project "{project}" is not in bound projects')


def check_account(role: Role, account: ServiceAccount) -> None:
    """Raise BadRequest unless the account is enabled and the role allows it."""
    if account.disabled:
        raise BadRequest(f"service account {account.email} is disabled")
    bound = role.bound_service_accounts
    if bound and {ANY_ACCOUNT, account.email, account.unique_id}.isdisjoint(bound):
        raise BadRequest(f"service account {account.email} (id: {account.unique_id}) is not authorized for role")


def check_location(role: Role, zone: str) -> None:
    """Raise BadRequest unless the role allows the zone. Bound zones take precedence over bound regions."""
    if role.bound_zones:
        if zone not in extract_resource_names(role.bound_zones):
            raise BadRequest(f'instance in "{zone}" is not in bound zones')
    elif role.bound_regions and derive_region(zone) not in extract_resource_names(role.bound_regions):
        raise BadRequest(f'instance in "{zone}" is not in bound regions')


def check_instance(role: Role, claims: InstanceClaims, instance: Instance) -> None:
    """Raise BadRequest unless the instance has the ID in the token, is not stopped, and has the role's labels."""
    if instance.id != claims.instance_id:
        raise BadRequest(f'instance "{claims.instance_name}" has been replaced since the token was issued')
    if instance.status not in _LIVE_STATUSES:
        raise BadRequest(f'instance "{claims.instance_name}" is not running: its status is {instance.status}')
    for key, value in role.bound_labels.items():
        if instance.labels.get(key) != value:
            raise BadRequest(f'instance missing bound label "{key}:{value}"')


def derive_region(zone: str) -> str:
    """Return a zone's region: `us-east1` for `us-east1-b`."""
    return zone.rpartition("-")[0]


def extract_resource_names(names: Iterable[str]) -> list[str]:
    """Return the last segment of each name, which may be a self-link."""
    return [name.rpartition("/")[2] for name in names]
