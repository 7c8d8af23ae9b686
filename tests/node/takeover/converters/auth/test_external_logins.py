"""Logins and renewals of converted mounts, against fakes.

Vault cannot log in at these fakes in the interop tests. The tokens' records follow the definitions in its source.
"""

import json

import pytest
from support.fakes import okta, radius
from support.fakes.azure.tenant import ARM, SUBSCRIPTION, TENANT
from support.fakes.cloud import CloudProxy
from support.takeover.storage import SourceStorage, list_reasons, taken_over
from support.takeover.tokens import SECOND, format_time, put_token

pytestmark = pytest.mark.integration

RENEW = ("update", "auth/token/renew-self")


def put_login(storage, mount, metadata, **internal):
    return put_token(storage, f"auth/{mount}/login", auth={"internal_data": internal}, meta=metadata)


async def test_okta_and_radius_tokens_renew_only_with_a_valid_password(tmp_path, monkeypatch):
    storage = SourceStorage()
    config = {"organization": "shop", "base_url": "okta.test", "token": okta.API_TOKEN}
    storage.mount("auth/okta/", "okta").put("config", config)
    user = {"username": "ann"}
    valid = [
        put_login(storage, "okta", user, password=okta.PASSWORD, **user),
        put_login(storage, "vpn", user, password="ann-pw"),
    ]
    stale = [put_login(storage, mount, user, password="changed") for mount in ("okta", "vpn")]
    with CloudProxy(okta.FakeOkta()) as proxy:
        proxy.install(monkeypatch)
        async with radius.running_fake_radius() as server:
            config = {"host": "127.0.0.1", "port": server.port, "secret": radius.SECRET, "nas_port": 10}
            storage.mount("auth/vpn/", "radius").put("config", config)
            async with taken_over(storage, tmp_path) as node:
                assert list_reasons(node.report) == {}
                for token in valid:
                    assert (await node.request(*RENEW, token)).auth
                for token in stale:
                    assert "permission denied" not in str(await node.expect_error(*RENEW, token))


async def test_gcp_token_renews_only_while_its_service_account_or_instance_matches_the_role(tmp_path, gcp):
    root = gcp.iam.add_account("vault", ["iam.serviceAccounts.get", "compute.instances.get"])
    account = gcp.iam.add_account("web")
    instance = gcp.compute.add_instance("web-1", account, labels={"tier": "web"})
    key = {
        name: value
        for name, value in json.loads(gcp.iam.add_key(root).file).items()
        if name not in {"type", "token_uri"}
    }
    storage = SourceStorage()
    mount = storage.mount("auth/gcp/", "gcp")
    mount.put("config", {"credentials": key, "rotation_period": 86400 * SECOND})
    mount.put("role/account", {"role_type": "iam", "bound_service_accounts": [account.email]})
    mount.put("role/instance", {"role_type": "gce", "bound_labels": {"tier": "web"}})
    caller = {"service_account_id": account.unique_id, "service_account_email": account.email}
    claims = {name: str(value) for name, value in instance.claims.items()}
    of_account = put_login(storage, "gcp", {"role": "account", **caller})
    of_instance = put_login(storage, "gcp", {"role": "instance", **caller, **claims})
    anonymous = put_login(storage, "gcp", {"role": "account"})
    async with taken_over(storage, tmp_path) as node:
        gcp.clock.attach(node)
        assert list_reasons(node.report) == {}
        assert (await node.request("read", "auth/gcp/config")).data["rotation_period"] == 86400
        jwt = gcp.sign_identity_token(account, "vault/instance", instance)
        assert (await node.request("update", "auth/gcp/login", "", role="instance", jwt=jwt)).auth
        for token in (of_account, of_instance):
            assert (await node.request(*RENEW, token)).auth
        assert "log in again" in str(await node.expect_error(*RENEW, anonymous))
        instance.labels.clear()
        assert "bound label" in str(await node.expect_error(*RENEW, of_instance))


async def test_azure_mount_uses_the_secret_of_a_pending_rotation(tmp_path, azure):
    application = azure.add_application()
    azure.arm.assign(application, "Reader")
    vm = azure.add_resource("web", "Microsoft.Compute/virtualMachines", "web")
    storage = SourceStorage()
    mount = storage.mount("auth/azure/", "azure")
    config = {"tenant_id": TENANT, "resource": ARM, "client_id": application.client_id, "client_secret": "deleted"}
    config |= {"new_client_secret": application.client_secret, "new_client_secret_key_id": "new"}
    mount.put("config", config | {"new_client_secret_expiration_date": format_time(86400)})
    mount.put("wal/1", {"type": "rotateRootCreds", "data": {}})
    mount.put("role/app", {"bound_service_principal_ids": [vm.principal_id], "bound_resource_groups": ["web"]})
    token = put_login(storage, "azure", {"role": "app"}, role="app")
    async with taken_over(storage, tmp_path) as node:
        azure.clock.attach(node)
        assert list_reasons(node.report) == {}
        assert "remove the previous client secret" in list_reasons(node.report, "changed")["auth/azure/config"]
        fields = {"subscription_id": SUBSCRIPTION, "resource_group_name": "web", "vm_name": "web"}
        assert (
            await node.request("update", "auth/azure/login", "", role="app", jwt=azure.issue_token(vm), **fields)
        ).auth
        assert (await node.request(*RENEW, token)).auth
        await node.request("delete", "auth/azure/role/app")
        assert "invalid token" in str(await node.expect_error(*RENEW, token))
