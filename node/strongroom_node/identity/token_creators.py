"""The names of the people who created a token. An orphan outlives their entities, so the token records the names."""

from collections.abc import Callable
from typing import Final, cast

from msgspec.structs import replace

from strongroom_node.identity.display_names import find_display_name
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.token import TokenEntry

_NAMES_KEY: Final = "creator_names"
"""A key of `TokenEntry.internal`, because an older node would drop a new field when it renews the token."""

_NAME_CHARACTERS_MAX: Final = 256
"""Longer than an email address. A caller may choose its login name, and each of its orphans stores it."""


def record_names(identity: IdentityStore, draft: TokenEntry, parent: TokenEntry) -> TokenEntry:
    """Return a new service token with the names of its creators, by entity ID."""
    names = {
        entity_id: name[:_NAME_CHARACTERS_MAX]
        for _, entity_id in draft.creators
        if (name := _find_name(identity, entity_id) or _get_recorded_names(parent).get(entity_id))
    }
    if not names or draft.type != "service":
        return draft
    return replace(draft, internal={**draft.internal, _NAMES_KEY: names})


def list_names(identity: IdentityStore, entry: TokenEntry, *, is_visible: Callable[[str], bool]) -> list[str]:
    """Return the names of a token's creators, earliest first, and "" for each that the caller may not see.

    `is_visible` gets an entity's API path. A tenant never sees the entities of its ancestors.
    """
    return [
        _name_creator(identity, entry, entity_id, is_visible) if namespace == entry.namespace else ""
        for namespace, entity_id in entry.creators
        if entity_id
    ]


def _name_creator(identity: IdentityStore, entry: TokenEntry, entity_id: str, is_visible: Callable[[str], bool]) -> str:
    entity = identity.get_entity(entity_id)
    if not is_visible(f"identity/entity/name/{entity_id if entity is None else entity.name}"):
        return ""
    return _find_name(identity, entity_id) or f"{_get_recorded_names(entry).get(entity_id, entity_id)} (deleted)"


def _find_name(identity: IdentityStore, entity_id: str) -> str:
    entity = identity.get_entity(entity_id)
    return "" if entity is None else find_display_name(entity) or entity.name


def _get_recorded_names(entry: TokenEntry) -> dict[str, str]:
    return cast("dict[str, str]", entry.internal.get(_NAMES_KEY, {}))
