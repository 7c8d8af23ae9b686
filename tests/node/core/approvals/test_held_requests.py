"""A request that needs approval is an access only once it runs, for every reader of the audit log and the counters."""

import json

import pytest
from support.harness.audit import read_audit_entries, wait_for_entries

from strongroom_node.audit import search
from strongroom_node.cli.commands import audit_find
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.usage.rollup import DAY

PATH = "kv/data/prod/db"
REASON = {"X-Strongroom-Reason": "incident%204711"}
REPORT = {"X-Strongroom-Approval": "report"}


async def read_with_headers(team, headers):
    return await team.send("alice", headers=headers)


async def deny_request(team):
    pending = await team.defer()
    await team.send("bob", "update", "sys/control-group/deny", accessor=pending.accessor)


async def request_report(team):
    await read_with_headers(team, REPORT)


async def send_invalid_reason(team):
    with pytest.raises(BadRequest, match="single line"):
        await read_with_headers(team, {"X-Strongroom-Reason": "a%0Ab"})


async def execute_request(team):
    pending = await team.defer()
    await team.approve(pending)
    await team.unwrap(pending)


async def find_reads(team, folder):
    await wait_for_entries(team.node, folder)
    entries = (await team.root("sys/audit-find", path=PATH)).data["entries"]
    return [entry for entry in entries if entry["operation"] == "read"]


async def read_report(team, name, **fields):
    return (await team.send("root", "read", f"sys/usage/{name}", **fields)).data


@pytest.mark.parametrize(
    ("send", "results"),
    [
        (deny_request, ["held"]),
        (request_report, ["held"]),
        (send_invalid_reason, ["failed"]),
        (execute_request, ["held", "ok"]),
    ],
)
async def test_only_an_executed_request_is_reported_as_an_access(audited_team, tmp_path, send, results):
    team, accesses = audited_team, results.count("ok")
    team.node.time += 3 * DAY
    await send(team)
    assert sorted(audit_find._format_entry(entry)[-1] for entry in await find_reads(team, tmp_path)) == results
    callers = (await team.root("sys/who", path=PATH)).data["callers"]
    assert sum(caller["requests"] for caller in callers) == accesses
    plan = (await team.send("root", "read", f"sys/offboard/{team.entities['alice']}")).data
    assert ("prod/db" in json.dumps(plan)) == bool(accesses)
    assert len((await read_report(team, "stale", days=1))["results"]) == 1 - accesses


async def test_held_request_is_counted_as_a_request_but_not_as_a_denial_or_a_created_token(team):
    await team.policy("gated", team.build_rule("auth/token/create"))
    await team.defer("alice", "update", "auth/token/create")
    callers = (await read_report(team, "callers"))["callers"]
    [alice] = [caller for caller in callers if caller["entity_id"] == team.entities["alice"]]
    assert (alice["requests"], alice["denied"], alice["over_quota"], alice["tokens_created"]) == (1, 0, 0, 0)
    series = (await read_report(team, "requests"))["series"]
    assert sum(point["denied"] + point["over_quota"] for point in series) == 0
    assert (await read_report(team, "denials"))["denials"] == []


async def test_policy_try_evaluates_a_held_request(team):
    await team.defer()
    proposed = {"gated": 'path "kv/data/prod/*" { capabilities = ["read"] }'}
    [change] = (await team.root("sys/policies/try", proposed_policies=proposed)).data["changes"]
    assert (change["effect"], change["operation"], change["path"]) == ("allowed", "read", PATH)


async def test_audit_entry_has_the_reason_even_if_the_audited_headers_were_changed(audited_team, tmp_path):
    await audited_team.root("sys/config/auditing/request-headers/x-other", hmac=True)
    await read_with_headers(audited_team, REASON)
    assert [entry["reason"] for entry in await find_reads(audited_team, tmp_path)] == ["incident 4711"]
    responses = [entry.get("response", {}) for entry in read_audit_entries(tmp_path / "audit.log")]
    holds = [response["approval"] for response in responses if "approval" in response]
    assert holds == [{"status": "pending", "reason": "incident 4711"}]


@pytest.mark.parametrize(
    ("warning", "is_held"),
    [
        ("approval required: the request has not run; unwrap the wrapping token once it is approved", True),
        ("Endpoint ignored these unrecognized parameters: [approval required: the request has not run]", False),
    ],
)
def test_held_request_in_a_file_of_an_earlier_release_is_recognized_by_its_warning(warning, is_held):
    record = {
        "time": "2030-01-02T15:04:05Z",
        "type": "response",
        "auth": {"policy_results": {"allowed": True}},
        "request": {"operation": "read", "path": PATH},
        "response": {"warnings": [warning], "wrap_info": {"ttl": 3600}},
    }
    assert search._build_access(search._decode_record(json.dumps(record).encode(), b"")).held is is_held
