"""Settings of the `consul` engine, and responses that the real Consul in `tests/interop` cannot produce."""

import pytest
from support.fakes.scripted_http import ScriptedServer, respond
from support.fakes.vault import running_fake
from support.harness.node import running_node
from support.samples.certificates import SampleCA

from strongroom_node.engines.consul import credentials
from strongroom_node.sdk.errors import SystemUnreachable


@pytest.fixture
async def node():
    async with running_node() as running:
        await running.request("update", "sys/mounts/consul", type="consul")
        yield running


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("address", "ftp://a"),
        ("address", "u:p@a"),
        ("scheme", "ftp"),
        ("token", "a\nb"),
    ],
)
async def test_invalid_access_config_is_rejected_with_the_field_name(node, field, value):
    config = {"address": "127.0.0.1:1", "token": "t", field: value}
    assert field in str(await node.expect_error("update", "consul/config/access", "root", config))


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("service_identities", "web:"),
        ("service_identities", "web,api"),
        ("node_identities", "server"),
        ("token_type", "other"),
        ("policy", "a2V5"),
        ("consul_policies", ""),
    ],
)
async def test_an_invalid_role_is_rejected(node, field, value):
    assert field in str(await node.expect_error("update", "consul/roles/app", **{field: value}))


async def test_legacy_role_field_names_are_accepted(node):
    await node.request("update", "consul/roles/app", policies="a,b", lease="1m")
    role = (await node.request("read", "consul/roles/app")).data
    assert (list(role["consul_policies"]), role["ttl"], role["lease"]) == (["a", "b"], 60, 60)


@pytest.mark.integration
async def test_revocation_completes_only_on_a_genuine_consul_response(node, monkeypatch):
    monkeypatch.setattr(credentials, "random_uuid", lambda: "id")
    with running_fake() as fake:
        await node.request("update", "consul/config/access", "root", {"address": fake.address, "token": "marked-token"})
        await node.request("update", "consul/roles/app", consul_policies="a")
        fake.add_response("PUT", "acl/token", {"AccessorID": "id", "SecretID": "s", "Policies": [{"Name": "a"}]})
        revocation = {"lease_id": (await node.request("read", "consul/creds/app")).secret.lease_id, "sync": True}
        for status, body in ((200, b"<html>"), (404, b"not found"), (403, b"denied: marked-token")):
            fake.responses.clear()
            fake.add_response("DELETE", "acl/token/id", body, status)
            assert "marked-token" not in str(await node.expect_error("update", "sys/leases/revoke", **revocation))
        fake.responses.clear()
        fake.add_response("DELETE", "acl/token/id", b"Cannot find token to delete", 404)
        fake.add_response("GET", "acl/token/self", {"AccessorID": "own"})
        await node.request("update", "sys/leases/revoke", **revocation)
        fake.add_response("PUT", "acl/token", b"No cluster leader", 500)
        assert isinstance(await node.expect_error("read", "consul/creds/app"), SystemUnreachable)


@pytest.mark.parametrize("field", ["ca_cert", "client_key"])
async def test_invalid_certificate_is_stored_with_a_warning_unless_it_would_replace_a_valid_one(node, field):
    config = {"address": "127.0.0.1:1", "scheme": "https", "token": "t"}
    for _ in range(2):
        (warning,) = (await node.request("update", "consul/config/access", "root", {**config, field: "later"})).warnings
        assert field in warning
    await node.request("update", "consul/roles/app", consul_policies="a")
    assert field in str(await node.expect_error("read", "consul/creds/app"))
    await node.request("update", "consul/config/access", "root", {**config, "ca_cert": SampleCA().pem})
    assert "not replaced" in str(
        await node.expect_error("update", "consul/config/access", "root", {**config, field: "x"})
    )


async def test_role_without_policies_is_rejected_with_vaults_error_message(node):
    assert str(await node.expect_error("update", "consul/roles/app", ttl=5)).startswith("Use either a policy document")


@pytest.mark.guarantee(label="G55")
@pytest.mark.integration
async def test_stored_token_is_not_sent_to_a_new_address(node):
    with running_fake() as first, running_fake() as second:
        await node.request(
            "update", "consul/config/access", "root", {"address": first.address, "token": "marked-token"}
        )
        await node.request("update", "consul/roles/app", consul_policies="a")
        second.add_response("PUT", "acl/bootstrap", {"SecretID": "other-token"})
        await node.request("update", "consul/config/access", "root", {"address": second.address})
        await node.expect_error("read", "consul/creds/app")
    sent = "".join(str(request.headers) for request in second.requests)
    assert "other-token" in sent
    assert "marked-token" not in sent


@pytest.mark.parametrize("cause", [b"i/o deadline reached", b"write: broken pipe", b"session shutdown"])
async def test_failed_rpc_of_the_agent_is_an_outage(node, cause):
    async with ScriptedServer() as server:
        server.script("acl/token", respond(500, b"rpc error making call: " + cause))
        await node.request("update", "consul/config/access", "root", {"address": server.address, "token": "marked"})
        await node.request("update", "consul/roles/app", consul_policies="a")
        assert isinstance(await node.expect_error("read", "consul/creds/app"), SystemUnreachable)
