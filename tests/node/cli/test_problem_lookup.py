"""`operator members` and `audit list` add the server's problems, without changing the tables that scripts parse."""

from datetime import UTC, datetime, timedelta

import pytest

from strongroom_node.problems.declared import nodes, security

MEMBERS = ("operator", "members")
AUDIT_LIST = ("audit", "list", "-detailed")
DEVICES = {"data": {"main/": {"type": "file", "options": {"file_path": "/x"}}}}


def add_members(vault, **standby):
    healthy = {"disk_status": "ok", "conditions": []}
    members = [{"node_id": "a", "active_node": True} | healthy, {"node_id": "b"} | healthy | standby]
    vault.add_response("GET", "sys/ha-status", {"nodes": members})


def set_problems(vault, *problems, path="sys/problems"):
    vault.responses.pop(("GET", path), None)
    vault.add_response("GET", path, {"data": {"problems": [problem.describe() for problem in problems]}})


@pytest.mark.parametrize(
    ("problem_type", "state"),
    [(nodes.NODE_UNREACHABLE, "unreachable"), (nodes.NODE_SEALED, "sealed"), (nodes.NODE_LAGGING, "lagging")],
)
def test_members_warns_of_a_node_that_is_down_and_keeps_its_piped_table(strongroom, vault, problem_type, state):
    add_members(vault)
    set_problems(vault, security.NO_AUDIT_DEVICE.report())
    healthy = strongroom(*MEMBERS)
    assert not healthy.err
    set_problems(vault, problem_type.report(node="b"))
    outcome = strongroom(*MEMBERS)
    assert (outcome.code, outcome.out) == (0, healthy.out)
    assert outcome.err.startswith(f'WARNING! b is {state}.\n"vault operator health"')
    assert strongroom(*MEMBERS, is_terminal=True).out.splitlines()[3].split()[:2] == ["b", state]


@pytest.mark.parametrize("status", [403, 404, 503])
@pytest.mark.parametrize(
    ("standby", "warning"),
    [
        ({}, ""),
        ({"disk_status": None, "conditions": None}, "WARNING! b is unreachable."),
        ({"conditions": ["audit_failing"]}, "WARNING! b is unhealthy (audit_failing)."),
        ({"replica_state": "corrupt"}, "WARNING! b is unhealthy (store corrupt)."),
    ],
)
def test_members_warns_without_the_list_of_problems(strongroom, vault, status, standby, warning):
    add_members(vault, **standby)
    vault.add_response("GET", "sys/problems", {"errors": ["no"]}, status=status)
    outcome = strongroom(*MEMBERS)
    assert (outcome.code, outcome.err.partition("\n")[0], len(vault.requests)) == (0, warning, 2)


def test_members_sends_vault_no_further_request(strongroom, vault):
    vault.add_response("GET", "sys/ha-status", {"nodes": [{"hostname": "a", "active_node": False}]})
    assert (strongroom(*MEMBERS).err, len(vault.requests)) == ("", 1)


def test_autopilot_state_shows_that_a_server_is_not_healthy(strongroom, vault):
    state = {"healthy": False, "servers": {"b": {"name": "b", "healthy": False, "lag_entries": 0}}}
    vault.add_response("GET", "sys/storage/raft/autopilot/state", {"data": state})
    output = strongroom("operator", "raft", "autopilot", "state").out
    assert output.endswith("   b\n      Name:              b\n      Healthy:           false\n\n")


def test_audit_list_shows_the_node_delay_and_error_of_a_failing_device_and_keeps_its_table(strongroom, vault):
    vault.add_response("GET", "sys/audit", DEVICES)
    set_problems(vault, nodes.CLOCK_SKEW.report(node="a"))
    healthy = strongroom(*AUDIT_LIST, is_terminal=False)
    assert not healthy.err
    since = (datetime.now(UTC) - timedelta(hours=2)).timestamp()
    set_problems(vault, security.AUDIT_DEVICE_FAILING.report("is a directory", node="b", subject="main", since=since))
    outcome = strongroom(*AUDIT_LIST)
    assert (outcome.code, outcome.out) == (0, healthy.out)
    assert 'b  for 2h  The audit device "main" cannot write: is a directory\n' in outcome.err


@pytest.mark.parametrize(("is_vault", "is_terminal"), [(False, True), (False, False), (True, True)])
def test_audit_list_works_without_the_list_of_problems(strongroom, vault, is_vault, is_terminal):
    vault.add_response("GET", "sys/audit", DEVICES)
    vault.add_response("GET", "sys/problems", {"errors": ["permission denied"]}, status=403)
    if not is_vault:
        set_problems(vault, path="sys/problems/public")
    outcome = strongroom(*AUDIT_LIST, is_terminal=is_terminal)
    assert (outcome.code, "main/" in outcome.out) == (0, True)
    assert "is unknown" in outcome.err if is_terminal and not is_vault else not outcome.err


def test_audit_list_shows_the_public_problem_of_a_node_that_rejects_audited_requests(strongroom, vault):
    vault.add_response("GET", "sys/audit", DEVICES)
    vault.add_response("GET", "sys/problems", {"errors": ["audit"]}, status=500)
    set_problems(vault, security.AUDIT_FAILING.report(), path="sys/problems/public")
    assert "CRITICAL  audit_failing" in strongroom(*AUDIT_LIST).err
