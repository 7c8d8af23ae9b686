"""One-time passwords."""

import asyncio
import hashlib
import time

import pytest
from support.harness.faults.pauses import pauses
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest


@pytest.fixture
async def role(ssh):
    async def write(**fields):
        await ssh.request("update", "roles/o", {"key_type": "otp", "default_user": "ubuntu", **fields})

    await write(cidr_list="10.0.0.0/8, fd00::/8", exclude_cidr_list="10.9.0.0/16")
    return write


async def test_of_many_helpers_one_is_told(ssh, role):
    made = await ssh.body("update", "creds/o", {"ip": "10.1.1.1"})
    asked = [ssh.body("update", "verify", {"otp": made["key"]}) for _ in range(10)]
    found = await asyncio.gather(*asked, return_exceptions=True)
    told = [one for one in found if isinstance(one, dict)]
    assert told == [{"username": "ubuntu", "ip": "10.1.1.1", "role_name": "o"}]


@pytest.mark.integration
async def test_users_may_be_named_by_their_identity():
    async with running_node() as node:
        await node.request("update", "sys/auth/userpass", type="userpass")
        await node.request("update", "auth/userpass/users/ann", password="password", token_policies="ssh")
        await node.policy("ssh", 'path "ssh/creds/o" { capabilities = ["update"] }')
        await node.request("update", "sys/mounts/ssh", type="ssh")
        accessor = (await node.request("read", "sys/auth")).data["userpass/"]["accessor"]
        template = f"{{{{identity.entity.aliases.{accessor}.name}}}}"
        role = {"key_type": "otp", "default_user": "ubuntu", "cidr_list": "10.0.0.0/8", "allowed_users": template}
        await node.request("update", "ssh/roles/o", **role, allowed_users_template=True)
        token = (await node.request("update", "auth/userpass/login/ann", password="password")).auth.client_token
        made = await node.request("update", "ssh/creds/o", token, ip="10.1.1.1", username="ann")
        assert made.data["username"] == "ann"
        assert isinstance(
            await node.expect_error("update", "ssh/creds/o", token, ip="10.1.1.1", username="bob"), BadRequest
        )
        await node.request("update", "ssh/roles/o", **role)
        assert "allowed_users_template" not in (await node.request("read", "ssh/roles/o")).data
        assert isinstance(
            await node.expect_error("update", "ssh/creds/o", token, ip="10.1.1.1", username="ann"), BadRequest
        )


async def test_a_role_with_templates_is_told_by_its_own_name(ssh, role):
    """The names of users that a role allows are not names of roles: one of them may be that of another role."""
    await role(cidr_list="10.0.0.0/8", allowed_users="ann,anywhere", allowed_users_template=True)
    await ssh.request("update", "roles/anywhere", {"key_type": "otp", "default_user": "ubuntu"})
    await ssh.request("update", "config/zeroaddress", {"roles": "anywhere"})
    made = await ssh.body("update", "creds/o", {"ip": "10.1.1.1", "username": "ann"})
    assert (await ssh.body("update", "verify", {"otp": made["key"]}))["role_name"] == "o"
    with pytest.raises(BadRequest, match="IP does not belong to role"):
        await ssh.request("update", "creds/o", {"ip": "11.0.0.1", "username": "ann"})
    await role(cidr_list="10.0.0.0/8", allowed_users="{{identity.entity.name}}", allowed_users_template=True)
    made = await ssh.body("update", "creds/o", {"ip": "10.1.1.1"})
    assert (await ssh.body("update", "verify", {"otp": made["key"]}))["role_name"] == "o", "who has no such name"


async def test_a_password_is_not_stored(ssh, role):
    made = await ssh.body("update", "creds/o", {"ip": "10.1.1.1"})
    (record,) = ssh.view.walk("otp/")
    assert made["key"] not in record
    assert made["key"].encode() not in ssh.view.get("otp/" + record)


async def test_hosts(ssh, role):
    async def reaches(address):
        found = (await ssh.body("update", "lookup", {"ip": address}))["roles"]
        if found == ["o"]:
            assert await ssh.request("update", "creds/o", {"ip": address})
            return True
        with pytest.raises(BadRequest, match="IP does not belong to role"):
            await ssh.request("update", "creds/o", {"ip": address})
        return found is not None

    assert [await reaches(address) for address in ("10.1.1.1", "::ffff:10.1.1.1", "fd00::1")] == [True] * 3
    assert [await reaches(address) for address in ("10.9.1.1", "11.0.0.1", "::1")] == [False] * 3
    await ssh.request("update", "config/zeroaddress", {"roles": "o"})
    assert await ssh.body("read", "config/zeroaddress") == {"roles": ["o"]}
    assert [await reaches(address) for address in ("11.0.0.1", "::1", "10.9.1.1")] == [True, True, False]
    await ssh.request("delete", "config/zeroaddress")
    await role()
    assert not await reaches("10.1.1.1"), "a role without networks reaches no host"


async def test_zero_address_takes_roles_that_have_passwords(ssh, role):
    await ssh.request("update", "roles/c", {"key_type": "ca", "allow_user_certificates": True})
    for names in ([], ["none"], ["o", "c"]):
        with pytest.raises(BadRequest):
            await ssh.request("update", "config/zeroaddress", {"roles": names})
    assert await ssh.request("read", "config/zeroaddress") is None


@pytest.mark.parametrize(
    "fields",
    [{"cidr_list": "10.0.0.0/33"}, {"cidr_list": "x"}, {"exclude_cidr_list": "1/2/3"}, {"port": -1}, {"port": 65536}],
)
async def test_roles_that_could_not_work_are_refused(ssh, role, fields):
    with pytest.raises(BadRequest):
        await role(**fields)


async def test_an_ended_lease_ends_the_password():
    async with running_node() as node:
        await node.request("update", "sys/mounts/ssh", type="ssh")
        await node.request("update", "ssh/roles/o", key_type="otp", default_user="u", cidr_list="0.0.0.0/0")
        made = await node.request("update", "ssh/creds/o", ip="10.0.0.1")
        await node.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id)
        assert (await node.expect_error("update", "ssh/verify", "", otp=made.data["key"])).messages == (
            "OTP not found",
        )


async def test_passwords_of_earlier_versions_are_good_once(ssh, role):
    """They were random UUIDs, stored below their SHA-256."""
    made = await ssh.body("update", "creds/o", {"ip": "10.1.1.1"})
    (record,) = ssh.view.walk("otp/")
    assert record.startswith(made["key"][:13].replace("-", "")), "those of one time stand together"
    for password in ("0c5bbd1e-92b5-4ff5-a3b1-2f1c5f1c9e60", "a/../b"):
        with ssh.view.transaction() as tx:
            tx.put("otp/" + hashlib.sha256(password.encode()).hexdigest(), ssh.view.get("otp/" + record))
        await tx.commit()
        assert (await ssh.body("update", "verify", {"otp": password}))["username"] == "ubuntu"
        with pytest.raises(BadRequest, match="OTP not found"):
            await ssh.body("update", "verify", {"otp": password})


async def test_a_role_does_not_inherit_every_host_from_one_of_its_name(ssh, role):
    await ssh.request("update", "roles/p", {"key_type": "otp", "default_user": "ubuntu"})
    for end in (
        ssh.request("delete", "roles/o"),
        ssh.request("update", "roles/o", {"key_type": "ca", "allow_user_certificates": True}),
    ):
        await ssh.request("update", "config/zeroaddress", {"roles": ["o", "p"]})
        await role(cidr_list="10.0.0.0/8")
        assert await ssh.body("update", "lookup", {"ip": "11.0.0.1"}) == {"roles": ["o", "p"]}
        await end
        assert await ssh.body("read", "config/zeroaddress") == {"roles": ["p"]}
        await role(cidr_list="10.0.0.0/8")
        assert await ssh.body("update", "lookup", {"ip": "11.0.0.1"}) == {"roles": ["p"]}
    await ssh.request("delete", "roles/p")
    assert await ssh.request("read", "config/zeroaddress") is None


@pytest.mark.integration
async def test_other_requests_have_their_turn_while_many_roles_are_looked_at(ssh):
    for number in range(100):
        blocks = ",".join(f"10.{number}.{block}.0/24" for block in range(50))
        await ssh.request("update", f"roles/r{number}", {"key_type": "otp", "default_user": "u", "cidr_list": blocks})
    began = time.thread_time()
    with pauses() as found:
        assert await ssh.body("update", "lookup", {"ip": "10.7.1.1"}) == {"roles": ["r7"]}
    assert found.longest < (time.thread_time() - began) / 4
