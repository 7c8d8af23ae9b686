"""One-time passwords."""

import asyncio
import hashlib

import pytest
from support.harness.faults.pauses import counted_calls
from support.harness.node import running_node

from strongroom_node.sdk.concurrency import pacing
from strongroom_node.sdk.errors import BadRequest


@pytest.fixture
async def role(ssh):
    async def write(**fields):
        await ssh.request("update", "roles/o", {"key_type": "otp", "default_user": "ubuntu", **fields})

    await write(cidr_list="10.0.0.0/8, fd00::/8", exclude_cidr_list="10.9.0.0/16")
    return write


async def test_exactly_one_concurrent_verification_of_an_otp_succeeds(ssh, role):
    data = await ssh.body("update", "creds/o", {"ip": "10.1.1.1"})
    verifications = [ssh.body("update", "verify", {"otp": data["key"]}) for _ in range(10)]
    results = await asyncio.gather(*verifications, return_exceptions=True)
    accepted = [result for result in results if isinstance(result, dict)]
    assert accepted == [{"username": "ubuntu", "ip": "10.1.1.1", "role_name": "o"}]


@pytest.mark.integration
async def test_allowed_users_template_uses_the_entity_alias():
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
        response = await node.request("update", "ssh/creds/o", token, ip="10.1.1.1", username="ann")
        assert response.data["username"] == "ann"
        assert isinstance(
            await node.expect_error("update", "ssh/creds/o", token, ip="10.1.1.1", username="bob"), BadRequest
        )
        await node.request("update", "ssh/roles/o", **role)
        assert "allowed_users_template" not in (await node.request("read", "ssh/roles/o")).data
        assert isinstance(
            await node.expect_error("update", "ssh/creds/o", token, ip="10.1.1.1", username="ann"), BadRequest
        )


async def test_templated_role_is_not_confused_with_a_role_named_like_an_allowed_user(ssh, role):
    """An allowed username can equal the name of another role, and must not be mistaken for it."""
    await role(cidr_list="10.0.0.0/8", allowed_users="ann,anywhere", allowed_users_template=True)
    await ssh.request("update", "roles/anywhere", {"key_type": "otp", "default_user": "ubuntu"})
    await ssh.request("update", "config/zeroaddress", {"roles": "anywhere"})
    data = await ssh.body("update", "creds/o", {"ip": "10.1.1.1", "username": "ann"})
    assert (await ssh.body("update", "verify", {"otp": data["key"]}))["role_name"] == "o"
    with pytest.raises(BadRequest, match="IP does not belong to role"):
        await ssh.request("update", "creds/o", {"ip": "11.0.0.1", "username": "ann"})
    await role(cidr_list="10.0.0.0/8", allowed_users="{{identity.entity.name}}", allowed_users_template=True)
    data = await ssh.body("update", "creds/o", {"ip": "10.1.1.1"})
    assert (await ssh.body("update", "verify", {"otp": data["key"]}))["role_name"] == "o", (
        "the template has no value for this caller"
    )


async def test_otp_is_not_stored_in_plaintext(ssh, role):
    data = await ssh.body("update", "creds/o", {"ip": "10.1.1.1"})
    (record,) = ssh.view.walk("otp/")
    assert data["key"] not in record
    assert data["key"].encode() not in ssh.view.get("otp/" + record)


async def test_cidr_lists_and_zeroaddress_determine_which_ips_get_an_otp(ssh, role):
    async def can_reach(address):
        roles = (await ssh.body("update", "lookup", {"ip": address}))["roles"]
        if roles == ["o"]:
            assert await ssh.request("update", "creds/o", {"ip": address})
            return True
        with pytest.raises(BadRequest, match="IP does not belong to role"):
            await ssh.request("update", "creds/o", {"ip": address})
        return roles is not None

    assert [await can_reach(address) for address in ("10.1.1.1", "::ffff:10.1.1.1", "fd00::1")] == [True] * 3
    assert [await can_reach(address) for address in ("10.9.1.1", "11.0.0.1", "::1")] == [False] * 3
    await ssh.request("update", "config/zeroaddress", {"roles": "o"})
    assert await ssh.body("read", "config/zeroaddress") == {"roles": ["o"]}
    assert [await can_reach(address) for address in ("11.0.0.1", "::1", "10.9.1.1")] == [True, True, False]
    await ssh.request("delete", "config/zeroaddress")
    await role()
    assert not await can_reach("10.1.1.1"), "a role without networks reaches no host"


async def test_zeroaddress_accepts_only_existing_otp_roles(ssh, role):
    await ssh.request("update", "roles/c", {"key_type": "ca", "allow_user_certificates": True})
    for names in ([], ["none"], ["o", "c"]):
        with pytest.raises(BadRequest):
            await ssh.request("update", "config/zeroaddress", {"roles": names})
    assert await ssh.request("read", "config/zeroaddress") is None


@pytest.mark.parametrize(
    "fields",
    [{"cidr_list": "10.0.0.0/33"}, {"cidr_list": "x"}, {"exclude_cidr_list": "1/2/3"}, {"port": -1}, {"port": 65536}],
)
async def test_role_with_an_invalid_cidr_or_port_is_rejected(ssh, role, fields):
    with pytest.raises(BadRequest):
        await role(**fields)


async def test_revoking_the_lease_invalidates_the_otp():
    async with running_node() as node:
        await node.request("update", "sys/mounts/ssh", type="ssh")
        await node.request("update", "ssh/roles/o", key_type="otp", default_user="u", cidr_list="0.0.0.0/0")
        response = await node.request("update", "ssh/creds/o", ip="10.0.0.1")
        await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id)
        assert (await node.expect_error("update", "ssh/verify", "", otp=response.data["key"])).messages == (
            "OTP not found",
        )


async def test_otp_from_an_earlier_release_verifies_once(ssh, role):
    """Earlier releases generated random UUIDs, and stored them under their SHA-256 hash."""
    data = await ssh.body("update", "creds/o", {"ip": "10.1.1.1"})
    (record,) = ssh.view.walk("otp/")
    assert record.startswith(data["key"][:13].replace("-", "")), "storage keys sort by creation time"
    for password in ("0c5bbd1e-92b5-4ff5-a3b1-2f1c5f1c9e60", "a/../b"):
        with ssh.view.transaction() as tx:
            tx.put("otp/" + hashlib.sha256(password.encode()).hexdigest(), ssh.view.get("otp/" + record))
        await tx.commit()
        assert (await ssh.body("update", "verify", {"otp": password}))["username"] == "ubuntu"
        with pytest.raises(BadRequest, match="OTP not found"):
            await ssh.body("update", "verify", {"otp": password})


async def test_recreated_role_does_not_inherit_zeroaddress(ssh, role):
    await ssh.request("update", "roles/p", {"key_type": "otp", "default_user": "ubuntu"})
    for removal in (
        ssh.request("delete", "roles/o"),
        ssh.request("update", "roles/o", {"key_type": "ca", "allow_user_certificates": True}),
    ):
        await ssh.request("update", "config/zeroaddress", {"roles": ["o", "p"]})
        await role(cidr_list="10.0.0.0/8")
        assert await ssh.body("update", "lookup", {"ip": "11.0.0.1"}) == {"roles": ["o", "p"]}
        await removal
        assert await ssh.body("read", "config/zeroaddress") == {"roles": ["p"]}
        await role(cidr_list="10.0.0.0/8")
        assert await ssh.body("update", "lookup", {"ip": "11.0.0.1"}) == {"roles": ["p"]}
    await ssh.request("delete", "roles/p")
    assert await ssh.request("read", "config/zeroaddress") is None


@pytest.mark.integration
async def test_lookup_over_many_roles_yields_to_the_event_loop(ssh, monkeypatch):
    monkeypatch.setattr(pacing, "SLICE_SECONDS", float("inf"))  # counting is slow, and would end the slices early
    for number in range(100):
        blocks = ",".join(f"10.{number}.{block}.0/24" for block in range(50))
        await ssh.request("update", f"roles/r{number}", {"key_type": "otp", "default_user": "u", "cidr_list": blocks})
    with counted_calls() as calls:
        assert await ssh.body("update", "lookup", {"ip": "10.7.1.1"}) == {"roles": ["r7"]}
    assert calls.most_per_iteration < calls.total / 4
