"""Decide which writes return a KV v2 secret to a past state. No I/O; times are microseconds since the epoch.

Secret values are never compared. Otherwise a caller with only write access could write a guess, and learn from an empty
plan that it is correct. Instead, two versions count as equal if they have the same origin: the version that first had
their data.
"""

from enum import StrEnum
from itertools import pairwise
from typing import NamedTuple

from strongroom_node.engines.kv.record import SecretMetadata


class VersionAction(StrEnum):
    """The step of an undo that changes a secret's current version."""

    NONE = ""
    ROLL_BACK = "roll_back"
    UNDELETE = "undelete"
    DELETE = "delete"


class RestoreSource(StrEnum):
    """Where a secret or a value comes from, if not from the live record."""

    NONE = ""
    TRASH = "trash"
    SNAPSHOT = "snapshot"


class UndoProblem(StrEnum):
    """Why a secret cannot be restored to its past state."""

    DESTROYED = "destroyed"
    TRIMMED = "trimmed"
    HISTORY_INCOMPLETE = "history_incomplete"
    OUT_OF_ORDER = "out_of_order"
    PATH_REUSED = "path_reused"
    DENIED = "denied"
    TOO_LARGE = "too_large"


class UndoPlan(NamedTuple):
    """The writes for one secret, in order: restore the whole secret, apply `action`, restore its custom metadata.

    `version` is the number of the version that `action` uses. With `is_from_snapshot`, that version is in the snapshot.
    """

    restore_source: RestoreSource = RestoreSource.NONE
    action: VersionAction = VersionAction.NONE
    version: int = 0
    is_from_snapshot: bool = False
    restores_metadata: bool = False
    problem: UndoProblem | None = None


NO_CHANGE = UndoPlan()


class PastState(NamedTuple):
    """The version that a read returned at some time, or 0 if it returned none.

    `problem`, if set, is the reason why this state cannot be restored.
    """

    version: int = 0
    problem: UndoProblem | None = None


def existed_at(secret: SecretMetadata, time: int) -> bool:
    """Return whether a secret had been created by a time, and was not in the trash then."""
    return _is_created_at_or_before(secret, time) and not _is_in_deletion_period(secret, 0, time)


def find_past_state(secret: SecretMetadata, time: int, now: int) -> PastState:
    """Return what a read of the secret's latest version returned at a time."""
    newer_count = next(
        (index for index, candidate in enumerate(reversed(secret.versions)) if candidate.created <= time),
        len(secret.versions),
    )
    later_times = [version.created for version in secret.versions[len(secret.versions) - newer_count :]]
    if any(earlier > later for earlier, later in pairwise([*later_times, now])):
        return PastState(problem=UndoProblem.OUT_OF_ORDER)  # the clock stepped back, so `time` may be ambiguous
    if not existed_at(secret, time):
        return PastState()
    if time < secret.deletions_known_from:  # deletions before that time are not all recorded
        return PastState(problem=UndoProblem.HISTORY_INCOMPLETE)
    number = secret.current_version - newer_count
    if (version := secret.get_version(number)) is None:
        return PastState(problem=UndoProblem.TRIMMED if secret.first_version > 1 else None)
    if version.is_deleted(time) or 0 < version.destroyed_at <= time or _is_in_deletion_period(secret, number, time):
        return PastState()
    return PastState(number, UndoProblem.DESTROYED if version.destroyed else None)


def get_original_version(secret: SecretMetadata, number: int) -> tuple[int, int]:
    """Return the number and creation time of the version that first had this version's data."""
    version = secret.versions[number - secret.first_version]
    return version.origin or (number, version.created)


def plan_undo_to_time(
    live: SecretMetadata | None,
    trashed: SecretMetadata | None,
    time: int,
    now: int,
    snapshot_record: SecretMetadata | None = None,
    snapshot_time: int = 0,
) -> UndoPlan:
    """Plan the writes that revert a path to its state at `time`.

    `trashed`, if set, is the secret that was at the path at `time` and is now in the trash.
    `snapshot_record` is the path's record in a snapshot taken at `snapshot_time`. The snapshot is only a fallback.
    """
    if live is not None and trashed is not None:
        return _plan_reused_path(live, trashed, snapshot_record, time, now)
    secret, restore_source = (live, RestoreSource.NONE) if trashed is None else (trashed, RestoreSource.TRASH)
    if secret is None:
        if snapshot_record is None or not existed_at(snapshot_record, time):
            return NO_CHANGE
        secret, restore_source, snapshot_record = snapshot_record, RestoreSource.SNAPSHOT, None
    past = find_past_state(secret, time, now)
    plan = _plan_action(secret, secret, past, now)
    if snapshot_record is not None and (plan.problem or not _is_created_at_or_before(secret, time)):
        snapshot_state = find_past_state(snapshot_record, time, now)
        if _can_snapshot_supply_state(
            secret, past, snapshot_record, snapshot_state, snapshot_covers_time=snapshot_time >= time
        ):
            plan = _plan_action(secret, snapshot_record, snapshot_state, now)
    return plan if plan.problem else plan._replace(restore_source=restore_source)


def _plan_reused_path(
    live: SecretMetadata, trashed: SecretMetadata, snapshot_record: SecretMetadata | None, time: int, now: int
) -> UndoPlan:
    """Plan the undo of a trashed secret whose path is in use. Only a snapshot can supply its value as a new version."""
    if snapshot_record is not None and snapshot_record.created == trashed.created:
        snapshot_state = find_past_state(snapshot_record, time, now)
        if snapshot_state.version and snapshot_state.version == find_past_state(trashed, time, now).version:
            return _plan_action(live, snapshot_record, snapshot_state, now)
    return UndoPlan(problem=UndoProblem.PATH_REUSED)


def plan_undo_to_snapshot(live: SecretMetadata | None, snapshot_record: SecretMetadata | None, now: int) -> UndoPlan:
    """Plan the writes that revert a path to its latest state in a snapshot."""
    if live is None:
        return NO_CHANGE if snapshot_record is None else UndoPlan(restore_source=RestoreSource.SNAPSHOT)
    if snapshot_record is None:
        return _plan_action(live, live, PastState(), now)
    plan = _plan_action(
        live,
        snapshot_record,
        PastState(snapshot_record.current_version if _is_readable(snapshot_record, now) else 0),
        now,
    )
    return plan._replace(restores_metadata=live.custom_metadata != snapshot_record.custom_metadata)


def _plan_action(secret: SecretMetadata, source_record: SecretMetadata, past: PastState, now: int) -> UndoPlan:
    """Plan the action that reverts `secret` to the state `past`.

    `past` refers to a version of `source_record`, which is either `secret` itself or its record in a snapshot.
    """
    is_readable = _is_readable(secret, now)
    if (
        past.version
        and secret.versions
        and get_original_version(secret, secret.current_version) == get_original_version(source_record, past.version)
    ):
        if is_readable:
            return NO_CHANGE
        if not secret.versions[-1].destroyed:
            return UndoPlan(action=VersionAction.UNDELETE, version=secret.current_version)
    if past.problem:
        return UndoPlan(version=past.version, problem=past.problem)
    if past.version:
        return UndoPlan(
            action=VersionAction.ROLL_BACK, version=past.version, is_from_snapshot=source_record is not secret
        )
    return UndoPlan(action=VersionAction.DELETE, version=secret.current_version) if is_readable else NO_CHANGE


def _can_snapshot_supply_state(
    secret: SecretMetadata,
    past: PastState,
    snapshot_record: SecretMetadata,
    snapshot_state: PastState,
    *,
    snapshot_covers_time: bool,
) -> bool:
    """Return whether a snapshot has the past state that the secret's own record lacks.

    A snapshot from before the target time may lack a version that was written in between.
    """
    if snapshot_state.problem or past.problem is UndoProblem.OUT_OF_ORDER:
        return False
    if past.problem is None:  # created after the target time; the snapshot may have an earlier secret at this path
        return bool(snapshot_state.version)
    if snapshot_record.created != secret.created:
        return False
    if past.problem is UndoProblem.DESTROYED:
        return snapshot_state.version == past.version
    return snapshot_covers_time or (
        past.problem is UndoProblem.TRIMMED and snapshot_record.current_version + 1 >= secret.first_version
    )


def _is_created_at_or_before(secret: SecretMetadata, time: int) -> bool:
    """Return whether a secret was created by `time`. After the clock steps back, a version can predate its secret."""
    return secret.created <= time or any(version.created <= time for version in secret.versions)


def _is_readable(secret: SecretMetadata, now: int) -> bool:
    return bool(secret.versions) and not secret.versions[-1].is_deleted_or_destroyed(now)


def _is_in_deletion_period(secret: SecretMetadata, number: int, time: int) -> bool:
    """Return whether `time` is in a past period in which version `number` was deleted.

    Number 0 stands for the periods in which the whole secret was in the trash.
    """
    return any(
        period.version_number == number and period.start <= time < period.end for period in secret.deletion_periods
    )
