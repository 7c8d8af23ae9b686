"""Cleanup after interrupted changes, which must spare foreign accounts and keys."""

import itertools
import math
from contextlib import suppress

import pytest
from structlog.testing import capture_logs
from support.fakes.gcp import PROJECT
from support.fakes.gcp.mounts import PROJECT_NAME, PROJECT_POLICY, SCOPE, format_bindings, run_due_work

from strongroom_node.engines.gcp import rolesets
from strongroom_node.sdk.errors import SystemUnreachable

pytestmark = pytest.mark.integration

BINDINGS = format_bindings({PROJECT_NAME: ["roles/viewer"], "buckets/logs": ["roles/storage.admin"]})
ROLESET = {"project": PROJECT, "bindings": BINDINGS}
STATIC = {"service_account_email": f"app@{PROJECT}.iam.gserviceaccount.com", "bindings": BINDINGS}
TOKENS, KEYS = {"token_scopes": SCOPE}, {"secret_type": "service_account_key"}

SCENARIOS = {
    "create-roleset": ("roleset/a", None, ("update", "", ROLESET | TOKENS)),
    "rotate-roleset": ("roleset/a", ROLESET | KEYS, ("update", "/rotate", {})),
    "rotate-roleset-key": ("roleset/a", ROLESET | TOKENS, ("update", "/rotate-key", {})),
    "issue-roleset-key": ("roleset/a", ROLESET | KEYS, ("read", "/key", {})),
    "create-static": ("static-account/a", None, ("update", "", STATIC | TOKENS)),
    "issue-static-key": ("static-account/a", STATIC | KEYS, ("read", "/key", {})),
    "delete-static": ("static-account/a", STATIC | TOKENS, ("delete", "", {})),
}
"""The record, the fields with which it exists beforehand, and the request that is interrupted."""


def get_engine(node):
    return node.core.components.router.find("gcp/").engine


async def assert_nothing_is_left(node, gcp, record, foreign_accounts):
    """Assert that GCP has exactly what the record needs, apart from the foreign accounts themselves."""
    response = await node.request("read", f"gcp/{record}") if get_engine(node).view.get(record) else None
    emails = set() if response is None else {response.data["service_account_email"]}
    assert gcp.iam.accounts.keys() == foreign_accounts | emails
    for policy in (PROJECT_POLICY, "storage/b/logs"):
        members = [member for binding in gcp.policies.bindings[policy] for member in binding["members"]]
        assert members == [f"serviceAccount:{email}" for email in emails]
    has_token_key = response is not None and response.data["secret_type"] == "access_token"
    for email in emails - foreign_accounts:
        assert len(gcp.iam.accounts[email].keys) == has_token_key
    if has_token_key:
        assert await node.request("read", f"gcp/{record}/token")
    assert set(get_engine(node).view.list_page("ledger/")) == emails


@pytest.mark.parametrize("scenario", SCENARIOS)
async def test_interruption_before_or_after_any_call_leaves_no_gcp_resources(node, gcp, app, scenario):
    record, fields, (operation, suffix, data) = SCENARIOS[scenario]
    foreign_accounts = set(gcp.iam.accounts)
    await node.request("update", "gcp/config", ttl="1m")
    for call, is_after in ((call, is_after) for call in itertools.count() for is_after in (False, True)):
        if fields is not None:
            await node.request("update", f"gcp/{record}", **fields)
        fault = gcp.inject("^(?!POST oauth2)", skip=call, is_after=is_after)
        gcp.inject("^(?!POST oauth2)", skip=call, times=math.inf)  # as if the node had stopped
        start = len(gcp.requests)
        with suppress(SystemUnreachable):
            await node.request(operation, f"gcp/{record}{suffix}", **data)
        calls = [request for request in gcp.requests[start:] if request.host != "oauth2.googleapis.com"]
        is_key_lost = is_after and fault.hits and calls[call].path.endswith(f"{app.email}/keys")
        gcp.faults.clear()
        await run_due_work(node, 900, step_seconds=180)
        await assert_nothing_is_left(node, gcp, record, foreign_accounts)
        await node.request("delete", f"gcp/{record}")
        assert len(app.keys) == bool(is_key_lost), "only a key whose response was lost may stay, on a foreign account"
        app.keys.clear()
        if not fault.hits:
            break
    assert call > 0


async def test_service_account_that_becomes_visible_late_is_still_deleted(node, gcp, root_account):
    gcp.lag_seconds = 400
    gcp.inject("POST iam", is_after=True)
    await node.expect_error("update", "gcp/roleset/a", **ROLESET, **KEYS)
    await run_due_work(node, 360)
    assert len(gcp.iam.accounts) == 2
    await run_due_work(node, 120)
    assert list(gcp.iam.accounts) == [root_account.email]


@pytest.mark.parametrize("is_response_lost", [False, True])
async def test_preexisting_service_account_with_the_same_name_is_not_deleted(node, gcp, monkeypatch, is_response_lost):
    foreign = gcp.iam.add_account("vaulta-taken")
    monkeypatch.setattr(rolesets, "generate_email", lambda _name, _project: foreign.email)
    gcp.policies.bindings[PROJECT_POLICY] = [{"role": "roles/viewer", "members": [foreign.member]}]
    gcp.inject("POST iam", is_after=True, times=is_response_lost)
    error = await node.expect_error("update", "gcp/roleset/a", **ROLESET, **KEYS)
    assert ("unreachable" if is_response_lost else "already exists") in str(error)
    await run_due_work(node, 720)
    assert gcp.iam.accounts[foreign.email] is foreign
    assert gcp.policies.list_roles(PROJECT_POLICY, foreign.member) == ["roles/viewer"]
    assert not get_engine(node).view.list_page("ledger/")


async def test_foreign_account_recreated_under_the_same_email_keeps_its_iam_roles(node, gcp):
    await node.request("update", "gcp/roleset/a", **ROLESET, **KEYS)
    email = (await node.request("read", "gcp/roleset/a")).data["service_account_email"]
    gcp.iam.remove_account(gcp.iam.accounts[email])
    foreign = gcp.iam.add_account(email.partition("@")[0])
    gcp.policies.bindings[PROJECT_POLICY][0]["members"].append(foreign.member)
    await node.request("delete", "gcp/roleset/a")
    await run_due_work(node, 720)
    assert gcp.iam.accounts[email] is foreign
    assert gcp.policies.bindings[PROJECT_POLICY] == [{"role": "roles/viewer", "members": [foreign.member]}]


async def test_cleanup_deletes_only_the_key_whose_creation_response_was_lost(node, gcp):
    await node.request("update", "gcp/roleset/a", **ROLESET, **KEYS)
    account = gcp.iam.accounts[(await node.request("read", "gcp/roleset/a")).data["service_account_email"]]
    gcp.iam.add_key(account, node.time - 300)
    await node.request("read", "gcp/roleset/a/key")
    needed = set(account.keys)
    gcp.inject("POST iam.*/keys", is_after=True)
    await node.expect_error("read", "gcp/roleset/a/key")
    assert len(account.keys) == 3
    await run_due_work(node, 720)
    assert set(account.keys) == needed


async def test_service_account_is_deleted_even_if_its_iam_policy_cannot_be_changed(node, gcp, root_account):
    await node.request("update", "gcp/roleset/a", **ROLESET, **TOKENS)
    gcp.inject("storage", status=403, times=2)
    assert "injected" in (await node.request("delete", "gcp/roleset/a")).warnings[0]
    assert list(gcp.iam.accounts) == [root_account.email]
    await run_due_work(node, 240)
    assert gcp.policies.bindings["storage/b/logs"] == []


async def test_disabling_the_mount_deletes_its_service_accounts_keys_and_iam_bindings(node, gcp, root_account, app):
    await node.request("update", "gcp/roleset/a", **ROLESET, **KEYS)
    await node.request("read", "gcp/roleset/a/key")
    await node.request("update", "gcp/static-account/a", **STATIC, **TOKENS)
    await node.request("delete", "sys/mounts/gcp")
    assert (list(gcp.iam.accounts), app.keys) == ([root_account.email, app.email], {})
    assert not any(gcp.policies.bindings.values())


async def test_disabling_the_mount_during_an_outage_logs_the_undeleted_service_accounts(node, gcp):
    for name in "ab":
        await node.request("update", f"gcp/roleset/{name}", **ROLESET, **KEYS)
    gcp.is_down = True
    with capture_logs() as logs:
        await node.request("delete", "sys/mounts/gcp")
    assert {entry["account"] for entry in logs if "account" in entry} == set(list(gcp.iam.accounts)[1:])
