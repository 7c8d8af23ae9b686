"""The converter of the GCP engine. The records follow the struct definitions of Vault's plugin."""

import base64
import hashlib

import pytest
from support.fakes.gcp.discovery import PROJECT
from support.fakes.gcp.mounts import PROJECT_NAME, PROJECT_POLICY, SCOPE
from support.takeover.storage import SourceStorage, list_reasons, taken_over
from support.takeover.tokens import put_lease

pytestmark = pytest.mark.integration


def encode(data):
    return base64.b64encode(data).decode()


def build_name(account):
    return {"Project": PROJECT, "EmailOrId": account.email}


async def test_converted_accounts_issue_secrets_and_their_deletion_removes_what_vault_created(gcp, tmp_path):
    root = gcp.iam.add_account("vault", ["*"])
    tokens, keys, static = (gcp.iam.add_account(name) for name in ("vaulttokens-1", "vaultkeys-1", "static"))
    members = [account.member for account in (tokens, keys, static)]
    gcp.policies.bindings[PROJECT_POLICY] = [{"role": role, "members": [*members]} for role in ("roles/a", "roles/b")]
    storage = SourceStorage()
    mount = storage.mount("gcp/", "gcp")
    mount.put("config", {"CredentialsRaw": gcp.iam.add_key(root).file})
    bindings = {"RawBindings": "text", "Bindings": {PROJECT_NAME: {"roles/a": {}}}}

    def build_generator(account):
        return {"KeyName": "name", "B64KeyJSON": encode(gcp.iam.add_key(account).file.encode()), "Scopes": [SCOPE]}

    for_tokens = {"SecretType": "access_token", **bindings}
    mount.put("roleset/tokens", {"AccountId": build_name(tokens), "TokenGen": build_generator(tokens), **for_tokens})
    mount.put("roleset/keys", {"AccountId": build_name(keys), "SecretType": "service_account_key", **bindings})
    mount.put("static-account/app", {**build_name(static), "TokenGen": build_generator(static), **for_tokens})
    mount.put("impersonated-account/app", {**build_name(static), "TokenScopes": [SCOPE], "Ttl": 600})
    mount.put("wal/1", {"type": "account", "data": {"RoleSet": "failed"}})
    foreign_key = gcp.iam.add_key(static)
    lease_ids = []
    for text in (b"text", b"earlier text"):
        internal = {"secret_type": "service_account_key", "key_name": gcp.iam.add_key(keys).describe()["name"]}
        internal |= {"role_set": "keys", "role_set_bindings": encode(hashlib.sha256(text).digest())}
        lease_ids.append(put_lease(storage, "gcp/roleset/keys/key", internal))
    async with taken_over(storage, tmp_path) as node:
        gcp.clock.attach(node)
        assert list_reasons(node.report).keys() == {"gcp/wal/1"}
        for path in ("roleset/tokens", "static-account/app", "impersonated-account/app"):
            assert (await node.request("read", f"gcp/{path}/token")).data["token"]
        await node.request("update", "sys/leases/renew", lease_id=lease_ids[0])
        assert "bindings have changed" in str(
            await node.expect_error("update", "sys/leases/renew", lease_id=lease_ids[1])
        )
        for lease_id in lease_ids:
            await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
        assert keys.keys == {}
        for path in ("roleset/tokens", "roleset/keys", "static-account/app"):
            await node.request("delete", f"gcp/{path}")
        assert gcp.iam.accounts.keys() == {root.email, static.email}
        assert static.keys.keys() == {foreign_key.id}
        assert gcp.policies.list_roles(PROJECT_POLICY, static.member) == ["roles/b"]
