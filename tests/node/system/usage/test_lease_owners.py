"""Leases are counted and revoked by the application that holds them."""

import asyncio

import pytest
from support.harness.kv_tools import create_token

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.system.usage import lease_owners


@pytest.fixture(autouse=True)
async def _mounts(node):
    await node.request("update", "sys/auth/ci/approle", type="approle")
    await node.request("update", "sys/mounts/ssh", type="ssh")
    await node.request("update", "ssh/roles/r", key_type="otp", default_user="u", cidr_list="10.0.0.0/8")
    await node.policy("app", 'path "ssh/creds/r" { capabilities = ["update"] }')


async def log_in(node, role, **settings):
    path = f"auth/ci/approle/role/{role}"
    await node.request("update", path, token_policies=["app"], token_ttl="3h", **settings)
    role_id = (await node.request("read", f"{path}/role-id")).data["role_id"]
    secret_id = (await node.request("update", f"{path}/secret-id")).data["secret_id"]
    return (
        await node.request("update", "auth/ci/approle/login", "", role_id=role_id, secret_id=secret_id)
    ).auth.client_token


async def create_secret(node, token):
    return (await node.request("update", "ssh/creds/r", token, ip="10.0.0.1")).secret.lease_id


async def list_owners(node):
    key_info = (await node.request("list", "sys/leases/owners")).data["key_info"]
    owners = {owner["name"]: {**owner, "id": owner_id} for owner_id, owner in key_info.items()}
    assert owners.pop("auth/token/ token [root]")["leases"] == 1  # the development root token
    return owners


async def test_leases_are_counted_by_role_in_total_and_for_the_last_hour(node):
    await create_secret(node, await log_in(node, "web"))
    node.time += 2.5 * 3600
    await log_in(node, "batch")
    await create_secret(node, await log_in(node, "web"))
    owners = await list_owners(node)
    assert list(owners) == ["auth/ci/approle/ role web", "auth/ci/approle/ role batch"]
    web = owners["auth/ci/approle/ role web"]
    assert [web[name] for name in ("leases", "tokens", "secrets", "issued_last_hour", "expiring_next_hour")] == [
        4,
        2,
        2,
        2,
        1,
    ]
    assert web["paths"] == {"auth/ci/approle/login": 2, "ssh/creds/r": 2}


@pytest.mark.integration
async def test_lease_owner_of_a_userpass_token_is_its_auth_mount_and_username(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "auth/up/users/ann", password="pw")
    await node.request("update", "auth/up/login/ann", "", password="pw")
    assert list(await list_owners(node)) == ["auth/up/ ann"]


async def test_lease_owner_of_a_secret_created_by_a_batch_token_is_the_login_role(node):
    await create_secret(node, await log_in(node, "web", token_type="batch"))
    assert (await list_owners(node))["auth/ci/approle/ role web"]["secrets"] == 1


async def test_role_name_in_token_metadata_does_not_change_the_lease_owner(node):
    await node.token("app", meta={"role_name": "web"}, display_name="mine")
    assert list(await list_owners(node)) == ["auth/token/ token-mine [app]"]


@pytest.mark.parametrize("keep_tokens", [False, True])
async def test_revocation_affects_only_the_leases_of_one_owner(node, monkeypatch, keep_tokens):
    monkeypatch.setattr(lease_owners, "LEASES_MAX", 2)
    tokens = {role: [await log_in(node, role) for _ in range(3)] for role in ("web", "other")}
    leases = {role: [await create_secret(node, token) for token in tokens[role]] for role in tokens}
    path, cursor = "sys/leases/revoke-owner/" + (await list_owners(node))["auth/ci/approle/ role web"]["id"], None
    while cursor != "":
        cursor = (await node.request("update", path, keep_tokens=keep_tokens, after=cursor or "")).data["next"]
    components = node.core.components
    assert [components.tokens.lookup(token) is not None for token in tokens["web"]] == [keep_tokens] * 3
    assert all((lease := components.leases.get(one)) is None or lease.expire_time <= node.time for one in leases["web"])
    assert (await list_owners(node))["auth/ci/approle/ role other"]["leases"] == 6


async def test_leases_under_a_deny_rule_are_skipped_and_counted_as_hidden(node):
    login = await log_in(node, "web")
    await create_secret(node, login)
    owner_id = (await list_owners(node))["auth/ci/approle/ role web"]["id"]
    rules = {f"sys/leases/{verb}/auth/*": "deny" for verb in ("lookup", "revoke", "revoke-prefix", "revoke-force")}
    token = await create_token(node, rules | {"sys/leases/*": "read list update sudo", "sys/leases/revoke": "deny"})
    listed = (await node.request("read", f"sys/leases/owners/{owner_id}", token)).data
    assert ([lease["path"] for lease in listed["leases"]], listed["hidden"]) == (["ssh/creds/r"], 1)
    revoked = (await node.request("update", f"sys/leases/revoke-owner/{owner_id}", token)).data
    assert (revoked["tokens"], revoked["secrets"], revoked["hidden"]) == (0, 1, 1)
    assert node.core.components.tokens.lookup(login) is not None


async def test_page_of_only_denied_leases_reports_their_count_and_an_opaque_cursor(node, monkeypatch):
    monkeypatch.setattr(lease_owners, "SCAN_BATCH_SIZE", 1)
    monkeypatch.setattr(lease_owners, "SCAN_TIMEOUT_SECONDS", 0)
    token = await create_token(node, {"sys/leases/*": "list sudo", "sys/leases/lookup/*": "deny"})
    page = (await node.request("list", "sys/leases/owners", token)).data
    assert (page["hidden"], bool(page["next"]), "auth/" in repr(page)) == (1, True, False)
    assert isinstance(await node.expect_error("list", "sys/leases/owners", token, after="auth/m"), BadRequest)


async def test_callers_own_token_is_not_revoked(node):
    await node.policy("operator", 'path "sys/leases/*" { capabilities = ["update", "sudo"] }')
    own, other = await node.token("operator"), await node.token("operator")
    (owner,) = (await list_owners(node)).values()
    response = await node.request("update", f"sys/leases/revoke-owner/{owner['id']}", own)
    assert (response.data["tokens"], len(response.warnings)) == (1, 1)
    assert [node.core.components.tokens.lookup(token) is not None for token in (own, other)] == [True, False]
    assert isinstance(await node.expect_error("update", "sys/leases/revoke-owner/unknown"), BadRequest)


async def test_scan_yields_to_the_event_loop_and_counts_each_lease_once_across_pages(node, monkeypatch):
    monkeypatch.setattr(lease_owners, "SCAN_BATCH_SIZE", 4)
    for _ in range(30):
        await node.token("app")

    async def advance_clock():
        while True:
            node.time += lease_owners.SCAN_TIMEOUT_SECONDS
            await asyncio.sleep(0)

    task, pages = asyncio.create_task(advance_clock()), []
    while not pages or pages[-1]["next"]:
        pages.append((await node.request("list", "sys/leases/owners", after=pages[-1]["next"] if pages else "")).data)
    task.cancel()
    assert [page.get("total") for page in pages] == [31] + [None] * 7
    assert [page.get("scanned") for page in pages] == [4] * 7 + [None]
    assert sum(owner["leases"] for page in pages for owner in page["key_info"].values()) == 30 + 1
