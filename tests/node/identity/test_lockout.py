"""User lockout."""

from contextlib import nullcontext

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import build_mount

from strongroom_node.identity import evicted_users
from strongroom_node.identity import lockout as module
from strongroom_node.identity.lockout import LockoutSettings, LoginFailures, UserLockout, count_failure
from strongroom_node.sdk.errors import PermissionDenied


@pytest.fixture
def clock():
    return FakeClock()


def userpass_mount(**rule):
    return build_mount("userpass", is_auth=True, user_lockout=rule)


@pytest.mark.guarantee(label="G35")
def test_five_failures_lock_the_user_for_15_minutes(clock):
    lockout = UserLockout(clock)
    for _ in range(5):
        lockout.check(userpass_mount(), "ann")
        lockout.record_failure(userpass_mount(), "ann")
    with pytest.raises(PermissionDenied):
        lockout.check(userpass_mount(), "ann")
    lockout.check(userpass_mount(), "bob")
    clock.advance(899)
    with pytest.raises(PermissionDenied):
        lockout.check(userpass_mount(), "ann")
    clock.advance(1)
    lockout.check(userpass_mount(), "ann")
    lockout.record_failure(userpass_mount(), "ann")
    lockout.check(userpass_mount(), "ann")


@pytest.mark.parametrize(
    ("names", "other"),
    [
        (("jose", "José", "jos\u00ea", "jo\u015be", "J\u00f6se"), "jos\u00e8"),
        (("ΝΙΚΟΣ", "νικος", "νικοσ", "Νικος", "νικοσ"), "νικος"),
        (("straße", "strasse", "STRASSE", "STRAẞE", "Straße"), "strasse"),
    ],
)
def test_accent_and_case_variants_share_one_failure_counter(clock, names, other):
    """Active Directory treats all of these as the same user."""
    lockout = UserLockout(clock)
    for name in names:
        lockout.record_failure(userpass_mount(), name)
    with pytest.raises(PermissionDenied):
        lockout.check(userpass_mount(), other)
    lockout.unlock(userpass_mount().accessor, names[1])
    lockout.check(userpass_mount(), names[0])


def test_successful_login_resets_the_counter(clock):
    lockout = UserLockout(clock)
    for _ in range(3):
        for _ in range(4):
            lockout.record_failure(userpass_mount(), "ann")
        lockout.record_success(userpass_mount(), "ann")
    lockout.check(userpass_mount(), "ann")


def test_old_failures_expire(clock):
    lockout = UserLockout(clock)
    for _ in range(4):
        lockout.record_failure(userpass_mount(), "ann")
    clock.advance(900)
    lockout.record_failure(userpass_mount(), "ann")
    lockout.check(userpass_mount(), "ann")


def test_counter_resets_only_after_a_period_without_failures():
    """Otherwise an attacker who guesses steadily just below the limit is never locked out."""
    rule = LockoutSettings(counter_reset=10)
    assert count_failure(rule, None, 0) == LoginFailures(1, 0)
    assert count_failure(rule, LoginFailures(1, 0), 9) == LoginFailures(2, 9)
    assert count_failure(rule, LoginFailures(2, 9), 18) == LoginFailures(3, 18)
    assert count_failure(rule, LoginFailures(4, 0), 10) == LoginFailures(1, 10)


def test_mount_tuning_overrides_the_server_config(clock):
    tuned = userpass_mount(lockout_threshold="3", lockout_duration="2s", lockout_counter_reset_duration="30s")
    lockout = UserLockout(
        clock, module.LockoutTables({"all": {"lockout_threshold": "9"}, "userpass": {"lockout_duration": "1h"}})
    )
    assert lockout.get_settings(userpass_mount()) == LockoutSettings(threshold=9, duration=3600)
    assert lockout.get_settings(tuned) == LockoutSettings(3, 2, 30)
    for _ in range(3):
        lockout.record_failure(tuned, "ann")
    with pytest.raises(PermissionDenied):
        lockout.check(tuned, "ann")
    clock.advance(2)
    lockout.check(tuned, "ann")


@pytest.mark.parametrize("disable", [True, "true", "1"])
def test_lockout_can_be_disabled(clock, disable):
    disabled = userpass_mount(lockout_disable=disable, lockout_threshold="1")
    lockout = UserLockout(clock)
    for _ in range(9):
        lockout.record_failure(disabled, "ann")
    lockout.check(disabled, "ann")
    lockout.record_failure(userpass_mount(lockout_threshold=1), "bob")
    lockout.check(disabled, "bob")


@pytest.mark.parametrize("invalid", ["soon", "", None, -3, 0, [], {}, True])
def test_invalid_lockout_setting_falls_back_to_its_default(invalid):
    fields = {"lockout_threshold": invalid, "lockout_duration": invalid, "lockout_counter_reset": invalid}
    assert LockoutSettings().with_overrides(fields) == LockoutSettings()


def test_concurrent_logins_beyond_the_threshold_are_denied_whether_they_succeed_or_fail(clock):
    """All attempts passed `check` before the first one failed. Only `threshold` of them may learn their result."""
    lockout = UserLockout(clock)
    for _ in range(100):
        lockout.check(userpass_mount(), "ann")
    for _ in range(5):
        lockout.record_failure(userpass_mount(), "ann")
    with pytest.raises(PermissionDenied):
        lockout.record_failure(userpass_mount(), "ann")
    lockout.record_success(userpass_mount(), "ann")
    with pytest.raises(PermissionDenied):
        lockout.check(userpass_mount(), "ann")


def test_locked_users_can_be_listed_and_unlocked(clock):
    lockout = UserLockout(clock)
    for name in ("ann", "bob"):
        for _ in range(5):
            lockout.record_failure(userpass_mount(), name)
    accessor = userpass_mount().accessor
    assert lockout.list_locked(clock()) == {accessor: ["ann", "bob"]}
    lockout.unlock(accessor, "ann")
    lockout.unlock(accessor, "nobody")
    lockout.check(userpass_mount(), "ann")
    assert lockout.list_locked(clock()) == {accessor: ["bob"]}
    lockout.delete_for_mount(accessor)
    assert lockout.list_locked(clock()) == {}


def test_failed_logins_with_many_usernames_use_bounded_memory_and_unlock_no_user(clock, monkeypatch):
    monkeypatch.setattr(module, "COUNTERS_MAX", 50)
    monkeypatch.setattr(module, "LOCKOUTS_MAX", 50)
    lockout = UserLockout(clock)
    for _ in range(5):
        lockout.record_failure(userpass_mount(), "ann")
    for number in range(500):
        lockout.record_failure(userpass_mount(), f"made-up-{number}")
    assert lockout._failures.size == 50
    with pytest.raises(PermissionDenied):
        lockout.check(userpass_mount(), "ann")
    once = userpass_mount(lockout_threshold=1, lockout_duration=1)
    for number in range(500):
        lockout.record_failure(once, f"locked-{number}")
        clock.advance(0.1)
    assert lockout._locked.size <= 50
    with pytest.raises(PermissionDenied):
        lockout.check(userpass_mount(), "ann")


def test_lockout_state_of_one_mount_is_not_changed_through_another(clock):
    lockout = UserLockout(clock)
    mount = userpass_mount(lockout_threshold=2)
    other = build_mount("ldap", is_auth=True)
    lockout.record_failure(mount, "ann")
    lockout.record_success(other, "ann")
    lockout.record_success(mount, "bob")
    lockout.record_failure(mount, "ann")
    lockout.check(other, "ann")
    lockout.unlock(other.accessor, "ann")
    lockout.delete_for_mount(other.accessor)
    with pytest.raises(PermissionDenied):
        lockout.check(mount, "ann")


def test_other_namespace_can_neither_unlock_nor_evict_a_locked_user(clock, monkeypatch):
    monkeypatch.setattr(module, "LOCKOUTS_MAX", 4)
    tables = module.LockoutTables()
    lockout = UserLockout(clock, tables, "one")
    other = UserLockout(clock, tables, "two")
    mount = userpass_mount(lockout_threshold=1)
    lockout.record_failure(mount, "ann")
    other.unlock(mount.accessor, "ann")
    for number in range(9):
        other.record_failure(mount, f"user-{number}")
    assert lockout.list_locked(clock()) == {mount.accessor: ["ann"]}


def test_lockout_setting_for_a_mount_type_overrides_the_setting_for_all_types(clock):
    tables = module.LockoutTables({"all": {"disable_lockout": True}, "userpass": {"disable_lockout": False}})
    assert not UserLockout(clock, tables).get_settings(userpass_mount()).disabled


@pytest.mark.parametrize("value", [False, "false", "0", ""])
def test_lockout_disable_set_to_any_form_of_false_leaves_the_lockout_enabled(value):
    assert not LockoutSettings().with_overrides({"lockout_disable": value}).disabled


@pytest.mark.parametrize("failures", [1, 2], ids=["counter", "lockout"])
def test_failed_logins_on_one_mount_evict_nothing_of_another(clock, monkeypatch, failures):
    monkeypatch.setattr(module, "COUNTERS_MAX", 4)
    monkeypatch.setattr(module, "LOCKOUTS_MAX", 4)
    lockout = UserLockout(clock)
    mount = userpass_mount(lockout_threshold=2)
    flooded_mount = build_mount("approle", is_auth=True, user_lockout={"lockout_threshold": 2})
    for _ in range(failures):
        lockout.record_failure(mount, "ann")
    for number in range(20):
        lockout.record_failure(flooded_mount, f"role-{number // failures}")
    tables = lockout._failures, lockout._locked
    assert (mount.accessor, "ann") in tables[failures - 1].get_users(module.ROOT_ID)
    for _ in range(2 - failures):
        lockout.record_failure(mount, "ann")
    with pytest.raises(PermissionDenied):
        lockout.check(mount, "ann")


@pytest.mark.parametrize("failures", [1, 2], ids=["counter", "lockout"])
@pytest.mark.parametrize("event", ["none", "unlock", "expiry"])
def test_evicted_entry_applies_until_it_is_unlocked_or_expires(clock, monkeypatch, failures, event):
    monkeypatch.setattr(module, "COUNTERS_MAX", 4)
    monkeypatch.setattr(module, "LOCKOUTS_MAX", 4)
    monkeypatch.setattr(evicted_users.secrets, "token_bytes", bytes)
    lockout = UserLockout(clock)
    mount = userpass_mount(lockout_threshold=2)
    for number in range(20):
        lockout.record_failure(mount, f"user-{number // failures}")
    clock.advance(900 if event == "expiry" else 899)
    if event == "unlock":
        lockout.unlock(mount.accessor, "user-0")
    for _ in range(2 - failures):
        lockout.record_failure(mount, "user-0")
    with pytest.raises(PermissionDenied) if event == "none" else nullcontext():
        lockout.check(mount, "user-0")


def test_evicted_entry_does_not_apply_to_another_user_of_its_slot(monkeypatch):
    monkeypatch.setattr(evicted_users, "_SLOT_COUNT", 1)
    users = evicted_users.EvictedUsers()
    users.put("one", ("mount", "ann"), 3, 1.5)
    assert users.pop("one", ("mount", "bob")) is users.pop("two", ("mount", "ann")) is None
    assert users.pop("one", ("mount", "ann")) == (3, 1.5)


@pytest.mark.parametrize("character", ["\ufdfa", "\ud7a3", "ß"])
def test_alias_that_normalization_expands_is_truncated_and_can_be_unlocked(clock, character):
    lockout = UserLockout(clock)
    mount = userpass_mount(lockout_threshold=1)
    lockout.record_failure(mount, character * 256)
    (alias,) = lockout.list_locked(clock())[mount.accessor]
    assert len(alias) == 256
    lockout.unlock(mount.accessor, alias)
    lockout.check(mount, character * 256)


def test_full_lockout_table_is_scanned_at_most_once_a_second(clock, monkeypatch):
    monkeypatch.setattr(module, "LOCKOUTS_MAX", 4)
    scans = []
    monkeypatch.setattr(module.LockoutTables, "_delete_expired_lockouts", scans.append)
    lockout = UserLockout(clock)
    for number in range(20):
        lockout.record_failure(userpass_mount(lockout_threshold=1), f"user-{number}")
        clock.advance(0.125)
    assert len(scans) == 2


def test_wrong_passwords_from_different_addresses_share_one_failure_counter(clock):
    lockout = UserLockout(clock)
    for host in range(5):
        lockout.record_failure(userpass_mount(), "ann", f"192.0.2.{host}")
    with pytest.raises(PermissionDenied):
        lockout.check(userpass_mount(), "ann", "192.0.2.99")
