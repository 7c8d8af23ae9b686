"""The IDs and names of entities, groups and aliases in the target."""

from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.identity.store import IdentityStore


def open_identity_store(namespace: HandbackNamespace) -> IdentityStore:
    """Return a store that reads a namespace's identity records from the snapshot, without claiming them."""
    return IdentityStore(namespace.scope, lambda: namespace.handback.now)


def qualify_id(namespace: HandbackNamespace, identity_id: str) -> str:
    """Return an ID with its namespace's suffix. OpenBao would add it when it unseals, but not to any reference."""
    suffix = namespace.namespace.suffix
    return identity_id if identity_id.endswith(suffix) else identity_id + suffix


def replace_conflicting_name(namespace: HandbackNamespace, kind: str, name: str, identity_id: str) -> str:
    """Return a unique name for an `entity` or a `group`, and record it for the policies that name the old one."""
    prefix = f"{namespace.path}identity/{kind}/name/"
    new_name = f"omitted-{identity_id}"
    namespace.handback.renamed_paths[prefix + name] = prefix + new_name
    return new_name


def lowercase_as_go(name: str) -> str:
    """Lowercase a name as the target does to compare it. Unlike ours, its mapping turns the Kelvin sign into `k`."""
    return name.lower() if name.isascii() else "".join([character.lower()[0] for character in name])


class NameClaims:
    """Detects the names that the target would take for equal. It merges entities that share an alias name."""

    def __init__(self, namespace: HandbackNamespace) -> None:
        self._owners = namespace.handback.create_index()
        self.rivals: dict[tuple[str, str, str], str] = {}
        """By the scope, name and owner of each claim that failed: the ID of the owner that has it."""

    def claim(self, scope: str, name: str, owner_id: str) -> None:
        """Give a name to its first owner. `scope` is the accessor of an alias's mount, or empty for another name."""
        key = f"{scope}/{lowercase_as_go(name)}"
        if (first_owner := self._owners.get(key)) is None:
            self._owners.put(key, owner_id.encode())
        elif first_owner.decode() != owner_id:
            self.rivals[scope, name, owner_id] = first_owner.decode()
