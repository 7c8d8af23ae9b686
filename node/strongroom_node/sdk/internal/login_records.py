"""The users and roles of the built-in auth methods, whose deletion ends the tokens that they have granted."""

from enum import Enum, auto
from typing import Any, Final, Protocol

from strongroom_node.sdk.errors import UnsupportedPath
from strongroom_node.sdk.records import RecordBuilder, Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

TOKEN_ROLE_FIELD: Final = "token role"
"""The `token_field` for `TokenEntry.role`."""


class RecordKind(Enum):
    """What a record stands for, which decides what its deletion ends besides its tokens."""

    ROLE = auto()
    """The leases of its tokens run to their expiry."""
    MAPPED_USER = auto()
    """A person in an external directory. The leases are revoked. The alias stays, because the person can log in."""
    LOCAL_USER = auto()
    """A person who exists only in this record. The leases are revoked, the lockout ends, and the alias expires."""


class AccessEnder(Protocol):
    """The part of the core's system view that is not for plugins, and that `LoginRecords` needs."""

    def end_access(self, tx: Transaction, kind: RecordKind, token_field: str, name: str) -> None:
        """End the tokens of a user or role, in the transaction that deletes it."""

    def claim_alias(self, tx: Transaction, name: str) -> str:
        """Return the name of the entity that a new user takes over from a just deleted one, or an empty string."""


class LoginRecords[T](Records[T]):
    """Users or roles. `token_field` is the key of a token's internal data or metadata that holds the record's name.

    A login handler must check that its record still exists after its last await. The core checks from then on.
    """

    def __init__(
        self, prefix: str, record_type: type[T], *, kind: RecordKind, token_field: str, **options: Any
    ) -> None:
        super().__init__(prefix, record_type, **options)
        self._kind = kind
        self._token_field = token_field

    def has_local_user(self, tx: Transaction, name: str) -> bool:
        """Return whether a local user has the name of an alias."""
        try:
            return self._kind is RecordKind.LOCAL_USER and self.get(tx, self._key(name.lower())) is not None
        except UnsupportedPath:
            return False

    async def write_user(self, engine: Any, request: Request, build_record: RecordBuilder[T]) -> Response | None:
        """Create or update a local user. The response names the entity that it takes over from a deleted user."""
        system: AccessEnder = engine.system
        key = self.key(request)
        with self._view(engine).transaction() as tx:
            before = self.get(tx, key)
            after = build_record(before, request)
            entity_name = system.claim_alias(tx, self.decode_name(key)) if before is None else ""
            self.put(tx, key, before, after)
        await tx.commit()
        if not entity_name:
            return None
        warning = (
            f'The user replaces a deleted one, and keeps its entity "{entity_name}" with all policies and groups. '
            "If this is another person, delete that entity's alias."
        )
        return Response(warnings=[warning])

    async def delete(self, engine: Any, request: Request) -> Response | None:
        """Delete the record that a request names, and end its tokens in the same transaction."""
        system: AccessEnder = engine.system
        key = self.key(request)
        with self._view(engine).transaction() as tx:
            key = self.keys(engine, tx, key)[0]
            if (record := self.get(tx, key)) is not None:
                self.put(tx, key, record, None)
                system.end_access(tx, self._kind, self._token_field, self.decode_name(key))
        await tx.commit()
        return None
