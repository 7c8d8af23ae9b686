"""The roles of the token store."""

from typing import Final

from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.handback.layout import Layout
from strongroom_node.takeover.converters.core.mounts import TOKEN_TYPES
from strongroom_node.takeover.errors import Omitted
from strongroom_node.tokens.roles import ROLES, TokenRole

_ROLE: Final = Layout(
    TokenRole,
    copied="name allowed_policies allowed_policies_glob disallowed_policies disallowed_policies_glob orphan renewable "
    "allowed_entity_aliases path_suffix token_num_uses token_bound_cidrs token_no_default_policy bound_cidrs",
    durations="token_period token_explicit_max_ttl period explicit_max_ttl",
    custom="token_type",
)


def convert_roles(namespace: HandbackNamespace) -> None:
    """Convert the token roles."""
    for record in namespace.scan(f"token/{ROLES.prefix}"):
        with namespace.item(f"auth/token/roles/{record.name}", "roles") as item:
            role = item.decode(record, _ROLE)
            if role.token_type in {"batch", "default-batch"} and (limits := role.service_only_limits):
                raise Omitted(f"the target would issue batch tokens without its {', '.join(limits)}")
            fields = _ROLE.encode(role) | {"token_type": TOKEN_TYPES.index(role.token_type)}
            item.put(f"sys/token/roles/{record.name}", fields)
