"""User lockout."""

import pytest
from support.harness.mounted import Clock, a_mount

from strongroom_node.identity import lockout as module
from strongroom_node.identity.lockout import LockoutRule, LoginFailures, UserLockout, count_failure
from strongroom_node.sdk.errors import PermissionDenied


@pytest.fixture
def clock():
    return Clock()


def mount(**rule):
    return a_mount("userpass", is_auth=True, user_lockout=rule)


def test_five_failures_lock_for_a_quarter_of_an_hour(clock):
    lockout = UserLockout(clock)
    for _ in range(5):
        lockout.check(mount(), "ann")
        lockout.record_failure(mount(), "ann")
    with pytest.raises(PermissionDenied):
        lockout.check(mount(), "ann")
    lockout.check(mount(), "bob")
    clock.advance(899)
    with pytest.raises(PermissionDenied):
        lockout.check(mount(), "ann")
    clock.advance(1)
    lockout.check(mount(), "ann")
    lockout.record_failure(mount(), "ann")
    lockout.check(mount(), "ann")


@pytest.mark.parametrize(
    ("names", "other"),
    [
        (("jose", "José", "jos\u00ea", "jo\u015be", "J\u00f6se"), "jos\u00e8"),
        (("ΝΙΚΟΣ", "νικος", "νικοσ", "Νικος", "νικοσ"), "νικος"),
        (("straße", "strasse", "STRASSE", "STRAẞE", "Straße"), "strasse"),
    ],
)
def test_accents_and_case_bring_no_further_tries(clock, names, other):
    """Active Directory takes each of these for the same person."""
    lockout = UserLockout(clock)
    for name in names:
        lockout.record_failure(mount(), name)
    with pytest.raises(PermissionDenied):
        lockout.check(mount(), other)
    lockout.unlock(mount().accessor, names[1])
    lockout.check(mount(), names[0])


def test_a_success_forgets_the_failures(clock):
    lockout = UserLockout(clock)
    for _ in range(3):
        for _ in range(4):
            lockout.record_failure(mount(), "ann")
        lockout.record_success(mount(), "ann")
    lockout.check(mount(), "ann")


def test_failures_grow_old(clock):
    lockout = UserLockout(clock)
    for _ in range(4):
        lockout.record_failure(mount(), "ann")
    clock.advance(900)
    lockout.record_failure(mount(), "ann")
    lockout.check(mount(), "ann")


def test_the_count_begins_anew_when_there_was_no_failure_for_a_while():
    """Else whoever guesses at a steady pace just below the limit is never stopped."""
    rule = LockoutRule(counter_reset=10)
    assert count_failure(rule, None, 0) == LoginFailures(1, 0)
    assert count_failure(rule, LoginFailures(1, 0), 9) == LoginFailures(2, 9)
    assert count_failure(rule, LoginFailures(2, 9), 18) == LoginFailures(3, 18)
    assert count_failure(rule, LoginFailures(4, 0), 10) == LoginFailures(1, 10)


def test_the_mount_sets_its_rule(clock):
    tuned = mount(lockout_threshold="3", lockout_duration="2s", lockout_counter_reset_duration="30s")
    lockout = UserLockout(
        clock, module.LockoutTables({"all": {"lockout_threshold": "9"}, "userpass": {"lockout_duration": "1h"}})
    )
    assert lockout.get_rule(mount()) == LockoutRule(threshold=9, duration=3600)
    assert lockout.get_rule(tuned) == LockoutRule(3, 2, 30)
    for _ in range(3):
        lockout.record_failure(tuned, "ann")
    with pytest.raises(PermissionDenied):
        lockout.check(tuned, "ann")
    clock.advance(2)
    lockout.check(tuned, "ann")


@pytest.mark.parametrize("disable", [True, "true", "1"])
def test_it_can_be_switched_off(clock, disable):
    off = mount(lockout_disable=disable, lockout_threshold="1")
    lockout = UserLockout(clock)
    for _ in range(9):
        lockout.record_failure(off, "ann")
    lockout.check(off, "ann")
    lockout.record_failure(mount(lockout_threshold=1), "bob")
    lockout.check(off, "bob")


@pytest.mark.parametrize("nonsense", ["soon", "", None, -3, 0, [], {}, True])
def test_nonsense_in_the_configuration_does_not_weaken_the_rule(nonsense):
    given = {"lockout_threshold": nonsense, "lockout_duration": nonsense, "lockout_counter_reset": nonsense}
    assert LockoutRule().with_overrides(given) == LockoutRule()


def test_many_at_once_do_not_tell_which_was_right(clock):
    """All passed `check` before the first was decided; only as many may learn anything as the threshold allows."""
    lockout = UserLockout(clock)
    for _ in range(100):
        lockout.check(mount(), "ann")
    for _ in range(5):
        lockout.record_failure(mount(), "ann")
    with pytest.raises(PermissionDenied):
        lockout.record_failure(mount(), "ann")
    with pytest.raises(PermissionDenied):
        lockout.record_success(mount(), "ann")


def test_operators_see_and_unlock(clock):
    lockout = UserLockout(clock)
    for name in ("ann", "bob"):
        for _ in range(5):
            lockout.record_failure(mount(), name)
    accessor = mount().accessor
    assert lockout.list_locked(clock()) == {accessor: ["ann", "bob"]}
    lockout.unlock(accessor, "ann")
    lockout.unlock(accessor, "nobody")
    lockout.check(mount(), "ann")
    assert lockout.list_locked(clock()) == {accessor: ["bob"]}
    lockout.delete_for_mount(accessor)
    assert lockout.list_locked(clock()) == {}


def test_a_flood_of_names_is_bounded_and_frees_nobody(clock, monkeypatch):
    monkeypatch.setattr(module, "COUNTERS_MAX", 50)
    monkeypatch.setattr(module, "LOCKS_MAX", 50)
    lockout = UserLockout(clock)
    for _ in range(5):
        lockout.record_failure(mount(), "ann")
    for number in range(500):
        lockout.record_failure(mount(), f"made-up-{number}")
    assert lockout._failures.size == 50
    with pytest.raises(PermissionDenied):
        lockout.check(mount(), "ann")
    once = mount(lockout_threshold=1, lockout_duration=1)
    for number in range(500):
        lockout.record_failure(once, f"locked-{number}")
        clock.advance(0.1)
    assert lockout._locked.size <= 50
    with pytest.raises(PermissionDenied):
        lockout.check(mount(), "ann")
