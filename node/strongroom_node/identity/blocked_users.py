"""The users who must not log in, because a disabled entity has lost their alias.

Their next login would otherwise create an entity that is not disabled. Rejecting the alias's deletion instead would
fail `terraform destroy`, which deletes it before its entity. A block ends when the entity is enabled, the name gets an
alias again, a local user is deleted, or the auth method is erased. A provider's user cannot be deleted here, so that
block ends with the entity instead. Each function runs in one transaction over `identity/`.
"""

from typing import Final

from strongroom_node.identity import keys
from strongroom_node.identity.records import Alias
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

PROVIDER_MOUNT_TYPES: Final = frozenset({"github", "jwt", "ldap", "oidc", "okta", "radius"})
"""The auth methods whose users an external provider manages. Another's alias name may be a credential."""


def put(tx: Transaction, alias: Alias) -> None:
    """Block the user of a former alias."""
    tx.put(_build_key(alias.mount_accessor, alias.name), alias.owner.encode())


def find_entity_id(source: StorageView | Transaction, accessor: str, name: str) -> str:
    """Return the ID of a blocked user's former entity, which may be deleted, or an empty string for any other user."""
    return (source.get(_build_key(accessor, name)) or b"").decode()


def delete(tx: Transaction, accessor: str, name: str) -> None:
    """End a user's block, if there is one."""
    key = _build_key(accessor, name)
    if tx.get(key) is not None:  # a deletion writes its key to the log, and another alias's name may be a role ID
        tx.delete(key)


def build_directory(accessor: str) -> str:
    """Return the directory of an auth method's blocks."""
    return f"{keys.BLOCKED_USER}{accessor}/"


def _build_key(accessor: str, name: str) -> str:
    return build_directory(accessor) + keys.encode_name(name)
