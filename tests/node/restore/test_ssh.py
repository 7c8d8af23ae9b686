"""An SSH mount through a restore: OTPs stay as they are, and a deleted CA returns."""

import pytest

from strongroom_node.engines.ssh import ENGINE, issuer_store
from strongroom_node.engines.ssh.engine import ZERO_ADDRESS_ROLES

pytestmark = pytest.mark.integration

OTP_ROLE = {"key_type": "otp", "default_user": "u", "cidr_list": "10.0.0.0/8"}


async def create_mount(node) -> None:
    await node.write("sys/mounts/ssh", type="ssh")
    await node.write("ssh/roles/r", **OTP_ROLE)


async def create_ca(node, name: str) -> str:
    await node.write("ssh/config/ca", key_type="ed25519")
    return (await node.write("ssh/issuer/default", issuer_name=name)).data["issuer_id"]


async def read_id(node, reference: str) -> str:
    return (await node.read(f"ssh/issuer/{reference}"))["issuer_id"]


async def create_otp(node) -> str:
    return (await node.write("ssh/creds/r", ip="10.0.0.1")).data["key"]


async def verify(node, *otps: str) -> list[bool]:
    return [await node.succeeds("update", "ssh/verify", otp=otp) for otp in otps]


def get_view(node):
    return node.store.barrier.view(node.core.components.mounts.get("ssh/").storage_prefix)


async def test_used_otp_stays_used_and_a_later_one_works(node):
    await create_mount(node)
    used, unused = await create_otp(node), await create_otp(node)
    archive = await node.save()
    later = await create_otp(node)
    await verify(node, used)
    await node.restore(archive)
    assert await verify(node, used, unused, later) == [False, True, True]


@pytest.mark.parametrize("is_erased", [False, True])
async def test_disabled_mount_returns_with_its_ca_and_without_its_otps(node, is_erased):
    await create_mount(node)
    ca_id = await create_ca(node, "ca")
    otp = await create_otp(node)
    archive = await node.save()
    await node.delete("sys/mounts/ssh")
    if is_erased:
        await node.delete("sys/trash/mounts/ssh")
    await node.restore(archive)
    assert await node.read_report() == ({"returned_with_credentials": ["ssh/"]} if is_erased else {})
    assert (await read_id(node, "default"), await verify(node, otp)) == (ca_id, [False])


async def test_deleted_ca_returns_once_as_the_default(node):
    await create_mount(node)
    ca_id = await create_ca(node, "ca")
    archive = await node.save()
    await node.delete("ssh/config/ca")
    for report in ({"returned_with_credentials": ["ssh/issuer/ca"]}, {}):
        await node.restore(archive)
        assert (await node.read_report(), await read_id(node, "default")) == (report, ca_id)
    await node.write("ssh/roles/sign", key_type="ca", allow_user_certificates=True, allowed_users="u")
    assert (await node.write("ssh/issue/sign", key_type="ed25519", valid_principals="u")).data["signed_key"]


async def test_replaced_ca_returns_without_its_name_and_is_not_the_default(root_node):
    node = root_node
    await create_mount(node)
    old_id = await create_ca(node, "ca")
    early_archive = await node.save()
    await node.delete("ssh/config/ca")
    new_id = await create_ca(node, "ca")
    late_archive = await node.save()
    await node.restore(early_archive)
    report = await node.read_report()
    assert [each.partition(" -> ")[2] for each in report.pop("renamed")] == [f"ssh/issuer/{old_id}"]
    assert report == {
        "returned_with_credentials": [f"ssh/issuer/{old_id}"],
        "kept": ["ssh/issuer/ca"],
        "changed": ["ssh/config/issuers"],
    }
    await node.restore(late_archive)
    assert await node.read_report() == {"kept": [f"ssh/issuer/{old_id}"]}
    assert [await read_id(node, reference) for reference in ("default", "ca", old_id)] == [new_id, new_id, old_id]
    await node.write("ssh/config/zeroaddress", roles=["r"])
    await create_otp(node)
    assert all(map(ENGINE.restore.is_declared, get_view(node).walk()))


async def test_renamed_ca_keeps_its_name_and_is_reported(root_node):
    await create_mount(root_node)
    await create_ca(root_node, "ca")
    archive = await root_node.save()
    await root_node.write("ssh/issuer/ca", issuer_name="new")
    await root_node.restore(archive)
    assert (await root_node.read_report())["changed"] == ["ssh/issuer/new"]


async def test_ca_stays_deleted_if_the_mount_is_full(root_node, monkeypatch):
    await create_mount(root_node)
    old_id = await create_ca(root_node, "old")
    archive = await root_node.save()
    await root_node.delete("ssh/config/ca")
    await create_ca(root_node, "new")
    monkeypatch.setattr(issuer_store, "ISSUERS_MAX", 1)
    await root_node.restore(archive)
    assert (await root_node.read_report())["still_deleted"] == [f"ssh/issuer/{old_id}"]


async def test_later_role_neither_gains_nor_loses_access_to_every_host(root_node):
    node = root_node
    await create_mount(node)
    with get_view(node).transaction() as tx:  # an earlier release left the names of deleted roles on the list
        tx.put(ZERO_ADDRESS_ROLES.prefix, b"\x92\xa1r\xa5stale")
    await tx.commit()
    archive = await node.save()
    for name in ("stale", "later"):
        await node.write(f"ssh/roles/{name}", **OTP_ROLE)
    await node.write("ssh/config/zeroaddress", roles=["later"])
    await node.restore(archive)
    assert await node.read_report() == {"kept": ["ssh/roles/later", "ssh/roles/stale"]}
    assert sorted((await node.read("ssh/config/zeroaddress"))["roles"]) == ["later", "r"]
