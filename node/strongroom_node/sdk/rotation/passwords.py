"""Crash-safe password rotation for an account in an external system: no crash or outage loses the password.

The next password is stored before it is sent to the external system, and replaces the previous one once a login with it
succeeds. A rotation that finds a pending password resumes with it. `start_rotation` and `compute_next_step` hold the
logic, and `rotate` performs the I/O:

    async def rotate_role(engine: DatabaseEngine, name: str) -> float | None:       # a task, see `sdk/tasks.py`
        await rotate(role.passwords, StaticUser(engine, name), engine.system.now)
        return engine.system.now() + role.period

With two alternating users, each rotation changes the inactive user's password and then makes that user the current one.
Credentials that a client has read therefore stay valid until the rotation after the next one.
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import Protocol, Self, assert_never

import msgspec


class Account(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A user of an external system and its password."""

    username: str
    password: str = ""

    def __repr__(self) -> str:
        """Omit the password."""
        return f"<Account {self.username}>"


class Passwords(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The account that clients read, and any pending change. The engine stores this in one of its own records.

    The field names are stored. Use `for_account` and the properties instead.
    """

    given: Account
    """The current account, whose credentials clients read."""
    other: Account | None = None
    """The inactive one of two alternating users."""
    next: str = ""
    """The pending password of the account being rotated, which may already be set in the external system."""
    refusals: int = 0
    """How often the latest rotation was rejected. A rejected rotation is retried even if `next` is empty."""
    changed_at: float = 0.0
    """When the current account's password was last rotated, in Unix seconds."""

    @classmethod
    def for_account(
        cls,
        current_account: Account,
        *,
        inactive_account: Account | None = None,
        pending_password: str = "",
        changed_at: float = 0.0,
    ) -> Self:
        """Create the record of an account, or of two alternating accounts."""
        return cls(given=current_account, other=inactive_account, next=pending_password, changed_at=changed_at)

    @property
    def current_account(self) -> Account:
        """Return the account whose credentials clients read."""
        return self.given

    @property
    def inactive_account(self) -> Account | None:
        """Return the inactive one of two alternating accounts, or None if there is only one."""
        return self.other

    @property
    def pending_password(self) -> str:
        """Return the new password of an unfinished rotation, or "" if there is none."""
        return self.next

    @property
    def rejection_count(self) -> int:
        """Return how often the external system rejected the latest rotation."""
        return self.refusals

    def with_current_account(self, account: Account, *, changed_at: float) -> Self:
        """Return a copy with another current account. A pending password stays pending."""
        return msgspec.structs.replace(self, given=account, changed_at=changed_at)

    def with_pending_password(self, password: str, *, rejection_count: int = 0) -> Self:
        """Return a copy with another pending password; "" discards it. The rejection count restarts by default."""
        return msgspec.structs.replace(self, next=password, refusals=rejection_count)

    @property
    def next_account(self) -> Account:
        """Return the account that is rotated next."""
        return self.inactive_account or self.current_account

    def __repr__(self) -> str:
        """Omit the passwords."""
        return f"<Passwords {self.current_account.username}{', changing' if self.pending_password else ''}>"


class Step(Enum):
    """The next action for the account being rotated and its pending password."""

    SET = auto()
    """Set the pending password in the external system."""
    LOG_IN = auto()
    """Verify the pending password by logging in with it."""
    END = auto()
    """Stop, because the rotation has succeeded."""
    GIVE_UP = auto()
    """Raise `RotationRejected`, because the external system rejected the pending password or the login with it."""


class RotationRejected(Exception):
    """The external system rejected the password. Retry later; the stored record determines how to resume."""


class PasswordRejected(Exception):
    """The external system rejects a new password, or a login with it."""


def start_rotation(passwords: Passwords, new_password: str) -> tuple[Passwords, Step]:
    """Return the record to store first, and the first step. `new_password` is a newly generated password."""
    if passwords.pending_password:
        return passwords, Step.LOG_IN  # it may have been set before the node stopped
    return passwords.with_pending_password(new_password), Step.SET


def compute_next_step(
    passwords: Passwords, completed: Step, now: float, *, is_rejected: bool, was_set: bool
) -> tuple[Passwords, Step]:
    """Return the record to store and the step after `completed`. `was_set` says whether this run set the password."""
    if completed is Step.SET and not is_rejected:
        return passwords, Step.LOG_IN
    if completed is Step.LOG_IN and not is_rejected:
        rotated_account = Account(username=passwords.next_account.username, password=passwords.pending_password)
        inactive_account = passwords.inactive_account and passwords.current_account
        return Passwords.for_account(rotated_account, inactive_account=inactive_account, changed_at=now), Step.END
    if completed is Step.LOG_IN and not was_set:
        return passwords, Step.SET
    # A password that was set stays pending. A rejected password is discarded: each login with it would count
    # towards a lockout, and a corrected password policy could not replace it.
    pending_password = passwords.pending_password if completed is Step.LOG_IN else ""
    return passwords.with_pending_password(
        pending_password, rejection_count=passwords.rejection_count + 1
    ), Step.GIVE_UP


class RotationTarget(Protocol):
    """The engine's side of a rotation.

    An exception other than PasswordRejected interrupts the rotation, and the next call of `rotate` resumes it.
    """

    def make_password(self) -> str:
        """Generate a password according to the account's password policy."""

    async def store(self, before: Passwords, after: Passwords) -> None:
        """Store `after`, or raise if the stored record is no longer `before`."""

    async def set_password(self, username: str, password: str) -> None:
        """Change the password. PasswordRejected discards the password, so raise it only if the password is not set.

        In a resumed rotation, an earlier attempt may have set the password that the system now rejects.
        """

    async def log_in(self, username: str, password: str) -> None:
        """Verify the password by logging in. Raises PasswordRejected."""


async def rotate(passwords: Passwords, target: RotationTarget, now: Callable[[], float]) -> Passwords:
    """Start a rotation or resume the pending one, and return the stored record afterwards.

    Raises RotationRejected.
    """
    stored = passwords
    after, step = start_rotation(stored, target.make_password())
    was_set = False
    while True:
        if after != stored:
            await target.store(stored, after)
            stored = after
        username, is_rejected = stored.next_account.username, False
        try:
            match step:
                case Step.SET:
                    await target.set_password(username, stored.pending_password)
                    was_set = True
                case Step.LOG_IN:
                    await target.log_in(username, stored.pending_password)
                case Step.END:
                    return stored
                case Step.GIVE_UP:
                    raise RotationRejected(f"the new password of {username} was rejected")
                case _:
                    assert_never(step)
        except PasswordRejected:
            is_rejected = True
        after, step = compute_next_step(stored, step, now(), is_rejected=is_rejected, was_set=was_set)
