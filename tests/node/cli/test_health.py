"""`operator health` against a fake server."""

import json
import time
from types import SimpleNamespace

import pytest
from support.servers.server import free_port

from strongroom_client.errors import ClientError
from strongroom_node.cli.commands import health
from strongroom_node.cli.manual_links import find_manual_root
from strongroom_node.problems.declared import nodes, security
from strongroom_node.problems.recurring import QuotedError, RecurringError, Visibility, build_notes

PUBLIC = "sys/problems/public"
DETAILS = "sys/problems"
HUNG = nodes.DISK_HUNG.report(node="two", since=1).describe()
EXPIRING = security.ISSUER_EXPIRING.report(mount="pki/", subject="root", period="10 days").describe()
UNKNOWN = nodes.NOT_CHECKED.report(subject="x").describe()


def respond(vault, path, *entries):
    vault.add_response("GET", path, {"data": {"problems": entries}})


def list_codes(outcome):
    return [entry["code"] for entry in json.loads(outcome.out)["problems"]]


@pytest.mark.parametrize(("entries", "code"), [([], 0), ([EXPIRING], 3), ([UNKNOWN], 3), ([EXPIRING, HUNG], 4)])
def test_exit_code_is_that_of_the_most_severe_problem(vault, strongroom, entries, code):
    respond(vault, PUBLIC)
    respond(vault, DETAILS, *entries)
    outcome = strongroom("operator", "health", "-format=json")
    assert (outcome.code, json.loads(outcome.out)) == (code, {"problems": entries})


def test_table_has_the_cause_on_the_first_line_and_no_control_characters(vault, strongroom):
    respond(vault, PUBLIC)
    hung = nodes.DISK_HUNG.report(node="two", since=time.time() - 7300).describe()
    respond(vault, DETAILS, hung, EXPIRING | {"summary": "a\x1b[2J\nOK " + "b" * 400})
    assert strongroom("operator", "health").out.splitlines()[:4] == [
        "CRITICAL  disk_hung        two   for 2h  The disk does not respond",
        f"          {nodes.DISK_HUNG.remedy}",
        f"          Runbook: {find_manual_root()}/deploy/runbooks/StrongroomDiskHung.md",
        "WARNING   issuer_expiring  pki/          a [2J OK " + "b" * 400,
    ]


def test_note_follows_the_health_status_and_does_not_change_the_exit_code(vault, strongroom):
    note = security.RECORD_REJECTED.report("no TLS", mount="db/", subject="db/config/a").describe()
    respond(vault, PUBLIC)
    vault.add_response("GET", DETAILS, {"data": {"problems": [], "notes": [note]}})
    outcome = strongroom("operator", "health")
    assert outcome.code == 0
    assert outcome.out.splitlines() == [
        "OK  No problems",
        "NOTE      record_rejected  db/  db/config/a still works as it was stored, but a write would reject it: no TLS",
        f"          {security.RECORD_REJECTED.remedy}",
    ]
    assert json.loads(strongroom("operator", "health", "-format=json").out) == {"problems": [], "notes": [note]}


def test_recurring_error_replaces_ok_and_does_not_change_the_exit_code(vault, strongroom):
    errors = {"one": [RecurringError(QuotedError("it broke", "db/"), 9, 0)]}
    notes = [note.describe() for note in build_notes(errors, get_visibility=lambda _: Visibility.ALL)]
    respond(vault, PUBLIC)
    vault.add_response("GET", DETAILS, {"data": {"problems": [], "notes": notes}})
    outcome = strongroom("operator", "health")
    assert outcome.code == 0
    assert outcome.out.startswith("NOTE      recurring_error  one db/  Requests failed 9 times in the last minute: it")


def test_no_token_is_sent_to_a_node_without_a_quorum(vault, strongroom):
    respond(vault, PUBLIC, nodes.QUORUM_LOST.report(reachable=1, voters=3, quorum=2).describe())
    outcome = strongroom("operator", "health")
    assert (outcome.code, len(vault.paths())) == (4, 1)
    assert "1 of 3 voters reachable" in outcome.out.splitlines()[0]


@pytest.mark.parametrize(
    ("public", "status", "codes", "exit_code"),
    [
        ([], 403, ["not_checked"], 3),
        (None, 404, ["not_checked"], 3),
        ([HUNG], 500, ["disk_hung", "not_checked"], 4),
        ([], 503, ["no_response"], 4),
        (None, 503, ["no_response"], 4),
        ([], 200, ["not_checked"], 3),
    ],
)
def test_missing_details_are_never_reported_as_healthy(vault, strongroom, public, status, codes, exit_code):
    if public is None:
        vault.add_response("GET", PUBLIC, {"errors": ["permission denied"]}, 403)
    else:
        respond(vault, PUBLIC, *public)
    vault.add_response("GET", DETAILS, {"errors": ["failed"]}, status)
    outcome = strongroom("operator", "health", "-format=json")
    assert (list_codes(outcome), outcome.code) == (codes, exit_code)


def test_unreachable_server_is_critical(strongroom):
    outcome = strongroom("operator", "health", VAULT_ADDR=f"http://127.0.0.1:{free_port()}")
    assert (outcome.code, "connection refused" in outcome.out.splitlines()[0]) == (4, True)
    assert "systemctl status strongroom" in outcome.out


def test_timeout_behind_a_node_that_responds_does_not_blame_the_address():
    def call(_method, path):
        if path == DETAILS:
            raise ClientError("timeout")
        return SimpleNamespace(data=lambda: {"problems": [nodes.NODE_SLOW.report(node="(active)").describe()]})

    cause, failure = health.fetch_problems(SimpleNamespace(call=call))
    assert (cause["code"], failure["code"], "VAULT_ADDR" in failure["remedy"]) == ("node_slow", "no_response", False)


def test_watch_prints_each_change_until_it_is_interrupted(vault, strongroom, monkeypatch):
    def sleep(_seconds):
        if len(vault.paths()) == 8:
            raise KeyboardInterrupt

    monkeypatch.setattr(health, "time", SimpleNamespace(sleep=sleep))
    respond(vault, PUBLIC)
    for entries in ([], [], [HUNG], [HUNG]):
        respond(vault, DETAILS, *entries)
    outcome = strongroom("operator", "health", "-watch")
    assert (outcome.code, outcome.out.count("OK  No problems"), outcome.out.count("CRITICAL")) == (4, 1, 1)


def test_one_failing_node_behind_a_balancer_is_not_reported_as_the_cluster(vault, strongroom):
    respond(vault, PUBLIC)
    vault.add_response("GET", DETAILS, {"errors": ["failed"]}, 503)
    respond(vault, DETAILS, EXPIRING)
    assert list_codes(strongroom("operator", "health", "-format=json")) == ["issuer_expiring"]
