"""The name by which reports show the person or application behind an entity. No I/O."""

import re
from typing import Final

from strongroom_node.identity.records import Alias, Entity

_GENERATED_NAME: Final = re.compile(r"entity_[0-9a-f]{8}(\.\w+)?|entity_[0-9a-f-]{36}")
"""The names that a first login generates: ours, OpenBao's and Vault's."""


def find_display_name(entity: Entity | None, mount_accessor: str = "") -> str:
    """Return an entity's name or, if that was generated, its login name. Return "" if it has neither.

    The alias of `mount_accessor` is preferred.
    """
    if entity is None:
        return ""
    if not _GENERATED_NAME.fullmatch(entity.name):
        return entity.name
    aliases = sorted(entity.aliases, key=lambda alias: alias.mount_accessor != mount_accessor)
    return next(filter(None, map(_find_login_name, aliases)), "")


def _find_login_name(alias: Alias) -> str:
    metadata = alias.metadata or {}
    if alias.mount_type in {"approle", ""}:  # an AppRole alias is named after its role ID, half of a credential
        return ""
    if alias.mount_type == "kubernetes" and (account := metadata.get("service_account_name")):
        return f"{metadata.get('service_account_namespace', '')}-{account}"
    if alias.mount_type in {"oidc", "jwt"} and "@" not in alias.name:  # the user claim may be an opaque ID
        return metadata.get("username") or metadata.get("email") or alias.name
    return alias.name
