"""An engine's declaration of which records a restore takes from the snapshot, and which stay as they are."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.restore.states import Outcome, RestoreStates, is_directory
from strongroom_storage.view import StorageView

type RecordsByPath = Mapping[str, Records[Any]]
"""Record types by their API path within the mount, up to the record's name. The report names records by that path."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreRules:
    """What a restore does with a mount's records. A record that no field covers stays as it is.

    A string is a prefix if it is empty or ends with a slash, and otherwise a single key.
    """

    data: tuple[str, ...] = ()
    """Settings and secrets, which become exactly the snapshot's."""
    roles: RecordsByPath = frozendict()
    """Records that become the snapshot's. A later one stays, because its tokens and leases stay."""
    returning: RecordsByPath = frozendict()
    """Keys and external accounts, which stay as they are. A deleted one returns, unless its `on_change` rejects it."""
    users: RecordsByPath = frozendict()
    """People, who stay as they are. A deleted one returns only with a disabled auth method that has no user left."""
    credentials: tuple[str, ...] = ()
    """Other records that stay as they are, such as revocations and the indexes of `returning`."""
    leased: tuple[str, ...] = ()
    """Directories that stay as they are, and that an erased mount returns without, because its leases have ended."""
    cancelable_tasks: Mapping[str, Records[Any]] = frozendict()
    """Task types with their records. The snapshot's task returns only with its record, not if it was canceled."""
    merged: tuple[str, ...] = ()
    """Records that still have the snapshot's values when `merge` is called."""
    merge: Callable[[RestoreStates], Awaitable[None]] | None = None
    """Combines the records in `merged` of both states, after all others. It is not called for an erased mount."""
    finish: Callable[[Any, StorageView], Awaitable[None]] | None = None
    """Gets the restored mount's engine and a view of its current records, at the end of any restore, even an exact one.

    The state is not installed yet, so it must change no external system."""

    @property
    def has_only_data(self) -> bool:
        """Return whether the whole mount becomes the snapshot's."""
        return "" in self.data

    def is_declared(self, key: str) -> bool:
        """Return whether a field covers a storage key of the mount."""
        named = (*self.roles.values(), *self.returning.values(), *self.users.values())
        locations = (*self.data, *self.credentials, *self.leased, *self.merged, *(each.prefix for each in named))
        return _build_matcher(locations)(key)

    def is_task_outdated(self, current: StorageView, kind: str, name: str) -> bool:
        """Return whether a task of the snapshot must not return, because the current state has its record."""
        records = self.cancelable_tasks.get(kind)
        return records is not None and records.get(current, name if is_directory(records.prefix) else "") is not None

    async def apply(self, states: RestoreStates, *, do_users_return: bool = False) -> None:
        """Copy the current records that stay into the restored state, and report the named ones."""
        if self.has_only_data:
            return
        returning = {**self.returning, **(self.users if do_users_return else {})}
        deleted_records = []
        for path, records in {**self.returning, **self.users}.items():
            keys = await report_current_records(states, path, records)
            if path in returning:
                deleted_records += [
                    (path, key, records.get(states.restored, key)) async for key in iter_time_sliced(keys)
                ]
            else:
                _report(states, Outcome.STILL_DELETED, path, records, keys)
        role_prefixes = (records.prefix for records in self.roles.values())
        await states.copy("", is_excluded=_build_matcher((*self.data, *self.merged, *role_prefixes)))
        for path, records in self.roles.items():
            _report(states, Outcome.KEPT, path, records, await states.copy_later(records.prefix))
        async for path, key, record in iter_time_sliced(deleted_records):
            put_deleted_record(states, path, returning[path], key, record)
        if self.merge is not None:
            await self.merge(states)


async def report_current_records(states: RestoreStates, path: str, records: Records[Any]) -> list[str]:
    """Report the later and the changed records, which stay as they are. Return the keys of the deleted ones."""
    names = await states.compare_names(records.prefix)
    _report(states, Outcome.KEPT, path, records, names.later)
    _report(states, Outcome.CHANGED, path, records, names.changed)
    return names.deleted


def put_deleted_record[T](states: RestoreStates, path: str, records: Records[T], key: str, record: T) -> bool:
    """Store a deleted record again with its indexes, and report it. Return False if a later record prevents that."""
    try:
        with states.restored.transaction() as tx:
            records.put(tx, key, None, record)
    except BadRequest:
        _report(states, Outcome.STILL_DELETED, path, records, [key])
        return False
    _report(states, Outcome.RETURNED, path, records, [key])
    return True


def _report(states: RestoreStates, outcome: Outcome, path: str, records: Records[Any], keys: Iterable[str]) -> None:
    for key in keys:
        states.report(outcome, path + records.decode_name(key))


def _build_matcher(locations: tuple[str, ...]) -> Callable[[str], bool]:
    directories = tuple(filter(is_directory, locations))
    return lambda key: key in locations or key.startswith(directories)
