"""Replacing the password of an account in another system, so that no stop and no outage leaves it unknown.

The next password is stored before the other system gets it, and replaces the one before when a login with it worked.
Whoever finds a stored one goes on from there. `begin` and `next_step` decide, `rotate` does what they say:

    async def rotate_role(engine: DatabaseEngine, name: str) -> float | None:       # a task, see `sdk/tasks.py`
        await rotate(role.passwords, StaticUser(engine, name), engine.system.now)
        return engine.system.now() + role.period

With two users that take turns, each rotation changes the one that is not given out, and then gives that out. So what a
program has read works until the rotation after the next one.
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import Final, Protocol, assert_never

import msgspec

REFUSALS_MAX: Final = 2
"""The system may refuse a password for what is in it, so after so many refusals another one is made."""


class Account(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A user of another system and its password."""

    username: str
    password: str = ""

    def __repr__(self) -> str:
        """Without the password."""
        return f"<Account {self.username}>"


class Passwords(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The account that readers get, and a change that has begun. Stored by the engine, in a record of its own."""

    given: Account
    other: Account | None = None
    """The second of two users that take turns."""
    next: str = ""
    """The password that the account whose turn it is shall have, or may have already."""
    refusals: int = 0
    changed_at: float = 0.0
    """When `given` was last changed, in Unix seconds."""

    @property
    def turn(self) -> Account:
        """The account whose password changes."""
        return self.other or self.given

    def __repr__(self) -> str:
        """Without passwords."""
        return f"<Passwords {self.given.username}{', changing' if self.next else ''}>"


class Step(Enum):
    """What is to be done with the account whose turn it is, and the `next` password."""

    SET = auto()
    LOG_IN = auto()
    END = auto()
    GIVE_UP = auto()


class RotationRefused(Exception):
    """The other system refuses the password. The stored record says how to go on; try again later."""


class PasswordRefused(Exception):
    """The other system does not take a password, or lets nobody in with it."""


def begin(passwords: Passwords, made: str) -> tuple[Passwords, Step]:
    """The record to store first, and the first step; `made` is a new password."""
    if passwords.next:
        return passwords, Step.LOG_IN  # it may have been set before the node stopped
    return msgspec.structs.replace(passwords, next=made, refusals=0), Step.SET


def next_step(
    passwords: Passwords, done: Step, now: float, *, is_refused: bool, was_set: bool
) -> tuple[Passwords, Step]:
    """The record to store, and the next step after one was done; `was_set` if the password was set in this run."""
    if done is Step.SET and not is_refused:
        return passwords, Step.LOG_IN
    if done is Step.LOG_IN and not is_refused:
        changed = Account(username=passwords.turn.username, password=passwords.next)
        return Passwords(given=changed, other=passwords.other and passwords.given, changed_at=now), Step.END
    if done is Step.LOG_IN and not was_set:
        return passwords, Step.SET
    refusals = passwords.refusals + 1
    if refusals < REFUSALS_MAX or done is Step.LOG_IN:  # a password that the system accepted is never discarded
        return msgspec.structs.replace(passwords, refusals=refusals), Step.GIVE_UP
    return msgspec.structs.replace(passwords, next="", refusals=0), Step.GIVE_UP


class Keeper(Protocol):
    """What an engine does for a rotation. Any other exception, such as SystemAway, ends it; the next one goes on."""

    def make_password(self) -> str:
        """A new password, by the policy of the account."""

    async def store(self, before: Passwords, after: Passwords) -> None:
        """Store the record, unless somebody has written another one than `before` meanwhile: then raise."""

    async def set_password(self, username: str, password: str) -> None:
        """Change the password. Raise PasswordRefused only if the account certainly does not have it."""

    async def log_in(self, username: str, password: str) -> None:
        """Try the password. Raises PasswordRefused."""


async def rotate(passwords: Passwords, keeper: Keeper, now: Callable[[], float]) -> Passwords:
    """Begin a rotation, or go on with the one that has begun. Returns the record as it is stored afterwards.

    Raises RotationRefused.
    """
    stored = passwords
    after, step = begin(stored, keeper.make_password())
    was_set = False
    while True:
        if after != stored:
            await keeper.store(stored, after)
            stored = after
        username, is_refused = stored.turn.username, False
        try:
            match step:
                case Step.SET:
                    await keeper.set_password(username, stored.next)
                    was_set = True
                case Step.LOG_IN:
                    await keeper.log_in(username, stored.next)
                case Step.END:
                    return stored
                case Step.GIVE_UP:
                    raise RotationRefused(f"the new password of {username} is refused")
                case _:
                    assert_never(step)
        except PasswordRefused:
            is_refused = True
        after, step = next_step(stored, step, now(), is_refused=is_refused, was_set=was_set)
