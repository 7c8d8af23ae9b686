"""An AppRole mount: its roles, and their lookup by name and by role ID."""

from typing import Final

import msgspec

from strongroom_node.auth.approle import role_id_index
from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_storage.transaction import Transaction

DELETED_ROLES: Final = "gone/"
"""`gone/<prefix>` marks the secret IDs of a deleted role for removal by the periodic tidy."""

ROLE_ID_CHARACTERS_MAX: Final = 256
"""Maximum length of a role ID.

Failed logins are counted by role ID, so this limit bounds the memory that an unauthenticated client can consume.
"""


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An AppRole role. Durations are in seconds; 0 means no limit.

    Its secret IDs are hashed with `hash_key` and stored under `secret_id_prefix`, so that a role that is deleted and
    recreated does not inherit the old secret IDs.
    """

    role_id: str
    secret_id_prefix: str = msgspec.field(name="folder")
    hash_key: bytes
    bind_secret_id: bool = True
    local_secret_ids: bool = False
    secret_id_bound_cidrs: tuple[str, ...] = ()
    secret_id_num_uses: int = 0
    secret_id_ttl: float = 0.0
    token: TokenParams = TokenParams()
    uses_hmac: bool = False
    """Whether secret IDs use Vault's HMAC. Otherwise they use BLAKE2b, as in the roles of earlier releases."""

    def __repr__(self) -> str:
        """Omit the hash key and the role ID."""
        return f"<Role {self.token}>"


def _update_role_id_index(tx: Transaction, name: str, before: Role | None, after: Role | None) -> None:
    """Update the role ID index for a changed role. Raise BadRequest if another role has the same ID.

    The secret IDs of a deleted role become invalid immediately, and the next tidy deletes them.
    """
    if before is not None and after is not None and before.role_id == after.role_id:
        return
    if after is not None:
        if role_id_index.find_role_name(tx, after.role_id) is not None:
            raise BadRequest("role_id already in use")
        role_id_index.put_entry(tx, after.role_id, name)
    if before is not None:
        role_id_index.delete_entry(tx, before.role_id)
        if after is None:
            tx.put(DELETED_ROLES + before.secret_id_prefix, b"")


ROLES: Final = LoginRecords(
    "role/", Role, field="role_name", on_change=_update_role_id_index, kind=RecordKind.ROLE, token_field="role_name"
)


class AppRoleEngine(Engine):
    """An AppRole mount."""

    def get_role(self, name: str) -> Role | None:
        """Return the role with this lowercase name, or None."""
        return ROLES.get(self.view, name)

    def find_role_by_id(self, role_id: str) -> tuple[str, Role] | None:
        """Return the name and the role for a role ID, or None. As in Vault, surrounding whitespace is ignored."""
        return self._find_role_by_exact_id(role_id) or (
            None if role_id == role_id.strip() else self._find_role_by_exact_id(role_id.strip())
        )

    def _find_role_by_exact_id(self, role_id: str) -> tuple[str, Role] | None:
        name = None if len(role_id) > ROLE_ID_CHARACTERS_MAX else role_id_index.find_role_name(self.view, role_id)
        role = None if name is None else self.get_role(name)
        return None if name is None or role is None else (name, role)
