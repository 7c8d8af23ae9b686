"""A rule with `mfa_methods` needs a second factor with each request."""

import asyncio
import json
from types import SimpleNamespace

import pytest
from support.fakes.authenticator import Authenticator
from support.harness.node import running_node
from support.harness.usage import rule

from strongroom_node.identity.mfa.validator import MFAValidator
from strongroom_node.sdk.errors import NotFound, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.errors import NotActive

PATH = "secret/data/x"


class User:
    """Ann, who has the policy `guarded` and is enrolled in the TOTP methods `phone` and `key` of a namespace."""

    async def set_up(self, node, prefix=""):
        self.node = node
        await node.request("update", f"{prefix}sys/auth/userpass", type="userpass")
        await node.request("update", f"{prefix}auth/userpass/users/ann", password="pw", token_policies=["guarded"])
        auth = (await node.request("update", f"{prefix}auth/userpass/login/ann", "", password="pw")).auth
        self.token, self.entity_id, self.ids, self.devices = auth.client_token, auth.entity_id, {}, {}
        for name in ("phone", "key"):
            response = await node.request("update", f"{prefix}identity/mfa/method/totp", issuer="x", method_name=name)
            self.ids[name] = response.data["method_id"]
            fields = {"method_id": self.ids[name], "entity_id": self.entity_id, "qr_size": 0}
            response = await node.request("update", f"{prefix}identity/mfa/method/totp/admin-generate", **fields)
            self.devices[name] = Authenticator(response.data["url"], node.now)
        return self

    def build_headers(self, *names, steps=0):
        return {"X-Vault-MFA": ",".join(f"{name}:{self.devices[name].passcode(steps=steps)}" for name in names)}

    async def read(self, headers=None, path=PATH):
        response = await self.node.request("read", path, self.token, headers=headers)
        return json.loads(bytes(response.data["data"]))


def guard(*methods, path=PATH):
    return rule(path, "read", "update", extra=f"mfa_methods = {list(methods)}".replace("'", '"'))


@pytest.fixture
async def node():
    async with running_node() as node:
        await node.request("update", PATH, data={"k": "v"})
        await node.policy("guarded", guard("phone"))
        yield node


@pytest.fixture
async def ann(node):
    return await User().set_up(node)


async def test_each_request_needs_a_new_passcode(ann):
    with pytest.raises(PermissionDenied, match="requires MFA; send phone:PASSCODE in X-Vault-MFA"):
        await ann.read()
    with pytest.raises(PermissionDenied, match="not supplied or incorrect"):
        await ann.read({"X-Vault-MFA": "phone:" + ann.devices["key"].passcode()})
    assert await ann.read(ann.build_headers("phone")) == {"k": "v"}
    with pytest.raises(PermissionDenied, match="code already used"):
        await ann.read(ann.build_headers("phone"))
    with pytest.raises(PermissionDenied, match="requires MFA"):
        await ann.read()
    assert await ann.read(ann.build_headers("phone", steps=1)) == {"k": "v"}


async def test_concurrent_requests_cannot_share_a_passcode(ann):
    results = await asyncio.gather(*(ann.read(ann.build_headers("phone")) for _ in range(3)), return_exceptions=True)
    assert results.count({"k": "v"}) == 1


async def test_all_mfa_methods_are_required_and_an_incomplete_header_consumes_no_passcode(node, ann):
    await node.policy("guarded", guard("phone", ann.ids["phone"]) + guard(ann.ids["key"]))
    with pytest.raises(PermissionDenied, match="send key:PASSCODE"):
        await ann.read(ann.build_headers("phone"))
    assert await ann.read(ann.build_headers("phone", "key")) == {"k": "v"}


async def test_write_without_a_passcode_changes_nothing(node, ann):
    await node.expect_error("update", PATH, ann.token, data={"k": "rejected"})
    response = await node.request("update", PATH, ann.token, headers=ann.build_headers("phone"), data={"k": "new"})
    assert response.data["version"] == 2


async def test_passcode_grants_no_missing_capability_and_is_not_consumed_by_the_denial(node, ann):
    assert isinstance(
        await node.expect_error("delete", PATH, ann.token, headers=ann.build_headers("phone")), PermissionDenied
    )
    assert await ann.read(ann.build_headers("phone")) == {"k": "v"}


async def test_policy_with_an_unknown_mfa_method_is_written_with_a_warning_and_denies_requests(node, ann):
    response = await node.request("update", "sys/policies/acl/guarded", policy=guard("phone", "fax"))
    assert response.warnings == ['mfa_methods: no MFA method is named "fax" yet']
    with pytest.raises(PermissionDenied, match='"fax", which does not exist'):
        await ann.read({"X-Vault-MFA": ann.build_headers("phone")["X-Vault-MFA"] + ",fax"})


async def test_token_without_an_entity_is_denied(node, ann):
    error = await node.expect_error("read", PATH, await node.token("guarded"), headers=ann.build_headers("phone"))
    assert "needs a token with an entity" in str(error)


async def test_entity_that_is_disabled_during_the_validation_is_denied(node, ann, monkeypatch):
    async def disable_entity(*_):
        await node.request("update", f"identity/entity/id/{ann.entity_id}", disabled=True)

    monkeypatch.setattr(MFAValidator, "validate_all", disable_entity)
    with pytest.raises(PermissionDenied):
        await ann.read(ann.build_headers("phone"))


@pytest.mark.parametrize("policy", [guard("phone", path="other"), guard("phone", "key")])
async def test_request_is_denied_if_its_policy_becomes_stricter_during_mfa_validation(node, ann, monkeypatch, policy):
    monkeypatch.setattr(MFAValidator, "validate_all", lambda *_: node.policy("guarded", policy))
    with pytest.raises(PermissionDenied):
        await ann.read(ann.build_headers("phone"))


async def test_create_does_not_overwrite_a_secret_that_is_written_during_the_validation(node, ann, monkeypatch):
    path = "secret/data/new"
    await node.policy("guarded", guard("phone", path=path).replace('"update"', '"create"'))
    monkeypatch.setattr(MFAValidator, "validate_all", lambda *_: node.request("update", path, data={"k": "first"}))
    assert isinstance(await node.expect_error("update", path, ann.token, data={"k": "second"}), PermissionDenied)


@pytest.mark.parametrize("operation", ["update", "delete"])
async def test_request_is_not_treated_as_applied_if_only_its_passcode_was_stored_before_a_failover(
    node, ann, operation
):
    await node.policy("guarded", guard("phone").replace('"read"', '"delete"'))
    request = Request(Operation(operation), PATH, {"data": {"k": "new"}}, id="r", token=ann.token)
    request.written = (f"mfa/tries/{ann.ids['phone']}/{ann.entity_id}",)
    with pytest.raises(NotFound):
        await node.core.dispatcher.handle(request)


async def guard_with_control_group(node, ann, *methods):
    """Require the methods, and an approval that Ann may give herself."""
    identity = 'identity { group_names = ["ops"] approvals = 1 }'
    group = rule(PATH, "read", extra=f'control_group {{ self_authorization = true factor "a" {{ {identity} }} }}')
    await node.policy("guarded", guard(*methods) + group + rule("sys/control-group/authorize", "update"))
    await node.request("update", "identity/group/name/ops", member_entity_ids=[ann.entity_id])


async def test_request_with_a_control_group_needs_mfa_when_it_is_sent_and_not_at_unwrap(node, ann):
    await guard_with_control_group(node, ann, "phone")
    assert "requires MFA" in str(await node.expect_error("read", PATH, ann.token))
    info = (await node.request("read", PATH, ann.token, headers=ann.build_headers("phone"))).wrap_info
    await node.request("update", "sys/control-group/authorize", ann.token, accessor=info.accessor)
    assert b'{"k":"v"}' in (await node.request("update", "sys/wrapping/unwrap", info.token)).raw.body


async def test_approved_request_is_denied_if_an_mfa_method_was_added_since_it_was_sent(node, ann):
    await guard_with_control_group(node, ann, "phone")
    info = (await node.request("read", PATH, ann.token, headers=ann.build_headers("phone"))).wrap_info
    await node.request("update", "sys/control-group/authorize", ann.token, accessor=info.accessor)
    await guard_with_control_group(node, ann, "phone", "key")
    with pytest.raises(PermissionDenied, match="requires MFA"):
        await node.request("update", "sys/wrapping/unwrap", info.token)


async def test_copy_of_a_secret_that_requires_mfa_is_denied(node, ann):
    fields = {"from": "secret/x", "to": "secret/y", "copy": True}
    broad = rule("secret/*", "create", "read", "update", "list") + rule("sys/move", "update")
    await node.policy("guarded", broad + guard("phone"))
    assert isinstance(await node.expect_error("update", "sys/move", ann.token, fields), PermissionDenied)
    await node.policy("guarded", broad)
    await node.request("update", "sys/move", ann.token, fields)


@pytest.mark.parametrize("home", ["", "team/"])
async def test_request_in_a_namespace_uses_the_mfa_methods_of_the_token_namespace(node, home):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/mounts/secret", type="kv", options={"version": "2"})
    await node.request("update", f"team/{PATH}", data={"k": "team"})
    user = await User().set_up(node, home)
    await node.request(
        "update", f"{home}sys/policies/acl/guarded", policy=guard("phone", path=f"team/{PATH}".removeprefix(home))
    )
    with pytest.raises(PermissionDenied, match="requires MFA; send"):
        await user.read(path=f"team/{PATH}")
    assert await user.read(user.build_headers("phone"), f"team/{PATH}") == {"k": "team"}


@pytest.mark.parametrize("needs_approval", [False, True])
async def test_deposed_node_checks_no_passcode_and_defers_no_request(node, ann, monkeypatch, needs_approval):
    if needs_approval:
        await guard_with_control_group(node, ann)

    async def reject():
        raise NotActive("no quorum confirms the leadership")

    monkeypatch.setattr(node.core, "cluster", SimpleNamespace(forwarder=SimpleNamespace(obtain_read_index=reject)))
    with pytest.raises(NotActive):
        await ann.read(ann.build_headers("phone"))
