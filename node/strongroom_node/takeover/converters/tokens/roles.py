"""Convert the token roles that Vault stored into Strongroom's records."""

from strongroom_node.sdk.parsing.cidr import parse_cidrs
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.converters.core.mounts import TOKEN_TYPES
from strongroom_node.takeover.errors import omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.tokens.policies import deduplicate_names, sanitize_policies
from strongroom_node.tokens.roles import ROLES, TokenRole, validate_role


def convert_roles(namespace: SourceNamespace) -> None:
    """Convert each token role atomically, as one item of the migration report. An invalid role is omitted."""
    for record in namespace.scan("sys/token/roles/"):
        with namespace.item(f"auth/token/roles/{record.name}", "roles") as item:
            with omit_on_error("its bound CIDRs or its combination of settings are invalid"):
                role = _read_role(record.name, item.read_json(record))
                validate_role(role)
            ROLES.put(item.tx.for_view(namespace.components.tokens.view), record.name, None, role)


def _read_role(name: str, fields: JSONFields) -> TokenRole:
    """Build a role from Vault's JSON. `text` reads a string, `texts` a list of strings, and `seconds` a duration."""
    fields.ignore("name")
    token_type = fields.choice("token_type", TOKEN_TYPES)
    return TokenRole(
        name=name,
        allowed_policies=sanitize_policies(fields.texts("allowed_policies"), add_default=False),
        allowed_policies_glob=deduplicate_names(fields.texts("allowed_policies_glob")),
        disallowed_policies=deduplicate_names(fields.texts("disallowed_policies")),
        disallowed_policies_glob=deduplicate_names(fields.texts("disallowed_policies_glob")),
        allowed_entity_aliases=deduplicate_names(fields.texts("allowed_entity_aliases")),
        orphan=fields.boolean("orphan"),
        renewable=fields.boolean("renewable"),
        path_suffix=fields.text("path_suffix"),
        token_type="default-service" if token_type == "default" else token_type,
        token_period=fields.seconds("token_period", "period"),
        token_explicit_max_ttl=fields.seconds("token_explicit_max_ttl", "explicit_max_ttl"),
        token_num_uses=fields.integer("token_num_uses"),
        token_bound_cidrs=parse_cidrs(fields.texts("token_bound_cidrs", "bound_cidrs")),
        token_no_default_policy=fields.boolean("token_no_default_policy"),
        period=fields.seconds("period"),
        explicit_max_ttl=fields.seconds("explicit_max_ttl"),
        bound_cidrs=parse_cidrs(fields.texts("bound_cidrs")),
    )
