"""The users and roles of the built-in auth methods, whose deletion ends the tokens that they have granted."""

from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import Any, Final, Protocol

from strongroom_node.sdk.errors import UnsupportedPath
from strongroom_node.sdk.records import RecordBuilder, Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import sanitize_policies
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
    DEMOTED_USER = auto()
    """A local user who remains, but has lost a policy. The leases run to their expiry."""
    DEMOTED_MAPPED_USER = auto()
    """A person in an external directory whose mapping has lost a policy. The leases run to their expiry."""

    @property
    def keeps_leases(self) -> bool:
        """Return whether the leases of the ended tokens run to their expiry."""
        return self not in {RecordKind.MAPPED_USER, RecordKind.LOCAL_USER}


class AccessEnder(Protocol):
    """The part of the core's system view that is not for plugins, and that `LoginRecords` needs."""

    def end_access(self, tx: Transaction, kind: RecordKind, token_field: str, name: str) -> None:
        """End the tokens of a user or role, in the transaction that deletes it or takes a policy from a user."""

    def claim_alias(self, tx: Transaction, name: str) -> str:
        """Return the name of the entity that a new user takes over from a just deleted one, or an empty string."""


class LoginRecords[T](Records[T]):
    """Users or roles. `token_field` is the key of a token's internal data or metadata that holds the record's name.

    `get_policies` returns a user's policies, the loss of which ends its tokens too. A role's tokens stay valid, because
    applications run on them, and the core rejects their renewal instead.

    A login handler must check that its record still exists after its last await. The core checks from then on.
    """

    def __init__(
        self,
        prefix: str,
        record_type: type[T],
        *,
        kind: RecordKind,
        token_field: str,
        get_policies: Callable[[T], Iterable[str]] = lambda _record: (),
        **options: Any,
    ) -> None:
        super().__init__(prefix, record_type, **options)
        self._kind = kind
        self._token_field = token_field
        self._get_policies = get_policies

    def has_local_user(self, tx: Transaction, name: str) -> bool:
        """Return whether a local user has the name of an alias."""
        try:
            return self._kind is RecordKind.LOCAL_USER and self.get(tx, self._key(name.lower())) is not None
        except UnsupportedPath:
            return False

    async def _store(self, engine: Any, request: Request, build_record: RecordBuilder[T]) -> tuple[T, str]:
        """Return the stored record, and the name of the entity that a new user takes over from a deleted one."""
        system: AccessEnder = engine.system
        key = self.key(request)
        entity_name = ""
        with self._view(engine).transaction() as tx:
            key = self.keys(engine, tx, key)[0]
            before = self.get(tx, key)
            after = build_record(before, request)
            if before is None and self._kind is RecordKind.LOCAL_USER:
                entity_name = system.claim_alias(tx, self.decode_name(key))
            self.put(tx, key, before, after)
            if before is not None and self._collect_policies(before) - self._collect_policies(after):
                is_local = self._kind is RecordKind.LOCAL_USER
                kind = RecordKind.DEMOTED_USER if is_local else RecordKind.DEMOTED_MAPPED_USER
                system.end_access(tx, kind, self._token_field, self.decode_name(key))
        await tx.commit()
        return after, entity_name

    def _collect_policies(self, record: T) -> set[str]:
        return set(sanitize_policies(self._get_policies(record))) - {"default"}  # a token has it without being named

    async def update_from_request(self, engine: Any, request: Request, build_record: RecordBuilder[T]) -> T:
        """Store and return the record that `build_record` computes. A user who loses a policy loses their tokens."""
        record, _ = await self._store(engine, request, build_record)
        return record

    async def write_user(self, engine: Any, request: Request, build_record: RecordBuilder[T]) -> Response | None:
        """Create or update a local user. The response names the entity that it takes over from a deleted user."""
        _, entity_name = await self._store(engine, request, build_record)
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
