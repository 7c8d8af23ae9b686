"""The requests that `policy try -audit` selects from an audit log."""

import json

import pytest


@pytest.mark.parametrize(
    ("flags", "environment", "expected_path"),
    [
        ((), {}, "root-secret"),
        (("-namespace=team",), {}, "team-secret"),
        ((), {"VAULT_NAMESPACE": "team/"}, "team-secret"),
    ],
)
def test_policy_try_evaluates_only_audit_entries_of_the_clients_namespace(
    strongroom, vault, tmp_path, flags, environment, expected_path
):
    entries = [
        {
            "type": "response",
            "time": "2026-01-01T00:00:00Z",
            "auth": {"policies": ["app"]},
            "request": {"operation": "read", "client_token": "hmac", "path": path, "namespace": {"path": namespace}},
        }
        for namespace, path in (("", "root-secret"), ("team/", "team-secret"))
    ]
    log = tmp_path / "audit.log"
    log.write_text("\n".join(map(json.dumps, entries)))
    strongroom("policy", "try", *flags, "-delete", f"-audit={log}", "app", **environment)
    [evaluation] = (request for request in vault.requests if request.path == "sys/policies/try")
    assert [request["path"] for request in evaluation.json["requests"]] == [expected_path]


@pytest.mark.parametrize("uses_audit_log", [False, True])
def test_policy_try_warns_of_a_lifted_condition(strongroom, vault, tmp_path, uses_audit_log):
    request = {"operation": "read", "client_token": "hmac", "path": "a"}
    entry = {"type": "response", "time": "2026-01-01T00:00:00Z", "auth": {"policies": ["app"]}, "request": request}
    log = tmp_path / "audit.log"
    log.write_text(json.dumps(entry))
    totals = dict.fromkeys(("callers", "denied", "unknown", "hidden", "allowed", "requests"), 0)
    lifted = [{"policy": "app", "path": "prod/*", "conditions": ["approval"]}]
    data = {"from": None, "totals": totals, "changes": [], "lifted_conditions": lifted}
    vault.add_response("PUT", "sys/policies/try", {"data": data})
    outcome = strongroom("policy", "try", "-delete", *[f"-audit={log}"] * uses_audit_log, "app")
    assert 'The policy would no longer require approval for "prod/*".' in outcome.err
