"""The roles of the token store."""

from typing import Final

from strongroom_node.differences import limits
from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.handback.converters.route_names import require_routable_name
from strongroom_node.handback.layout import Layout
from strongroom_node.takeover.converters.core.mounts import TOKEN_TYPES
from strongroom_node.takeover.errors import Omitted
from strongroom_node.tokens.roles import ROLES, TokenRole

_ROLE: Final = Layout(
    TokenRole,
    copied="name allowed_policies allowed_policies_glob disallowed_policies disallowed_policies_glob orphan renewable "
    "allowed_entity_aliases path_suffix token_num_uses token_bound_cidrs token_no_default_policy bound_cidrs",
    durations="token_period token_explicit_max_ttl period explicit_max_ttl",
    custom="token_type token_ttl token_max_ttl",
)


def convert_roles(namespace: HandbackNamespace) -> None:
    """Convert the token roles."""
    for record in namespace.scan(f"token/{ROLES.prefix}"):
        with namespace.item(f"auth/token/roles/{record.name}", "roles") as item:
            role = item.decode(record, _ROLE)
            require_routable_name(namespace.handback, item, record.name)
            token_type = role.token_type
            if token_type != "service" and (names := ", ".join(role.service_only_limits)):
                if token_type in {"batch", "default-batch"}:
                    raise Omitted(f"the target would issue batch tokens without its {names}")
                token_type = "service"
                namespace.handback.report_difference(limits.BATCH_TOKEN_LIMITS, item, limits=names)
            if role.token_no_default_policy and not role.restricts_policies:
                namespace.handback.report_difference(limits.ROLE_DEFAULT_POLICY, item)
            if role.token_ttl or role.token_max_ttl:
                namespace.handback.report_difference(limits.ROLE_TOKEN_TTLS, item)
            fields = _ROLE.encode(role) | {"token_type": TOKEN_TYPES.index(token_type)}
            item.put(f"sys/token/roles/{record.name}", fields)
