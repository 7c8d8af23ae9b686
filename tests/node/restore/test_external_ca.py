"""A `pki-external-ca` mount through a restore: it agrees with the CA, which keeps its later state."""

import pytest
from support.fakes.public_ca.ca import FakeCA
from support.fakes.public_ca.mount import NAME, ROLE_FIELDS, ExternalCAMount
from support.fakes.public_ca.zone import running_fake_zone
from support.fakes.scripted_http import respond
from support.harness.clusters.restores import running_restoring_node
from support.harness.connection_guard import disable_name_resolution
from support.harness.polling import wait_until

from strongroom_node.engines.pki_external_ca import ENGINE
from strongroom_node.engines.pki_external_ca.order_store import RENEWAL_TASK
from strongroom_node.engines.pki_external_ca.records import ORDERS, SERIES, Status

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


async def complete_order(mount) -> str:
    order_id = await create_order(mount)
    await advance_until(mount.node, lambda: get_status(mount, order_id) is Status.COMPLETED)
    return f"public/role/web/order/{order_id}"


async def delete_role(mount) -> None:
    mount.node.clock.advance(1)  # a running task notices only a new due time
    await mount.node.delete("public/role/web")
    view = mount.engine.view
    await advance_until(mount.node, lambda: not ORDERS.names(view) and not view.walk(SERIES.prefix))


async def is_served(node) -> bool:
    return await node.succeeds("read", "public/role/web/cached", identifiers=[NAME])


@pytest.fixture
async def node(tmp_path):
    async with running_restoring_node(tmp_path, undo_window=3600) as node:
        yield node


@pytest.fixture
async def mount(node, monkeypatch):
    disable_name_resolution(monkeypatch)
    async with running_fake_zone(monkeypatch) as zone, FakeCA(node.clock) as ca:
        await node.write("sys/mounts/public", type="pki-external-ca")
        await node.write("public/config/acme-account/main", directory_url=ca.directory_url)
        await node.write("public/config/dns/rfc2136/zone", **zone.provider_fields)
        await node.write("public/role/web", **ROLE_FIELDS)
        yield ExternalCAMount(node, ca, zone)


@pytest.mark.parametrize("is_disabled", [False, True])
async def test_later_certificate_is_served_until_it_is_revoked_whichever_snapshot_is_restored(node, mount, is_disabled):
    early_archive = await node.save()
    order_path = await complete_order(mount)
    late_archive = await node.save()
    if is_disabled:
        await node.delete("sys/mounts/public")
    await node.restore(early_archive)
    assert await is_served(node)
    assert mount.engine.system.get_task(RENEWAL_TASK, *mount.engine.view.walk(SERIES.prefix))
    assert all(map(ENGINE.restore.is_declared, mount.engine.view.walk()))
    await node.write(f"{order_path}/revoke", reason="cessation_of_operation")
    for archive in (early_archive, late_archive):
        await node.restore(archive)
        assert not await is_served(node)


@pytest.mark.parametrize("is_revoked", [False, True])
async def test_deleted_role_returns_with_its_certificate_unless_that_was_revoked(node, mount, is_revoked):
    order_path = await complete_order(mount)
    archive = await node.save()
    if is_revoked:
        await node.write(f"{order_path}/revoke", reason="key_compromise")
    await delete_role(mount)
    await node.delete("public/config/dns/rfc2136/zone")
    assert all(map(ENGINE.restore.is_declared, mount.engine.view.walk()))
    for report in ({"returned_with_credentials": ["public/config/dns/rfc2136/zone", "public/role/web"]}, {}):
        await node.restore(archive)
        assert (await node.read_report(), await is_served(node)) == (report, not is_revoked)
    assert len(mount.engine.view.walk(SERIES.prefix)) == (not is_revoked)


async def test_revoked_predecessor_does_not_return_with_its_role(node, mount):
    old_path, new_path = await complete_order(mount), await complete_order(mount)
    archive = await node.save()
    await node.write(f"{old_path}/revoke")
    await delete_role(mount)
    await node.restore(archive)
    assert [await node.succeeds("read", f"{path}/fetch-cert") for path in (old_path, new_path)] == [False, True]


async def test_recreated_role_gets_the_settings_and_keeps_its_account_and_certificate(node, mount):
    archive = await node.save()
    await delete_role(mount)
    await node.delete("public/config/acme-account/main")
    await node.write("public/config/acme-account/new", directory_url=mount.ca.directory_url)
    for name in ("web", "later"):
        fields = {"acme_account_name": "new", "csr_generate_key_type": "ec-384"}
        await node.write(f"public/role/{name}", **ROLE_FIELDS | fields)
    order_path = await complete_order(mount)
    await node.restore(archive)
    assert await node.read_report() == {
        "still_deleted": ["public/config/acme-account/main"],
        "kept": ["public/config/acme-account/new", "public/role/later"],
        "changed": ["public/role/web"],
    }
    assert (await node.read("public/role/web"))["csr_generate_key_type"] == "ec-256"
    assert await is_served(node)
    assert await node.succeeds("update", f"{order_path}/revoke")


async def test_series_is_checked_at_once_when_the_restore_enables_its_renewal(node, mount):
    def get_due_time() -> float:
        return mount.engine.system.get_task(RENEWAL_TASK, *mount.engine.view.walk(SERIES.prefix)).at

    await node.write("public/role/web", auto_renew=True)
    archive = await node.save()
    await node.write("public/role/web", auto_renew=False)
    await complete_order(mount)
    await advance_until(node, lambda: get_due_time() > node.clock() + 60)
    await node.restore(archive)
    assert get_due_time() <= node.clock()


async def test_unfinished_order_does_not_download_its_revoked_certificate_again(node, mount):
    mount.ca.faults["certificate"] = [respond(503)] * 100
    order_id = await create_order(mount)
    await advance_until(node, lambda: mount.ca.certificates)
    archive = await node.save()
    mount.ca.faults.clear()
    await advance_until(node, lambda: get_status(mount, order_id) is Status.COMPLETED)
    await node.write(f"public/role/web/order/{order_id}/revoke")
    await node.restore(archive)
    assert get_status(mount, order_id) is Status.REVOKED


async def test_account_keeps_the_key_that_the_ca_accepts(node, mount):
    order_path = await complete_order(mount)
    archive = await node.save()
    await node.write("public/config/acme-account/main/rotate-key")
    await node.restore(archive)
    assert await node.read_report() == {"changed": ["public/config/acme-account/main"]}
    assert await node.succeeds("update", f"{order_path}/revoke")
