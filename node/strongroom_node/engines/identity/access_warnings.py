"""Warnings for writes that take access away from an entity, or from the members of a group.

Vault accepts these writes silently. The texts omit the names of entity aliases, because that of an AppRole is its
role ID, and the audit log does not hash warnings.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from strongroom_node.identity import groups, keys
from strongroom_node.identity.groups import IndexReader
from strongroom_node.identity.records import Alias, Entity, Group
from strongroom_node.sdk.response import Response, build_warning_response

_WARNING_CHARACTERS_MAX: Final = 350
"""Escaping can make a character ten bytes long, and nginx accepts 4 KiB of response headers by default."""


def build_response(warnings: list[str]) -> Response | None:
    """Return the response of a write that has no body, with its warnings in a header."""
    text = "; ".join(warnings)
    if len(text) > _WARNING_CHARACTERS_MAX:
        text = f"{text[:_WARNING_CHARACTERS_MAX]}..."
    return build_warning_response(text) if text else None


def _has_alias(aliases: Iterable[Alias | None], alias: Alias) -> bool:
    """Return whether one of `aliases` matches the logins that `alias` matches."""
    name = keys.lowercase_name(alias.name)
    return any(
        each is not None and each.mount_accessor == alias.mount_accessor and keys.lowercase_name(each.name) == name
        for each in aliases
    )


def describe_entity_change(before: Entity | None, after: Entity) -> list[str]:
    """Return warnings about the aliases and their metadata that an entity loses, also through a merge."""
    if before is None:
        return []
    warnings = []
    for alias in before.aliases:
        subject = f'alias of the entity "{before.name}" on {alias.mount_accessor}'
        new_alias = after.get_alias(alias.mount_accessor)
        if new_alias is None or not _has_alias(after.aliases, alias):
            warnings.append(f"logins under the former {subject} no longer get that entity's policies and groups")
        elif _loses_values(alias.custom_metadata, new_alias.custom_metadata):
            warnings.append(f"policy templates no longer match the former custom_metadata of the {subject}")
    return warnings


def _loses_values(before: Mapping[str, str] | None, after: Mapping[str, str] | None) -> bool:
    return not (before or {}).items() <= (after or {}).items()


def describe_group_change(source: IndexReader, before: Group | None, after: Group) -> list[str]:
    """Return warnings about the alias, policies, name and metadata that a group loses."""
    if before is None:
        return []
    warnings = []
    if before.alias is not None and not _has_alias([after.alias], before.alias):
        warnings.append(
            f'the group "{before.name}" no longer has the alias "{before.alias.name}" on '
            f"{before.alias.mount_accessor}, so logins that report this name no longer grant its policies"
        )
        if (
            after.alias
            and after.alias.mount_accessor != before.alias.mount_accessor
            and groups.has_members(source, before.id)
        ):
            warnings.append(
                "its current members stay, and logins on the former mount no longer remove them; "
                "to remove them, write member_entity_ids with remove_external_members=true"
            )
    lost_policies = sorted(set(before.policies or ()).difference(after.policies or ()))
    if lost_policies and _is_in_use(source, before):
        warnings.append(
            f'the members of the group "{before.name}" no longer get its policies {", ".join(lost_policies)}'
        )
    if before.name != after.name and _is_in_use(source, before):
        warnings.append(
            f'control groups, policy templates and OIDC claims no longer match the group\'s former name "{before.name}"'
            ", so its members cannot approve the requests that name it"
        )
    if _loses_values(before.metadata, after.metadata) and _is_in_use(source, before):
        warnings.append(f'policy templates no longer match the former metadata of the group "{before.name}"')
    return warnings


def describe_removals(group: Group, field: str) -> str:
    """Return the warning for a list of members that omits current ones."""
    return f'the members that {field} does not list have left the group "{group.name}"'


def describe_group_deletion(source: IndexReader, group: Group | None) -> list[str]:
    """Return a warning if a group that is about to be deleted has members or an alias."""
    if group is None or not _is_in_use(source, group):
        return []
    return [f'the members of the deleted group "{group.name}" no longer get its policies, or those of its parents']


def _is_in_use(source: IndexReader, group: Group) -> bool:
    return group.alias is not None or groups.has_members(source, group.id)
