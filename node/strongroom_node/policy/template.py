"""Identity templates in policy paths: `secret/data/{{identity.entity.name}}/*`."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from strongroom_node.policy import capability
from strongroom_node.policy.denials import HOLE, OpenDenial
from strongroom_node.policy.rules import Placed
from strongroom_node.sdk.names import PATH_MARKS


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
    """The caller as templates see it; compared by value."""

    id: str
    name: str
    metadata: Mapping[str, str] = field(default_factory=dict)
    aliases: tuple[AliasContext, ...] = ()
    groups: tuple[GroupContext, ...] = ()


def check_template(path: str) -> bool:
    """Return whether the path contains templates. Raises TemplateInvalid if its braces are unbalanced."""
    first, *rest = path.split("{{")
    if "}}" in first or any(piece.count("}}") != 1 for piece in rest):
        raise TemplateInvalid("unbalanced templating characters")
    return bool(rest)


def fill_text(text: str, identity: IdentityContext | None, refused: str = "") -> str | None:
    """Fill in the templates of a string. Return None if a value is missing or contains a `refused` character.

    Callers can choose their names and some of their metadata. Every such value that becomes part of a rule must pass
    through here, with the rule's special characters in `refused`. Otherwise a value could widen the rule.
    """
    first, *rest = text.split("{{")
    made = [first]
    for piece in rest:
        selector, _, literal = piece.partition("}}")
        value = "" if identity is None else _resolve_selector(selector.strip(), identity)
        if not value or any(mark in value for mark in refused):
            return None
        made += (value, literal)
    return "".join(made)


def fill_rules(
    rules: Iterable[Placed], identity: IdentityContext | None
) -> tuple[list[Placed], tuple[OpenDenial, ...]]:
    """Fill in templated rules for a caller.

    As in Vault, a rule with a missing value is dropped. If a value contains a special path character, a granting rule
    is dropped, and a deny rule matches any segment in that position.
    """
    filled: list[Placed] = []
    denials: list[OpenDenial] = []
    for policy, text, rule in rules:
        if (path := fill_text(text, identity, PATH_MARKS)) is not None:
            filled.append((policy, path, rule))
        elif rule.capabilities & capability.DENY and (pattern := _fill_with_holes(text, identity)) is not None:
            denials.append(OpenDenial(pattern, rule.expires))
    return filled, tuple(denials)


def _fill_with_holes(path: str, identity: IdentityContext | None) -> str | None:
    """Fill in a path, with `HOLE` for each value that has a special path character. Return None if one is missing."""
    first, *rest = path.split("{{")
    made = [first]
    for piece in rest:
        selector, _, literal = piece.partition("}}")
        value = "" if identity is None else _resolve_selector(selector.strip(), identity)
        if not value:
            return None
        made += (HOLE if any(mark in value for mark in PATH_MARKS) else value, literal)
    return "".join(made)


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
    kind, _, rest = selector.partition(".")
    if kind == "metadata":
        return identity.metadata.get(rest, "")
    if kind == "aliases":
        accessor, _, what = rest.partition(".")
        alias = next((alias for alias in identity.aliases if alias.mount_accessor == accessor), None)
        return "" if alias is None else _resolve_alias_selector(what, alias)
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
    kind, _, rest = selector.partition(".")
    wanted, _, what = rest.partition(".")
    if kind not in ("ids", "names"):
        return ""
    group = next((group for group in groups if (group.id if kind == "ids" else group.name) == wanted), None)
    if group is None:
        return ""
    if what == "id":
        return group.id
    if what == "name":
        return group.name
    return group.metadata.get(what.removeprefix("metadata."), "") if what.startswith("metadata.") else ""
