"""Convert the token roles that Vault stored into Strongroom's records."""

from strongroom_node.differences import limits
from strongroom_node.sdk.parsing.cidr import CIDRS_MAX, parse_cidrs
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.converters.auth.token_fields import select_ip_cidrs
from strongroom_node.takeover.converters.core.mounts import TOKEN_TYPES
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.tokens.policies import deduplicate_names, sanitize_policies
from strongroom_node.tokens.roles import ROLES, TokenRole


def convert_roles(namespace: SourceNamespace) -> None:
    """Convert each token role atomically, as one item of the migration report."""
    for record in namespace.scan("sys/token/roles/"):
        with namespace.item(f"auth/token/roles/{record.name}", "roles") as item:
            corrections = Corrections(namespace, item)
            role = _read_role(record.name, item.read_json(record), corrections)
            if role.token_num_uses < 0:
                raise corrections.build_omission("token_num_uses", "is negative")
            for name in role.service_only_limits if role.token_type in {"batch", "default-batch"} else ():
                item.report_change(corrections.describe(name, "cannot apply to batch tokens, so it issues none", "0"))
            if role.token_type == "default-service" and role.service_only_limits:
                corrections.report_difference(limits.BATCH_TOKEN_LIMITS, limits=", ".join(role.service_only_limits))
            if role.token_no_default_policy and not role.restricts_policies:
                corrections.report_difference(limits.ROLE_DEFAULT_POLICY)
            ROLES.put(item.tx.for_view(namespace.components.tokens.view), record.name, None, role)


def _read_role(name: str, fields: JSONFields, corrections: Corrections) -> TokenRole:
    """Build a role from Vault's JSON. `text` reads a string, `texts` a list of strings, and `seconds` a duration."""
    fields.ignore("name")
    token_type = fields.choice("token_type", TOKEN_TYPES)
    cidrs = select_ip_cidrs(corrections, "token_bound_cidrs", fields.texts("token_bound_cidrs", "bound_cidrs"))
    with corrections.omit_on_error("token_bound_cidrs", f"has more than {CIDRS_MAX} entries"):
        cidrs = parse_cidrs(cidrs)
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
        token_bound_cidrs=cidrs,
        token_no_default_policy=fields.boolean("token_no_default_policy"),
        period=fields.seconds("period"),
        explicit_max_ttl=fields.seconds("explicit_max_ttl"),
        bound_cidrs=cidrs if fields.texts("bound_cidrs") else (),
    )
