"""`operator activate` against prepared responses."""

import json

import pytest

HOLD = {"state": "held", "converted_at": "2020-01-01T00:00:00Z", "due": {"expired_leases": {"database/": 2}}}


@pytest.fixture
def activate(strongroom, vault):
    vault.add_response("PUT", "sys/takeover/activate", status=204)
    vault.add_response("PUT", "sys/takeover/activate/team/database", status=204)
    return lambda *words, **options: strongroom("operator", "activate", *words, **options)


def list_writes(vault):
    return [request.path for request in vault.requests if request.method != "GET"]


def test_plan_changes_nothing(activate, vault):
    vault.add_response("GET", "sys/takeover", {"data": HOLD})
    outcome = activate()
    assert (outcome.code, list_writes(vault)) == (2, [])
    assert "2 leases" in outcome.out
    assert "cannot be undone" in outcome.out


def test_token_that_may_not_read_the_report_activates(activate, vault):
    vault.add_response("GET", "sys/takeover", {"errors": ["permission denied"]}, status=403)
    assert json.loads(activate("-yes", "-format=json").out) == {"applied": True, "state": "active"}
    assert list_writes(vault) == ["sys/takeover/activate"]


def test_mount_flag_activates_only_that_mount(activate, vault):
    vault.add_response("GET", "sys/takeover", {"data": HOLD})
    assert activate("-yes", "-mount=team/database/").code == 0
    assert list_writes(vault) == ["sys/takeover/activate/team/database"]


@pytest.mark.parametrize("flag", ["-mount=", "-mount=/", "-namespace=team", "database"])
def test_attempt_to_activate_a_part_never_activates_the_cluster(activate, vault, flag):
    vault.add_response("GET", "sys/takeover", {"data": HOLD})
    assert (activate("-yes", flag).code, list_writes(vault)) == (1, [])


def test_namespace_from_the_environment_never_activates_the_cluster(activate, vault):
    vault.add_response("GET", "sys/takeover", {"data": HOLD})
    assert (activate("-yes", VAULT_NAMESPACE="team").code, list_writes(vault)) == (1, [])


def test_cluster_that_was_never_on_hold_is_an_error(activate, vault):
    outcome = activate("-yes")
    assert (outcome.code, "not on hold" in outcome.err, list_writes(vault)) == (2, True, [])
