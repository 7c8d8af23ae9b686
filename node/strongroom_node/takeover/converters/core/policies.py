"""ACL policies and password policies."""

from strongroom_node.policy.acl import PolicySet
from strongroom_node.policy.builtin import DEFAULT_TEXT, DENY_ALL_TEXT, IMMUTABLE_POLICIES
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.rules import PathRule, Policy, PolicySettings
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.policy_comparison.added_routes import AddedRoute, list_added_routes, list_gained_paths
from strongroom_node.takeover.policy_comparison.pairs import PolicyComparison
from strongroom_node.takeover.policy_comparison.routes import RouteIndex
from strongroom_node.takeover.policy_comparison.single_rules import describe_rule_differences


def convert_policies(namespace: SourceNamespace) -> None:
    """Convert the policies. One that cannot be converted becomes deny-all, because it may have had a `deny` rule."""
    policies = namespace.components.policies
    added_routes = list_added_routes(namespace.components.mounts.all().values(), is_root=namespace.namespace.is_root)
    namespace.discard(*(f"sys/policy/{name}" for name in IMMUTABLE_POLICIES))
    with namespace.item("sys/policies/acl/default") as item:
        policies.put_in_transaction(item.tx, "default", DEFAULT_TEXT)
    rules_by_policy = {}
    for record in namespace.scan("sys/policy/"):
        path = f"sys/policies/acl/{record.name}"
        with namespace.item(path, "policies") as item:
            fields = item.read_json(record)
            settings = PolicySettings(fields.time("Expiration"), fields.boolean("CASRequired"))
            version = max(1, fields.integer("DataVersion"))
            policy = _read_policy(namespace, item, record.name, fields)
            _report_changed_rules(item, policy, policies.bytes_max, added_routes)
            policies.put_in_transaction(item.tx, record.name, policy.text, settings, version)
            rules_by_policy[record.name] = policy.rules
        if not item.is_converted:
            with namespace.item(path, is_essential=True) as item:  # a failure stops the takeover
                policies.put_in_transaction(item.tx, record.name, DENY_ALL_TEXT)
                item.report_change("the policy is omitted, so tokens that have it are denied all access")
    _report_differences(namespace, rules_by_policy)


def _report_differences(namespace: SourceNamespace, rules_by_policy: dict[str, tuple[PathRule, ...]]) -> None:
    """Report the requests that the policies decided differently in the source, alone or together."""
    routes = RouteIndex((mount.path, mount) for mount in namespace.components.mounts.all().values())
    comparison = PolicyComparison(rules_by_policy, routes, namespace.conversion.source.product)
    for name, rules in rules_by_policy.items():
        if findings := describe_rule_differences(rules, routes) | comparison.describe_differences(name):
            with namespace.item(f"sys/policies/acl/{name}") as item:
                for difference, description in findings.items():
                    namespace.conversion.report_difference(difference, item, rules=description)


def _read_policy(namespace: SourceNamespace, item: Item, name: str, fields: JSONFields) -> Policy:
    fields.ignore("Version", "Templated")
    item.report_write_time(fields.time("Modified"))
    if name != name.lower():
        raise Omitted("its name is not in lower case")
    for setting in ("AllowWildcardsInIdentityTemplates", "AllowSlashesInIdentityTemplates"):
        if fields.boolean(setting):
            item.report_change("a template grants nothing if its value contains /, + or *")
    text = fields.text("Raw")
    with Corrections(namespace, item).omit_on_error("policy", "text cannot be parsed"):
        return parse_policy(name, text)


def _report_changed_rules(item: Item, policy: Policy, bytes_max: int, added_routes: list[AddedRoute]) -> None:
    rules = policy.rules
    if policy.limit_violation:
        item.report_change(f"{policy.limit_violation}, so the rules that list them do not permit what they did")
    if reason := PolicySet((policy,), bytes_max).limit_violation:
        item.report_change(f"{reason}, so tokens that have the policy are denied all access")
    if any(rule.unenforced_reason and not rule.is_binding_denial for rule in rules):
        item.report_change("a rule has an invalid control_group or mfa_methods, so it denies all access")
    if any(rule.control_group for rule in rules):
        item.report_change("control_group is enforced even if another policy grants the path; an approval is used once")
    if any(rule.mfa_methods for rule in rules):
        item.report_change(
            "mfa_methods is enforced: requests need X-Vault-MFA for the login MFA methods of those names"
        )
    if gained_paths := list_gained_paths(policy, added_routes):
        item.report_change(f"its wildcards also allow paths that Vault lacks: {', '.join(gained_paths)}")


def convert_password_policies(namespace: SourceNamespace) -> None:
    """Convert the password policies. A role or mount that refers to an omitted one cannot generate passwords."""
    for record in namespace.scan("sys/password_policy/"):
        with namespace.item(f"sys/policies/password/{record.name}", "password_policies") as item:
            fields = item.read_json(record)
            with Corrections(namespace, item).omit_on_error("policy"):
                namespace.components.policies.put_password_policy_in_transaction(
                    item.tx, record.name, fields.text("policy"), fields.text("entropy_source")
                )
