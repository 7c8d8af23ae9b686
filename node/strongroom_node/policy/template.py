"""Identity templates in policy paths: `secret/data/{{identity.entity.id}}/*`."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from strongroom_node.policy.capability import DENY
from strongroom_node.policy.denials import PLACEHOLDER
from strongroom_node.policy.rules import PathRule, ResolvedRule
from strongroom_node.sdk.names.validation import PATH_METACHARACTERS

_CONTEXT_BYTES: Final = 300
"""Estimated memory of one entity, alias or group context, with its ID and name."""
_STRING_BYTES: Final = 70
"""Estimated memory overhead of one string in a metadata mapping."""
_EMPTY_SEGMENTS: Final = re.compile(r"(?<![^/])/")
"""Matches the extra slashes of a value such as Keycloak's `/eu/shop`. No request has an empty segment."""


class TemplateInvalid(ValueError):
    """The braces of a template are unbalanced."""


@dataclass(frozen=True, slots=True)
class AliasContext:
    """The values of an alias of the caller's entity, for templates."""

    id: str
    name: str
    mount_accessor: str
    metadata: Mapping[str, str] = field(default_factory=dict)
    custom_metadata: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class GroupContext:
    """The template values of a group of which the caller is a direct or indirect member."""

    id: str
    name: str
    metadata: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class IdentityContext:
    """The template values of the caller's entity, aliases and groups. Instances are compared by value."""

    id: str
    name: str
    metadata: Mapping[str, str] = field(default_factory=dict)
    aliases: tuple[AliasContext, ...] = ()
    groups: tuple[GroupContext, ...] = ()

    def estimate_bytes(self) -> int:
        """Estimate the memory that a cache retains with this context."""
        mappings = [self.metadata, *(group.metadata for group in self.groups)]
        mappings += (mapping for alias in self.aliases for mapping in (alias.metadata, alias.custom_metadata))
        texts = (text for mapping in mappings for pair in mapping.items() for text in pair)
        return _CONTEXT_BYTES * len(mappings) + sum(_STRING_BYTES + len(text) for text in texts)


def check_template(path: str) -> bool:
    """Return whether the path contains templates. Raises TemplateInvalid if its braces are unbalanced."""
    first, *chunks = path.split("{{")
    if "}}" in first or any(fragment.count("}}") != 1 for fragment in chunks):
        raise TemplateInvalid("unbalanced templating characters")
    return bool(chunks)


def render_template(text: str, identity: IdentityContext | None, forbidden: str = "") -> str | None:
    """Render the templates of a string. Return None if a value is missing or contains a `forbidden` character.

    Callers can choose their names and some of their metadata. Every such value that becomes part of a rule must pass
    through here, with the rule's special characters in `forbidden`. Otherwise a value could widen the rule.
    """
    first, *chunks = text.split("{{")
    parts = [first]
    for fragment in chunks:
        selector, _, literal = fragment.partition("}}")
        value = "" if identity is None else _resolve_selector(selector.strip(), identity)
        if not value or any(character in value for character in forbidden):
            return None
        parts += (value, literal)
    return "".join(parts)


def render_rules(
    rules: Iterable[ResolvedRule], identity: IdentityContext | None
) -> tuple[list[ResolvedRule], list[ResolvedRule]]:
    """Render templated rules for a caller. Return the rendered rules, and those that need a `WildcardDenial`.

    As in Vault, a rule with a missing value is dropped. If a value contains a special path character, a granting rule
    is dropped, and a deny rule matches any segment in that position as well as the path that it names. A rule with a
    control group or MFA methods is then treated as a deny rule, because a broader rule would otherwise grant the access
    without those conditions.
    """
    rendered: list[ResolvedRule] = []
    denials: list[ResolvedRule] = []
    for policy, text, rule in rules:
        if (path := render_template(text, identity, PATH_METACHARACTERS)) is not None:
            rendered.append((policy, path, rule))
        elif rule.is_restriction and identity is not None and (path := render_template(text, identity)) is not None:
            pattern = _render_with_placeholders(text, identity)
            denial = rule if rule.capabilities & DENY else _replace_conditions(rule)
            denials.append((policy, pattern, denial))
            # A placeholder matches one segment, and unlike a condition it yields to the rules of other policies.
            if path.count("/") > pattern.count("/") or rule.has_conditions:
                rendered.append((policy, _EMPTY_SEGMENTS.sub("", path), denial))
    return rendered, denials


def _replace_conditions(rule: PathRule) -> PathRule:
    """Return the deny rule that replaces a rule with conditions. Like them, it applies whichever policy grants."""
    reason = "a value in the templated path contains a special character"
    return PathRule(
        rule.path, DENY, expires_at=rule.expires_at, line=rule.line, unenforced_reason=reason, is_binding_denial=True
    )


def _render_with_placeholders(path: str, identity: IdentityContext) -> str:
    """Render a path, replacing each unsafe value with `PLACEHOLDER`."""
    first, *chunks = path.split("{{")
    parts = [first]
    for fragment in chunks:
        selector, _, literal = fragment.partition("}}")
        value = _resolve_selector(selector.strip(), identity)
        parts += (PLACEHOLDER if any(character in value for character in PATH_METACHARACTERS) else value, literal)
    return "".join(parts)


def _resolve_selector(selector: str, identity: IdentityContext) -> str:
    """Return the value that a selector names, or an empty string."""
    if selector.startswith("identity.entity."):
        return _resolve_entity_selector(selector.removeprefix("identity.entity."), identity)
    if selector.startswith("identity.groups."):
        return _resolve_group_selector(selector.removeprefix("identity.groups."), identity.groups)
    return ""


def _resolve_entity_selector(selector: str, identity: IdentityContext) -> str:
    if selector == "id":
        return identity.id
    if selector == "name":
        return identity.name
    kind, _, remainder = selector.partition(".")
    if kind == "metadata":
        return identity.metadata.get(remainder, "")
    if kind == "aliases":
        accessor, _, attribute = remainder.partition(".")
        alias = next((alias for alias in identity.aliases if alias.mount_accessor == accessor), None)
        return "" if alias is None else _resolve_alias_selector(attribute, alias)
    return ""


def _resolve_alias_selector(selector: str, alias: AliasContext) -> str:
    if selector == "id":
        return alias.id
    if selector == "name":
        return alias.name
    kind, _, key = selector.partition(".")
    if kind == "metadata":
        return alias.metadata.get(key, "")
    return alias.custom_metadata.get(key, "") if kind == "custom_metadata" else ""


def _resolve_group_selector(selector: str, groups: tuple[GroupContext, ...]) -> str:
    kind, _, remainder = selector.partition(".")
    key, _, attribute = remainder.partition(".")
    if kind not in ("ids", "names"):
        return ""
    group = next((group for group in groups if (group.id if kind == "ids" else group.name) == key), None)
    if group is None:
        return ""
    if attribute == "id":
        return group.id
    if attribute == "name":
        return group.name
    return group.metadata.get(attribute.removeprefix("metadata."), "") if attribute.startswith("metadata.") else ""
