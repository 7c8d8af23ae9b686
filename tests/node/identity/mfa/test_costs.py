"""The work of a request grows at most linearly with the MFA methods, the enforcements and the entities together."""

import pytest
from support.harness.faults.pauses import count_calls
from support.harness.node import running_node
from support.samples.crowds import write_all

from strongroom_node.identity.mfa import store

pytestmark = pytest.mark.integration

TOTP = {"issuer": "test", "enable_self_enrollment": True, "qr_size": 0}
PASSKEY = {"rp_id": "localhost", "allowed_origins": ["http://localhost"]}


async def measure(count):
    """Return the function calls of each request, with `count` of everything."""
    async with running_node() as node:
        names = [f"m{number}" for number in range(count)]
        methods = await write_all(node, [("identity/mfa/method/totp", {**TOTP, "method_name": each}) for each in names])
        await write_all(node, [("identity/mfa/method/webauthn", PASSKEY)] * count)
        body = {"mfa_method_ids": [each.data["method_id"] for each in methods], "auth_method_types": ["approle"]}
        await write_all(node, [(f"identity/mfa/login-enforcement/{name}", body) for name in names])
        ids = [each.data["id"] for each in await write_all(node, [("identity/entity", {})] * (2 * count))]
        await node.request("update", "sys/auth/approle", type="approle")
        await node.request(
            "update", "auth/approle/role/r", role_id="r", bind_secret_id=False, token_bound_cidrs="127.0.0.1"
        )
        await node.request("update", "auth/token/roles/people", allowed_entity_aliases=["*"])
        await node.policy(
            "mfa", f'path "secret/*" {{ capabilities = ["read"]\n mfa_methods = {names} }}'.replace("'", '"')
        )
        auth = (await node.request("update", "auth/token/create/people", entity_alias="ann", policies=["mfa"])).auth
        requests = {
            "login": node.request("update", "auth/approle/login", "", role_id="r"),
            "passkeys": node.request("read", "sys/mfa/webauthn/passkeys", auth.client_token),
            "mfa_methods": node.expect_error("read", "secret/data/a", auth.client_token),
            "merge": node.request("update", "identity/entity/merge", to_entity_id=ids[0], from_entity_ids=ids[1:count]),
            "delete": node.request("update", "identity/entity/batch-delete", entity_ids=ids[count:]),
        }
        return {
            name: sum(await count_calls(request, is_background_counted=False)) for name, request in requests.items()
        }


async def test_three_times_the_records_take_less_than_four_times_the_work():
    few = await measure(20)
    many = await measure(60)
    assert {name: calls / few[name] for name, calls in many.items() if calls > 4 * few[name]} == {}


async def test_methods_above_the_limit_can_be_updated_but_no_more_are_created(monkeypatch):
    async with running_node() as node:
        monkeypatch.setattr(store, "METHODS_MAX", 2)
        await write_all(node, [("identity/mfa/method/totp", {**TOTP, "method_name": name}) for name in "ab"])
        error = await node.expect_error("update", "identity/mfa/method/webauthn", **PASSKEY)
        assert "at most 2 MFA methods" in str(error)
        monkeypatch.setattr(store, "METHODS_MAX", 1)
        await node.request("update", "identity/mfa/method/totp", method_name="b", issuer="new")
        assert node.core.components.identity.mfa.find_method("b").settings.issuer == "new"


@pytest.mark.parametrize("deleted_count", [1, 3])
async def test_deleting_entities_deletes_only_their_secrets_whether_more_or_fewer_are_enrolled(deleted_count):
    async with running_node() as node:
        method_id = (await node.request("update", "identity/mfa/method/totp", **TOTP)).data["method_id"]
        ids = sorted(each.data["id"] for each in await write_all(node, [("identity/entity", {})] * 4))
        for entity_id in ids[1:]:
            await node.request(
                "update", "identity/mfa/method/totp/admin-generate", method_id=method_id, entity_id=entity_id
            )
        deleted_ids = [ids[3], ids[0], ids[1]][:deleted_count]
        await node.request("update", "identity/entity/batch-delete", entity_ids=deleted_ids)
        assert set(node.core.components.identity.mfa.list_enrolled(method_id, "", -1)) == set(ids[1:]) - set(
            deleted_ids
        )
