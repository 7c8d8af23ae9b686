"""The `nomad` engine against a fake agent."""

import pytest
from support.fakes.nomad import FakeNomad
from support.fakes.vault import running_fake
from support.harness.due_work import revoke_all_due
from support.harness.hold import run_all_work, start_hold, try_everything_on_hold
from support.harness.polling import wait_until
from support.samples.certificates import SampleCA
from support.servers.nomad import Nomad
from support.suites.nomad_suite import REVOKE_ALL, NomadSuite, configure

from strongroom_node.engines.nomad import credentials


@pytest.fixture(scope="module")
def nomad():
    with running_fake(vault=FakeNomad()) as running:
        yield Nomad(running.address).bootstrap()


@pytest.fixture
def fake():
    with running_fake(vault=FakeNomad()) as running:
        yield running


class TestFakeNomad(NomadSuite):
    async def test_bootstrap_token_is_not_reused_when_the_address_changes(self, node, fake):
        for _ in range(2):
            await configure(node, address=fake.address)
        error = await node.expect_error("update", "nomad/config/access", "root", {"address": f"{fake.address}/other"})
        assert "provide the token again" in str(error)
        await node.request("read", "nomad/creds/app")
        assert fake.paths() == ["PUT acl/bootstrap", "PUT acl/token"]

    @pytest.mark.parametrize(
        ("status", "body"), [(200, b"<html>"), (404, b"not found"), (403, b"denied: marked-token")]
    )
    async def test_revocation_fails_on_a_response_that_is_not_from_nomad(self, node, fake, status, body):
        await configure(node, address=fake.address, token="marked-token")
        fake.add_response("PUT", "acl/token", {"AccessorID": "id", "SecretID": "s", "Name": "n"})
        await node.request("read", "nomad/creds/app")
        fake.add_response("DELETE", "acl/token/id", body, status)
        assert "marked-token" not in str(await node.expect_error("update", REVOKE_ALL, sync=True))

    async def test_token_creation_is_not_repeated_after_a_lost_response(self, node, fake):
        await configure(node, address=fake.address)
        fake.disconnects = 1
        assert "closed the connection" in str(await node.expect_error("read", "nomad/creds/app"))
        assert fake.paths().count("PUT acl/token") == 1

    async def test_acls_are_not_bootstrapped_during_the_takeover_hold(self, node, fake):
        bodies = {"config/access": {"address": fake.address}, "role/app": {"policies": "readers"}}
        rejected = await try_everything_on_hold(node, "nomad/", bodies=bodies)
        assert rejected == {("config/access", "update")}
        await configure(node, address=fake.address, token="management")
        assert fake.paths() == []

    async def test_namespace_uses_only_its_own_token_and_its_deletion_revokes_its_leases(
        self, node, fake, monkeypatch, tmp_path
    ):
        nomad = Nomad(fake.address).bootstrap()
        monkeypatch.setenv("NOMAD_ADDR", nomad.address)
        monkeypatch.setenv("NOMAD_TOKEN", nomad.token)
        await configure(node, **nomad.access)
        await node.request("read", "nomad/creds/app")
        before = nomad.list_accessors()
        await node.request("update", "sys/namespaces/team")
        await node.request("update", "team/sys/mounts/nomad", type="nomad")
        await node.request("update", "team/nomad/role/app", policies="readers")
        assert "not configured" in str(await node.expect_error("read", "team/nomad/creds/app"))
        for fields, message in [
            ({"token": "t"}, "address must be"),
            ({"address": f"unix://{tmp_path}/nomad.sock", "token": "t"}, "address must be"),
            ({"address": nomad.address}, "Token not provided"),
        ]:
            assert message in str(await node.expect_error("update", "team/nomad/config/access", "root", fields))

        await node.request("update", "team/nomad/config/access", "root", nomad.access)
        accessor_id = (await node.request("read", "team/nomad/creds/app")).data["accessor_id"]
        assert nomad.list_accessors() == before | {accessor_id}
        await node.request("delete", "sys/namespaces/team")
        await wait_until(lambda: nomad.list_accessors() == before)

    async def test_global_token_that_is_revoked_before_it_has_replicated_is_deleted_afterwards(self, node, fake):
        await configure(node, address=fake.address)
        fake.is_replication_paused = True
        accessor_id = (await node.request("read", "nomad/creds/app")).data["accessor_id"]
        await node.request("update", REVOKE_ALL, sync=True)
        for is_paused in (True, False):
            assert accessor_id in fake.tokens
            fake.is_replication_paused = is_paused
            node.time += 30
            await revoke_all_due(node.core.components.expiration)
        assert accessor_id not in fake.tokens

    @pytest.mark.parametrize(("is_global", "age", "deletions"), [(True, 0, 2), (True, 601, 1), (False, 0, 1)])
    async def test_deletion_of_a_missing_token_is_repeated_only_while_it_may_be_replicating(
        self, node, fake, is_global, age, deletions
    ):
        await configure(node, address=fake.address)
        await node.request("update", "nomad/role/app", "root", {"global": is_global})
        accessor_id = (await node.request("read", "nomad/creds/app")).data["accessor_id"]
        del fake.tokens[accessor_id]
        node.time += age
        await node.request("update", REVOKE_ALL, sync=True)
        for _ in range(2):
            node.time += 601
            await revoke_all_due(node.core.components.expiration)
        assert fake.paths().count(f"DELETE acl/token/{accessor_id}") == deletions

    async def test_lease_of_an_unreplicated_token_stays_on_hold_until_the_token_is_deleted(self, node, fake):
        await configure(node, address=fake.address)
        await start_hold(node)
        fake.is_replication_paused = True
        issued = await node.request("read", "nomad/creds/app")
        await node.request("update", "sys/leases/revoke", lease_id=issued.secret.lease_id, sync=False)
        await run_all_work(node, 1)
        assert node.core.components.leases.get_stored(issued.secret.lease_id)
        fake.is_replication_paused = False
        await run_all_work(node, 30)
        assert issued.data["accessor_id"] not in fake.tokens

    async def test_invalid_settings_are_rejected(self, node, fake):
        access = {"address": fake.address.replace("http:", "https:"), "token": "t"}
        await configure(node, **access, ca_cert=SampleCA().pem)
        for path, fields, message in (
            ("config/access", {**access, "address": ""}, "address must be"),
            ("config/access", {**access, "address": "unix:///nomad.sock"}, "address must be"),
            ("config/access", {**access, "token": "a\nb"}, "token must be"),
            ("config/access", {"ca_cert": "later"}, "were not replaced"),
            ("role/app", {"type": "management"}, "policies should be empty"),
            ("role/app", {"type": "other"}, "type must be"),
            ("role/app", {"policies": ""}, "policies cannot be empty"),
        ):
            assert message in str(await node.expect_error("update", f"nomad/{path}", "root", fields))


@pytest.mark.parametrize(("bytes_max", "length"), [(0, 256), (-1, 256), (1, 32), (64, 64), (1000, 256)])
def test_long_token_name_is_truncated_and_keeps_its_suffix(bytes_max, length):
    name = credentials.build_token_name("app", "é" * 300, "f" * 20, bytes_max)
    assert name.endswith("-" + "f" * 20)
    assert length - 1 <= len(name.encode()) <= length
