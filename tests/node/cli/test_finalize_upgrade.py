"""`operator finalize-upgrade` against prepared responses."""

import json

import pytest

from strongroom_cluster.formats import PREVIOUS_RELEASE
from strongroom_node.cli.roll.members import RELEASE_MIN

PATH = "sys/storage/finalize-upgrade"
HELD = {"current": 8, "latest": 9, "rollback_possible": True, "rollback_version": "0.9.0", "waiting_for": []}
FINAL = HELD | {"current": 9, "rollback_possible": False, "rollback_version": None}


@pytest.fixture
def finalize(strongroom, vault):
    def run(state, *words):
        vault.add_response("GET", "sys/ha-status", {"data": {"nodes": [], "storage_format": state}})
        vault.add_response("PUT", PATH, {"data": FINAL})
        outcome = strongroom("operator", "finalize-upgrade", *words)
        return outcome, [request.path for request in vault.requests if request.method != "GET"]

    return run


def test_plan_names_the_lost_rollback_and_the_awaited_nodes_and_changes_nothing(finalize):
    outcome, writes = finalize(HELD | {"waiting_for": ["the node n2"]})
    assert (outcome.code, writes) == (2, [])
    assert "no longer be rolled back to 0.9.0" in outcome.out
    assert "waits for: the node n2" in outcome.out


def test_yes_raises_the_format(finalize):
    outcome, writes = finalize(HELD, "-yes", "-format=json")
    assert (json.loads(outcome.out), writes) == ({"applied": True, **FINAL}, [PATH])


@pytest.mark.parametrize(("state", "has_rollback"), [(FINAL, False), (HELD | {"latest": 8}, True)])
def test_cluster_with_the_latest_format_needs_nothing(finalize, state, has_rollback):
    outcome, writes = finalize(state)
    assert (outcome.code, writes, "rollback to 0.9.0 stays possible" in outcome.out) == (0, [], has_rollback)


def test_server_without_storage_formats_is_an_error(finalize):
    outcome, writes = finalize(None, "-yes")
    assert (outcome.code, writes, "reports no storage format" in outcome.err) == (2, [], True)


def test_output_policy_allows_the_plan_and_the_write(strongroom):
    policy = strongroom("operator", "finalize-upgrade", "-output-policy").out
    assert 'path "sys/ha-status" {\n  capabilities = ["read"]' in policy
    assert f'path "{PATH}" {{\n  capabilities = ["create", "update", "sudo"]' in policy


def test_cli_and_server_agree_on_the_previous_release():
    """The CLI imports no server code, so it has a copy of the number."""
    assert RELEASE_MIN == PREVIOUS_RELEASE
