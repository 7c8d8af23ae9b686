"""A second `operator roll` of the same cluster is rejected while the first one runs."""

import os

import pytest
from support.samples.ha_status import describe_node

from strongroom_node.cli.roll.runner import RollRunner

pytestmark = pytest.mark.skipif(os.environ.get("LAPTOP_PLATFORM") == "win32", reason="not applicable: needs flock")

COMMAND = ("operator", "roll", "-yes", "/bin/true", "{node}")


@pytest.fixture(autouse=True)
def cluster(vault):
    nodes = [describe_node(name, active_node=name == "a", api_address=vault.address) for name in "abc"]
    vault.add_response("GET", "sys/ha-status", {"nodes": nodes})
    set_cluster_id(vault, "first")


def set_cluster_id(vault, cluster_id):
    vault.responses.pop(("GET", "sys/seal-status"), None)
    vault.add_response("GET", "sys/seal-status", {"cluster_id": cluster_id, "recovery_seal": True})


@pytest.mark.parametrize(("cluster_id", "code"), [("first", 1), ("../second", 0)])
def test_roll_excludes_another_of_the_same_cluster_until_it_ends(strongroom, vault, monkeypatch, cluster_id, code):
    outcomes = []

    def start_second_roll(_runner):
        monkeypatch.setattr(RollRunner, "run", lambda _: None)
        set_cluster_id(vault, cluster_id)
        outcomes.append(strongroom(*COMMAND))

    monkeypatch.setattr(RollRunner, "run", start_second_roll)
    assert strongroom(*COMMAND).code == 0
    assert [(each.code, 'Another "operator roll"' in each.err) for each in outcomes] == [(code, bool(code))]
    assert strongroom(*COMMAND).code == 0


def test_roll_warns_and_continues_without_a_writable_home_directory(strongroom, monkeypatch, tmp_path):
    monkeypatch.setattr(RollRunner, "run", lambda _: None)
    outcome = strongroom(*COMMAND, HOME=str(tmp_path / "missing"))
    assert (outcome.code, "Cannot lock" in outcome.err) == (0, True)
