"""The configuration, roles and leases of a Consul mount survive a takeover, with a real Consul agent."""

from types import SimpleNamespace

import pytest
from support.servers.real_services import running_consul
from support.takeover.estates import estate
from support.takeover.reads import assert_same_reads

pytestmark = [pytest.mark.interop, pytest.mark.slow]


@estate(products=("vault",))
def acl(source):
    agent = source.enter(running_consul())
    token = agent.create_token("manager", 'acl = "write"')
    agent.create_token("reader", 'key_prefix "" { policy = "read" }')
    assert agent.call("PUT", "acl/role", {"Name": "ops"})[0] == 200
    source.post("sys/mounts/consul", type="consul")
    address = f"127.0.0.1:{agent.tls_port}"
    source.post("consul/config/access", address=address, scheme="https", token=token, ca_cert=agent.ca_pem)
    source.post(
        "consul/roles/app",
        consul_policies="reader",
        consul_roles="ops",
        service_identities=["web"],
        local=True,
        ttl="1h",
        max_ttl="9h",
    )
    source.post("consul/roles/scoped", node_identities=["one:dc1"], consul_namespace="a", partition="b")
    reads = {path: source.get(path) for path in ("consul/config/access", "consul/roles/app", "consul/roles/scoped")}
    return SimpleNamespace(agent=agent, reads=reads, lease=source.call("GET", "consul/creds/app"))


def test_new_token_gets_the_same_permissions(server, acl):
    assert_same_reads(server, acl.reads)
    assert server.list_omitted("consul/") == {}
    token = acl.agent.call("GET", "acl/token/self", token=server.get("consul/creds/app")["token"])[1]
    assert (token["Policies"][0]["Name"], token["Roles"][0]["Name"], token["Local"]) == ("reader", "ops", True)


def test_lease_renews_and_its_revocation_deletes_the_token(server, acl):
    assert server.post("sys/leases/renew", lease_id=acl.lease["lease_id"], increment="2h")["lease_duration"] == 7200
    assert acl.agent.call("GET", "acl/token/self", token=acl.lease["data"]["token"])[0] == 200
    server.post("sys/leases/revoke", lease_id=acl.lease["lease_id"], sync=True)
    assert acl.agent.call("GET", "acl/token/self", token=acl.lease["data"]["token"])[0] == 403
