"""Renewals by the CA's renewal information (RFC 9773)."""

import pytest
from msgspec.structs import replace
from support.fakes.public_ca.ca import DAY, build_problem
from support.fakes.scripted_http import respond

from strongroom_node.engines.pki_external_ca.order_store import RENEWAL_TASK
from strongroom_node.engines.pki_external_ca.records import ORDERS, SERIES
from strongroom_node.sdk.acme.renewal_info import RenewalAdvice

HOUR = 3600


@pytest.fixture(autouse=True)
async def _order(empty_mount):
    empty_mount.ca.has_renewal_info = True
    await empty_mount.configure(auto_renew=True)
    await empty_mount.order()


@pytest.fixture
def mount(empty_mount):
    return empty_mount


def revoke_at_the_ca(mount):
    mount.node.time += 2 * DAY
    mount.ca.revoked[mount.ca.certificates[0].serial_number] = 1


async def test_certificate_that_the_ca_revokes_is_replaced_after_the_next_poll(mount):
    first = await mount.read_cached()
    await mount.run(2 * DAY + HOUR)
    assert (mount.ca.requests.count("renewal-info"), await mount.read_cached()) == (9, first)
    mount.ca.revoked[mount.ca.certificates[0].serial_number] = 1
    await mount.run(6 * HOUR)
    assert await mount.read_cached() != first
    assert mount.ca.replaced == mount.ca.certificates[:1]


async def test_renewal_waits_for_a_window_in_the_future(mount):
    start = mount.node.time + 3 * DAY
    mount.ca.suggest_window = lambda _: (start, start + HOUR)
    await mount.run(3 * DAY - 60)
    assert len(mount.ca.certificates) == 1
    await mount.run(2 * HOUR)
    assert len(mount.ca.certificates) == 2


@pytest.mark.integration
async def test_window_that_is_always_in_the_past_costs_one_certificate_a_week(mount):
    mount.ca.suggest_window = lambda _: (mount.node.time - 2 * HOUR, mount.node.time - HOUR)
    await mount.run(33 * HOUR)
    assert len(mount.ca.certificates) == 1
    await mount.run(8 * DAY)
    assert len(mount.ca.certificates) == 3


async def test_window_in_the_past_does_not_shorten_the_backoff_of_failed_renewals(mount):
    revoke_at_the_ca(mount)
    mount.ca.faults["finalize"] = [build_problem(403, "caa")] * 100
    await mount.run(HOUR - 60)
    assert mount.ca.requests.count("finalize") == 1 + 4


@pytest.mark.parametrize(
    "fault", [build_problem(409, "alreadyReplaced"), build_problem(403, "unauthorized"), respond(404)], ids=range(3)
)
async def test_order_that_fails_with_replaces_is_repeated_without_it(mount, fault):
    revoke_at_the_ca(mount)
    mount.ca.faults["new-order"] = [fault]
    await mount.run(60)
    assert (len(mount.ca.certificates), mount.ca.replaced) == (2, [])


async def test_without_auto_renew_the_advice_orders_nothing(mount):
    await mount.call("update", "role/web", auto_renew=False)
    revoke_at_the_ca(mount)
    await mount.run(DAY)
    assert len(mount.ca.orders) == 1


async def test_series_that_the_previous_release_scheduled_is_polled_once_it_is_read(mount):
    engine = mount.engine
    key = ORDERS.get(engine.view, (await mount.read_cached())["order_id"]).series_key
    with engine.view.transaction() as tx:
        SERIES.put(tx, key, None, replace(SERIES.get(tx, key), advice=RenewalAdvice()))
        engine.system.schedule(tx, RENEWAL_TASK, key, mount.node.time + 60 * DAY)
    await tx.commit()
    revoke_at_the_ca(mount)
    await mount.read_cached()
    index = mount.node.core.store.applied_index
    await mount.read_cached()
    assert mount.node.core.store.applied_index == index
    await mount.run(60)
    assert len(mount.ca.certificates) == 2


async def test_read_writes_nothing_if_the_ca_has_no_renewal_information(mount):
    mount.ca.has_renewal_info = False
    await mount.order()
    await mount.run(2 * DAY)
    index = mount.node.core.store.applied_index
    await mount.read_cached()
    assert mount.node.core.store.applied_index == index
