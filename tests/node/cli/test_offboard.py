"""`identity offboard` prints its plan, changes nothing without `-yes`, and waits for the revocation."""

import json

import pytest

from strongroom_node.cli.commands import offboard

PATH = "sys/offboard/e1"
HOLDINGS = {
    "tokens": 1,
    "leases": 2,
    "child_tokens": 0,
    "shares": None,
    "wrapped_responses": 0,
    "requests": 0,
    "approvals": 0,
}
PLAN = {"entity_id": "e1", "display_name": "ann", "state": "none", "is_self": False, "holdings": HOLDINGS}
REPORT = {
    "next_steps": ["Rotate 1 secret that they know."],
    "secrets_to_rotate": [{"path": "kv/data/\x1bdb", "last_time": "2030-01-02T03:04:05Z", "updated_time": None}],
    "surviving_credentials": [],
    "requests_to_review": [],
    "limitations": ["No audit device."],
    "uncovered": [],
}


def prepare(vault, *states, is_self=False):
    plan = PLAN | {"is_self": is_self}
    vault.add_response("GET", "identity/entity/name/ann", {"data": {"id": "e1"}})
    vault.add_response("GET", f"{PATH}?report=false", {"data": plan})
    vault.add_response("GET", f"{PATH}?report=true", {"data": plan | REPORT})
    for number, state in enumerate(states):
        vault.add_response(*(("GET", f"{PATH}/status") if number else ("PUT", PATH)), {"data": {"state": state}})


def list_writes(vault):
    return [request.json for request in vault.requests if request.method == "PUT"]


@pytest.mark.parametrize(("flags", "code"), [((), 2), (("-dry-run",), 0)])
def test_plan_is_printed_and_nothing_is_written_without_yes(vault, strongroom, flags, code):
    prepare(vault)
    outcome = strongroom("identity", "offboard", *flags, "ann")
    assert (outcome.code, list_writes(vault)) == (code, [])
    assert "Revoke 1 token, 0 child tokens, 2 leased secrets" in outcome.out
    assert "Withdraw any shares" in outcome.out
    assert ("1. Rotate 1 secret that they know.\n\nSecrets to rotate" in outcome.out) == bool(flags)
    assert ("Secrets to rotate" in outcome.out, "\x1b" in outcome.out) == (bool(flags), False)


def test_command_waits_for_the_revocation_before_it_prints_the_report(vault, strongroom, monkeypatch):
    monkeypatch.setattr(offboard, "POLL_INTERVAL_SECONDS", 0)
    prepare(vault, "revoking", "revoking", "complete")
    outcome = strongroom("identity", "offboard", "-yes", "-format=json", "ann")
    assert (outcome.code, json.loads(outcome.out)) == (0, {"applied": True, **PLAN, **REPORT, "state": "complete"})
    assert list_writes(vault) == [{"force": False}]


def test_offboarding_oneself_needs_force_and_reads_the_report_first(vault, strongroom):
    prepare(vault, "complete", is_self=True)
    outcome = strongroom("identity", "offboard", "-yes", "ann")
    assert (outcome.code, "This offboards you" in outcome.err, list_writes(vault)) == (1, True, [])
    assert "Success!" in strongroom("identity", "offboard", "-yes", "-force", "ann").out
    assert vault.requests[-1].json == {"force": True}


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("bob",), 'No entity is named "bob"'),
        (("-mount=up", "bob"), 'No entity has the login "bob" at auth/up/. If its user was deleted'),
        (("-id", "../x"), "-id needs an entity ID"),
        (("/",), "must not be empty"),
        (("-dry-run", "-yes", "ann"), "exclude each other"),
    ],
)
def test_invalid_arguments_are_explained(vault, strongroom, words, message):
    vault.add_response("GET", "identity/entity/name/bob", {"errors": []}, 404)
    vault.add_response("GET", "sys/auth/up", {"data": {"accessor": "a1"}})
    vault.add_response("PUT", "identity/lookup/entity", status=204)
    outcome = strongroom("identity", "offboard", *words)
    assert outcome.code
    assert message in outcome.err
