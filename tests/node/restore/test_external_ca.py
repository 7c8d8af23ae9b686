"""A `pki-external-ca` mount through a restore: it agrees with the CA, which keeps its later state."""

import pytest
from support.fakes.public_ca.ca import FakeCA
from support.fakes.public_ca.mount import NAME, ROLE_FIELDS, ExternalCAMount
from support.fakes.public_ca.zone import running_fake_zone
from support.fakes.scripted_http import respond
from support.harness.connection_guard import disable_name_resolution
from support.harness.polling import wait_until

from strongroom_node.engines.pki_external_ca.records import ORDERS, Status

pytestmark = pytest.mark.integration


async def advance_until(node, is_reached):
    def advance() -> bool:
        node.clock.advance(1)
        node.core.components.expiration.wake()
        return is_reached()

    await wait_until(advance)


async def create_order(mount):
    return (await mount.node.write("public/role/web/new-order", identifiers=[NAME])).data["order_id"]


def get_status(mount, order_id):
    return order.status if (order := ORDERS.get(mount.engine.view, order_id)) else None


@pytest.fixture
async def mount(root_node, monkeypatch):
    node = root_node
    disable_name_resolution(monkeypatch)
    async with running_fake_zone(monkeypatch) as zone, FakeCA(node.clock) as ca:
        await node.write("sys/mounts/public", type="pki-external-ca")
        await node.write("public/config/acme-account/main", directory_url=ca.directory_url)
        await node.write("public/config/dns/rfc2136/zone", **zone.provider_fields)
        await node.write("public/role/web", **ROLE_FIELDS)
        yield ExternalCAMount(node, ca, zone)


@pytest.fixture
async def order_path(mount):
    """Complete an order in the mount `public`, and return its path."""
    order_id = await create_order(mount)
    await advance_until(mount.node, lambda: get_status(mount, order_id) is Status.COMPLETED)
    return f"public/role/web/order/{order_id}"


async def test_revoked_certificate_is_not_served_again(root_node, order_path):
    archive = await root_node.save()
    await root_node.restore(archive)
    await root_node.read("public/role/web/cached", identifiers=[NAME])
    await root_node.write(f"{order_path}/revoke", reason="cessation_of_operation")
    assert "revoked certificates (1)" in await root_node.restore(archive)
    assert not await root_node.succeeds("read", "public/role/web/cached", identifiers=[NAME])


async def test_revocation_outlasts_the_deletion_of_its_role(root_node, mount, order_path):
    archive = await root_node.save()
    await root_node.write(f"{order_path}/revoke", reason="key_compromise")
    assert await root_node.succeeds("delete", "public/role/web")
    await advance_until(root_node, lambda: not ORDERS.names(mount.engine.view))
    assert "revoked certificates (1)" in await root_node.restore(archive)
    assert not await root_node.succeeds("read", "public/role/web/cached", identifiers=[NAME])


async def test_revocation_outlasts_the_restore_of_a_snapshot_without_its_order(root_node, mount):
    early_archive = await root_node.save()
    order_id = await create_order(mount)
    await advance_until(root_node, lambda: get_status(mount, order_id) is Status.COMPLETED)
    late_archive = await root_node.save()
    await root_node.write(f"public/role/web/order/{order_id}/revoke")
    await root_node.restore(early_archive)
    await root_node.restore(late_archive)
    assert not await root_node.succeeds("read", "public/role/web/cached", identifiers=[NAME])


async def test_unfinished_order_does_not_download_its_revoked_certificate_again(root_node, mount):
    mount.ca.faults["certificate"] = [respond(503)] * 100
    order_id = await create_order(mount)
    await advance_until(root_node, lambda: mount.ca.certificates)
    archive = await root_node.save()
    mount.ca.faults.clear()
    await advance_until(root_node, lambda: get_status(mount, order_id) is Status.COMPLETED)
    await root_node.write(f"public/role/web/order/{order_id}/revoke")
    await root_node.restore(archive)
    await advance_until(root_node, lambda: get_status(mount, order_id).is_final)
    assert not await root_node.succeeds("read", "public/role/web/cached", identifiers=[NAME])


async def test_account_keeps_the_key_that_the_ca_accepts(root_node, order_path):
    archive = await root_node.save()
    await root_node.write("public/config/acme-account/main/rotate-key")
    await root_node.restore(archive)
    assert await root_node.succeeds("update", f"{order_path}/revoke")
