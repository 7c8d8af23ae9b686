"""Roles: the policies, Consul roles and identities of generated tokens."""

from typing import Any, Final

import msgspec

from strongroom_node.sdk.api import (
    BadRequest,
    Bool,
    Duration,
    Records,
    Request,
    StringList,
    Text,
    Unsupported,
    apply_request_fields,
)
from strongroom_node.sdk.records import ROLES_MAX

MANAGEMENT_POLICY: Final = "global-management"
"""Consul's built-in policy, which replaced the legacy token type `management`."""

_PERMISSION_FIELDS: Final = ("consul_policies", "consul_roles", "service_identities", "node_identities")


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The permissions and TTLs of generated tokens. Identities are stored as provided."""

    consul_policies: tuple[str, ...] = ()
    consul_roles: tuple[str, ...] = ()
    service_identities: tuple[str, ...] = ()
    node_identities: tuple[str, ...] = ()
    token_type: str = "client"
    local: bool = False
    consul_namespace: str = ""
    partition: str = ""
    ttl: float = 0.0
    max_ttl: float = 0.0


ROLES: Final = Records("role/", Role, count_max=ROLES_MAX)
_NAME_CHARACTERS_MAX: Final = 256
"""Consul's limit for the name of a service identity. It bounds the text that is repeated for each datacenter."""
_NAME_CHARACTERS_PER_SPLIT: Final = 10
"""Searching this many characters for a policy's glob takes as long as matching one more item."""


class _IdentityList(StringList):
    """A list of identities. A string is not split at commas, which separate the datacenters of one identity."""

    __slots__ = ()

    def coerce(self, value: Any) -> Any:
        """Convert the value to a list of strings, without splitting at commas."""
        return super().coerce([value] if isinstance(value, str) and value else value)

    def split_items(self, value: Any) -> list[str]:
        """Return one identity for each datacenter: `web:a,b` has `web:a` and `web:b`."""
        items = []
        for identity in self.coerce(value):
            name, colon, datacenters = identity.partition(":")
            prefix = name[:_NAME_CHARACTERS_MAX] + colon
            items += [prefix + each.strip() for each in datacenters.split(",")] if "," in datacenters else [identity]
        return items

    def estimate_splits(self, text: str) -> int:
        """Count a datacenter several times if the name is long, because each item repeats the name."""
        name = text[:_NAME_CHARACTERS_MAX].partition(":")[0]
        return text.count(",") * (1 + len(name) // _NAME_CHARACTERS_PER_SPLIT)


def build_token_permissions(role: Role) -> dict[str, Any]:
    """Return the fields of Consul's token object that grant permissions. Raises BadRequest for an invalid identity."""
    policies = (MANAGEMENT_POLICY,) if role.token_type == "management" else role.consul_policies
    permissions = {
        "Policies": [{"Name": name} for name in policies],
        "Roles": [{"Name": name} for name in role.consul_roles],
        "ServiceIdentities": [_parse_service_identity(text) for text in role.service_identities],
        "NodeIdentities": [_parse_node_identity(text) for text in role.node_identities],
    }
    return {name: entries for name, entries in permissions.items() if entries}


def _parse_service_identity(text: str) -> dict[str, Any]:
    name, has_datacenters, datacenters = text.partition(":")
    datacenter_names = [datacenter.strip() for datacenter in datacenters.split(",")] if has_datacenters else []
    if not name or "," in name or ":" in datacenters or not all(datacenter_names):
        raise BadRequest(f"service_identities: {text[:64]!r} must have the form SERVICE or SERVICE:DATACENTER,…")
    return {"ServiceName": name, "Datacenters": datacenter_names}


def _parse_node_identity(text: str) -> dict[str, Any]:
    name, _, datacenter = text.partition(":")
    if not (name and datacenter) or "," in text or ":" in datacenter:
        raise BadRequest(f"node_identities: {text[:64]!r} must have the form NODE:DATACENTER")
    return {"NodeName": name, "Datacenter": datacenter}


def build_role(_before: Role | None, request: Request) -> Role:
    """Build a role from a request alone: a write replaces the role."""
    role = apply_request_fields(
        Role(),
        request,
        consul_policies=tuple(request.get("consul_policies") or request.get("policies") or ()),
        token_type=request.get("token_type") or "client",
        ttl=request.get("ttl") or request.get("lease") or 0.0,
    )
    if role.token_type not in {"client", "management"}:
        raise BadRequest('token_type must be "client" or "management"')
    if not build_token_permissions(role):
        raise BadRequest(
            "Use either a policy document, a list of policies or roles, or a set of service or node identities, "
            f"depending on your Consul version: a role needs at least one of {', '.join(_PERMISSION_FIELDS)}"
        )
    return role


def _describe_role(role: Role) -> dict[str, Any]:
    data = {
        name: value for name, value in msgspec.structs.asdict(role).items() if value or name not in _PERMISSION_FIELDS
    }
    return {**data, "lease": role.ttl}


PATHS = ROLES.paths(
    "roles/{name}",
    fields={
        "name": Text("Name of the role."),
        "consul_policies": StringList("Consul policies of generated tokens.", common=True),
        "consul_roles": StringList("Consul roles of generated tokens.", common=True),
        "service_identities": _IdentityList("Service identities, each as SERVICE or SERVICE:DATACENTER,…"),
        "node_identities": _IdentityList("Node identities, each as NODE:DATACENTER. Requires Consul 1.8.1 or newer."),
        "local": Bool("Whether tokens are valid only in the agent's datacenter."),
        "consul_namespace": Text("Namespace of generated tokens, in Consul Enterprise."),
        "partition": Text("Admin partition of generated tokens, in Consul Enterprise."),
        "ttl": Duration("Default lease TTL of tokens.", common=True),
        "max_ttl": Duration("Maximum lease TTL, including renewals.", common=True),
        "token_type": Text(
            f"Token type: client, or management to attach the {MANAGEMENT_POLICY} policy.",
            default="client",
            options=("client", "management"),
        ),
        "policies": StringList("Former name of consul_policies."),
        "lease": Duration("Former name of ttl."),
        "policy": Unsupported("Consul 1.11 removed tokens with embedded rules; name a policy in consul_policies"),
    },
    build_record=build_role,
    describe=_describe_role,
    help="Manage roles.",
    list_help="List roles.",
)
