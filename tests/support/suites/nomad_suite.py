"""Tests of the `nomad` engine that the fake and a real server must both pass."""

import pytest
from support.harness.node import running_node

from strongroom_node.engines.nomad import credentials
from strongroom_node.sdk.errors import SystemRejected, SystemUnreachable
from strongroom_node.sdk.web import WebClient, WebRequestFailed

REVOKE_ALL = "sys/leases/revoke-prefix/nomad/creds"


async def configure(node, **fields):
    return await node.request("update", "nomad/config/access", "root", fields)


class NomadSuite:
    """Needs the fixture `nomad`, a bootstrapped agent."""

    @pytest.fixture
    async def node(self, monkeypatch):
        monkeypatch.setattr(credentials, "IN_FLIGHT_SECONDS_MAX", 0.01)
        async with running_node() as running:
            await running.request("update", "sys/mounts/nomad", type="nomad")
            await running.request("update", "nomad/role/app", "root", {"policies": "readers", "global": True})
            yield running

    async def test_token_has_the_policies_of_its_role_until_it_is_revoked(self, node, nomad):
        await configure(node, **nomad.access)
        await node.request("update", "nomad/config/lease", ttl=60, max_ttl=100)
        lease = await node.request("read", "nomad/creds/app")
        token = nomad.call("GET", "acl/token/self", token=lease.data["secret_id"])[1]
        assert (token["Type"], token["Policies"], token["Global"]) == ("client", ["readers"], True)
        assert (token["AccessorID"], lease.secret.ttl) == (lease.data["accessor_id"], 60)
        node.time += 50
        assert (await node.request("update", "sys/leases/renew", lease_id=lease.secret.lease_id)).secret.ttl == 50
        await node.request("update", REVOKE_ALL, sync=True)
        assert token["AccessorID"] not in nomad.list_accessors()

    async def test_management_role_issues_management_tokens(self, node, nomad):
        await configure(node, **nomad.access)
        await node.request("update", "nomad/role/admin", type="management")
        secret_id = (await node.request("read", "nomad/creds/admin")).data["secret_id"]
        assert nomad.call("GET", "acl/tokens", token=secret_id)[0] == 200

    @pytest.mark.parametrize("is_created", [False, True])
    async def test_token_of_an_interrupted_creation_is_revoked_and_other_tokens_are_not(
        self, node, nomad, monkeypatch, is_created
    ):
        await configure(node, **nomad.access, max_token_name_length=1)
        nomad.call("PUT", "acl/token", {"Name": "vault-app-r", "Type": "management"})
        before, send_request = nomad.list_accessors(), WebClient.send_request

        async def interrupt(*arguments, **options):
            if is_created:
                await send_request(*arguments, **options)
            raise WebRequestFailed("the server closed the connection")

        with monkeypatch.context() as patched:
            patched.setattr(WebClient, "send_request", interrupt)
            assert isinstance(await node.expect_error("read", "nomad/creds/app"), SystemUnreachable)
        assert len(nomad.list_accessors() - before) == is_created
        node.time += 61
        await node.request("update", REVOKE_ALL, sync=True)
        assert nomad.list_accessors() == before

    async def test_deleted_token_counts_as_revoked_only_while_the_management_token_works(self, node, nomad):
        await configure(node, **nomad.access)
        accessor_id = (await node.request("read", "nomad/creds/app")).data["accessor_id"]
        assert nomad.call("DELETE", f"acl/token/{accessor_id}")[0] == 200
        await configure(node, token="0f0e0d0c-0b0a-0908-0706-050403020100")
        assert isinstance(await node.expect_error("read", "nomad/creds/app"), SystemRejected)
        assert "management token" in str(await node.expect_error("update", REVOKE_ALL, sync=True))
        await configure(node, **nomad.access)
        await node.request("update", REVOKE_ALL, sync=True)

    async def test_second_bootstrap_is_rejected(self, node, nomad):
        error = await node.expect_error("update", "nomad/config/access", "root", {**nomad.access, "token": ""})
        assert "bootstrap already done" in str(error)
