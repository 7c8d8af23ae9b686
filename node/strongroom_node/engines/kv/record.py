"""The record of a versioned secret, and the logic for its versions. Secret data is stored separately.

The functions are pure: each takes a record and returns a new one. Timestamps are microseconds since the epoch,
durations are microseconds, and 0 means unset.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from strongroom_node.engines.kv.author import Author
from strongroom_node.sdk.parsing.durations import format_duration
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_micros

VERSIONS_DEFAULT: Final = 10
"""Number of versions retained if neither the mount nor the secret sets `max_versions`."""
VERSIONS_MAX: Final = 10_000
"""The largest `max_versions`: a secret's record lists all its versions, and a record must stay below 1 MiB."""
AUTHORS_MAX: Final = 500
"""Maximum authors stored per secret. At up to 1,100 bytes each, they fit along with 10,000 versions of 40 bytes."""
DELETION_PERIODS_MAX: Final = 100
"""Maximum deletion periods stored per secret, at 22 bytes each.

Older periods are dropped. An undo operation cannot restore the secret to a time before the end of a dropped period.
"""


# These structs are encoded as arrays, without field names: add new fields last, with a default.


class Config(msgspec.Struct, frozen=True, array_like=True):
    """The `config` of a versioned mount. A negative `delete_version_after` disables automatic deletion."""

    max_versions: int = 0
    cas_required: bool = False
    delete_version_after: int = msgspec.field(name="delete_after", default=0)
    sync_filter: bytes = b""
    """A Bloom filter of the paths that have had a sync association, so that other writes need no lookup."""


class SecretVersion(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One version: when it was created, when it is or will be deleted (0: never), whether its data are destroyed.

    `created_by` and `deleted_by` are keys of `SecretMetadata.authors`, 0 if unknown. `destroyed_at` is 0 if unknown
    too. If an undo operation created this version by restoring earlier data, `origin` is the number and creation time
    of the version that first had that data.
    """

    created: int
    deletion_time: int = msgspec.field(name="deleted", default=0)
    destroyed: bool = False
    created_by: int = 0
    deleted_by: int = 0
    destroyed_at: int = 0
    origin: tuple[int, int] | None = None

    def is_deleted(self, now: int) -> bool:
        """Return whether the deletion time has passed."""
        return 0 < self.deletion_time <= now

    def is_deleted_or_destroyed(self, now: int) -> bool:
        """Return whether the version is deleted or destroyed."""
        return self.destroyed or 0 < self.deletion_time <= now

    def describe(self, authors: Mapping[int, dict[str, str]]) -> dict[str, Any]:
        """Describe the version for a metadata read. `authors` maps author keys to `Author.describe()` results."""
        return {
            "created_by": authors.get(self.created_by),
            "created_time": format_micros(self.created),
            "deleted_by": authors.get(self.deleted_by),
            "deletion_time": format_micros(self.deletion_time) if self.deletion_time else "",
            "destroyed": self.destroyed,
        }


class DeletionPeriod(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A past period during which a version was deleted. If `version_number` is 0, the secret was in the trash."""

    version_number: int = msgspec.field(name="number")
    start: int
    end: int


class SecretMetadata(msgspec.Struct, frozen=True, array_like=True):
    """A secret's record. `versions` holds every number from `first_version` to `current_version`, consecutively.

    `id` is part of the storage prefix of its data. As in Vault, `oldest_version` is 0 until the number of versions
    first reaches the limit. `authors` stores each author once, because most secrets have few and each write rewrites
    the entire record.

    `deletion_periods` is recorded for undo. It is complete from the time `deletions_known_from` on.
    """

    id: str
    created: int
    updated: int
    current_version: int = msgspec.field(name="current", default=0)
    oldest_version: int = msgspec.field(name="oldest", default=0)
    versions: tuple[SecretVersion, ...] = ()
    max_versions: int = 0
    cas_required: bool = False
    delete_version_after: int = msgspec.field(name="delete_after", default=0)
    custom_metadata: dict[str, str] | None = msgspec.field(name="custom", default=None)
    authors: dict[int, Author] = {}
    updated_by: int = 0
    deletion_periods: tuple[DeletionPeriod, ...] = msgspec.field(name="gaps", default=())
    deletions_known_from: int = msgspec.field(name="gaps_known_from", default=0)
    at_path_since: int = msgspec.field(name="arrived", default=0)
    """When a move, a copy or an import put the secret at its path; 0 if it was created there."""

    @property
    def first_version(self) -> int:
        """Return the number of the oldest retained version."""
        return self.current_version - len(self.versions) + 1

    def get_version(self, number: int) -> SecretVersion | None:
        """Return a version by number, or None if it never existed or was trimmed."""
        index = number - self.current_version + len(self.versions) - 1
        return self.versions[index] if 0 <= index < len(self.versions) else None

    def is_version_stored(self, number: int) -> bool:
        """Return whether a version has data: it is retained, and not destroyed."""
        version = self.get_version(number)
        return version is not None and not version.destroyed

    def list_stored_versions(self) -> list[int]:
        """Return the numbers of the versions that have data: all that are not destroyed."""
        return [number for number, version in enumerate(self.versions, self.first_version) if not version.destroyed]

    def has_deleted_versions(self, now: int) -> bool:
        """Return whether any version is deleted and could be undeleted."""
        return any(0 < version.deletion_time <= now and not version.destroyed for version in self.versions)

    def has_explicit_metadata(self) -> bool:
        """Return whether the record has settings from a write to `metadata/`, or has no versions."""
        return bool(
            self.custom_metadata
            or self.max_versions
            or self.cas_required
            or self.delete_version_after
            or not self.versions
        )

    def describe_version(self, number: int, version: SecretVersion) -> dict[str, Any]:
        """Describe a version for the response to a data read or write."""
        return {
            "created_time": format_micros(version.created),
            "custom_metadata": self.custom_metadata,
            "deletion_time": format_micros(version.deletion_time) if version.deletion_time else "",
            "destroyed": version.destroyed,
            "version": number,
        }

    def describe(self) -> dict[str, Any]:
        """Build the response to a metadata read."""
        authors = {key: author.describe() for key, author in self.authors.items()}
        return {
            "cas_required": self.cas_required,
            "created_time": format_micros(self.created),
            "current_version": self.current_version,
            "custom_metadata": self.custom_metadata,
            "delete_version_after": format_duration(self.delete_version_after / MICROSECONDS),
            "last_updated_by": authors.get(self.updated_by),
            "max_versions": self.max_versions,
            "oldest_version": self.oldest_version,
            "updated_time": format_micros(self.updated),
            "versions": {
                str(self.first_version + index): version.describe(authors)
                for index, version in enumerate(self.versions)
            },
        }


def compute_deletion_time(config: Config, secret: SecretMetadata, now: int) -> int:
    """Return the automatic deletion time of a version created or undeleted now; 0 means never.

    If both the mount and the secret set a period, the shorter one applies.
    """
    if config.delete_version_after < 0 or not (config.delete_version_after or secret.delete_version_after):
        return 0
    periods = [period for period in (config.delete_version_after, secret.delete_version_after) if period > 0]
    return now + min(periods) if periods else 0


def resolve_max_versions(config: Config, secret: SecretMetadata) -> int:
    """Return the number of versions to retain: the larger of the mount's and the secret's limit."""
    return max(config.max_versions, secret.max_versions) or VERSIONS_DEFAULT


_NO_VERSIONS: Final = range(0)


def add_version(
    config: Config, secret: SecretMetadata, now: int, author: Author, origin: tuple[int, int] | None = None
) -> tuple[SecretMetadata, range]:
    """Add a version. Return the new record, and the numbers of the versions that this trims."""
    authors, author_key = _intern_author(secret, author)
    deletion_time = compute_deletion_time(config, secret, now)
    versions = (*secret.versions, SecretVersion(now, deletion_time, False, author_key, 0, 0, origin))
    current = secret.current_version + 1
    oldest = secret.oldest_version
    max_versions = resolve_max_versions(config, secret)
    first = current - len(versions) + 1
    trimmed_versions = _NO_VERSIONS
    if current - oldest >= max_versions:
        oldest = current - max_versions + 1
        trimmed_versions = range(first, oldest)
        versions = versions[len(trimmed_versions) :]
    changed = msgspec.structs.replace(
        secret,
        current_version=current,
        oldest_version=oldest,
        versions=versions,
        updated=now,
        authors=authors,
        updated_by=author_key,
    )
    return changed, trimmed_versions


def delete_versions(secret: SecretMetadata, numbers: set[int], now: int, author: Author) -> SecretMetadata:
    """Mark readable versions as deleted."""
    authors, author_key = _intern_author(secret, author)

    def delete(version: SecretVersion) -> SecretVersion:
        return (
            version
            if version.is_deleted_or_destroyed(now)
            else msgspec.structs.replace(version, deletion_time=now, deleted_by=author_key)
        )

    return _change_versions(secret, numbers, delete, authors=authors, updated_by=author_key)


def undelete_versions(
    config: Config, secret: SecretMetadata, numbers: set[int], now: int, author: Author
) -> SecretMetadata:
    """Make deleted versions readable, and restart their `delete_version_after` period."""
    deletion_time = compute_deletion_time(config, secret, now)
    authors, author_key = _intern_author(secret, author)

    def undelete(version: SecretVersion) -> SecretVersion:
        return (
            version
            if version.destroyed
            else msgspec.structs.replace(version, deletion_time=deletion_time, deleted_by=0)
        )

    periods = [
        DeletionPeriod(number, version.deletion_time, now)
        for number, version in enumerate(secret.versions, secret.first_version)
        if number in numbers and version.is_deleted(now) and not version.destroyed
    ]
    return add_deletion_periods(
        _change_versions(secret, numbers, undelete, authors=authors, updated_by=author_key), periods
    )


def add_deletion_periods(secret: SecretMetadata, new_periods: list[DeletionPeriod]) -> SecretMetadata:
    """Record deletion periods that have just ended, and drop the oldest above DELETION_PERIODS_MAX."""
    if not new_periods:
        return secret
    periods = (*secret.deletion_periods, *new_periods)
    known_from = max((period.end for period in periods[:-DELETION_PERIODS_MAX]), default=secret.deletions_known_from)
    return msgspec.structs.replace(
        secret, deletion_periods=periods[-DELETION_PERIODS_MAX:], deletions_known_from=known_from
    )


def destroy_versions(secret: SecretMetadata, numbers: set[int], now: int) -> SecretMetadata:
    """Mark versions as destroyed; the caller deletes their data. As in Vault, this records no author."""

    def destroy(version: SecretVersion) -> SecretVersion:
        if version.destroyed:
            return version
        return msgspec.structs.replace(version, destroyed=True, destroyed_at=now, origin=None)

    return _change_versions(secret, numbers, destroy)


def _change_versions(
    secret: SecretMetadata, numbers: set[int], change: Callable[[SecretVersion], SecretVersion], **fields: Any
) -> SecretMetadata:
    """Apply a change to the versions that exist, and set `fields`. Return the same object if no version changes."""
    versions = tuple(
        change(version) if number in numbers else version
        for number, version in enumerate(secret.versions, secret.first_version)
    )
    return secret if versions == secret.versions else msgspec.structs.replace(secret, versions=versions, **fields)


def _intern_author(secret: SecretMetadata, author: Author) -> tuple[dict[int, Author], int]:
    """Return the secret's authors with `author` among them, and the key of `author`.

    Adding an author evicts the authors that no version references. Above AUTHORS_MAX, it also evicts the authors of the
    oldest versions. Keys only grow, so a reference to an evicted author never resolves to another author.
    """
    for key, stored in secret.authors.items():
        if stored == author:
            return secret.authors, key
    references = (key for version in reversed(secret.versions) for key in (version.created_by, version.deleted_by))
    retained = [key for key in dict.fromkeys(references) if key in secret.authors][: AUTHORS_MAX - 1]
    new_key = max(secret.authors, default=0) + 1
    return {**{key: secret.authors[key] for key in retained}, new_key: author}, new_key


encode = msgspec.msgpack.Encoder().encode
decode_secret = msgspec.msgpack.Decoder(SecretMetadata).decode
decode_config = msgspec.msgpack.Decoder(Config).decode
