"""ACL policies and password policies. A policy keeps its text unless the target would read it differently."""

import re
from collections.abc import Iterator
from functools import cached_property
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.auth.ldap.engine import CONFIG as LDAP_CONFIG
from strongroom_node.differences import policies as differences
from strongroom_node.engines.kv.engine import METADATA
from strongroom_node.handback.context import HandbackMount, HandbackNamespace
from strongroom_node.handback.converters.identity.names import open_identity_store
from strongroom_node.handback.converters.policies import second_paths
from strongroom_node.handback.converters.policies.listing import iter_listing_denials
from strongroom_node.handback.converters.policies.renames import follow_renames, iter_lost_references
from strongroom_node.handback.converters.policies.rules import (
    deny,
    format_rule,
    iter_bypasses,
    restrict_rule,
)
from strongroom_node.handback.converters.policies.syntax import is_portable
from strongroom_node.handback.converters.route_names import report_unprintable_name
from strongroom_node.handback.go_values import format_time
from strongroom_node.handback.items import HandbackItem
from strongroom_node.identity import keys
from strongroom_node.policy import capability
from strongroom_node.policy.builtin import DEFAULT_TEXT, DENY_ALL_TEXT
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.query import Query
from strongroom_node.policy.rules import PathRule, Policy
from strongroom_node.sdk.names.validation import PATH_METACHARACTERS
from strongroom_node.takeover.errors import Obsolete, Omitted
from strongroom_node.takeover.policy_comparison.examples import ANY_NAME
from strongroom_node.takeover.policy_comparison.index import PatternIndex
from strongroom_node.takeover.policy_comparison.pairs import PolicyComparison, list_folders
from strongroom_node.takeover.policy_comparison.routes import RouteIndex
from strongroom_node.takeover.policy_comparison.single_rules import OWN_ENTITY_RULE, describe_rule_differences
from strongroom_storage.codec import unpack
from strongroom_storage.errors import KeyInvalid, KeyTooLong
from strongroom_storage.view import StorageView

_ACL_PREFIX: Final = "sys/policy/acl/"
_ACL_FIELDS: Final = frozenset({"name", "text", "modified", "version", "expires_at", "cas_required"})
_HEADER: Final = "# Rewritten by Strongroom's handback, whose report gives the reasons.\n"
_FORMAT_VERSION: Final = 2
_DEFAULT_RULES: Final = list(parse_policy("default", DEFAULT_TEXT).rules)
_TIME_TEMPLATE: Final = re.compile(r"\{\{\s*time\.")
"""Matches a template that has a value only in the target."""


class _PolicyContext:
    """What the policies of one namespace are compared with. Paths are relative to that namespace."""

    def __init__(self, namespace: HandbackNamespace) -> None:
        self.namespace = namespace
        self.now = namespace.handback.now
        self.product = namespace.handback.product
        self.converted: dict[str, list[PathRule]] = {}
        """The rules that each policy has in the target."""
        self._mounts = {
            mount.path.removeprefix(namespace.path): mount
            for other in namespace.handback.namespaces.values()
            if other.path.startswith(namespace.path)
            for mount in other.mounts.values()
            if not (mount.omission or mount.entry.is_external)
        }

    @cached_property
    def grants(self) -> PatternIndex[tuple[str, int]]:
        """Return the patterns that the policies other than `default` grant in this namespace, with capabilities."""
        grants: dict[str, int] = {}
        own_path = self.namespace.path
        for namespace in self.namespace.handback.namespaces.values():
            if not (namespace.path.startswith(own_path) or own_path.startswith(namespace.path)):
                continue
            for record in namespace.scan(_ACL_PREFIX, include_processed=True):
                rules = (
                    () if record.name == "default" else parse_policy(record.name, unpack(record.peek())["text"]).rules
                )
                for rule in follow_renames(namespace, rules):
                    path = namespace.path + rule.path
                    if path.startswith(own_path) and not rule.capabilities & capability.DENY:
                        pattern = path.removeprefix(own_path)
                        grants[pattern] = grants.get(pattern, 0) | rule.capabilities
        return PatternIndex((pattern, (pattern, bits)) for pattern, bits in grants.items())

    @cached_property
    def routes(self) -> RouteIndex:
        """Return the routes of the namespace and its descendants."""
        case_sensitive_paths = [path for path, mount in self._mounts.items() if _has_case_sensitive_names(mount)]
        entries = ((path, mount.entry) for path, mount in self._mounts.items())
        return RouteIndex(entries, case_sensitive_paths, has_secret=self._has_secret)

    def _has_secret(self, mount_path: str, name: str) -> bool:
        try:
            return _has_matching_key(self._mounts[mount_path].view, METADATA, name)
        except KeyInvalid, KeyTooLong:
            return False

    @cached_property
    def added_routes(self) -> PatternIndex[Query]:
        """Return the routes that the target has beyond Vault's, with their equivalent requests, by mount."""
        mounts = self._mounts if self.namespace.handback.is_openbao else {}
        return PatternIndex(
            (f"{path}*", route)
            for path, mount in mounts.items()
            for route in second_paths.list_openbao_routes([replace(mount.entry, path=path)])
        )


def _has_matching_key(view: StorageView, prefix: str, path: str) -> bool:
    """Return whether a key below a prefix matches a path, in which `ANY_NAME` stands for any segment."""
    if ANY_NAME not in path:
        return view.get(prefix + path) is not None
    directory, _, rest = path.partition(ANY_NAME)
    names = (name for name in view.list_page(prefix + directory) if name.endswith("/") == bool(rest))
    return any(_has_matching_key(view, prefix + directory + name, rest.removeprefix("/")) for name in names)


def _has_case_sensitive_names(mount: HandbackMount) -> bool:
    config = LDAP_CONFIG.get(mount.view) if mount.entry.type == "ldap" else None
    return config is not None and config.settings.case_sensitive_names


def convert_policies(namespace: HandbackNamespace) -> None:
    """Convert the ACL policies."""
    context = _PolicyContext(namespace)
    for record in namespace.scan(_ACL_PREFIX):
        with namespace.item(f"sys/policies/acl/{record.name}", "policies") as item:
            report_unprintable_name(namespace.handback, item, record.name)
            stored = unpack(item.read(record))
            if stored.keys() - _ACL_FIELDS:
                raise Omitted("it has settings that cannot return")
            item.put(f"sys/policy/{record.name}", _encode_policy(context, item, record.name, stored))
        if item.omission:  # it may have had a `deny` rule
            with namespace.item(item.path) as item:
                item.put(
                    f"sys/policy/{record.name}", _encode_policy(context, item, record.name, {"text": DENY_ALL_TEXT})
                )
                item.report_change("the policy is omitted, so it denies all access")
            if item.omission:
                namespace.report_change(item.path, "the policy is missing, so its deny rules restrict no other policy")
    _report_differences(context)
    _report_unusable_entity_names(context)


def _report_differences(context: _PolicyContext) -> None:
    """Report the requests that the converted policies decide differently in the target, alone or together."""
    namespace = context.namespace
    if context.converted == {"default": _DEFAULT_RULES}:
        return  # indexing the routes would take most of the time of an unused namespace
    comparison = PolicyComparison(context.converted, context.routes, context.product, context.added_routes.find("*"))
    for name, rules in context.converted.items():
        findings = describe_rule_differences(rules, context.routes) | comparison.describe_differences(name)
        with namespace.item(f"sys/policies/acl/{name}") as item:
            for difference, description in findings.items():
                namespace.handback.report_difference(difference, item, rules=description)
    if comparison.depends_on_request_spelling:
        with namespace.item("sys/policies/acl/") as item:
            namespace.handback.report_difference(differences.REQUEST_SPELLING, item)


def _report_unusable_entity_names(context: _PolicyContext) -> None:
    """Name the entities that the template in `default` locks out. Logins never create such a name."""
    namespace = context.namespace
    has_template = any(OWN_ENTITY_RULE in rules for rules in context.converted.values())
    if not (has_template and differences.TEMPLATE_LOCKOUT.applies_to(context.product)):
        return
    identities = open_identity_store(namespace)
    for record in namespace.scan(f"identity/{keys.ENTITY}", include_processed=True):
        entity = identities.read_entity_uncached(record.name)
        if entity is not None and any(character in entity.name for character in PATH_METACHARACTERS):
            with namespace.item(f"identity/entity/name/{entity.name}") as item:
                namespace.handback.report_difference(differences.TEMPLATE_LOCKOUT, item, rules=OWN_ENTITY_RULE.path)


def _encode_policy(context: _PolicyContext, item: HandbackItem, name: str, stored: dict[str, Any]) -> dict[str, Any]:
    expires_at = stored.get("expires_at", 0.0)
    if 0 < expires_at <= context.now:
        if name != "default":
            raise Obsolete
        return {"Version": _FORMAT_VERSION, "Raw": _HEADER}  # the target would replace a missing one with its own
    policy = parse_policy(name, stored["text"])
    text = _rewrite_policy(context, item, policy, expires_at)
    fields = {"Version": _FORMAT_VERSION, "Raw": text, "Templated": "{{" in text}
    if context.product == "OpenBao":
        return fields | {
            "DataVersion": stored.get("version", 1),
            "CASRequired": stored.get("cas_required", False),
            "Expiration": format_time(expires_at),
            "Modified": format_time(stored.get("modified", 0)),
        }
    if stored.get("cas_required"):
        item.report_change("Vault has no check-and-set for policies")
    return fields


def _rename_unexpired_rules(context: _PolicyContext, item: HandbackItem, policy: Policy) -> list[PathRule]:
    rules = [
        rule for rule in policy.rules if not (0 < rule.expires_at <= context.now or _TIME_TEMPLATE.search(rule.path))
    ]
    for name, reason in iter_lost_references(context.namespace, rules):
        item.omit_restriction(name, reason)
    renamed = follow_renames(context.namespace, rules)
    if renamed != rules:
        item.report_change("its rules follow the new identity IDs and names: do not write its old text again")
    return renamed


def _rewrite_policy(context: _PolicyContext, item: HandbackItem, policy: Policy, expires_at: float) -> str:
    current = _rename_unexpired_rules(context, item, policy)
    rules = []
    for rule in current:
        restricted, reason = restrict_rule(rule, context.product, expires_at)
        rules.append(restricted)
        if reason:
            item.report_change(reason)
    ours = [rule if rule.has_conditions else restricted for rule, restricted in zip(current, rules, strict=True)]
    denied = {rule.path for rule in rules if rule == deny(rule.path)}
    for pattern, reason in _iter_added_denials(context, policy, current, list(rules)):
        item.report_change(reason)
        if pattern not in denied:
            denied.add(pattern)
            rules.append(deny(pattern))
    new_denials = [rule.path for rule in current if rule.path in denied and rule != deny(rule.path)]
    if folders := list(iter_listing_denials(ours, rules, _find_list_grants(context, new_denials), context.product)):
        item.report_change("it also denies the patterns with which other policies would list what it restricts")
        rules += map(deny, folders)
    context.converted[policy.name] = rules
    if tuple(rules) == policy.rules and is_portable(policy.text, context.product):
        return policy.text
    context.namespace.handback.report_difference(differences.POLICY_SYNTAX, item)
    text = _HEADER + "".join(map(format_rule, rules))
    if parse_policy(policy.name, text).rules != tuple(rules):
        raise Omitted("its rules cannot be written as HCL")
    return text


def _find_list_grants(context: _PolicyContext, patterns: list[str]) -> list[str]:
    """Return the patterns with which any policy may list the folders of these patterns."""
    folders = [folder + slash for pattern in patterns for folder in list_folders(pattern) for slash in ("", "/")]
    return [grant for grant, bits in context.grants.find(*folders) if bits & capability.LIST] if folders else []


def _iter_added_denials(
    context: _PolicyContext, policy: Policy, current: list[PathRule], rules: list[PathRule]
) -> Iterator[tuple[str, str]]:
    """Yield each pattern that must be denied in addition to the rewritten `rules`, with the reason."""
    # As in the ACL, only a grant exempts a path from its policy's conditions, and only until it expires.
    exempt = [rule.path for rule in current if rule.capabilities and not (rule.is_restriction or rule.expires_at)]
    for rule in current:
        if rule.has_conditions or policy.text == DENY_ALL_TEXT:
            own = [pattern for pattern in exempt if pattern != rule.path]
            for pattern in iter_bypasses(rule.path, own, (grant for grant, _ in context.grants.find(rule.path))):
                yield pattern, "it also denies what other policies grant more specifically; later grants override it"
    for rule in rules:
        if rule.is_restriction and not rule.is_templated and not rule.path.islower():
            for route in context.routes.find_named_routes(rule.path):
                if route.canonicalizer.fold and (pattern := route.canonicalizer.canonicalize(rule.path)) != rule.path:
                    yield pattern, "it also denies its names in lower case"
    added_routes = context.added_routes.find(*(rule.path for rule in rules))
    for pattern in second_paths.iter_restricted_routes(rules, added_routes) if added_routes else ():
        yield pattern, "it also denies OpenBao's other paths to what it restricts"


def convert_password_policies(namespace: HandbackNamespace) -> None:
    """Convert the password policies."""
    for record in namespace.scan("sys/policy/password/"):
        with namespace.item(f"sys/policies/password/{record.name}", "password_policies") as item:
            report_unprintable_name(namespace.handback, item, record.name)
            stored = unpack(item.read(record))
            fields = {"policy": stored["text"], "entropy_source": stored.get("entropy_source", "")}
            item.put(f"sys/password_policy/{record.name}", fields)
