"""ACL policies and password policies. A policy keeps its text unless the target would read it differently."""

import re
from collections.abc import Iterator
from functools import cached_property
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.handback.converters.policies import second_paths
from strongroom_node.handback.converters.policies.listing import iter_listing_denials
from strongroom_node.handback.converters.policies.renames import follow_renames, iter_lost_references
from strongroom_node.handback.converters.policies.rules import (
    deny,
    format_rule,
    has_foreign_syntax,
    iter_bypasses,
    restrict_rule,
)
from strongroom_node.handback.go_values import format_time
from strongroom_node.handback.items import HandbackItem
from strongroom_node.policy import capability
from strongroom_node.policy.builtin import DENY_ALL_TEXT
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.query import Query
from strongroom_node.policy.rules import PathRule, Policy
from strongroom_node.takeover.errors import Obsolete, Omitted
from strongroom_storage.codec import unpack

_ACL_PREFIX: Final = "sys/policy/acl/"
_ACL_FIELDS: Final = frozenset({"name", "text", "modified", "version", "expires_at", "cas_required"})
_HEADER: Final = "# Rewritten by Strongroom's handback, whose report gives the reasons.\n"
_FORMAT_VERSION: Final = 2
_NAME_TEMPLATE: Final = re.compile(r"\{\{(?![^}]*\.id\s*\}\})")
"""Matches a template whose value a user may be able to choose, unlike an ID."""


class _PolicyContext:
    """What the policies of one namespace are compared with. Paths are relative to that namespace."""

    def __init__(self, namespace: HandbackNamespace) -> None:
        self.namespace = namespace
        self.now = namespace.handback.now
        self.product = namespace.handback.product

    @cached_property
    def grants(self) -> dict[str, int]:
        """Return the capabilities that the policies other than `default` grant in this namespace, by pattern."""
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
        return grants

    @cached_property
    def list_grants(self) -> list[str]:
        """Return the patterns of `grants` that allow a listing."""
        return [pattern for pattern, bits in self.grants.items() if bits & capability.LIST]

    @cached_property
    def routes(self) -> list[Query]:
        """Return the routes that the target has beyond Vault's, with their equivalent requests."""
        own = self.namespace
        if not own.handback.is_openbao:
            return []
        mounts = [
            replace(mount.entry, path=mount.path.removeprefix(own.path))
            for namespace in own.handback.namespaces.values()
            for mount in namespace.mounts.values()
            if namespace.path.startswith(own.path) and not (mount.omission or mount.entry.is_external)
        ]
        return second_paths.list_openbao_routes(mounts)


def convert_policies(namespace: HandbackNamespace) -> None:
    """Convert the ACL policies."""
    context = _PolicyContext(namespace)
    for record in namespace.scan(_ACL_PREFIX):
        with namespace.item(f"sys/policies/acl/{record.name}", "policies") as item:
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
    if any(map(_has_name_template, policy.rules)):
        reason = "in Vault, a template's value with / widens a grant, and one with /, + or * escapes a deny rule"
        item.omit_restriction("templates", reason)
    return fields


def _has_name_template(rule: PathRule) -> bool:
    """Return whether a caller may be able to choose a template's value. Vault's own `default` has one such rule."""
    is_own_entity = rule == PathRule("identity/entity/name/{{identity.entity.name}}", capability.READ)
    return _NAME_TEMPLATE.search(rule.path) is not None and not is_own_entity


def _rename_unexpired_rules(context: _PolicyContext, item: HandbackItem, policy: Policy) -> list[PathRule]:
    rules = [rule for rule in policy.rules if not 0 < rule.expires_at <= context.now]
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
    if named := second_paths.list_case_sensitive_rules(ours):
        item.omit_restriction("case", f"a name in another case may escape the rule for {named[0].path}")
    folders = list(iter_listing_denials(ours, rules, context.list_grants, context.product))
    if tuple(rules) == policy.rules and not has_foreign_syntax(policy.text, context.product):
        if folders:  # Terraform would undo a rewrite of the text
            reason = f"{context.product} lists folders that it denies, unless it also denies {', '.join(folders)}"
            item.omit_restriction("listing", reason)
        return policy.text
    rules += map(deny, folders)
    item.report_change("its text is rewritten for the target")
    text = _HEADER + "".join(map(format_rule, rules))
    if parse_policy(policy.name, text).rules != tuple(rules):
        raise Omitted("its rules cannot be written as HCL")
    return text


def _iter_added_denials(
    context: _PolicyContext, policy: Policy, current: list[PathRule], rules: list[PathRule]
) -> Iterator[tuple[str, str]]:
    """Yield each pattern that must be denied in addition to the rewritten `rules`, with the reason."""
    # As in the ACL, only a grant exempts a path from its policy's conditions, and only until it expires.
    exempt = [rule.path for rule in current if rule.capabilities and not (rule.is_restriction or rule.expires_at)]
    for rule in current:
        if rule.has_conditions or policy.text == DENY_ALL_TEXT:
            own = [pattern for pattern in exempt if pattern != rule.path]
            for pattern in iter_bypasses(rule.path, own, context.grants):
                yield pattern, "it also denies what other policies grant more specifically; later grants override it"
    for rule in second_paths.list_case_sensitive_rules(rules):
        if rule.is_restriction and not rule.is_templated and (pattern := _lower_name(rule.path)) != rule.path:
            yield pattern, "it also denies its names in lower case"
    for pattern in second_paths.iter_restricted_routes(rules, context.routes) if context.routes else ():
        yield pattern, "it also denies OpenBao's other paths to what it restricts"


def _lower_name(pattern: str) -> str:
    segments = pattern.split("/", 2)  # an auth method's path keeps its case
    return "/".join([*segments[:-1], segments[-1].lower()])


def convert_password_policies(namespace: HandbackNamespace) -> None:
    """Convert the password policies."""
    for record in namespace.scan("sys/policy/password/"):
        with namespace.item(f"sys/policies/password/{record.name}", "password_policies") as item:
            stored = unpack(item.read(record))
            fields = {"policy": stored["text"], "entropy_source": stored.get("entropy_source", "")}
            item.put(f"sys/password_policy/{record.name}", fields)
