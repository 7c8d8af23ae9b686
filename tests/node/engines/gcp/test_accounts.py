"""Rolesets, static accounts and impersonated accounts, with their tokens and keys."""

import asyncio
import base64
import copy
import json

import pytest
from support.fakes.gcp import PROJECT, build_error
from support.fakes.gcp.mounts import KEY_ADMIN, PROJECT_NAME, PROJECT_POLICY, SCOPE, format_bindings, run_due_work

from strongroom_node.engines.gcp import keys
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable

pytestmark = pytest.mark.integration

VIEWER = format_bindings({PROJECT_NAME: ["roles/viewer"]})
TOKENS = {"token_scopes": SCOPE}
KEYS = {"secret_type": "service_account_key"}


async def write_roleset(node, gcp, name="web", **fields):
    """Write a roleset, and return its account."""
    assert (
        await node.request("update", f"gcp/roleset/{name}", **{"project": PROJECT, "bindings": VIEWER, **fields})
        is None
    )
    return gcp.iam.accounts[(await node.request("read", f"gcp/roleset/{name}")).data["service_account_email"]]


async def explain_rejection(node, operation, path, **fields):
    error = await node.expect_error(operation, path, **fields)
    assert isinstance(error, BadRequest), error
    return error.messages[0]


def read_key_id(response):
    return json.loads(base64.b64decode(response.data["private_key_data"]))["private_key_id"]


async def test_roleset_issues_access_tokens_for_a_service_account_with_its_iam_roles(node, gcp):
    account = await write_roleset(node, gcp, "A.very_long-roleset-name" * 4, **TOKENS)
    assert account.email.startswith("vaulta-very-long-ro-")
    account = await write_roleset(node, gcp, **TOKENS)
    assert gcp.policies.list_roles(PROJECT_POLICY, account.member) == ["roles/viewer"]
    for operation, path in (("read", "gcp/roleset/web/token"), ("update", "gcp/token/web")):
        response = await node.request(operation, path)
        assert gcp.tokens[response.data["token"]] == (account, [SCOPE], response.data["expires_at_seconds"])
        assert (response.data["token_ttl"], response.secret) == (3599, None)
    (old_key,) = account.keys
    await node.request("update", "gcp/roleset/web/rotate-key")
    assert len(account.keys.keys() - {old_key}) == len(account.keys) == 1
    assert await node.request("read", "gcp/roleset/web/token")
    assert "requires service_account_key" in await explain_rejection(node, "read", "gcp/roleset/web/key")


async def test_service_account_is_replaced_only_by_new_bindings_or_a_rotation(node, gcp, root_account):
    first = await write_roleset(node, gcp, **TOKENS)
    respelled = format_bindings({f"projects/{PROJECT}": ["roles/viewer"]})
    assert await write_roleset(node, gcp, bindings=respelled, token_scopes=f"{SCOPE}.read-only") is first
    second = await write_roleset(node, gcp, bindings=format_bindings({"buckets/logs": ["roles/storage.admin"]}))
    assert gcp.policies.bindings[PROJECT_POLICY] == []
    assert gcp.policies.list_roles("storage/b/logs", second.member) == ["roles/storage.admin"]
    await node.request("update", "gcp/roleset/web/rotate")
    assert len(gcp.iam.accounts.keys() - {first.email, second.email}) == len(gcp.iam.accounts) == 2
    assert await node.request("delete", "gcp/roleset/web") is None
    assert (list(gcp.iam.accounts), gcp.policies.bindings["storage/b/logs"]) == ([root_account.email], [])


async def test_invalid_input_is_rejected_without_calling_gcp(node, gcp, app):
    await write_roleset(node, gcp, "old", **KEYS)
    gcp.requests.clear()
    valid = {"project": PROJECT, "bindings": VIEWER, **TOKENS}
    cases = [
        ("roleset/a", valid | {"project": "123456"}, "project's ID"),
        ("roleset/a", valid | {"bindings": ""}, "bindings are required"),
        ("roleset/a", valid | {"token_scopes": ""}, "token_scopes must be provided"),
        ("roleset/a", valid | {"token_scopes": "a b"}, "without spaces"),
        ("roleset/a", valid | {"secret_type": "id_token"}, "secret_type"),
        ("roleset/old", {"secret_type": "access_token"}, "cannot change secret_type"),
        ("roleset/old", {"project": "other"}, "cannot change project"),
        ("roleset/old/key", {"key_type": "PEM"}, "key_type must be one of"),
        ("roleset/old/rotate-key", {}, "requires access_token"),
        ("roleset/a/token", {}, 'roleset "a" does not exist'),
        ("static-account/a", TOKENS, "service_account_email is required"),
        ("impersonated-account/a", {"service_account_email": app.email, "ttl": "13h", **TOKENS}, "12 hours"),
    ]
    for path, fields, cause in cases:
        assert cause in await explain_rejection(node, "update", f"gcp/{path}", **fields)
    assert not gcp.requests


async def test_rejected_binding_leaves_no_new_account_and_keeps_the_previous_one(node, gcp):
    account = await write_roleset(node, gcp, **TOKENS)
    before = copy.deepcopy(gcp.policies.bindings), dict(gcp.iam.accounts)
    for resource, role, cause in (
        ("buckets/none", "roles/a", "not found"),
        ("buckets/logs", "roles/unknown", "not supported"),
    ):
        bindings = format_bindings({PROJECT_NAME: ["roles/editor"], resource: [role]})
        assert cause in await explain_rejection(node, "update", "gcp/roleset/web", bindings=bindings)
        assert (gcp.policies.bindings, gcp.iam.accounts) == before
    assert gcp.tokens[(await node.request("read", "gcp/token/web")).data["token"]][0] is account


async def test_credentials_are_issued_despite_propagation_delays_and_throttling(node, gcp, app):
    gcp.lag_seconds, gcp.throttle_every = 60, 3
    account = await write_roleset(node, gcp, **TOKENS)
    assert gcp.tokens[(await node.request("read", "gcp/token/web")).data["token"]][0] is account
    await node.request("update", "gcp/static-account/app", service_account_email=app.email, bindings=VIEWER, **TOKENS)
    assert gcp.tokens[(await node.request("read", "gcp/static-account/app/token")).data["token"]][0] is app
    account = await write_roleset(node, gcp, "keys", bindings=format_bindings({PROJECT_NAME: []}), **KEYS)
    response = await node.request("read", "gcp/key/keys")
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert list(account.keys) == [read_key_id(response)], "GCP does not find the key yet"
    await run_due_work(node, 120)
    assert not account.keys


async def test_outage_is_reported_and_deletion_is_retried_in_the_background(node, gcp, root_account):
    await write_roleset(node, gcp, **TOKENS)
    gcp.throttle_every = 1
    error = await node.expect_error("read", "gcp/token/web")
    assert isinstance(error, SystemUnreachable)
    assert "throttled" in str(error)
    assert "retried in the background" in (await node.request("delete", "gcp/roleset/web")).warnings[0]
    await run_due_work(node, 180)
    gcp.throttle_every = 0
    await run_due_work(node, 180)
    assert list(gcp.iam.accounts) == [root_account.email]


@pytest.mark.parametrize("missing_key_status", [403, 404])
async def test_key_is_deleted_when_its_lease_expires(node, gcp, missing_key_status):
    gcp.iam.missing_key_status = missing_key_status
    account = await write_roleset(node, gcp, **KEYS)
    short, long = [await node.request("update", "gcp/roleset/web/key", **fields) for fields in ({"ttl": "5m"}, {})]
    assert (short.secret.ttl, long.secret.ttl, long.data["key_type"]) == (300, 3600, "TYPE_GOOGLE_CREDENTIALS_FILE")
    await run_due_work(node, 360)
    assert list(account.keys) == [read_key_id(long)]
    renewal = {"lease_id": long.secret.lease_id}
    assert (await node.request("update", "sys/leases/renew", **renewal)).secret.ttl == 3600
    account.keys.clear()
    assert "no longer exists" in await explain_rejection(node, "update", "sys/leases/renew", **renewal)
    await node.request("update", "gcp/roleset/web/rotate")
    assert "rotated" in await explain_rejection(node, "update", "sys/leases/renew", **renewal)
    await node.request("update", "sys/leases/revoke", sync=True, **renewal)


async def test_lease_and_its_renewals_end_with_a_key_that_gcp_lets_expire(node, gcp):
    gcp.iam.key_lifetime_seconds = 3600
    await write_roleset(node, gcp, **KEYS)
    long, short = [await node.request("update", "gcp/roleset/web/key", ttl=ttl) for ttl in ("8h", "5m")]
    assert (long.secret.ttl, short.secret.ttl) == (pytest.approx(3600, abs=1), 300)
    assert "GCP" in long.warnings[0]
    renewed = await node.request("update", "sys/leases/renew", lease_id=short.secret.lease_id, increment="8h")
    assert renewed.secret.ttl == pytest.approx(3600, abs=1)


@pytest.mark.parametrize("denied_calls", ["DELETE", "DELETE|GET"])
async def test_denied_key_deletion_is_not_treated_as_already_deleted(node, gcp, denied_calls):
    account = await write_roleset(node, gcp, **KEYS)
    lease_id = (await node.request("read", "gcp/key/web")).secret.lease_id
    await run_due_work(node, 660)
    gcp.inject(f"({denied_calls}) iam", status=403, times=3)
    assert "delete a key" in str(await node.expect_error("update", "sys/leases/revoke", lease_id=lease_id, sync=True))
    gcp.faults.clear()
    await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert not account.keys


async def test_key_limit_error_lists_the_unleased_keys(node, gcp, root_account, app):
    root_account.permissions = KEY_ADMIN
    await node.request("update", "gcp/static-account/app", service_account_email=app.email, **KEYS)
    foreign = [gcp.iam.add_key(app).id for _ in range(9)]
    await node.request("read", "gcp/static-account/app/key")
    message = await explain_rejection(node, "read", "gcp/static-account/app/key")
    assert "has 10 keys" in message
    assert message.endswith(f"keys not managed by this mount: {', '.join(foreign)}")
    await run_due_work(node, 3660)
    assert list(app.keys) == foreign


async def test_static_accounts_remove_only_the_roles_that_they_added_and_no_longer_need(node, gcp, app):
    gcp.policies.bindings[PROJECT_POLICY] = [{"role": "roles/owner", "members": [app.member]}]
    foreign_key = gcp.iam.add_key(app)

    async def write(name, *roles):
        fields = {"service_account_email": app.email, "bindings": format_bindings({PROJECT_NAME: roles}), **TOKENS}
        await node.request("update", f"gcp/static-account/{name}", **fields)
        return gcp.policies.list_roles(PROJECT_POLICY, app.member)

    assert await write("one", "roles/owner", "roles/a", "roles/b") == ["roles/a", "roles/b", "roles/owner"]
    assert await write("two", "roles/b") == ["roles/a", "roles/b", "roles/owner"]
    assert await write("one", "roles/c") == ["roles/b", "roles/c", "roles/owner"]
    await node.request("delete", "gcp/static-account/one")
    assert await node.request("read", "gcp/static-account/two/token")
    await node.request("delete", "gcp/static-account/two")
    assert gcp.policies.list_roles(PROJECT_POLICY, app.member) == ["roles/owner"]
    assert list(gcp.iam.accounts[app.email].keys) == [foreign_key.id]


@pytest.mark.parametrize(("name", "policy"), [(PROJECT_NAME, PROJECT_POLICY), ("buckets/logs", "storage/b/logs")])
async def test_other_iam_members_and_conditions_survive_a_policy_write_conflict(node, gcp, app, name, policy):
    condition = {"title": "nights", "expression": "request.time.getHours() < 6"}
    bindings = gcp.policies.bindings
    bindings[policy] = [{"role": "roles/viewer", "members": [app.member, "user:a@shop.test"], "condition": condition}]
    concurrent = [
        {"role": "roles/viewer", "members": ["user:b@shop.test"]},
        {"role": "roles/x", "members": ["allUsers"]},
    ]
    expected = copy.deepcopy(bindings[policy] + concurrent)
    gcp.policies.before_write.append(lambda: bindings[policy].append(concurrent[0]))
    fields = {"service_account_email": app.email, "bindings": format_bindings({name: ["roles/viewer"]}), **KEYS}
    await node.request("update", "gcp/static-account/app", **fields)
    assert bindings[policy] == [expected[0], {"role": "roles/viewer", "members": ["user:b@shop.test", app.member]}]
    gcp.policies.before_write.append(lambda: bindings[policy].append(concurrent[1]))
    await node.request("delete", "gcp/static-account/app")
    assert bindings[policy] == expected


async def test_other_access_entries_of_a_bigquery_dataset_are_preserved(node, gcp):
    view = {"view": {"projectId": PROJECT, "datasetId": "reports", "tableId": "sales"}}
    others = [{"role": "OWNER", "specialGroup": "projectOwners"}, view, {"role": "READER", "domain": "shop.test"}]
    datasets, name = gcp.policies.datasets, f"bigquery/projects/{PROJECT}/datasets/sales"
    datasets[name] = others[:2]
    gcp.policies.before_write.append(lambda: datasets[name].append(others[2]))
    bindings = format_bindings({f"projects/{PROJECT}/datasets/sales": ["roles/bigquery.dataViewer"]})
    account = await write_roleset(node, gcp, bindings=bindings, **KEYS)
    assert datasets[name] == [*others, {"role": "READER", "userByEmail": account.email}]
    await node.request("delete", "gcp/roleset/web")
    assert datasets[name] == others


async def test_an_impersonated_account_issues_tokens_without_a_key(node, gcp, root_account, app):
    root_account.permissions = ["iam.serviceAccounts.get", "iam.serviceAccounts.getAccessToken"]
    path = "gcp/impersonated-account/app"
    await node.request("update", "gcp/config", ttl="24h")
    for ttl, lifetime, is_capped in ((0, 3600, False), (600, 600, False), (7200, 3600, True)):
        await node.request("update", path, service_account_email=app.email, ttl=ttl, **TOKENS)
        response = await node.request("read", f"{path}/token")
        assert (response.data["token_ttl"], bool(response.warnings)) == (lifetime, is_capped)
        assert gcp.tokens[response.data["token"]][:2] == (app, [SCOPE])
    assert (await node.request("read", path)).data["service_account_project"] == PROJECT
    assert not app.keys
    assert "cannot update" in await explain_rejection(node, "update", path, service_account_email=root_account.email)
    missing = {"service_account_email": f"x{app.email}", **TOKENS}
    assert "does not exist" in await explain_rejection(node, "update", f"{path}2", **missing)


async def test_concurrent_changes_of_one_policy_lose_no_member(node, gcp):
    accounts = await asyncio.gather(*(write_roleset(node, gcp, name, **KEYS) for name in "aabcd"))
    assert len(set(accounts)) == 4
    (binding,) = gcp.policies.bindings[PROJECT_POLICY]
    assert sorted(binding["members"]) == sorted(account.member for account in set(accounts))
    await asyncio.gather(*(node.request("delete", f"gcp/roleset/{name}") for name in "abcd"))
    assert gcp.policies.bindings[PROJECT_POLICY] == []


async def test_key_is_deleted_immediately_if_its_lease_cannot_be_stored(node, gcp, app, monkeypatch):
    await node.request("update", "gcp/static-account/app", service_account_email=app.email, **KEYS)
    token, create_key = await node.token("root"), keys.create_key

    async def create_key_and_revoke_token(*arguments):
        key = await create_key(*arguments)
        await node.request("update", "auth/token/revoke", token=token)
        return key

    monkeypatch.setattr(keys, "create_key", create_key_and_revoke_token)
    await node.expect_error("read", "gcp/static-account/app/key", token)
    assert gcp.find_requests("DELETE iam.*/keys/")
    assert not app.keys


@pytest.mark.parametrize("kind", ["static-account", "impersonated-account"])
async def test_account_write_retries_until_a_new_service_account_has_propagated(node, gcp, app, kind):
    gcp.lag_seconds, app.created_at = 60, node.time
    gcp.inject("GET .*/app@", response=build_error(403, "Permission denied on resource (or it may not exist)."))
    await node.request("update", f"gcp/{kind}/app", service_account_email=app.email, **TOKENS)
    assert gcp.tokens[(await node.request("read", f"gcp/{kind}/app/token")).data["token"]][0] is app
    mistyped = {"service_account_email": f"x{app.email}", **TOKENS}
    assert "retried for 80 s" in await explain_rejection(node, "update", f"gcp/{kind}/other", **mistyped)


async def test_static_account_creation_retries_for_at_most_80_seconds_in_total(node, gcp, app):
    gcp.lag_seconds, app.created_at, start = 60, node.time, node.time
    gcp.inject("POST .*/keys", status=404, times=1000)
    await explain_rejection(node, "update", "gcp/static-account/app", service_account_email=app.email, **TOKENS)
    assert node.time - start == 80


@pytest.mark.parametrize(("status", "phrase"), [(403, "denied (or it may not exist)"), (400, "does not exist")])
async def test_key_creation_for_a_new_service_account_is_retried_after_a_400_or_403(node, gcp, status, phrase):
    gcp.inject("POST .*/keys", response=build_error(status, phrase))
    assert len((await write_roleset(node, gcp, **TOKENS)).keys) == 1


@pytest.mark.parametrize("is_after", [False, True])
async def test_iam_policy_update_is_retried_after_a_server_error(node, gcp, app, is_after):
    gcp.inject("setIamPolicy", status=503, is_after=is_after)
    await node.request("update", "gcp/static-account/app", service_account_email=app.email, bindings=VIEWER, **KEYS)
    assert gcp.policies.bindings[PROJECT_POLICY] == [{"role": "roles/viewer", "members": [app.member]}]
    gcp.inject("setIamPolicy", status=503, is_after=is_after)
    assert await node.request("delete", "gcp/static-account/app") is None
    assert gcp.policies.bindings[PROJECT_POLICY] == []


async def test_bigquery_dataset_update_beyond_the_rate_limit_waits_and_succeeds(node, gcp):
    gcp.policies.datasets[f"bigquery/projects/{PROJECT}/datasets/d"] = []
    bindings = format_bindings({f"projects/{PROJECT}/datasets/d": ["roles/bigquery.dataViewer"]})
    for number in range(6):
        await write_roleset(node, gcp, f"r{number}", bindings=bindings, **KEYS)
    (access,) = gcp.policies.datasets.values()
    assert len(access) == 6


async def test_exhausted_quota_is_reported_immediately_with_its_cause(node, gcp):
    await write_roleset(node, gcp, **TOKENS)
    message = "Maximum number of service accounts on project reached."
    fault = gcp.inject("POST .*/serviceAccounts$", response=build_error(429, message), times=9)
    fields = {"project": PROJECT, "bindings": VIEWER, **KEYS}
    assert message in await explain_rejection(node, "update", "gcp/roleset/more", **fields)
    assert fault.hits == 1
    assert await node.request("read", "gcp/token/web"), "GCP does not count as unreachable"


async def test_persistent_throttling_is_reported_with_the_message_of_gcp(node, gcp):
    gcp.inject("POST .*/serviceAccounts$", response=build_error(429, "Quota 'Writes per minute' exceeded"), times=9)
    error = await node.expect_error("update", "gcp/roleset/web", project=PROJECT, bindings=VIEWER, **KEYS)
    assert "Writes per minute" in str(error)
