"""Renewals, and the bounds that keep them within a CA's rate limits."""

from itertools import pairwise

import pytest
from support.fakes.public_ca.ca import DAY, build_problem
from support.fakes.public_ca.mount import NAME, ROLE_FIELDS
from support.fakes.scripted_http import respond
from support.harness.namespaces import list_keys

from strongroom_node.engines.pki_external_ca import order_store, renewal, timing
from strongroom_node.engines.pki_external_ca.records import SERIES
from strongroom_node.sdk.errors import BadRequest, NotFound

HOUR = 3600


@pytest.fixture
async def order_id(mount):
    await mount.call("update", "role/web", auto_renew=True)
    return (await mount.order())["order_id"]


async def read_current(mount):
    (info,) = (await mount.call("list", "lookup/certs"))["key_info"].values()
    return info


async def test_certificate_is_renewed_after_two_thirds_with_a_new_key(mount, order_id):
    first = await mount.read_cached()
    await mount.run(60 * DAY - 60)
    assert await mount.read_cached() == first
    await mount.run(120)
    second = await mount.read_cached()
    assert first["order_id"] == order_id != second["order_id"]
    assert second["private_key"] != first["private_key"]
    await mount.run(2 * 60 * DAY + HOUR)
    assert len(mount.ca.certificates) == 4
    assert len((await mount.call("list", "lookup/orders"))["keys"]) == 2
    assert await mount.find("read", f"lookup/cert/{first['serial_number']}") is None


async def test_without_auto_renew_nothing_is_ordered_and_nothing_remains(mount):
    await mount.order()
    await mount.run(90 * DAY)
    with pytest.raises(NotFound):
        await mount.read_cached()
    await mount.run(31 * DAY)
    assert len(mount.ca.orders) == 1
    assert mount.engine.view.list_page() == ["account/", "dns/", "role/"]
    assert list_keys(mount.node, "lease/task") == []


async def test_auto_renew_applies_to_existing_certificates(mount):
    await mount.order()
    await mount.run(80 * DAY)
    await mount.call("update", "role/web", auto_renew=True)
    await mount.run(60)
    assert len(mount.ca.certificates) == 2


@pytest.mark.integration
async def test_failing_validations_back_off_to_once_a_day_and_end(mount, order_id):
    times = []
    mount.ca.validate = lambda *_: times.append(mount.node.time)
    await mount.run(65 * DAY)
    assert sum(time < times[0] + HOUR for time in times) == 4
    assert times[-1] - times[-2] >= DAY
    assert "could not validate" in (await read_current(mount))["last_error"]
    assert (await mount.read_cached())["order_id"] == order_id
    await mount.run(56 * DAY)
    assert await mount.find("list", "lookup/certs") is None


@pytest.mark.parametrize(
    ("step", "fault", "delay_min"),
    [
        ("certificate", respond(200, b"<html>"), 34 * HOUR),
        ("certificate", build_problem(403, "unauthorized"), 34 * HOUR),
        ("certificate", respond(503), 34 * HOUR),
        ("new-order", build_problem(429, "rateLimited", Retry_After=str(3 * DAY)), 3 * DAY),
    ],
    ids=["unusable", "rejected", "unavailable", "limited"],
)
@pytest.mark.integration
async def test_renewal_waits_after_a_lost_certificate_or_a_rate_limit(mount, order_id, step, fault, delay_min):
    times = []
    mount.ca.faults["new-order"] = [lambda response: times.append(mount.node.time) or response] * 100
    if step == "new-order":
        mount.ca.faults[step] = [lambda _response: times.append(mount.node.time) or fault] * 100
    else:
        mount.ca.faults[step] = [fault] * 1000
    await mount.run(63 * DAY + HOUR)
    assert min(later - earlier for earlier, later in pairwise(times)) >= delay_min


async def test_rejected_csr_is_retried_soon(mount, order_id):
    mount.ca.faults["finalize"] = [build_problem(403, "caa")]
    await mount.run(60 * DAY + HOUR)
    assert len(mount.ca.certificates) == 2


async def test_cached_works_during_an_outage_and_renewal_resumes(mount, order_id):
    await mount.ca.close()
    await mount.run(60 * DAY + 2 * HOUR)
    assert (await mount.read_cached())["order_id"] == order_id
    assert "cannot connect" in (await read_current(mount))["last_error"]
    await mount.ca.open()
    await mount.run(timing.ERROR_BACKOFF.max_seconds + 10)
    assert (len(mount.ca.orders), (await read_current(mount))["last_error"]) == (2, "")


@pytest.mark.parametrize(("days", "is_ca_up"), [(70, True), (100, False), (365, True), (365, False)])
async def test_clock_that_is_briefly_ahead_loses_neither_the_key_nor_the_renewal(mount, order_id, days, is_ca_up):
    mount.ca.now = lambda: mount.node.time - mount.node.stepped_seconds
    mount.ca.faults["directory"] = [] if is_ca_up else [respond(503)] * 50
    mount.node.step_clock(days * DAY)
    await mount.run(30)
    mount.node.step_clock(-days * DAY)
    mount.ca.faults.clear()
    assert await mount.read_cached()
    await mount.run(91 * DAY)
    assert await mount.read_cached()
    assert len(mount.ca.certificates) == 3


async def test_clock_that_stays_ahead_orders_one_certificate_in_34_hours(mount, order_id):
    mount.ca.now = lambda: mount.node.time - 365 * DAY
    mount.node.time += 365 * DAY
    await mount.run(7 * DAY)
    assert len(mount.ca.certificates) == 1 + 5


async def test_old_snapshot_renews_a_certificate_that_expired_long_ago(mount, order_id):
    mount.node.time += 400 * DAY
    await mount.run(60)
    assert await mount.read_cached()


async def test_renewals_that_share_a_name_share_its_failed_validations(mount, order_id):
    for number in range(3):
        await mount.order(NAME, f"host{number}.{NAME}")
    mount.ca.validate = lambda _type, name, *_: name != NAME
    mount.node.time += 60 * DAY
    await mount.run(HOUR - 60)
    assert sum(each["status"] == "invalid" for each in mount.ca.authorizations.values()) == 4


async def test_renewals_that_share_a_name_follow_each_other_without_a_delay(mount, order_id):
    await mount.order(NAME, f"host.{NAME}")
    mount.node.time += 60 * DAY
    await mount.run(60)
    assert len(mount.ca.certificates) == 4


async def test_ca_with_tiny_lifetimes_cannot_fill_the_store(mount, order_id, monkeypatch):
    monkeypatch.setattr(order_store, "CACHED_CERTIFICATES_MAX", 2)
    mount.ca.lifetime_seconds = 1
    callers_id = (await mount.order(seconds=29))["order_id"]
    assert len(mount.ca.certificates) == 1 + 6
    mount.ca.faults["new-order"] = [build_problem(400, "malformed")] * 4
    await mount.run(HOUR)
    order_ids = set((await mount.call("list", "lookup/orders"))["keys"])
    assert len(order_ids - {order_id, callers_id}) == 2 + 1 == len(order_ids) - 2


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("role/web", {"allowed_domain_options": "bare_domains"}, "not allowed by this role"),
        ("config/dns/rfc2136/zone", {"identifiers": "other.test"}, "a DNS provider whose identifiers match"),
    ],
)
async def test_renewal_that_cannot_succeed_orders_nothing_and_says_why(mount, order_id, path, fields, message):
    await mount.call("update", path, **fields)
    await mount.run(61 * DAY)
    assert len((await mount.call("list", "lookup/orders"))["keys"]) == len(mount.ca.orders) == 1
    assert message in (await read_current(mount))["last_error"]


async def test_order_warns_if_it_cannot_be_renewed(mount, order_id):
    await mount.call("delete", "config/dns/rfc2136/zone")
    response = await mount.node.request("update", "public/role/web/new-order", identifiers=NAME)
    assert "cannot be renewed automatically: a renewal needs" in response.warnings[0]


async def test_revoked_certificate_is_replaced_at_once(mount, order_id):
    await mount.call("update", f"role/web/order/{order_id}/revoke", reason="key_compromise")
    await mount.run(60)
    assert (await mount.read_cached())["order_id"] != order_id
    await mount.call("update", f"role/web/order/{order_id}/revoke")
    await mount.run(60)
    assert len(mount.ca.certificates) == 2


async def test_revoking_a_replaced_certificate_leaves_the_renewal_alone(mount, order_id):
    await mount.order()
    await mount.call("update", f"role/web/order/{order_id}/revoke", reason="cessation_of_operation")
    await mount.run(60)
    assert ((await read_current(mount))["auto_renew"], len(mount.ca.certificates)) == (True, 2)


@pytest.mark.parametrize("way", ["stop-renewal", "revoke"])
async def test_stopped_renewal_resumes_only_with_a_new_order(mount, order_id, way):
    if way == "revoke":
        await mount.call("update", f"role/web/order/{order_id}/revoke", reason="cessation_of_operation")
    else:
        await mount.call("update", "role/web/stop-renewal", identifiers=NAME.upper())
    await mount.run(80 * DAY)
    assert ((await read_current(mount))["auto_renew"], len(mount.ca.orders)) == (False, 1)
    await mount.order()
    assert (await read_current(mount))["auto_renew"]
    with pytest.raises(BadRequest, match="no certificate for exactly these"):
        await mount.call("update", "role/web/stop-renewal", identifiers=f"a.{NAME}")


@pytest.mark.integration
async def test_renewal_in_flight_is_neither_repeated_nor_undoes_a_stop(mount, order_id):
    mount.zone.secondary_values = {}
    await mount.run(60 * DAY + 60)
    for auto_renew in (False, True):
        await mount.call("update", "role/web", auto_renew=auto_renew)
        await mount.run(1)
    await mount.call("update", "role/web/stop-renewal", identifiers=NAME)
    mount.zone.secondary_values = mount.zone.values
    await mount.run(70 * DAY)
    assert (len(mount.ca.certificates), mount.ca.requests.count("new-order")) == (2, 2)


async def test_failed_order_of_a_caller_does_not_postpone_the_renewal(mount, order_id):
    mount.ca.faults["new-order"] = [build_problem(400, "malformed")]
    await mount.order()
    assert (await read_current(mount))["last_error"] == ""


async def test_renewal_that_is_stopped_while_its_key_is_generated_orders_nothing(mount, order_id, monkeypatch):
    async def stop_and_generate(work, *arguments):
        await mount.call("update", "role/web/stop-renewal", identifiers=NAME)
        return work(*arguments)

    monkeypatch.setattr(mount.engine.system, "run_long", stop_and_generate)
    await mount.run(61 * DAY)
    assert len(mount.ca.orders) == 1


async def test_deleting_a_role_deletes_its_keys(mount, order_id):
    (key,) = mount.engine.view.walk(SERIES.prefix)
    await mount.call("delete", "role/web")
    await mount.call("update", "role/web", **ROLE_FIELDS)
    assert await mount.find("list", "lookup/certs") is None
    await mount.run(10)
    assert mount.engine.view.list_page() == ["account/", "dns/", "role/"]
    assert await renewal.renew_series(mount.engine, key) is None
    assert await renewal.delete_finished_order(mount.engine, order_id) is None
    assert mount.engine.system.get_task(order_store.ORDER_TASK, order_id) is None


async def test_revocation_of_a_deleted_role_is_kept_only_until_the_certificate_expires(mount, order_id):
    await mount.call("update", f"role/web/order/{order_id}/revoke", reason="cessation_of_operation")
    await mount.call("delete", "role/web")
    await mount.run(89 * DAY)
    assert mount.engine.view.list_page() == ["account/", "dns/", "revocation/"]
    await mount.run(2 * DAY)
    assert (mount.engine.view.list_page(), list_keys(mount.node, "lease/task")) == (["account/", "dns/"], [])
