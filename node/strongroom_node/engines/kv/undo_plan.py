"""Decide which writes return a KV v2 secret to a past state. No I/O; times are microseconds since the epoch.

Values are never compared: an empty plan would confirm a guess to a caller who can only write.
Two versions count as equal if one is the origin of the other, or both have the same origin.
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
    """The version that a read returned at some time, or 0 if it returned none. `problem` prevents a restore."""

    version: int = 0
    problem: UndoProblem | None = None


def existed_at(secret: SecretMetadata, time: int) -> bool:
    """Return whether a secret had been created by a time, and was not in the trash then."""
    return _is_created_at_or_before(secret, time) and not _is_in_gap(secret, 0, time)


def find_past_state(secret: SecretMetadata, time: int, now: int) -> PastState:
    """Return what a read of the secret's latest version returned at a time."""
    newer_count = next(
        (newer_count for newer_count, candidate in enumerate(reversed(secret.versions)) if candidate.created <= time),
        len(secret.versions),
    )
    later_times = [version.created for version in secret.versions[len(secret.versions) - newer_count :]]
    if any(earlier > later for earlier, later in pairwise([*later_times, now])):
        return PastState(problem=UndoProblem.OUT_OF_ORDER)  # the clock stepped back, and may have passed the time again
    if not existed_at(secret, time):
        return PastState()
    if time < secret.gaps_known_from:
        return PastState(problem=UndoProblem.HISTORY_INCOMPLETE)
    number = secret.current_version - newer_count
    if (version := secret.get_version(number)) is None:
        return PastState(problem=UndoProblem.TRIMMED if secret.first_version > 1 else None)
    if version.is_deleted(time) or 0 < version.destroyed_at <= time or _is_in_gap(secret, number, time):
        return PastState()
    return PastState(number, UndoProblem.DESTROYED if version.destroyed else None)


def get_origin(secret: SecretMetadata, number: int) -> tuple[int, int]:
    """Return the number and creation time of the version that first had this version's data."""
    version = secret.versions[number - secret.first_version]
    return version.origin or (number, version.created)


def plan_undo_to_time(
    live: SecretMetadata | None,
    trashed: SecretMetadata | None,
    time: int,
    now: int,
    archived: SecretMetadata | None = None,
    archive_time: int = 0,
) -> UndoPlan:
    """Plan the writes that revert a path to its state at `time`.

    `trashed`, if set, is the secret that was at the path at `time` and is now in the trash.
    `archived` is the path's record in a snapshot taken at `archive_time`. The snapshot is only a fallback.
    """
    if live is not None and trashed is not None:
        return UndoPlan(problem=UndoProblem.PATH_REUSED)
    secret, restore_source = (live, RestoreSource.NONE) if trashed is None else (trashed, RestoreSource.TRASH)
    if secret is None:
        if archived is None or not existed_at(archived, time):
            return NO_CHANGE
        secret, restore_source, archived = archived, RestoreSource.SNAPSHOT, None
    past = find_past_state(secret, time, now)
    plan = _plan_action(secret, secret, past, now)
    if archived is not None and (plan.problem or not _is_created_at_or_before(secret, time)):
        archived_past = find_past_state(archived, time, now)
        if _can_snapshot_supply_state(secret, past, archived, archived_past, is_recent=archive_time >= time):
            plan = _plan_action(secret, archived, archived_past, now)
    return plan if plan.problem else plan._replace(restore_source=restore_source)


def plan_undo_to_snapshot(live: SecretMetadata | None, archived: SecretMetadata | None, now: int) -> UndoPlan:
    """Plan the writes that revert a path to its latest state in a snapshot."""
    if live is None:
        return NO_CHANGE if archived is None else UndoPlan(restore_source=RestoreSource.SNAPSHOT)
    if archived is None:
        return _plan_action(live, live, PastState(), now)
    plan = _plan_action(live, archived, PastState(archived.current_version if _is_readable(archived, now) else 0), now)
    return plan._replace(restores_metadata=live.custom_metadata != archived.custom_metadata)


def _plan_action(secret: SecretMetadata, source_record: SecretMetadata, past: PastState, now: int) -> UndoPlan:
    """Plan the action that reverts `secret` to `past`, a state of `source_record`: `secret` or a snapshot's record."""
    is_readable = _is_readable(secret, now)
    if (
        past.version
        and secret.versions
        and get_origin(secret, secret.current_version) == get_origin(source_record, past.version)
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
    secret: SecretMetadata, past: PastState, archived: SecretMetadata, archived_past: PastState, *, is_recent: bool
) -> bool:
    """Return whether a snapshot has the state that a record lacks. An older snapshot may have missed a version."""
    if archived_past.problem or past.problem is UndoProblem.OUT_OF_ORDER:
        return False
    if past.problem is None:  # the secret is newer than the time, and the snapshot may have its predecessor
        return bool(archived_past.version)
    if archived.created != secret.created:
        return False
    if past.problem is UndoProblem.DESTROYED:
        return archived_past.version == past.version
    return is_recent or (past.problem is UndoProblem.TRIMMED and archived.current_version + 1 >= secret.first_version)


def _is_created_at_or_before(secret: SecretMetadata, time: int) -> bool:
    """Return whether a secret was created by `time`. After the clock steps back, a version can predate its secret."""
    return secret.created <= time or any(version.created <= time for version in secret.versions)


def _is_readable(secret: SecretMetadata, now: int) -> bool:
    return bool(secret.versions) and not secret.versions[-1].is_deleted_or_destroyed(now)


def _is_in_gap(secret: SecretMetadata, number: int, time: int) -> bool:
    return any(gap.number == number and gap.start <= time < gap.end for gap in secret.gaps)
