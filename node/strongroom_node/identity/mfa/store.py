"""The store of MFA methods, login enforcements and users' secrets, for the API and for logins."""

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final

from msgspec.structs import replace

from strongroom_node.identity.keys import encode_name, is_id
from strongroom_node.identity.mfa import records
from strongroom_node.identity.mfa.records import Enforcement, MFAMethod, WebAuthnSettings
from strongroom_node.sdk.concurrency.record_scan import RecordScan
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.record_keys import RecordKeys
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction

METHODS_MAX: Final = 1000
"""Methods per namespace, which usually has fewer than ten. Transactions read them all, which takes up to 15 ms."""

_DELETE_BATCH_SIZE: Final = 5000
"""Number of secrets that one transaction deletes when their method is deleted."""


class MFAStore:
    """The stored methods, enforcements and secrets. `now` returns Unix seconds."""

    def __init__(self, scope: Scope, now: Callable[[], float]) -> None:
        """Create the store without reading any records, because the barrier may still be sealed."""
        self.view = scope.view("mfa/")
        self.now = now

    # --- methods -------------------------------------------------------------------------------------

    def get_method(self, method_id: str) -> MFAMethod | None:
        """Return the method with this ID, or None."""
        return (
            self.view.get_cached(records.METHOD_PREFIX + method_id, records.decode_method) if is_id(method_id) else None
        )

    def find_method(self, name: str) -> MFAMethod | None:
        """Return the method with this ID or name, or None."""
        return self.find_methods([name]).get(name)

    def find_methods(self, names: Collection[str]) -> dict[str, MFAMethod]:
        """Map each ID or name to its method, and omit the unknown ones. The methods are listed at most once."""
        methods = {name: method for name in names if (method := self.get_method(name)) is not None}
        if remaining_names := set(names) - methods.keys() - {""}:
            for method in self.list_methods():
                if method.name in remaining_names:
                    methods.setdefault(method.name, method)
        return methods

    def list_methods(self) -> list[MFAMethod]:
        """Return all methods, sorted by ID."""
        return list(self._iter_records(records.METHOD_PREFIX, records.decode_method))

    async def put_method(self, method_id: str, name: str, settings: records.MethodSettings) -> str:
        """Update the method with this ID or name, or create a method. Return its ID.

        Raises BadRequest if no method of this type has the ID, if another method has the name, or at the limit.
        """
        with self.view.transaction() as tx:
            methods = self._read_methods(tx) if name else ()
            same_name_method = next((method for method in methods if method.name == name), None)
            existing = self._read_method(tx, method_id) if method_id else same_name_method
            if method_id and (existing is None or existing.type != records.get_method_type(settings)):
                raise BadRequest(f'no MFA method of this type has the ID "{method_id[:64]}"')
            if same_name_method is not None and (
                existing is None
                or existing.id != same_name_method.id
                or existing.type != records.get_method_type(settings)
            ):
                raise BadRequest("MFA method name is already in use")
            if existing is None and len(tx.list_page(records.METHOD_PREFIX)) >= METHODS_MAX:
                raise BadRequest(f"a namespace can have at most {METHODS_MAX} MFA methods; delete one first")
            if isinstance(settings, WebAuthnSettings):
                settings = self._prepare_webauthn_settings(tx, settings, existing)
            updated = MFAMethod(
                id=random_uuid() if existing is None else existing.id,
                name=name or ("" if existing is None else existing.name),
                settings=settings,
            )
            tx.put(records.METHOD_PREFIX + updated.id, records.encode(updated))
        await tx.commit()
        return updated.id

    def _prepare_webauthn_settings(
        self, tx: Transaction, settings: WebAuthnSettings, existing: MFAMethod | None
    ) -> WebAuthnSettings:
        """Check new settings. An update keeps the stored key, so that it interrupts no login."""
        if existing is not None and isinstance(existing.settings, WebAuthnSettings):
            if existing.settings.rp_id != settings.rp_id:
                raise BadRequest("rp_id cannot be changed, because passkeys are bound to it; create another method")
            settings = replace(settings, challenge_key=existing.settings.challenge_key)
        for method_id in settings.enrollment_method_ids:
            if self._read_method(tx, method_id) is None or (existing is not None and existing.id == method_id):
                raise BadRequest(f'enrollment_method_ids: "{method_id[:64]}" is not the ID of another MFA method')
        return settings

    async def delete_method(self, method_id: str, method_type: str) -> None:
        """Delete a method with all its secrets. Raise BadRequest if an enforcement still uses the method."""
        if not is_id(method_id):
            return
        users = await self.scan_enforcements(select=lambda enforcement: method_id in enforcement.mfa_method_ids)
        has_more = True
        while has_more:
            with self.view.transaction() as tx:
                method = self._read_method(tx, method_id)
                if method is None or method.type != method_type:
                    return
                if user := next(iter(users.finish(tx).values()), None):
                    raise BadRequest(f"methodID is still used by an enforcement configuration with ID: {user.id}")
                has_more = any(
                    tx.delete_tree(prefix + method_id, _DELETE_BATCH_SIZE) == _DELETE_BATCH_SIZE
                    for prefix in records.ENTITY_PREFIXES
                )
                if not has_more:
                    tx.delete(records.METHOD_PREFIX + method_id)
            await tx.commit()

    def _read_method(self, tx: Transaction, method_id: str) -> MFAMethod | None:
        return tx.get_cached(records.METHOD_PREFIX + method_id, records.decode_method) if is_id(method_id) else None

    def _read_methods(self, tx: Transaction) -> Iterable[MFAMethod]:
        stored = (self._read_method(tx, method_id) for method_id in tx.list_page(records.METHOD_PREFIX))
        return (method for method in stored if method is not None)

    # --- enforcements --------------------------------------------------------------------------------

    def get_enforcement(self, name: str) -> Enforcement | None:
        """Return the enforcement with this name, or None."""
        return self.view.get_cached(records.ENFORCEMENT_PREFIX + encode_name(name), records.decode_enforcement)

    def locate_enforcement(self, name: str) -> RecordKeys:
        """Return the key of the enforcement with this name."""
        return self.view.locate_record(records.ENFORCEMENT_PREFIX + encode_name(name))

    def has_enforcements(self) -> bool:
        """Return whether any enforcement exists."""
        return bool(self.view.list_page(records.ENFORCEMENT_PREFIX, limit=1))

    async def scan_enforcements(self, *, select: Callable[[Enforcement], bool]) -> RecordScan[Enforcement]:
        """Read the enforcements in time slices. The result's `finish` returns the selected ones, sorted by name."""
        scan = RecordScan(self.view, records.ENFORCEMENT_PREFIX, records.decode_enforcement, select=select)
        await scan.load()
        return scan

    def iter_enforcements(self) -> Iterator[Enforcement]:
        """Yield all enforcements, sorted by name, reading each one lazily."""
        return self._iter_records(records.ENFORCEMENT_PREFIX, records.decode_enforcement)

    async def put_enforcement(self, name: str, build: Callable[[Enforcement], Enforcement]) -> None:
        """Create or update an enforcement. Raise BadRequest if one of its methods does not exist.

        `build` receives the stored enforcement, or an empty one, and returns the enforcement to store.
        """
        path = records.ENFORCEMENT_PREFIX + encode_name(name)
        with self.view.transaction() as tx:
            before = tx.get_cached(path, records.decode_enforcement)
            updated = build(before or Enforcement(id=random_uuid(), name=name, mfa_method_ids=()))
            if any(self._read_method(tx, method_id) is None for method_id in set(updated.mfa_method_ids)):
                raise BadRequest("one of the provided method ids doesn't exist")
            tx.put(path, records.encode(updated))
        await tx.commit()

    async def delete_enforcement(self, name: str) -> None:
        """Delete an enforcement if it exists."""
        with self.view.transaction() as tx:
            tx.delete(records.ENFORCEMENT_PREFIX + encode_name(name))
        await tx.commit()

    # --- secrets -------------------------------------------------------------------------------------

    def has_secret(self, method_id: str, entity_id: str) -> bool:
        """Return whether an entity has a TOTP secret or a passkey for a method."""
        return self.view.get(f"{records.SECRET_PREFIX}{method_id}/{entity_id}") is not None

    def has_passkey(self, entity_id: str) -> bool:
        """Return whether an entity has a passkey for any method."""
        return any(
            isinstance(method.settings, WebAuthnSettings) and self.has_secret(method.id, entity_id)
            for method in self.list_methods()
        )

    def list_enrolled(self, method_id: str, after: str, limit: int) -> list[str]:
        """Return one page of the IDs of the entities that have a TOTP secret or a passkey for a method."""
        return self.view.list_page(f"{records.SECRET_PREFIX}{method_id}/", after, limit)

    async def add_secret(self, method_id: str, entity_id: str, secret: TOTP) -> bool:
        """Store an entity's secret for a TOTP method. If the entity already has one, keep it and return False."""
        path = f"{method_id}/{entity_id}"
        with self.view.transaction() as tx:
            is_new = tx.get(records.SECRET_PREFIX + path) is None
            if is_new:
                tx.put(records.SECRET_PREFIX + path, records.encode(secret))
                tx.delete(records.ATTEMPTS_PREFIX + path)
        await tx.commit()
        return is_new

    async def destroy_secret(self, method_id: str, entity_id: str) -> None:
        """Delete an entity's secret and failed attempts for a method."""
        with self.view.transaction() as tx:
            _delete_entity_records(tx, method_id, entity_id)
        await tx.commit()

    def delete_for_entities(self, tx: Transaction, entity_ids: Collection[str]) -> None:
        """Delete all secrets and failed attempts of entities that are being deleted, in the caller's transaction."""
        mfa_tx = tx.for_view(self.view)
        for prefix in records.ENTITY_PREFIXES:
            for method_id, entity_id in _iter_entity_records(mfa_tx, prefix, entity_ids):
                mfa_tx.delete(f"{prefix}{method_id}/{entity_id}")

    def has_any_secret(self, tx: Transaction, entity_id: str) -> bool:
        """Return whether an entity has a secret or a passkey for any method."""
        return any(_iter_entity_records(tx.for_view(self.view), records.SECRET_PREFIX, [entity_id]))

    def merge_entities(
        self, tx: Transaction, target_id: str, source_ids: Collection[str], *, keep_target_secrets: bool
    ) -> None:
        """Move the source entities' secrets and passkeys to the target entity, in the caller's transaction.

        If two entities have a secret for the same method, keep that of the target or else of the first source if
        `keep_target_secrets` is set, and raise BadRequest otherwise.
        """
        mfa_tx = tx.for_view(self.view)
        for method_id, source_id in _iter_entity_records(mfa_tx, records.SECRET_PREFIX, source_ids):
            if mfa_tx.get(f"{records.SECRET_PREFIX}{method_id}/{target_id}") is None:
                for prefix in (records.SECRET_PREFIX, records.ATTEMPTS_PREFIX):
                    record = mfa_tx.get(f"{prefix}{method_id}/{source_id}")
                    if record is not None:
                        mfa_tx.put(f"{prefix}{method_id}/{target_id}", record)
            elif not keep_target_secrets:
                raise BadRequest(
                    f"both entities have a secret for MFA method {method_id}: "
                    "set 'force' to keep the secret of to_entity_id"
                )
        self.delete_for_entities(tx, source_ids)

    def _iter_records[T](self, prefix: str, decode: Callable[[bytes], T]) -> Iterator[T]:
        stored = (self.view.get_cached(prefix + key, decode) for key in self.view.list_page(prefix))
        return (record for record in stored if record is not None)


def _iter_entity_records(tx: Transaction, prefix: str, entity_ids: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the method ID and the entity ID of the entities' records, in the entities' order for each method.

    Each method costs the smaller of its records and the entities, so the total is not the product of both counts.
    """
    positions = {entity_id: position for position, entity_id in enumerate(entity_ids)}
    for directory in tx.list_page(prefix):
        stored_ids = tx.list_page(prefix + directory, limit=len(positions) + 1)
        if len(stored_ids) > len(positions):
            stored_ids = [entity_id for entity_id in positions if tx.get(prefix + directory + entity_id) is not None]
        for entity_id in sorted(positions.keys() & stored_ids, key=positions.__getitem__):
            yield directory.removesuffix("/"), entity_id


def _delete_entity_records(tx: Transaction, method_id: str, entity_id: str) -> None:
    for prefix in records.ENTITY_PREFIXES:
        if tx.get(f"{prefix}{method_id}/{entity_id}") is not None:
            tx.delete(f"{prefix}{method_id}/{entity_id}")
