"""The configurations, roles and leases of Consul and Nomad mounts survive a takeover. Consul is real, Nomad a fake."""

from types import SimpleNamespace

import pytest
from support.fakes.nomad import FakeNomad
from support.fakes.vault import running_fake
from support.samples.certificates import SampleCA
from support.servers.nomad import Nomad
from support.servers.real_services import running_consul
from support.takeover.estates import estate
from support.takeover.reads import assert_same_reads

pytestmark = pytest.mark.interop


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


@pytest.mark.slow
def test_new_consul_token_gets_the_same_permissions_after_the_takeover(server, acl):
    assert_same_reads(server, acl.reads)
    assert server.list_omitted("consul/") == {}
    token = acl.agent.call("GET", "acl/token/self", token=server.get("consul/creds/app")["token"])[1]
    assert (token["Policies"][0]["Name"], token["Roles"][0]["Name"], token["Local"]) == ("reader", "ops", True)


@pytest.mark.slow
def test_lease_renews_and_its_revocation_deletes_the_token(server, acl):
    assert server.post("sys/leases/renew", lease_id=acl.lease["lease_id"], increment="2h")["lease_duration"] == 7200
    assert acl.agent.call("GET", "acl/token/self", token=acl.lease["data"]["token"])[0] == 200
    server.post("sys/leases/revoke", lease_id=acl.lease["lease_id"], sync=True)
    assert acl.agent.call("GET", "acl/token/self", token=acl.lease["data"]["token"])[0] == 403


@estate(products=("vault",))
def nomad(source):
    agent = Nomad(source.enter(running_fake(vault=FakeNomad())).address).bootstrap()
    source.post("sys/mounts/nomad", type="nomad")
    source.post("nomad/config/access", **agent.access, max_token_name_length=64, ca_cert=SampleCA().pem)
    source.post("nomad/config/lease", ttl="1h", max_ttl="9h")
    source.post("nomad/role/app", policies="readers,writers", **{"global": True})
    source.post("nomad/role/admin", type="management")
    paths = ("config/access", "config/lease", "role/app", "role/admin")
    reads = {f"nomad/{path}": source.get(f"nomad/{path}") for path in paths}
    return SimpleNamespace(agent=agent, reads=reads, lease=source.call("GET", "nomad/creds/app"))


def test_new_nomad_token_gets_the_same_permissions_after_the_takeover(server, nomad):
    assert_same_reads(server, nomad.reads)
    assert server.list_omitted("nomad/") == {}
    token = nomad.agent.call("GET", "acl/token/self", token=server.get("nomad/creds/app")["secret_id"])[1]
    assert (token["Policies"], token["Global"]) == (["readers", "writers"], True)


def test_nomad_lease_renews_and_its_revocation_deletes_the_token(server, nomad):
    assert server.post("sys/leases/renew", lease_id=nomad.lease["lease_id"], increment="2h")["lease_duration"] == 7200
    assert nomad.lease["data"]["accessor_id"] in nomad.agent.list_accessors()
    server.post("sys/leases/revoke", lease_id=nomad.lease["lease_id"], sync=True)
    assert nomad.lease["data"]["accessor_id"] not in nomad.agent.list_accessors()
