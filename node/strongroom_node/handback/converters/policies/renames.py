"""Make the rules of a policy follow the identity IDs and names that a handback changes."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.handback.converters.identity.names import open_identity_store
from strongroom_node.handback.converters.identity.references import (
    GROUP_ID_TEMPLATE,
    LITERAL_ID,
    qualify_ids,
    select_groups_by_name,
)
from strongroom_node.handback.converters.policies.patterns import intersect, match_priority
from strongroom_node.policy.rules import ParameterValues, PathRule
from strongroom_node.policy.template import GroupContext, IdentityContext, render_template

_ID_VALUE: Final = re.compile(r"\{\{\s*identity\.(entity|(entity\.aliases|groups\.\w+)\.[^.}]+)\.id\s*\}\}")
_ID_FROM_METADATA: Final = re.compile(r"/id/\{\{[^{}]*?metadata\.")
_ALIAS_NAME_VALUE: Final = re.compile(r"\{\{\s*identity\.entity\.aliases\.([^.}]+)\.name\s*\}\}")


def follow_renames(namespace: HandbackNamespace, rules: Sequence[PathRule]) -> list[PathRule]:
    """Return the rules of a namespace's policy, with copies for the new IDs and names.

    A rule for an old ID stays, because a secret keeps the ID in its path.
    """
    return [renamed for rule in rules for renamed in _iter_renamed_rules(namespace, rule)]


def _iter_renamed_rules(namespace: HandbackNamespace, rule: PathRule) -> Iterator[PathRule]:
    path = select_groups_by_name(namespace, rule.path)
    if rule.is_restriction and namespace.has_new_ids:
        path = GROUP_ID_TEMPLATE.sub(lambda match: _render_group_template(namespace, match) or match[0], path)
    paths = [path]
    allowed = rule.allowed_parameters
    denied = rule.denied_parameters
    for owner in _list_reached_namespaces(namespace, path) if LITERAL_ID.search(f"{path} {allowed} {denied}") else ():
        paths.append(qualify_ids(owner, path))
        allowed = _add_new_ids(owner, rule.allowed_parameters, allowed)
        denied = _add_new_ids(owner, rule.denied_parameters, denied)
    for old_path, new_path in namespace.handback.renamed_paths.items() if rule.is_restriction else ():
        pattern = namespace.path + path
        if match_priority(pattern.lower(), old_path.lower()) and not match_priority(pattern, new_path):
            paths.append(new_path.removeprefix(namespace.path))
    for each in dict.fromkeys(paths):
        yield replace(rule, path=each, allowed_parameters=allowed, denied_parameters=denied)


def _list_reached_namespaces(own: HandbackNamespace, pattern: str) -> list[HandbackNamespace]:
    """List a policy's namespace, and the descendants in which a pattern matches some path."""
    descendants = (other for other in own.handback.namespaces.values() if other.path.startswith(own.path))
    return [other for other in descendants if intersect(other.path.removeprefix(own.path) + "*", pattern) is not None]


def _add_new_ids(owner: HandbackNamespace, original: ParameterValues, current: ParameterValues) -> ParameterValues:
    return {
        name: (*current[name], *(new for value in values if (new := qualify_ids(owner, value)) != value))
        for name, values in original.items()
    }


def _render_group_template(namespace: HandbackNamespace, match: re.Match[str]) -> str | None:
    """Return a template's current value for the members of its group: empty if it has none, None without the group."""
    group = open_identity_store(namespace).get_group(match["id"])
    if group is None:
        return None
    member = IdentityContext("", "", groups=(GroupContext(group.id, group.name, group.metadata or {}),))
    return render_template(match[0], member) or ""


def iter_lost_references(namespace: HandbackNamespace, rules: Sequence[PathRule]) -> Iterator[tuple[str, str]]:
    """Yield the name and the reason of each consent for templates that no rewrite can preserve."""
    paths = list(dict.fromkeys(rule.path for rule in rules if rule.is_templated))
    renamed_accessors = namespace.renamed_alias_accessors
    if by_alias := [path for path in paths if renamed_accessors.intersection(_ALIAS_NAME_VALUE.findall(path))]:
        yield "aliases", f"aliases are renamed, so move the folders that these rules covered: {', '.join(by_alias)}"
    if by_metadata := [path for path in paths if _reads_changed_id_from_metadata(namespace, path)]:
        remedy = "add it to the IDs in the metadata that these rules read"
        yield "metadata", f"IDs get the suffix of their namespace, so {remedy}: {', '.join(by_metadata)}"
    if not namespace.has_new_ids:
        return
    if by_id := [path for path in paths if _ID_VALUE.search(path) and not _is_identity_route(path)]:
        suffix = namespace.namespace.suffix
        yield "folders", f"IDs get the suffix {suffix}, so add it to the folders of these rules: {', '.join(by_id)}"
    if by_group := [path for path in paths if _has_unselectable_group(namespace, path)]:
        problem = "OpenBao can select the group neither by its ID nor by its name"
        effect = "a grant is skipped, and a deny rule gets the current value for all callers"
        yield "groups", f"{problem}, so {effect}: {', '.join(by_group)}"


def _reads_changed_id_from_metadata(own: HandbackNamespace, pattern: str) -> bool:
    """Return whether a pattern addresses an identity record by an ID in metadata, which gets no suffix."""
    if not _ID_FROM_METADATA.search(pattern) or pattern.endswith("}}*"):
        return False
    return any(
        other.has_new_ids and intersect(f"{other.path}identity/*", own.path + pattern) is not None
        for other in _list_reached_namespaces(own, pattern)
    )


def _is_identity_route(pattern: str) -> bool:
    """Return whether a pattern addresses identity records by their IDs, which change like the template's value."""
    return pattern.startswith("identity/") and pattern.split("/")[2:3] == ["id"]


def _has_unselectable_group(namespace: HandbackNamespace, pattern: str) -> bool:
    remaining = GROUP_ID_TEMPLATE.finditer(select_groups_by_name(namespace, pattern))
    return any(_render_group_template(namespace, match) is not None for match in remaining)
