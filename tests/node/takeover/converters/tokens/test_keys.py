"""The old cluster's batch tokens work until they or the old keys expire, and only as far as they did."""

import json
from functools import partial

import pytest
from support.harness.namespaces import run_due_work
from support.harness.node import START
from support.takeover.storage import SourceStorage, taken_over
from support.takeover.tokens import SECOND, build_batch_token, put_token

from strongroom_node.core.ceremonies.endpoints import handle_ceremony_request
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.tokens.vault_tokens import VAULT_BATCH_KEYS_PATH

pytestmark = pytest.mark.integration

HOUR = 3600


async def test_batch_token_is_rejected_unless_the_source_vault_could_have_issued_it(tmp_path):
    storage = SourceStorage()
    tenant = storage.namespace("tenant")
    parent = put_token(storage)
    accepted = [build_batch_token(storage, {3: parent}), build_batch_token(storage, {16: []}, prefix="b.")]
    rejected = {
        "root": build_batch_token(storage, {4: ["Root "]}),
        "wrapping": build_batch_token(storage, {4: ["response-wrapping"]}),
        "frame version 1": build_batch_token(storage, header=b"\0\0\0\1\1"),
        "unknown term": build_batch_token(storage, header=b"\0\0\0\2\2"),
        "another key": build_batch_token(SourceStorage()),
        "inline policy": build_batch_token(storage, {20: 'path "*" {}'}),
        "no identity policies": build_batch_token(storage, {21: 1}),
        "use limit": build_batch_token(storage, {8: 1}),
        "service type": build_batch_token(storage, {18: 1}),
        "socket": build_batch_token(storage, {15: ["/run/vault.sock"]}),
        "no times": build_batch_token(storage, {9: 0, 10: 0}),
        "negative TTL": build_batch_token(storage, {10: -1}),
        "expired": build_batch_token(storage, {9: int(START) - HOUR}),
        "unknown parent": build_batch_token(storage, {3: "hvs.unknown"}),
        "parent in a descendant": build_batch_token(storage, {3: put_token(tenant)}),
        "suffix removed": build_batch_token(tenant).rpartition(".")[0],
        "suffix added": f"{build_batch_token(storage)}.{tenant.id}",
        "too long": build_batch_token(storage, {7: "a" * 8192}),
    }
    in_tenant = build_batch_token(tenant, {3: parent}, prefix="b.")
    async with taken_over(storage, tmp_path) as node:
        tokens = node.core.components.tokens
        tenant_tokens = node.core.namespaces.open(tenant.id).components.tokens
        assert all(map(tokens.lookup, accepted))
        assert tokens.lookup(accepted[1]).key == tokens.lookup("hv" + accepted[1]).key
        assert [name for name, token in rejected.items() if tokens.lookup(token)] == []
        assert tenant_tokens.lookup(in_tenant).parent == tokens.lookup(parent).key
        assert tenant_tokens.lookup(rejected["suffix added"]) is None
        await node.request("update", "auth/token/revoke-self", parent)
        assert (tokens.lookup(accepted[0]), tenant_tokens.lookup(in_tenant)) == (None, None)


async def test_batch_token_of_the_source_ends_with_its_user(tmp_path):
    storage = SourceStorage()
    tokens = [
        build_batch_token(storage, {5: f"auth/userpass/login/{name}", 6: {1: "username", 2: name}}) for name in "ab"
    ]
    async with taken_over(storage, tmp_path) as node:
        await node.request("update", "sys/auth/userpass", type="userpass")
        await node.request("update", "auth/userpass/users/a", password="correct-horse")
        await node.request("delete", "auth/userpass/users/a")
        assert [node.core.components.tokens.lookup(token) is not None for token in tokens] == [False, True]


async def test_batch_token_of_the_source_does_not_return_with_its_namespace_from_the_trash(tmp_path):
    storage = SourceStorage()
    tenant = storage.namespace("tenant")
    token = build_batch_token(tenant)
    async with taken_over(storage, tmp_path) as node:
        await node.request("read", "auth/token/lookup-self", token)
        await node.request("delete", "sys/namespaces/tenant")
        await run_due_work(node)
        await node.request("update", "sys/trash/namespaces/tenant")
        assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token), PermissionDenied)


@pytest.mark.parametrize("hold", [False, True])
async def test_source_batch_token_keys_are_deleted_after_the_largest_max_ttl(tmp_path, hold):
    storage = SourceStorage()
    storage.namespace("tenant").mount("auth/token/", "ns_token", config={"max_lease_ttl": 3 * HOUR * SECOND})
    token = build_batch_token(storage, {10: 9 * HOUR * SECOND})
    async with taken_over(storage, tmp_path, 'max_lease_ttl = "2h"\ndefault_lease_ttl = "1h"', hold) as node:
        components = node.core.components
        for seconds, is_valid in ((3 * HOUR - 1, True), (3 * HOUR, False)):
            node.time = START + seconds
            assert bool(components.tokens.lookup(token)) is is_valid
            await node.core.periodic.run_hooks()
            assert bool(components.tokens.view.get(VAULT_BATCH_KEYS_PATH)) is is_valid


@pytest.mark.guarantee(label="G4")
async def test_rekey_deletes_the_source_batch_token_keys(tmp_path):
    storage = SourceStorage()
    token = build_batch_token(storage)
    async with taken_over(storage, tmp_path) as node:
        assert node.core.components.tokens.lookup(token)
        send = partial(handle_ceremony_request, node.core.seal_manager, "PUT", is_authorized=True)
        nonce = (await send("sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1}))["nonce"]
        for share in storage.shares[:2]:
            await send("sys/rekey/update", {"key": share, "nonce": nonce})
        assert node.core.components.tokens.lookup(token) is None
        assert node.core.components.tokens.view.get(VAULT_BATCH_KEYS_PATH) is None


async def test_oidc_access_token_works_only_at_the_userinfo_of_its_provider(tmp_path):
    storage = SourceStorage()
    async with taken_over(storage, tmp_path) as node:
        entity_id = (await node.request("update", "identity/entity", name="ann", policies=["default"])).data["id"]
        await node.request("update", "identity/oidc/client/app", assignments="allow_all")
        await node.request("update", "identity/oidc/scope/name", template='{"user": {{identity.entity.name}}}')
        for name in ("one", "two"):
            await node.request(
                "update", f"identity/oidc/provider/{name}", allowed_client_ids="*", scopes_supported="name"
            )
        client_id = (await node.request("read", "identity/oidc/client/app")).data["client_id"]
        policy = 'path "identity/oidc/provider/one/userinfo" {\n\tcapabilities = ["read", "update"]\n}\n'
        meta = [{1: "client_id", 2: client_id}, {1: "scopes", 2: "openid name"}]
        claims = {4: [], 14: entity_id, 19: meta, 20: policy, 21: 1}
        token = build_batch_token(storage, claims)

        async def read_userinfo(provider, token):
            return (await node.request("read", f"identity/oidc/provider/{provider}/userinfo", token)).raw

        assert json.loads((await read_userinfo("one", token)).body) == {"sub": entity_id, "user": "ann"}
        assert (await read_userinfo("two", token)).status == 401
        for other_policy in ("", policy + 'path "a" {}'):
            assert (await read_userinfo("one", build_batch_token(storage, claims | {20: other_policy}))).status == 401
        assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token), PermissionDenied)
        node.time = START + HOUR
        assert (await read_userinfo("one", token)).status == 401


async def test_offboarding_invalidates_the_source_vaults_tokens_during_the_hold(tmp_path):
    storage = SourceStorage()
    entity_id = "0c34f097-6313-9597-3b22-91e34072ad28"
    later = int(START) + 600  # the source's clock is ahead
    parent = put_token(storage, entity_id=entity_id, creation_time=later)
    tokens = [parent, put_token(storage, parent=parent), build_batch_token(storage, {9: later, 14: entity_id})]
    async with taken_over(storage, tmp_path, hold=True) as node:
        root = await node.core.components.tokens.create_root()
        await node.request("update", f"sys/import/entity/{entity_id}", root, name="ann")
        for token in tokens:
            assert await node.request("read", "auth/token/lookup-self", token)
        assert (await node.request("update", f"sys/offboard/{entity_id}", root)).data["state"] == "complete"
        await node.request("update", f"identity/entity/id/{entity_id}", root, disabled=False)
        for token in tokens:
            assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token), PermissionDenied)
