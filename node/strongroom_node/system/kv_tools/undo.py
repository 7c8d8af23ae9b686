"""`sys/undo`: return a KV v2 secret or folder to its state at an earlier time, without rewriting its history.

An incremental scan plans and authorizes each undo. If a secret changes before the transaction, its plan is
recomputed, and the request fails unless the plan is the same. See docs/design/audit-and-tools.md#undo-and-the-trash.
"""

import heapq
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from itertools import groupby
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from strongroom_node.core.components import Components
from strongroom_node.engines.kv.author import identify_author
from strongroom_node.engines.kv.engine import METADATA
from strongroom_node.engines.kv.trash import iter_trash
from strongroom_node.engines.kv.undo import PlannedUndo, SecretUndoer, SnapshotRecords
from strongroom_node.engines.kv.undo_plan import NO_CHANGE, UndoProblem, VersionAction, existed_at
from strongroom_node.namespaces.ledger import forbid_reclaiming
from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME, Visibility
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import AnyValue, Bool, Field, Int, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.audit import SecretAccess, audit_accesses
from strongroom_node.system.kv_tools.location import (
    PATH_CHARACTERS_MAX,
    RATE_LIMITED_SECRETS_MAX,
    KVCaller,
    KVLocation,
    load_caller,
    resolve_location,
)
from strongroom_node.system.kv_tools.search_cursor import (
    CURSOR_CHARACTERS_MAX,
    KEY_PURPOSE,
    ScanPosition,
    decrypt_cursor,
    encrypt_cursor,
)
from strongroom_node.system.kv_tools.undo_moves import MOVES_LISTED_MAX, UndoMoveSearch
from strongroom_node.system.scans import ScanScheduler
from strongroom_storage.transaction import Transaction

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

CHANGES_MAX: Final = 5000
CHANGE_BYTES_MAX: Final = 7 << 20
"""Size limit of one request's changes. They must fit in one transaction, together with the trimming of old versions."""
PARTIAL_BATCH_SECRETS: Final = 200
"""Secrets per transaction of a partial undo, which need not be atomic: about 10 ms."""
PROBLEMS_LISTED_MAX: Final = 1000

_ACCESSES_BY_ACTION: Final = {
    VersionAction.ROLL_BACK: (Operation.UPDATE, "data"),
    VersionAction.UNDELETE: (Operation.UPDATE, "undelete"),
    VersionAction.DELETE: (Operation.DELETE, "data"),
}
_READ_ACCESS: Final = (Operation.READ, "data")
_METADATA_ACCESS: Final = (Operation.UPDATE, "metadata")
_RESTORE_ACCESSES: Final = ((Operation.CREATE, "data"), _ACCESSES_BY_ACTION[VersionAction.UNDELETE])
_PROBLEM_TEXTS: Final = {
    UndoProblem.DESTROYED: "the version at that time was destroyed; a snapshot may contain it",
    UndoProblem.TRIMMED: "the version at that time was trimmed by max_versions; a snapshot may contain it",
    UndoProblem.HISTORY_INCOMPLETE: (
        "its deletion history does not reach back to that time; a snapshot may contain it"
    ),
    UndoProblem.OUT_OF_ORDER: "the clock has since moved backwards, so its past state is unknown; use `kv rollback`",
    UndoProblem.PATH_REUSED: "it was removed, and another secret now exists at its path; move that secret first",
    UndoProblem.TOO_LARGE: f"restoring it would write more than {CHANGE_BYTES_MAX >> 20} MiB",
}
_NO_TRASH_WARNING: Final = "secrets whose metadata was deleted can only be restored from a snapshot"


class _UndoCursor(NamedTuple):
    """The content of a cursor: the last secret that was changed, and the work that remains after it."""

    name: str
    remaining: int
    needs_trash_scan: int
    """Nonzero if a remaining secret is in the trash. The trash is then scanned again, unless its keys are cached."""


class FolderUndo:
    """One undo request for a secret or folder, which plans the changes in a scan and applies them in transactions."""

    def __init__(
        self, components: Components, scans: ScanScheduler, caller: KVCaller, location: KVLocation, time: int | None
    ) -> None:
        """Run the checks that need no stored data, so that their errors reveal nothing. Raises PermissionDenied."""
        self.snapshot_records = SnapshotRecords()
        """The secrets' records in a snapshot; empty unless the undo restores from one."""
        self._components, self._scans = components, scans
        self._caller, self._location, self._time = caller, location, time
        is_limited = components.descendants.has_rate_limit() and not caller.request.get("partial")
        self._changes_max = RATE_LIMITED_SECRETS_MAX if is_limited else CHANGES_MAX
        self._visibility_filter = location.create_filter(caller.authorizer)
        self._trash_keys: dict[str, str] = {}
        """For each path, the key of the trash entry of the removed secret that existed there at `time`."""
        author = identify_author(caller.request, "undo")
        self._undoer = SecretUndoer(location.engine, author, time, self._trash_keys, self.snapshot_records)
        self._changes: list[PlannedUndo] = []
        self._change_descriptions: list[dict[str, Any]] = []
        self._problems: list[dict[str, str]] = []
        self._secret_count = self._problem_count = self._remaining_count = self._byte_count = 0
        self._folder_problems: set[str] = set()
        """Denial messages that are reported for the folder, because the caller must not learn the secrets' names."""
        self._cursor_key = components.tokens.derive_key(KEY_PURPOSE)
        self._associated_data = msgspec.json.encode(
            [caller.request.token, location.engine.mount.uuid, location.path, time]
        )
        self._start_cursor = self._parse_cursor()
        if location.is_folder:
            caller.require(Operation.LIST, location.build_api_path("metadata", location.name))
        elif (reason := self._find_history_denial(location.name)) is not None:
            raise caller.deny(reason)

    def _parse_cursor(self) -> _UndoCursor | None:
        request = self._caller.request
        if not (cursor := request.get("after", "")):
            return None
        if not request.get("partial") or request.get("dry_run"):
            raise BadRequest('"after" requires "partial", and cannot be combined with "dry_run"')
        position = decrypt_cursor(self._cursor_key, self._associated_data, cursor)
        return _UndoCursor(position.name, *position.counts)

    def _build_cursor(self) -> str:
        request = self._caller.request
        if not self._remaining_count or request.get("dry_run"):
            return ""
        name = self._changes[-1].name
        remaining_trash_keys = {path: key for path, key in self._trash_keys.items() if path > name}
        position = ScanPosition("", name, (self._remaining_count, bool(remaining_trash_keys)))
        cursor = encrypt_cursor(self._cursor_key, self._associated_data, position)
        if remaining_trash_keys:
            self._scans.cache_lookup_table(cursor, remaining_trash_keys)
        return cursor

    async def run(self) -> Response:
        """Plan the undo, and apply it unless this is a dry run."""
        request, location = self._caller.request, self._location
        await self._scans.run_steps(self._scan())
        warnings = self._list_warnings()
        move_search = UndoMoveSearch(self._components, self._caller, location)
        if request.get("dry_run") and self._time is not None and not self.snapshot_records.time:
            await self._scans.run_steps(move_search.scan(self._time))
        if not self._secret_count and not move_search.count and self._start_cursor is None:
            raise NotFound("; ".join([location.build_not_found_message(), "undo does not reverse a move", *warnings]))
        if not request.get("dry_run"):
            if not request.get("partial"):
                self._require_no_problems()
            self._components.descendants.charge_writes(len(self._changes))
            batch_size = PARTIAL_BATCH_SECRETS if request.get("partial") else CHANGES_MAX
            for start in range(0, len(self._changes), batch_size):
                await self._apply(self._changes[start : start + batch_size])
        data = {
            "path": location.path,
            "to": format_micros(self.snapshot_records.time if self._time is None else self._time),
            "changes": self._change_descriptions,
            "remaining": self._remaining_count,
            "next": self._build_cursor(),
            "problems": self._problems,
            "problem_count": self._problem_count,
            "moves": move_search.moves,
            "move_count": move_search.count,
        }
        return Response(data=data, warnings=warnings)

    def _scan(self) -> Iterator[None]:
        """Plan the undo of one secret per step. After a cursor, stop at the first change that does not fit."""
        location, start = self._location, self._start_cursor
        after = "" if start is None else start.name
        if self._time is not None and (start is None or start.needs_trash_scan):
            # Each plan reads its trash entry again, so the cached keys cannot cause a stale plan.
            if (cached_keys := self._scans.pop_lookup_table(self._caller.request.get("after", ""))) is None:
                yield from self._scan_trash(self._time, after)
            else:
                self._trash_keys.update(cached_keys)
        snapshot_names = self.snapshot_records.names[bisect_right(self.snapshot_records.names, after) :]
        for name, _ in groupby(heapq.merge(location.iter_names(after), sorted(self._trash_keys), snapshot_names)):
            yield
            self._plan_secret(name)
            if start is not None and self._remaining_count:
                self._remaining_count = max(start.remaining - len(self._changes), 1)
                break
        # Hidden secrets are reported even if unchanged, because the caller must not learn whether they changed.
        # They are not reported after a cursor, which would reveal their position in the sort order.
        for message in sorted(self._folder_problems) if start is None else ():
            self._secret_count += 1
            self._add_problem(location.name, UndoProblem.DENIED, message)

    def _plan_secret(self, name: str) -> None:
        """Plan a secret's undo if the caller may see the secret.

        A removed secret that the caller may not see or restore is skipped without a report, because no listing would
        reveal that it existed.
        """
        location = self._location
        is_removed = not location.engine.view.get_modify_index(METADATA + name)  # the index is 0 if the key is absent
        if is_removed and self._find_restore_denial(name):
            return
        if location.is_folder and self._visibility_filter.check(name) is Visibility.HIDDEN:
            if not is_removed:
                self._folder_problems.add("the token lacks permission to list or read every secret below it")
            return
        self._secret_count += 1
        if (reason := self._find_history_denial(name)) is not None:
            self._add_problem(name, UndoProblem.DENIED, reason)
            return
        undo = self._undoer.plan(location.engine.view, name)
        has_metadata = is_removed and undo.secret is not None and undo.secret.has_explicit_metadata()
        if has_metadata and location.is_folder and self._find_denial(name, [_METADATA_ACCESS]):
            self._folder_problems.add('the token lacks "update" on the metadata of a removed secret below it')
        elif undo.plan != NO_CHANGE:
            self._add_plan(undo)

    def _find_denial(self, name: str, accesses: Iterable[tuple[Operation, str]]) -> str | None:
        """Return the reason for the first access that is denied, if any."""
        for operation, prefix in accesses:
            if (reason := self._caller.find_denial(operation, self._location.build_api_path(prefix, name))) is not None:
                return reason
        return None

    def _find_history_denial(self, name: str) -> str | None:
        """Return why the caller may not see a secret's history, which undo plans would reveal, or None if it may."""
        reason = self._find_denial(name, [_READ_ACCESS])
        return reason if reason and self._find_denial(name, [(Operation.READ, "metadata")]) else None

    def _find_restore_denial(self, name: str) -> str | None:
        return self._find_denial(name, [_READ_ACCESS, *_RESTORE_ACCESSES])

    def _scan_trash(self, time: int, after: str) -> Iterator[None]:
        """For each path, find the trashed secret that existed there at `time`: the first one removed after `time`."""
        removal_times: dict[str, int] = {}
        for key, entry in iter_trash(self._location.engine):
            yield
            is_earliest = time < entry.removed_at < removal_times.get(entry.path, entry.removed_at + 1)
            is_selected = entry.path > after and self._location.contains(entry.path)
            if is_earliest and is_selected and existed_at(entry.secret, time):
                removal_times[entry.path], self._trash_keys[entry.path] = entry.removed_at, key

    def _add_plan(self, undo: PlannedUndo) -> None:
        """Add a plan as a change or as a problem."""
        # Require `read`: otherwise the caller could make an old value current, and read it with another token.
        reads = [_READ_ACCESS] if undo.plan.restore_source or undo.plan.action is VersionAction.ROLL_BACK else []
        name = undo.name
        if (reason := self._find_denial(name, reads + self._list_accesses(undo))) is not None:
            self._add_problem(name, UndoProblem.DENIED, reason)
            return
        size = 0 if undo.plan.problem else self._undoer.estimate_bytes(undo)
        if problem := undo.plan.problem or (UndoProblem.TOO_LARGE if size > CHANGE_BYTES_MAX else None):
            self._add_problem(name, problem, _PROBLEM_TEXTS[problem])
        elif (
            self._remaining_count
            or len(self._changes) == self._changes_max
            or self._byte_count + size > CHANGE_BYTES_MAX
        ):
            self._remaining_count += 1
        else:
            self._byte_count += size
            self._changes.append(undo)
            self._change_descriptions.append(self._describe_change(undo))

    def _list_accesses(self, undo: PlannedUndo) -> list[tuple[Operation, str]]:
        """Return the operation and API prefix of each write that would make the same change by hand."""
        plan, secret = undo.plan, undo.secret
        accesses = [*_RESTORE_ACCESSES] if plan.restore_source else []
        if plan.action is VersionAction.ROLL_BACK and not plan.is_from_snapshot and secret is not None:
            version = secret.get_version(plan.version)
            if version is not None and version.is_deleted(self._location.engine.now()):
                accesses.append(_ACCESSES_BY_ACTION[VersionAction.UNDELETE])
        if plan.action:
            accesses.append(_ACCESSES_BY_ACTION[plan.action])
        if plan.restores_metadata or (plan.restore_source and secret is not None and secret.has_explicit_metadata()):
            accesses.append(_METADATA_ACCESS)
        return list(dict.fromkeys(accesses))

    def _add_problem(self, name: str, problem: UndoProblem, message: str) -> None:
        self._problem_count += 1
        if len(self._problems) < PROBLEMS_LISTED_MAX:
            path = self._location.engine.mount.path + name
            self._problems.append({"path": path, "reason": problem.value, "message": message})

    def _require_no_problems(self) -> None:
        if self._problems:
            first_problem = self._problems[0]
            count_prefix = f"{self._problem_count:,} problems, the first at " if self._problem_count > 1 else ""
            detail = f"{first_problem['path']}: {first_problem['message']}"
            message = f"cannot undo, so nothing was changed: {count_prefix}{detail}"
            raise self._caller.deny(message) if first_problem["reason"] == UndoProblem.DENIED else BadRequest(message)
        if self._remaining_count:
            raise BadRequest(
                f"the changes at {self._location.path} exceed one transaction, which holds {self._changes_max:,} "
                f"secrets or {CHANGE_BYTES_MAX >> 20} MiB; use -partial"
            )

    async def _apply(self, changes: Sequence[PlannedUndo]) -> None:
        components, location = self._components, self._location
        mount = location.engine.mount
        accesses = (
            SecretAccess(operation, mount, location.build_api_path(prefix, undo.name))
            for undo in changes
            for operation, prefix in self._list_accesses(undo)
        )
        async with (
            audit_accesses(components.audit, self._caller, accesses),
            components.event_feed.retention.reserve_room(),
        ):
            components.mounts.require_mounted(mount, location.path)
            with forbid_reclaiming(), location.engine.view.transaction() as tx:
                for planned in changes:
                    self._undoer.apply(tx, self._refresh_plan(tx, planned))
            await tx.commit()

    def _refresh_plan(self, tx: Transaction, planned: PlannedUndo) -> PlannedUndo:
        """Recompute a plan if its records changed. Raises BadRequest if it differs from the authorized plan."""
        if self._undoer.is_current(tx, planned):
            return planned
        undo = self._undoer.plan(tx, planned.name)
        if undo.plan != planned.plan or self._list_accesses(undo) != self._list_accesses(planned):
            raise BadRequest(f"{self._location.engine.mount.path}{undo.name} changed during the request; retry")
        return undo

    def _describe_change(self, undo: PlannedUndo) -> dict[str, Any]:
        plan, secret = undo.plan, undo.secret
        return {
            "path": self._location.engine.mount.path + undo.name,
            "restored_from": plan.restore_source.value or None,
            "action": plan.action.value or None,
            "version": plan.version or None,
            "new_version": secret.current_version + 1
            if secret is not None and plan.action is VersionAction.ROLL_BACK
            else None,
            "from_snapshot": plan.is_from_snapshot,
            "custom_metadata": plan.restores_metadata,
        }

    def _list_warnings(self) -> list[str]:
        """Return warnings if the undo may skip removed secrets. They reveal nothing about the stored data."""
        location, kv_engine = self._location, self._location.engine
        window, warnings = seconds_to_micros(kv_engine.system.undo_window()), []
        reason = self._find_restore_denial(location.name + WILDCARD_ONLY_NAME if location.is_folder else location.name)
        if reason and (window or self.snapshot_records.time):
            warnings.append(f"removed secrets are skipped where {reason.replace(WILDCARD_ONLY_NAME, '*')}")
        if (
            self._time is not None
            and not self.snapshot_records.time
            and (not window or self._time < kv_engine.now() - window)
        ):
            cause = "the time is before the undo_window" if window else "undo_window is 0"
            warnings.append(f"{cause}, so {_NO_TRASH_WARNING}")
        return warnings


def parse_time(text: str, now: int) -> int:
    """Convert `to` into microseconds. Raises BadRequest unless it is a past RFC 3339 time."""
    try:
        parsed = datetime.fromisoformat(text)
    except ValueError:
        parsed = None
    if parsed is None or parsed.tzinfo is None:
        raise BadRequest('"to" must be an RFC 3339 time, such as 2030-01-02T15:04:05Z')
    time = seconds_to_micros(parsed.timestamp())
    if not 0 <= time <= now:
        raise BadRequest(f'"to" must be in the past; the server time is {format_micros(now)}')
    return time


async def undo_changes(engine: SystemEngine, request: Request) -> Response:
    """Return the secrets at a path to their state at a time. With `dry_run`, only return the plan."""
    time = parse_time(request.get("to", ""), seconds_to_micros(engine.components.now()))
    caller = await load_caller(engine.components, request)
    return await FolderUndo(
        engine.components, engine.scans, caller, await resolve_location(engine.components, caller, "path"), time
    ).run()


FIELDS: Final[dict[str, Field]] = {
    "path": Text("A secret, or a folder with a trailing slash: secret/team/.", max_length=PATH_CHARACTERS_MAX),
    "to": Text("The point in time to restore, in RFC 3339 format.", max_length=64),
    "partial": Bool("Apply the changes that are possible, even if other secrets cannot be restored.", default=False),
    "after": Text("With partial: the `next` cursor of the previous response.", max_length=CURSOR_CHARACTERS_MAX),
    "dry_run": Bool("Return the plan, and change nothing.", default=False),
}
RESPONSE_FIELDS: Final[dict[str, Field]] = {
    "path": Text("The secret or folder."),
    "to": Text("The point in time that is restored."),
    "changes": AnyValue("Secrets, with path, restored_from, action, version, new_version, from_snapshot."),
    "remaining": Int("Number of changes that did not fit into this request. Repeat it with `partial`."),
    "next": Text("The cursor for `after`, so that the next request resumes where this one stopped."),
    "problems": AnyValue(
        f"The first {PROBLEMS_LISTED_MAX} secrets that cannot be restored, with path, reason, message."
    ),
    "problem_count": Int("Total number of problems."),
    "moves": AnyValue(
        f"For a dry run: the first {MOVES_LISTED_MAX} secrets that were moved since then, with path and original_path. "
        "`sys/move` returns them."
    ),
    "move_count": Int("Total number of those secrets."),
}
UNAUDITED_FIELDS: Final = frozenset({"changes", "problems", "moves"})
"""Response fields that are not audited. Each change has its own audit entries.

Hashing thousands of changes for the response's audit entry would stall the node.
"""

PATHS: Final = (
    Path(
        "undo",
        fields=FIELDS,
        update=undo_changes,
        in_namespaces=True,
        body_bytes_max=64 << 10,
        response_fields=RESPONSE_FIELDS,
        unaudited_fields=UNAUDITED_FIELDS,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Restore KV v2 secrets to their state at an earlier time.",
        description="Policies apply to each secret. Without `partial`, one problem prevents all changes.",
    ),
)
