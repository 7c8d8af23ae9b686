"""Rewrite the references to identity IDs that get their namespace's suffix in OpenBao."""

import re
from collections.abc import Callable
from typing import Any, Final

from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.handback.converters.identity.names import open_identity_store, qualify_id
from strongroom_node.handback.items import HandbackItem
from strongroom_node.identity import keys

_UUID: Final = r"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"
LITERAL_ID: Final = re.compile(rf"(?<!groups\.ids\.){_UUID}(?!\*)")
"""Matches an ID outside a template's selector. A glob after an ID already matches the suffix."""
GROUP_ID_TEMPLATE: Final = re.compile(rf"\{{\{{\s*identity\.groups\.ids\.(?P<id>{_UUID})\.(?P<attribute>[^}}]*)\}}\}}")

_ID_PREFIXES: Final = (keys.ENTITY, keys.ENTITY_MERGED, keys.ALIAS, keys.GROUP, keys.GROUP_ALIAS)
_SELECTABLE_NAME: Final = re.compile(r"[\w @:-]+")
"""A dot would end a name in a selector. Slashes, wildcards and commas have a meaning in paths and lists."""


def qualify_ids(namespace: HandbackNamespace, value: Any) -> Any:
    """Add the suffix to the IDs of a namespace's entities, groups and aliases, in all strings of a value."""

    def qualify(match: re.Match[str]) -> str:
        view = open_identity_store(namespace).view
        exists = any(view.get(prefix + match[0]) is not None for prefix in _ID_PREFIXES)
        return qualify_id(namespace, match[0]) if exists else match[0]

    return _substitute(LITERAL_ID, qualify, value) if namespace.has_new_ids else value


def select_groups_by_name(namespace: HandbackNamespace, value: Any) -> Any:
    """Make the templates in all strings of a value select groups by name, if their names allow that.

    OpenBao ends the ID in a selector at the first dot, so no template can name an ID with a suffix.
    """

    def select(match: re.Match[str]) -> str:
        group = open_identity_store(namespace).get_group(match["id"])
        if group is None or not _SELECTABLE_NAME.fullmatch(group.name):
            return match[0]
        return f"{{{{identity.groups.names.{group.name}.{match['attribute']}}}}}"

    return _substitute(GROUP_ID_TEMPLATE, select, value) if namespace.has_new_ids else value


def rewrite_role_templates(namespace: HandbackNamespace, item: HandbackItem, fields: dict[str, Any]) -> dict[str, Any]:
    """Return a role's fields with groups selected by name, and report the templates that stop working."""
    rewritten: dict[str, Any] = select_groups_by_name(namespace, fields)
    if namespace.has_new_ids and (match := GROUP_ID_TEMPLATE.search(str(rewritten))):
        item.report_change(f"OpenBao cannot select the group of {match[0]}, so that template has no value")
    return rewritten


def _substitute(pattern: re.Pattern[str], replace: Callable[[re.Match[str]], str], value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _substitute(pattern, replace, member) for key, member in value.items()}
    if isinstance(value, list | tuple):
        return type(value)(_substitute(pattern, replace, item) for item in value)
    return pattern.sub(replace, value) if isinstance(value, str) else value
