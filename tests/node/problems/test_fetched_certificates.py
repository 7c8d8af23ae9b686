"""A certificate of `pki-external-ca` that nothing renews is a problem before its expiry while callers fetch it."""

import pytest
from support.fakes.public_ca.ca import DAY
from support.fakes.public_ca.mount import NAME, running_mount
from support.harness.problems import read_problems, read_summaries

from strongroom_node.engines.pki_external_ca.records import FETCHES
from strongroom_node.sdk.acme.keys import build_csr, generate_key
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.errors import TooManyRequests
from strongroom_storage.errors import LogFull, WriteFenced

pytestmark = pytest.mark.integration


@pytest.fixture
async def mount(monkeypatch):
    async with running_mount(monkeypatch) as running:
        await running.configure()
        yield running


async def fetch_cached(mount):
    return await mount.find("read", "role/web/cached", identifiers=[NAME])


async def read_codes(mount):
    return [entry["code"] for entry in await read_problems(mount.node.core)]


@pytest.mark.parametrize("is_stopped", [False, True])
async def test_certificate_is_reported_only_while_it_is_fetched(mount, is_stopped):
    await mount.order()
    if is_stopped:
        await mount.call("update", "role/web", auto_renew=True)
        await mount.call("update", "role/web/stop-renewal", identifiers=[NAME])
    await mount.run(66 * DAY)
    await fetch_cached(mount)
    assert await read_codes(mount) == []
    await mount.run(2 * DAY)
    (summary,) = await read_summaries(mount.node.core)
    assert "which expires in 22 days: callers still fetch" in summary
    mount.node.time += 9 * DAY
    assert await read_codes(mount) == []


async def test_expired_certificate_stays_reported_while_callers_try_to_fetch_it(mount):
    await mount.order()
    for days in (85, 8, 8):
        await mount.run(days * DAY)
        await fetch_cached(mount)
    assert await read_codes(mount) == ["public_certificate_expired"]
    await mount.run(30 * DAY)
    assert mount.engine.view.list_page() == ["account/", "dns/", "role/"]


@pytest.mark.parametrize("has_csr", [False, True])
@pytest.mark.parametrize("path", ["new-order", "stop-renewal"])
async def test_problem_of_a_fetched_order_ends_with_its_remedy(mount, has_csr, path):
    csr = encode_pem("CERTIFICATE REQUEST", build_csr(generate_key("ec-256"), [NAME]))
    order_id = (await mount.order(**{"csr": csr} if has_csr else {}))["order_id"]
    await mount.run(80 * DAY)
    await mount.call("read", f"role/web/order/{order_id}/fetch-cert")
    assert await read_codes(mount) == ["public_certificate_expiring"]
    await mount.call("update", f"role/web/{path}", identifiers=[NAME])
    await mount.run(20)
    assert await read_codes(mount) == []


async def test_order_that_is_fetched_after_its_renewal_is_reported(mount):
    await mount.call("update", "role/web", auto_renew=True)
    order_id = (await mount.order())["order_id"]
    await mount.run(70 * DAY)
    await fetch_cached(mount)
    assert await read_codes(mount) == []
    await mount.call("read", f"role/web/order/{order_id}/fetch-cert")
    (summary,) = await read_summaries(mount.node.core)
    assert order_id in summary


@pytest.mark.parametrize(("revoker", "state"), [("caller", "is revoked"), ("ca", "may be revoked")])
async def test_revoked_certificate_that_is_still_fetched_is_reported(mount, revoker, state):
    mount.ca.has_renewal_info = True
    order_id = (await mount.order())["order_id"]
    if revoker == "caller":
        await mount.call("update", f"role/web/order/{order_id}/revoke")
    else:
        mount.ca.revoked[mount.ca.certificates[0].serial_number] = 1
    await mount.run(DAY / 2)
    assert await read_codes(mount) == []
    await fetch_cached(mount)
    (summary,) = await read_summaries(mount.node.core)
    assert state in summary


async def test_fetches_of_two_certificates_cause_no_further_write_for_a_day(mount):
    async def fetch_both():
        await fetch_cached(mount)
        await mount.call("read", f"role/web/order/{order_id}/fetch-cert")
        return mount.node.core.store.applied_index

    order_id = (await mount.order())["order_id"]
    await mount.order()
    index = await fetch_both()
    mount.node.time += DAY - 60
    assert await fetch_both() == index


@pytest.mark.parametrize("error", [LogFull("full"), WriteFenced("secondary"), TooManyRequests("quota")], ids=repr)
async def test_certificate_is_returned_although_the_fetch_cannot_be_recorded(mount, monkeypatch, error):
    def reject_write(*_):
        raise error

    await mount.order()
    monkeypatch.setattr(FETCHES, "put", reject_write)
    assert await fetch_cached(mount)
