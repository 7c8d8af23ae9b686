"""What a real takeover shows on hold, and the lockouts that it carries."""

import pytest
from support.takeover.estates import estate

pytestmark = pytest.mark.interop


@estate
def locked_user(source):
    source.post("sys/auth/locking", type="userpass")
    source.post("sys/auth/locking/tune", user_lockout_config={"lockout_threshold": "2", "lockout_duration": "2h"})
    source.post("auth/locking/users/ann", password="correct")
    for _ in range(3):
        source.with_token("").status("POST", "auth/locking/login/ann", password="wrong")
    return source.get("sys/auth")["locking/"]["accessor"]


def test_user_stays_locked_out_until_unlocked(server, locked_user):
    anonymous = server.with_token("")
    assert anonymous.status("POST", "auth/locking/login/ann", password="correct") == 403
    server.post(f"sys/locked-users/{locked_user}/unlock/ann")
    assert anonymous.status("POST", "auth/locking/login/ann", password="correct") == 200
    assert server.list_omitted("sys/locked-users") == server.list_omitted("core/login/") == {}


def read_hold_flags(server):
    root = server.with_token("", "")
    return [root.call("GET", path).get("on_hold") for path in ("sys/health", "sys/seal-status")]


@estate
def flags_on_hold(source):
    return source.observe_on_hold(read_hold_flags)


def test_status_reports_the_takeover_hold_across_a_restart_until_the_cluster_is_activated(server, flags_on_hold):
    assert flags_on_hold.result() == [None if server.is_reference else True] * 2
    assert read_hold_flags(server) == [None, None]
