"""User lockout: after too many failed logins, a user is temporarily denied even with the correct password.

The state is in memory on the active node, which handles all logins. It is bounded: a flood of bogus usernames evicts
the oldest entries of the flooded mount into `EvictedUsers`, from which a user's next login restores them. Names that do
not exist are counted and evicted like the others, because any difference would reveal which users exist.

Many hosts share an AppRole's role ID, so its failures are counted twice: for each client address, and with a higher
threshold for all addresses together. One host with an expired secret ID therefore locks out only itself, and a
generated secret ID passes either lockout (`EngineType.is_exempt_from_lockout`).
"""

from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

import structlog

from strongroom_node.identity.evicted_users import EvictedUsers
from strongroom_node.sdk.diagnosis.notes import note_failure
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.validation import NAME_CHARACTERS_MAX, fold_case, strip_accents
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration

_log = structlog.get_logger("identity")


COUNTERS_MAX: Final = 50_000
LOCKOUTS_MAX: Final = 50_000
_SWEEP_INTERVAL_SECONDS: Final = 1.0
"""Minimum interval between scans of a full table for expired lockouts. One scan takes up to 16 ms."""
_SHARED_THRESHOLD_FACTOR: Final = 10
"""How many addresses' worth of failures lock a role ID out everywhere. This limits guesses at a custom secret ID."""
LOG_LINES_PER_MINUTE_MAX: Final = 100
"""Clients without a token can start a lockout with every few requests, which must not flood the log."""

UserKey = tuple[str, ...]
"""A mount accessor, an alias name and, if the entry applies to only one client address, that address.

The name is case-folded and stripped of accents, because some auth methods ignore case and accents.
"""


@dataclass(frozen=True, slots=True)
class LockoutSettings:
    """The lockout settings of a mount. Durations are in seconds."""

    threshold: int = 5
    duration: float = 900.0
    counter_reset: float = 900.0
    disabled: bool = False

    def with_overrides(self, overrides: Mapping[str, Any]) -> LockoutSettings:
        """Return a copy with the overrides from a configuration that uses Vault's names. Ignore invalid values."""
        return LockoutSettings(
            threshold=max(1, int(_read_positive_number(overrides, "lockout_threshold", self.threshold))),
            duration=_read_positive_number(overrides, "lockout_duration", self.duration),
            counter_reset=_read_positive_number(overrides, "lockout_counter_reset_duration", self.counter_reset)
            if "lockout_counter_reset_duration" in overrides
            else _read_positive_number(overrides, "lockout_counter_reset", self.counter_reset),
            disabled=_is_true(overrides.get("lockout_disable", overrides.get("disable_lockout", self.disabled))),
        )


def resolve_lockout_settings(server_config: Mapping[str, Any], mount: Mount) -> LockoutSettings:
    """Return a mount's lockout settings. Precedence: the mount, the server's block for its type, then "all"."""
    settings = LockoutSettings()
    for overrides in (server_config.get("all"), server_config.get(mount.type), mount.config.user_lockout):
        if overrides:
            settings = settings.with_overrides(overrides)
    return settings


def describe_lockout(stored: Mapping[str, Any]) -> dict[str, int | bool]:
    """Return a mount's own lockout settings as Vault does: numbers, with 0 where the server's value applies."""
    if not stored:
        return {}
    settings = LockoutSettings(threshold=0, duration=0, counter_reset=0).with_overrides(stored)
    return {
        "user_lockout_threshold": int(_read_positive_number(stored, "lockout_threshold", 0)),
        "user_lockout_duration": int(settings.duration),
        "user_lockout_counter_reset_duration": int(settings.counter_reset),
        "user_lockout_disable": settings.disabled,
    }


@dataclass(frozen=True, slots=True)
class LoginFailures:
    """The number of failed logins, and the Unix time of the last one; for all addresses of a role ID, of the first."""

    count: int
    last_failure_at: float


def count_failure(settings: LockoutSettings, previous: LoginFailures | None, now: float) -> LoginFailures:
    """Add one failure to the count, or restart the count if the counter reset interval has passed."""
    if previous is None or now - previous.last_failure_at >= settings.counter_reset:
        return LoginFailures(1, now)
    return LoginFailures(previous.count + 1, now)


class _UserTable[T]:
    """A value per namespace and user. When it is full, the largest mount of the largest namespace loses its oldest.

    A tenant therefore cannot evict other tenants' lockouts by flooding the table. Nor can failed AppRole logins, which
    cost almost nothing, evict the lockouts that protect another mount's passwords.
    """

    def __init__(self, entries_max: int, *, on_evict: Callable[[str, UserKey, T], None]) -> None:
        self._on_evict = on_evict
        self.size, self.entries_max = 0, entries_max
        self._by_namespace: dict[str, dict[UserKey, T]] = {}
        self._eviction_queues: dict[str, dict[str, OrderedDict[UserKey, None]]] = {}
        """The users by namespace ID and mount accessor, oldest first."""

    def list_namespace_ids(self) -> list[str]:
        return list(self._by_namespace)

    def get_users(self, namespace_id: str) -> Mapping[UserKey, T]:
        return self._by_namespace.get(namespace_id, {})

    def pop(self, namespace_id: str, user: UserKey) -> T | None:
        users = self._by_namespace.get(namespace_id)
        if users is None or user not in users:
            return None
        self.size -= 1
        queues = self._eviction_queues[namespace_id]
        accessor = user[0]
        del queues[accessor][user]
        if not queues[accessor]:
            del queues[accessor]
        if len(users) == 1:
            del self._eviction_queues[namespace_id]
            del self._by_namespace[namespace_id]
        return users.pop(user)

    def put(self, namespace_id: str, user: UserKey, value: T) -> None:
        self.pop(namespace_id, user)
        self._by_namespace.setdefault(namespace_id, {})[user] = value
        accessor = user[0]
        self._eviction_queues.setdefault(namespace_id, {}).setdefault(accessor, OrderedDict())[user] = None
        self.size += 1
        if self.size > self.entries_max:
            largest_id, users = max(self._by_namespace.items(), key=lambda item: len(item[1]))
            longest_queue = max(self._eviction_queues[largest_id].values(), key=len)
            oldest = next(iter(longest_queue))
            self._on_evict(largest_id, oldest, users[oldest])
            self.pop(largest_id, oldest)


class LockoutTables:
    """The failure counters and lockouts of all namespaces. They are retained when a namespace is evicted from memory.

    `server_config` is the server-wide configuration, keyed by auth method type or by "all".
    """

    def __init__(self, server_config: Mapping[str, Any] | None = None) -> None:
        self.server_config = server_config or {}
        self.failures: _UserTable[LoginFailures] = _UserTable(COUNTERS_MAX, on_evict=self._evict_counter)
        self.locked: _UserTable[float] = _UserTable(LOCKOUTS_MAX, on_evict=self._evict_lockout)
        self._swept_at = -_SWEEP_INTERVAL_SECONDS
        self._evicted = EvictedUsers()
        self._log_minute = 0.0
        self._log_line_count = 0

    def _evict_counter(self, namespace_id: str, user: UserKey, failures: LoginFailures) -> None:
        self._evicted.put(namespace_id, user, failures.count, failures.last_failure_at)

    def _evict_lockout(self, namespace_id: str, user: UserKey, locked_until: float) -> None:
        self._evicted.put(namespace_id, user, 0, locked_until)  # no counter is 0

    def restore_user(self, namespace_id: str, user: UserKey) -> None:
        """Return a user's counter or lockout to its table, if it was evicted."""
        match self._evicted.pop(namespace_id, user):
            case (0, locked_until):
                self.locked.put(namespace_id, user, locked_until)
            case (count, last_failure_at):
                self.failures.put(namespace_id, user, LoginFailures(count, last_failure_at))

    def lock_user(self, namespace_id: str, user: UserKey, locked_until: float, now: float) -> None:
        """Add a lockout. If the table is full, delete the expired lockouts first, unless that was just done."""
        if self.locked.size >= self.locked.entries_max and abs(now - self._swept_at) >= _SWEEP_INTERVAL_SECONDS:
            self._swept_at = now
            self._delete_expired_lockouts(now)
        self.locked.put(namespace_id, user, locked_until)

    def log_lockout(self, now: float, **fields: object) -> None:
        """Log the start of a lockout, unless this minute has had too many."""
        if now // 60 != self._log_minute:
            self._log_minute = now // 60
            self._log_line_count = 0
        self._log_line_count += 1
        if self._log_line_count <= LOG_LINES_PER_MINUTE_MAX:
            _log.warning("user locked out; see sys/locked-users", **fields)

    def _delete_expired_lockouts(self, now: float) -> None:
        for namespace_id in self.locked.list_namespace_ids():
            users = self.locked.get_users(namespace_id)
            for user in [user for user, expires_at in users.items() if expires_at <= now]:
                self.locked.pop(namespace_id, user)

    def count_locked(self, now: float) -> int:
        """Count the locked-out users of all namespaces."""
        locked = self.locked
        return sum(
            len({user[:2] for user, expires_at in locked.get_users(namespace_id).items() if expires_at > now})
            for namespace_id in locked.list_namespace_ids()
        )


class UserLockout:
    """One namespace's failed login counters and lockouts, by mount and alias. `now` returns Unix seconds."""

    def __init__(
        self, now: Callable[[], float], tables: LockoutTables | None = None, namespace_id: str = ROOT_ID
    ) -> None:
        """Use the entries of `namespace_id` in the shared `tables`."""
        self._now = now
        self._tables = tables = tables or LockoutTables()
        self._failures, self._locked = tables.failures, tables.locked
        self._namespace_id = namespace_id

    @property
    def server_config(self) -> Mapping[str, Any]:
        """Return the server-wide configuration."""
        return self._tables.server_config

    def configure(self, server_config: Mapping[str, Any]) -> None:
        """Replace the server-wide configuration."""
        self._tables.server_config = server_config

    def get_settings(self, mount: Mount) -> LockoutSettings:
        """Return a mount's lockout settings."""
        return resolve_lockout_settings(self.server_config, mount)

    def check(self, mount: Mount, alias: str, address: str = "") -> None:
        """Raise PermissionDenied if the user is locked out. Call this before attempting the login."""
        if self.is_locked(mount, alias, address):
            note_failure(
                "The user is locked out after too many failed logins.",
                f"Wait for the lockout to expire, or write to sys/locked-users/{mount.accessor}/unlock/NAME.",
            )
            raise PermissionDenied

    def is_locked(self, mount: Mount, alias: str, address: str = "") -> bool:
        """Return whether the user is locked out at this address."""
        for user in _list_user_keys(mount, alias, address):
            self._tables.restore_user(self._namespace_id, user)
            expires_at = self._locked.get_users(self._namespace_id).get(user)
            if expires_at is None:
                continue
            if expires_at <= self._now():
                self._locked.pop(self._namespace_id, user)
            elif not self.get_settings(mount).disabled:
                return True
        return False

    def record_failure(self, mount: Mount, alias: str, address: str = "") -> None:
        """Record a failed login.

        Raises PermissionDenied if the user was locked out while this login was in flight. Otherwise an attacker who
        sends many guesses concurrently would learn which one was correct.
        """
        self.check(mount, alias, address)
        settings = self.get_settings(mount)
        if settings.disabled:
            return
        now = self._now()
        users = _list_user_keys(mount, alias, address)
        for user in users:
            is_shared = user != users[0]
            previous = self._failures.pop(self._namespace_id, user)
            failures = count_failure(settings, previous, now)
            if is_shared and previous is not None and failures.count > 1:
                # A fixed window: otherwise two hosts that keep retrying would reach any threshold in the end.
                failures = LoginFailures(failures.count, previous.last_failure_at)
            if failures.count < settings.threshold * (_SHARED_THRESHOLD_FACTOR if is_shared else 1):
                self._failures.put(self._namespace_id, user, failures)
                continue
            self._tables.lock_user(self._namespace_id, user, now + settings.duration, now)
            self._tables.log_lockout(  # without the alias, which may be a role ID or a mistyped password
                now,
                mount=mount.path,
                mount_accessor=mount.accessor,
                remote_address=address,
                all_addresses=user == users[-1],
                seconds=settings.duration,
            )

    def record_success(self, mount: Mount, alias: str, address: str = "") -> None:
        """Reset the user's failure counters. A lockout stays in effect."""
        for user in _list_user_keys(mount, alias, address):
            self._failures.pop(self._namespace_id, user)

    def unlock(self, accessor: str, alias: str) -> None:
        """Clear a user's lockouts and failure counters, at all addresses."""
        user = build_user_key(accessor, alias)
        self._tables.restore_user(self._namespace_id, user)
        self._delete_entries(user)

    def list_namespace_ids(self) -> list[str]:
        """Return the IDs of all namespaces that may have locked-out users."""
        return self._locked.list_namespace_ids()

    def list_locked(self, now: float, namespace_id: str = "") -> dict[str, list[str]]:
        """Return the locked-out aliases by mount accessor. `namespace_id` defaults to this namespace."""
        locked_users: dict[str, list[str]] = {}
        users = self._locked.get_users(namespace_id or self._namespace_id)
        for accessor, alias in dict.fromkeys(user[:2] for user, expires_at in users.items() if expires_at > now):
            locked_users.setdefault(accessor, []).append(alias)
        return locked_users

    def delete_for_mount(self, accessor: str) -> None:
        """Delete the counters and lockouts of a mount's users."""
        self._delete_entries((accessor,))

    def _delete_entries(self, prefix: tuple[str, ...]) -> None:
        for table in (self._failures, self._locked):
            for user in [user for user in table.get_users(self._namespace_id) if user[: len(prefix)] == prefix]:
                table.pop(self._namespace_id, user)


def _list_user_keys(mount: Mount, alias: str, address: str) -> tuple[UserKey, ...]:
    """Return the keys under which a login counts: the narrowest first, and the one for all addresses last."""
    user = build_user_key(mount.accessor, alias)
    return ((*user, address), user) if mount.type == "approle" else (user,)


def build_user_key(accessor: str, alias: str) -> tuple[str, str]:
    """Normalize the alias, so that variants that an LDAP server treats as one name share one failure counter.

    The result is truncated, because normalization turns some characters into as many as 18.
    """
    return accessor, strip_accents(fold_case(alias))[:NAME_CHARACTERS_MAX]


def _read_positive_number(overrides: Mapping[str, Any], name: str, default: float) -> float:
    value = overrides.get(name)
    if value is None or isinstance(value, bool) or not isinstance(value, (str, int, float)):
        return default
    try:
        seconds = parse_duration(value)
    except DurationInvalid:
        return default
    return seconds if seconds > 0 else default


def _is_true(value: Any) -> bool:
    return value in (True, "true", "True", "TRUE", "1", "t")
