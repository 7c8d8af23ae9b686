"""Password rotation, with crashes, outages and rejections at every step."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.rotation.password_schedule import RotationTimes
from strongroom_node.sdk.rotation.passwords import Account, PasswordRejected, Passwords, RotationRejected, rotate


class Stopped(Exception):
    """Simulates a crash of the node, or an unresponsive external system."""


class Users:
    """An external system with users, and a node that crashes according to a script."""

    def __init__(self, passwords, script=()):
        self.stored, self.external, self.generated_count, self._script = passwords, {}, 0, iter(script)

    def _next_event(self):
        return next(self._script, "")

    def make_password(self):
        self.generated_count += 1
        return f"p{self.generated_count}"

    async def store(self, before, after):
        assert before == self.stored
        if self._next_event() == "stop":
            raise Stopped
        self.stored = after

    async def set_password(self, username, password):
        event = self._next_event()
        if event == "stop":
            raise Stopped
        if event == "refuse":
            raise PasswordRejected
        self.external[username] = password
        if event == "stop after":
            raise Stopped

    async def log_in(self, username, password):
        if self._next_event().startswith("stop"):
            raise Stopped
        if self.external.get(username) != password:
            raise PasswordRejected

    def accepts(self, account, *other_passwords):
        return self.external.get(account.username) in (account.password, *other_passwords)


async def run(users, times):
    for _ in range(times):
        try:
            users.stored = await rotate(users.stored, users, lambda: 7.0)
        except Stopped, RotationRejected:
            continue


ONE = Passwords(given=Account(username="app"))
TWO = Passwords(given=Account(username="app_a"), other=Account(username="app_b"))
SCRIPT = st.lists(st.sampled_from(["", "", "stop", "stop after", "refuse"]), max_size=30)


@pytest.mark.integration
@given(SCRIPT)
async def test_interrupted_rotation_of_a_single_user_never_loses_its_password(script):
    users = Users(ONE, script)
    for _ in range(8):
        await run(users, 1)
        if users.external:
            assert users.accepts(users.stored.current_account, users.stored.pending_password)
    users._script = iter(())
    before = users.stored.current_account.password
    await run(users, 1)
    assert users.accepts(users.stored.current_account)
    assert users.stored.current_account.password != before
    assert (users.stored.pending_password, users.stored.changed_at) == ("", 7.0)


@pytest.mark.integration
@given(SCRIPT)
async def test_password_of_an_alternating_user_stays_valid_until_the_second_rotation(script):
    users = Users(TWO, script)
    read = [users.stored.current_account]
    for _ in range(12):
        await run(users, 1)
        if users.stored.current_account != read[-1]:
            read.append(users.stored.current_account)
        assert all(users.accepts(account) for account in read[-1:] if account.password)
        if len(read) > 2 and not users.stored.pending_password:
            assert users.accepts(read[-2])
    assert {account.username for account in read[1:]} <= {"app_a", "app_b"}


async def test_a_rejected_password_is_discarded():
    users = Users(ONE, ["", "refuse"])
    with pytest.raises(RotationRejected, match="of app was rejected"):
        await rotate(users.stored, users, lambda: 0.0)
    assert (users.stored.pending_password, users.stored.rejection_count) == ("", 1)
    assert (await rotate(users.stored, users, lambda: 0.0)).current_account.password == "p2"


def test_repr_omits_the_passwords():
    passwords = Passwords(given=Account(username="app", password="secret-1"), next="secret-2")
    assert "secret" not in f"{passwords!r} {passwords.current_account!r} {passwords}"


async def test_new_password_is_kept_even_if_the_verification_login_keeps_failing():
    class Unverifiable(Users):
        async def log_in(self, username, password):
            raise PasswordRejected

    users = Unverifiable(ONE)
    for _ in range(4):
        await run(users, 1)
        assert users.accepts(users.stored.current_account, users.stored.pending_password)


def test_last_rotation_time_in_the_future_does_not_postpone_the_next_rotation():
    passwords = Passwords(given=Account(username="app"), changed_at=9000.0)
    assert RotationTimes(period=60).compute_due_time_after_write(passwords, 100.0) == 160
