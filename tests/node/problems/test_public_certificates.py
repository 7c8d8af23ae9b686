"""A certificate that `pki-external-ca` fails to renew is a problem until it is replaced or its renewal is stopped."""

import pytest
from support.fakes.public_ca.ca import DAY
from support.fakes.public_ca.mount import NAME, ROLE_FIELDS, ZONE, running_mount
from support.harness.due_work import run_due_jobs
from support.harness.namespaces import create_namespaces
from support.harness.problems import read_problems, read_summaries

from strongroom_node.runtime.problems import public_certificates

pytestmark = pytest.mark.integration

NOT_RENEWED = f'The role "web" has not renewed the certificate for {NAME}, which'


@pytest.fixture
async def mount(monkeypatch):
    async with running_mount(monkeypatch) as running:
        await running.configure(auto_renew=True)
        yield running


async def test_failing_renewal_is_reported_with_its_error_until_a_new_order_completes(mount):
    core = mount.node.core
    await mount.order()
    await mount.call("delete", "config/dns/rfc2136/zone")
    await mount.run(67 * DAY)
    assert await read_problems(core) == []
    await mount.run(DAY)
    (entry,) = await read_problems(core)
    assert (entry["code"], entry["severity"], entry["mount"]) == ("public_certificate_expiring", "warning", "public/")
    assert entry["summary"].startswith(f"{NOT_RENEWED} expires in 22 days: a renewal needs")
    await mount.run(23 * DAY)
    (entry,) = await read_problems(core)
    assert (entry["code"], entry["severity"], entry["subject"]) == ("public_certificate_expired", "critical", NAME)
    assert entry["summary"].startswith(f"{NOT_RENEWED} has expired: a renewal needs")
    await mount.configure(auto_renew=True)
    await mount.order()
    assert await read_problems(core) == []


async def test_renewed_certificate_is_no_problem(mount):
    await mount.order()
    await mount.run(91 * DAY)
    assert await read_problems(mount.node.core) == []


@pytest.mark.parametrize(
    ("operation", "path", "fields"),
    [
        ("update", "public/role/web/stop-renewal", {"identifiers": [NAME]}),
        ("update", "public/role/web", {"auto_renew": False}),
        ("delete", "public/role/web", {}),
        ("delete", "sys/mounts/public", {}),
    ],
)
async def test_problem_appears_without_a_write_and_ends_when_no_renewal_is_expected(mount, operation, path, fields):
    await mount.order()
    assert await read_problems(mount.node.core) == []
    mount.node.time += 80 * DAY
    assert await read_problems(mount.node.core, "public_certificate_expiring")
    await mount.node.request(operation, path, "root", fields)
    assert await read_problems(mount.node.core, "public_certificate_expiring") == []


async def test_revoked_certificate_is_reported_when_its_replacement_fails(mount):
    order_id = (await mount.order())["order_id"]
    await mount.call("update", f"role/web/order/{order_id}/revoke")
    await mount.call("delete", "config/dns/rfc2136/zone")
    await mount.run(DAY)
    (summary,) = await read_summaries(mount.node.core)
    assert summary.startswith(f"{NOT_RENEWED} is revoked: ")


@pytest.mark.parametrize("obstacle", ["failure", "delay"])
async def test_certificate_past_the_cas_window_is_reported_if_it_is_not_replaced(mount, obstacle):
    mount.ca.has_renewal_info = True
    await mount.order()
    if obstacle == "failure":
        await mount.call("delete", "config/dns/rfc2136/zone")
        await mount.run(2 * DAY)
    assert await read_problems(mount.node.core) == []
    mount.ca.revoked[mount.ca.certificates[0].serial_number] = 1
    await mount.run(DAY / 2)
    (summary,) = await read_summaries(mount.node.core)
    assert "is past the CA's renewal window, so it may be revoked" in summary


async def test_limit_retains_the_first_overdue_and_the_first_expiring_certificate(mount, monkeypatch):
    monkeypatch.setattr(public_certificates, "RENEWALS_PER_MOUNT_MAX", 1)
    for name, days in (("overdue", 100), ("expiring", 99), ("neither", 101)):
        mount.ca.lifetime_seconds = days * DAY
        status = await mount.order(f"{name}.{ZONE}")
        if name == "overdue":
            revoked_id = status["order_id"]
    await mount.call("update", f"role/web/order/{revoked_id}/revoke")
    await mount.call("delete", "config/dns/rfc2136/zone")
    await mount.run(90 * DAY)
    assert {entry["subject"] for entry in await read_problems(mount.node.core)} == {
        f"overdue.{ZONE}",
        f"expiring.{ZONE}",
    }


async def test_certificate_of_a_closed_namespace_is_only_a_warning(mount):
    node = mount.node
    (namespace_id,) = await create_namespaces(node, "team")
    for path, fields in {
        "sys/mounts/public": {"type": "pki-external-ca"},
        "public/config/acme-account/main": {"directory_url": mount.ca.directory_url},
        "public/config/dns/rfc2136/zone": mount.zone.provider_fields,
        "public/role/web": ROLE_FIELDS | {"auto_renew": True},
        "public/role/web/new-order": {"identifiers": [NAME]},
    }.items():
        await node.request("update", f"team/{path}", "root", fields)
    for _ in range(20):
        node.time += 1
        await run_due_jobs(node.core.namespaces.scheduler)
    await node.request("delete", "team/public/config/dns/rfc2136/zone")
    assert await read_problems(node.core) == []
    node.time += 91 * DAY
    await run_due_jobs(node.core.namespaces.scheduler)
    node.core.namespaces.evict(namespace_id)
    (entry,) = await read_problems(node.core)
    assert (entry["code"], entry["severity"], entry["mount"]) == (
        "public_certificate_expired",
        "warning",
        "team/public/",
    )
    assert entry["summary"].startswith(f"{NOT_RENEWED} has expired: a renewal needs")
    assert node.core.namespaces.open_count == 0
