"""A `pki-external-ca` mount through a restore: it agrees with the CA, which keeps its later state."""

import pytest
from support.fakes.public_ca.ca import FakeCA
from support.fakes.public_ca.mount import NAME, ROLE_FIELDS, ExternalCAMount
from support.fakes.public_ca.zone import running_fake_zone
from support.harness.connection_guard import disable_name_resolution
from support.harness.polling import wait_until

from strongroom_node.engines.pki_external_ca.records import ORDERS, Status

pytestmark = pytest.mark.integration


@pytest.fixture
async def order_path(root_node, monkeypatch):
    """Complete an order in the mount `public`, and return its path."""
    node = root_node
    disable_name_resolution(monkeypatch)
    async with running_fake_zone(monkeypatch) as zone, FakeCA(node.clock) as ca:
        await node.write("sys/mounts/public", type="pki-external-ca")
        await node.write("public/config/acme-account/main", directory_url=ca.directory_url)
        await node.write("public/config/dns/rfc2136/zone", **zone.provider_fields)
        await node.write("public/role/web", **ROLE_FIELDS)
        view = ExternalCAMount(node, ca, zone).engine.view
        order_id = (await node.write("public/role/web/new-order", identifiers=[NAME])).data["order_id"]

        def advance_until_completed() -> bool:
            node.clock.advance(1)
            node.core.components.expiration.wake()
            return ORDERS.get(view, order_id).status is Status.COMPLETED

        await wait_until(advance_until_completed)
        yield f"public/role/web/order/{order_id}"


async def test_revoked_certificate_is_not_served_again(root_node, order_path):
    archive = await root_node.save()
    await root_node.restore(archive)
    await root_node.read("public/role/web/cached", identifiers=[NAME])
    await root_node.write(f"{order_path}/revoke", reason="cessation_of_operation")
    assert "revoked certificates (1)" in await root_node.restore(archive)
    assert not await root_node.succeeds("read", "public/role/web/cached", identifiers=[NAME])


async def test_account_keeps_the_key_that_the_ca_accepts(root_node, order_path):
    archive = await root_node.save()
    await root_node.write("public/config/acme-account/main/rotate-key")
    await root_node.restore(archive)
    assert await root_node.succeeds("update", f"{order_path}/revoke")
