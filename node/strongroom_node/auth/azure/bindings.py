"""Compare a role's bindings with a token's claims and with the resource that a login request specifies. No I/O.

Azure's names are case-insensitive. Resource IDs are compared by whole segments, so `web` never matches `web2`.
"""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from strongroom_node.auth.azure.engine import Role
from strongroom_node.auth.azure.tenant import IdentityClaims
from strongroom_node.sdk.errors import BadRequest

VIRTUAL_MACHINES: Final = "Microsoft.Compute/virtualMachines"
SCALE_SETS: Final = "Microsoft.Compute/virtualMachineScaleSets"
UNBOUND_IDENTITY_MESSAGE: Final = (
    "expected specific bound_group_ids or bound_service_principal_ids; both cannot be empty or '*'"
)

_RESOURCE_ID: Final = re.compile(
    r"/subscriptions/([^/]+)/resourceGroups/([^/]+)/providers/([^/]+(?:/[^/]+/[^/]+)+)", re.IGNORECASE | re.ASCII
)
_NAME: Final = re.compile(r"[\w.()-]*[\w()-]")
_GUID: Final = re.compile(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")


class ResourceID(NamedTuple):
    """The parts of a Resource Manager ID. A child resource's type and name have a segment for each level."""

    subscription_id: str
    resource_group: str
    resource_type: str
    name: str


class ClaimedResource(NamedTuple):
    """The resource fields of a login request, which the caller supplies and which are not yet verified."""

    subscription_id: str = ""
    resource_group_name: str = ""
    vm_name: str = ""
    vmss_name: str = ""
    resource_id: str = ""

    def validate(self) -> None:
        """Raise BadRequest for a malformed field."""
        if self.subscription_id and not _GUID.fullmatch(self.subscription_id):
            raise BadRequest("invalid subscription id: it must be a GUID")
        for field in ("resource_group_name", "vm_name", "vmss_name"):
            if (name := getattr(self, field)) and not _NAME.fullmatch(name):
                raise BadRequest(f"invalid {field}: not a valid Azure resource name")

    def build_id(self, resource_type: str, name: str) -> str:
        """Return the ID of a resource in the claimed resource group."""
        group_id = f"/subscriptions/{self.subscription_id}/resourceGroups/{self.resource_group_name}"
        return f"{group_id}/providers/{resource_type}/{name}"

    def contains(self, resource: ResourceID) -> bool:
        """Return whether a resource is in the claimed subscription and resource group."""
        return is_same_name(resource.subscription_id, self.subscription_id) and is_same_name(
            resource.resource_group, self.resource_group_name
        )


def parse_resource_id(text: str) -> ResourceID | None:
    """Parse the ID of a resource in a resource group, or return None."""
    match = _RESOURCE_ID.fullmatch(text)
    if match is None:
        return None
    namespace, *segments = match[3].split("/")
    return ResourceID(match[1], match[2], "/".join((namespace, *segments[::2])), "/".join(segments[1::2]))


def is_same_name(first: str, second: str) -> bool:
    """Return whether two names differ only in case. Characters such as the Kelvin sign do not equal ASCII letters."""
    return first.lower() == second.lower() and first.upper() == second.upper()


def is_allowed(value: str, bound: Sequence[str]) -> bool:
    """Return whether a binding is empty or contains the value."""
    return not bound or any(is_same_name(value, bound_value) for bound_value in bound)


def check_identity(role: Role, claims: IdentityClaims) -> None:
    """Raise BadRequest unless the role allows the token's principal and one of its groups."""
    if not role.has_valid_identity_bindings:
        raise BadRequest(UNBOUND_IDENTITY_MESSAGE)
    if role.bound_service_principal_ids != ("*",) and not is_allowed(claims.oid, role.bound_service_principal_ids):
        raise BadRequest(f"service principal not authorized: {claims.oid}")
    bound_groups = {group.lower() for group in role.bound_group_ids}
    if role.bound_group_ids not in {(), ("*",)} and bound_groups.isdisjoint(group.lower() for group in claims.groups):
        raise BadRequest(f"groups not authorized: none of the token's {len(claims.groups)} groups is bound to the role")


def select_confirmed_fields(claimed_resource: ClaimedResource, claims: IdentityClaims) -> ClaimedResource:
    """Return the claimed fields that one of the token's resource IDs confirms. Leave the other fields empty."""
    confirmed_fields = ClaimedResource()
    for text in (claims.xms_az_rid, claims.xms_mirid):
        resource = parse_resource_id(text)
        if resource is not None and claimed_resource.contains(resource):
            is_vm = is_same_name(resource.resource_type, VIRTUAL_MACHINES)
            confirmed_fields = ClaimedResource(
                claimed_resource.subscription_id,
                claimed_resource.resource_group_name,
                claimed_resource.vm_name
                if is_vm and is_same_name(resource.name, claimed_resource.vm_name)
                else confirmed_fields.vm_name,
                claimed_resource.vmss_name
                if _is_in_scale_set(resource, claimed_resource.vmss_name)
                else confirmed_fields.vmss_name,
                claimed_resource.resource_id
                if is_same_name(text, claimed_resource.resource_id)
                else confirmed_fields.resource_id,
            )
    return confirmed_fields


def _is_in_scale_set(resource: ResourceID, name: str) -> bool:
    """Return whether a resource is the scale set `name` or one of its virtual machines.

    In a flexible scale set, a virtual machine is a separate resource named `<scale set>_<instance>`.
    """
    if is_same_name(resource.resource_type, VIRTUAL_MACHINES):
        return is_same_name(resource.name.rpartition("_")[0], name)
    is_uniform = any(
        is_same_name(resource.resource_type, resource_type)
        for resource_type in (SCALE_SETS, f"{SCALE_SETS}/virtualMachines")
    )
    return is_uniform and is_same_name(resource.name.partition("/")[0], name)
