"""An order's way to its certificate, also when the CA or the name servers fail."""

import asyncio
import inspect
import json

import dns.rcode
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from support.fakes.public_ca.ca import DAY, build_problem
from support.fakes.public_ca.mount import NAME, ROLE_FIELDS
from support.fakes.public_ca.zone import ZONE
from support.fakes.scripted_http import DISCONNECT, respond
from support.harness.hold import activate, try_everything_on_hold

from strongroom_node.engines.pki_external_ca import order_store, workflow
from strongroom_node.engines.pki_external_ca.paths import orders
from strongroom_node.engines.pki_external_ca.records import ORDERS
from strongroom_node.engines.pki_external_ca.timing import SILENT_SERVER_GRACE_SECONDS
from strongroom_node.sdk.acme.keys import generate_key
from strongroom_node.sdk.errors import BadRequest, ClusterOnHold, UpstreamFailed

RECORD = f"_acme-challenge.{NAME}"
STEPS = ["directory", "new-order", "order", "authorization", "challenge", "finalize", "certificate"]


def lose_response(_response):
    return DISCONNECT


async def reject_change():
    raise ClusterOnHold


def edit_response(**changes):
    return lambda response: respond(200, json.loads(response.partition(b"\r\n\r\n")[2]) | changes)


def assert_key_matches(data):
    certificate = x509.load_pem_x509_certificate(data["certificate"].encode())
    assert load_pem_private_key(data["private_key"].encode(), None).public_key() == certificate.public_key()


async def rerun(mount, status, seconds):
    await mount.run(seconds)
    return await mount.read_status(status["order_id"])


async def test_wildcard_order_completes_and_keeps_only_a_foreign_txt_value(mount):
    mount.zone.values[f"_acme-challenge.{ZONE}"].add("foreign")
    status = await mount.order(f"*.{ZONE}", ZONE)
    assert status["order_status"] == "completed"
    assert mount.zone.list_values() == {f"_acme-challenge.{ZONE}": {"foreign"}}
    cached = await mount.read_cached(ZONE, f"*.{ZONE}")
    assert cached["serial_number"] == status["serial_number"]
    assert_key_matches(cached)


async def test_key_and_txt_value_are_stored_before_they_are_used(mount):
    def check_store(_name, value):
        (order,) = ORDERS.all(mount.engine.view).values()
        stored_values.append(bool(order.private_key) and value in {record.value for record in order.txt_records})

    stored_values = []
    mount.zone.on_update = check_store
    await mount.order()
    assert stored_values == [True, True]


@pytest.mark.parametrize("step", STEPS)
async def test_lost_response_in_any_step_results_in_one_certificate(mount, step):
    mount.ca.faults[step] = [lose_response] * 2
    assert (await mount.order(seconds=120))["order_status"] == "completed"
    assert (len(mount.ca.orders), len(mount.ca.certificates), mount.zone.list_values()) == (1, 1, {})
    assert_key_matches(await mount.read_cached())


async def test_crash_loop_submits_an_order_at_most_five_times(mount, monkeypatch):
    """The task is canceled before it stores an outcome, and starts again at once, as after a restart."""

    def crash(_response):
        run.cancel()
        return DISCONNECT

    mount.ca.faults["new-order"] = [crash] * 100
    monkeypatch.setattr(mount.engine.system, "schedule", lambda *_: None)  # only this test runs the task
    order_id = (await mount.call("update", "role/web/new-order", identifiers=[NAME]))["order_id"]
    submission_times = []
    for second in range(0, 400, 5):
        count = mount.ca.requests.count("new-order")
        run = asyncio.ensure_future(workflow.advance_order(mount.engine, order_id))
        await asyncio.wait([run])
        submission_times += [second] * (mount.ca.requests.count("new-order") - count)
        mount.node.time += 5
    assert submission_times == [0, 10, 30, 70, 150]
    assert "submitted 5 times" in (await mount.read_status(order_id))["last_error"]


async def test_outage_uses_up_no_submission_and_backs_off(mount):
    mount.ca.faults["directory"] = [respond(503)] * 12
    status = await mount.order(seconds=600)
    assert (status["order_status"], status["last_error"]) == (
        "new",
        "the CA failed to return its directory: status 503",
    )
    assert 0 < len(mount.ca.faults["directory"]) < 4
    assert (await rerun(mount, status, 3600))["order_status"] == "completed"


async def test_retry_after_is_honored_also_when_the_role_changes(mount):
    mount.ca.faults["new-order"] = [build_problem(429, "rateLimited", "too many", Retry_After="7200")]
    status = await mount.order()
    await mount.call("update", "role/web", auto_renew=True)
    assert "rate limit" in (await rerun(mount, status, 7100))["last_error"]
    assert mount.ca.requests.count("new-order") == 1
    assert (await rerun(mount, status, 200))["order_status"] == "completed"


async def test_polling_waits_for_a_slow_ca(mount):
    pending, processing = respond(200, {"status": "pending"}, Retry_After="50"), respond(200, {"status": "processing"})
    mount.ca.faults["order"] = [None, pending, None, processing, edit_response(status="ready"), processing]
    status = await mount.order(seconds=50)
    assert status["order_status"] == "processing-challenge"
    assert (await rerun(mount, status, 30))["order_status"] == "completed"
    assert mount.ca.requests.count("finalize") == 1


async def test_repeated_request_for_a_running_validation_does_not_end_the_order(mount):
    mount.ca.validation_seconds = 5
    mount.ca.faults["challenge"] = [None, respond(503)]
    assert (await mount.order(NAME, ZONE))["order_status"] == "completed"
    assert mount.ca.requests.count("challenge") == 4


async def test_two_roles_that_order_the_same_name_share_its_running_validation(mount):
    mount.ca.validation_seconds = 5
    await mount.call("update", "role/other", **ROLE_FIELDS)
    statuses = [await mount.order(role=role, seconds=1) for role in ("web", "other")]
    assert [(await rerun(mount, status, 30))["order_status"] for status in statuses] == ["completed"] * 2


async def test_404_of_a_lagging_replica_is_retried_in_every_step(mount):
    mount.ca.lagging_steps = {"order", "authorization", "challenge", "finalize", "certificate"}
    assert (await mount.order())["order_status"] == "completed"
    assert (mount.ca.lagging_steps, len(mount.ca.certificates)) == (set(), 1)


async def test_pending_order_is_polled_after_a_minute_although_the_ca_suggests_a_day(mount):
    mount.ca.validation_seconds = 30
    mount.ca.pending_retry_after = str(DAY)
    assert (await mount.order(seconds=90))["order_status"] == "completed"


async def test_secondary_with_a_private_view_is_queried_with_the_key(mount):
    mount.zone.has_private_view = True
    assert (await mount.order())["order_status"] == "completed"


@pytest.mark.integration
async def test_ca_validates_only_once_the_secondary_has_the_value(mount):
    mount.zone.secondary_values = {}
    status = await mount.order(seconds=2 * SILENT_SERVER_GRACE_SECONDS)
    assert status["order_status"] == "vault-challenge-propagating"
    assert status["last_error"] == f"the name server ns2.{ZONE} does not yet have the TXT record {RECORD}"
    assert "challenge" not in mount.ca.requests
    mount.zone.secondary_values = mount.zone.values
    assert (await rerun(mount, status, 40))["order_status"] == "completed"


@pytest.mark.integration
async def test_name_server_that_fails_delays_the_order_but_does_not_block_it(mount):
    mount.zone.secondary_rcode = dns.rcode.SERVFAIL
    status = await mount.order(seconds=SILENT_SERVER_GRACE_SECONDS)
    assert "does not respond" in status["last_error"]
    assert (await rerun(mount, status, 60))["order_status"] == "completed"


@pytest.mark.integration
async def test_one_lost_query_does_not_end_the_wait_for_a_lagging_secondary(mount):
    mount.zone.secondary_values = {}
    status = await mount.order(seconds=SILENT_SERVER_GRACE_SECONDS + 20)
    for rcode in (dns.rcode.SERVFAIL, dns.rcode.NOERROR) * 3:
        mount.zone.secondary_rcode = rcode
        await mount.run(40)
    assert (await rerun(mount, status, 0))["order_status"] == "vault-challenge-propagating"


async def test_lame_name_server_counts_as_silent(mount):
    mount.zone.secondary_values = {}
    mount.zone.is_authoritative = False
    assert (await mount.order())["last_error"].startswith(f"the name server ns2.{ZONE} does not respond")


async def test_name_that_is_too_long_for_a_txt_record_fails_at_once(mount):
    assert "too long for DNS" in (await mount.order(("a" * 59 + ".") * 4 + ZONE))["last_error"]


async def test_finished_order_whose_value_cannot_be_removed_is_not_active(mount, monkeypatch):
    monkeypatch.setattr(orders, "OPEN_ORDERS_PER_NAMESPACE_MAX", 1)
    mount.zone.update_rcode = dns.rcode.REFUSED
    await mount.order()
    mount.node.time += DAY
    await mount.run(1)
    assert (await mount.order())["order_status"] == "vault-challenge-fulfillment"


async def test_value_that_disappears_from_the_primary_is_written_again(mount):
    mount.zone.secondary_values = {}
    status = await mount.order()
    mount.zone.values.clear()
    mount.zone.secondary_values = {RECORD: {mount.zone.updates[0][1]}}
    await rerun(mount, status, 60)
    assert len(mount.zone.updates) == 3


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"tsig_secret": "d3Jvbmc="}, "rejected the TSIG key"),
        ({"tsig_key_name": "", "tsig_secret": ""}, "with REFUSED"),
        ({"nameserver": "unknown.example.test"}, "is unreachable"),
    ],
)
async def test_order_continues_once_its_provider_is_corrected(mount, fields, message):
    await mount.call("update", "config/dns/rfc2136/zone", **mount.zone.provider_fields | fields)
    status = await mount.order()
    assert message in status["last_error"]
    await mount.call("update", "config/dns/rfc2136/zone", **mount.zone.provider_fields)
    assert (await rerun(mount, status, 60))["order_status"] == "completed"
    assert len(mount.ca.orders) == 1


async def test_name_outside_the_primarys_zones_is_reported(mount):
    await mount.call("update", "config/dns/rfc2136/zone", identifiers="*")
    await mount.call("update", "role/web", allowed_domains="other.test")
    assert "has no zone for _acme-challenge.other.test" in (await mount.order("other.test"))["last_error"]


async def test_failed_validation_ends_the_order_and_removes_its_value_and_key(mount):
    mount.ca.validate = lambda *_: False
    status = await mount.order()
    assert (status["order_status"], status["last_error"]) == (
        "error",
        f"the CA could not validate {NAME}: wrong response",
    )
    assert mount.zone.list_values() == {}
    assert ORDERS.get(mount.engine.view, status["order_id"]).private_key == b""
    await mount.run(9 * DAY)
    assert mount.ca.requests.count("challenge") == 1
    assert await mount.read_status(status["order_id"]) is None


@pytest.mark.parametrize(
    ("step", "faults", "message"),
    [
        ("new-order", [build_problem(400, "rejectedIdentifier", "forbidden")], "rejectedIdentifier: forbidden"),
        ("authorization", [edit_response(status="revoked")], "its authorization is revoked"),
        ("authorization", [edit_response(challenges=[])], "offers none of the role's allowed_challenge_types"),
        ("order", [None, edit_response(status="invalid")], "declared the order invalid"),
        ("order", [None, None, edit_response(status="invalid", error={"detail": "CAA"})], "invalid: CAA"),
        ("finalize", [build_problem(400, "badCSR")], "badCSR"),
        ("certificate", [respond(200, b"<html>")], "no valid certificate"),
    ],
    ids=range(7),
)
async def test_definite_failure_of_the_ca_ends_the_order(mount, step, faults, message):
    mount.ca.faults[step] = list(faults)
    status = await mount.order()
    assert status["order_status"] == "error"
    assert message in status["last_error"]
    with pytest.raises(BadRequest, match="no usable certificate in the status error"):
        await mount.call("read", f"role/web/order/{status['order_id']}/fetch-cert")


@pytest.mark.guarantee(label="G72")
async def test_ca_cannot_demand_a_txt_value_for_another_name(mount):
    mount.ca.faults["authorization"] = [edit_response(identifier={"type": "dns", "value": f"admin.{ZONE}"})]
    assert f"admin.{ZONE}, which was not ordered" in (await mount.order())["last_error"]
    assert mount.zone.updates == []


async def test_certificate_for_another_key_is_not_ordered_again(mount):
    mount.ca.faults["certificate"] = [respond(200, mount.ca.issue(generate_key("ec-256").public_key(), [NAME]))]
    assert (await mount.order(seconds=600))["last_error"] == "the CA returned a certificate for another key"
    assert len(mount.ca.orders) == 1


@pytest.mark.integration
async def test_two_orders_that_the_ca_merges_each_get_their_own_certificate(mount):
    mount.zone.secondary_values = {}
    statuses = [await mount.order(), await mount.order()]
    assert len(mount.ca.orders) == 1
    mount.zone.secondary_values = mount.zone.values
    mount.ca.faults["finalize"] = [build_problem(403, "orderNotReady")]
    await mount.run(300)
    for status in statuses:
        assert_key_matches(await mount.call("read", f"role/web/order/{status['order_id']}/fetch-cert"))
    assert (len(mount.ca.certificates), mount.zone.list_values()) == (2, {})


async def test_valid_authorization_needs_no_txt_value(mount):
    await mount.order()
    mount.zone.updates.clear()
    assert (await mount.order())["order_status"] == "completed"
    assert (mount.zone.updates, mount.ca.requests.count("challenge")) == ([], 1)


async def test_provider_writes_and_deletes_only_within_its_identifiers(mount):
    mount.zone.update_rcode = dns.rcode.SERVFAIL
    status = await mount.order()
    await mount.call("update", "config/dns/rfc2136/zone", identifiers=ZONE)
    mount.zone.update_rcode = dns.rcode.NOERROR
    assert f"no longer covers {NAME}" in (await rerun(mount, status, 60))["last_error"]
    assert (await rerun(mount, status, DAY))["order_status"] == "expired"
    assert mount.zone.updates == []
    assert ORDERS.get(mount.engine.view, status["order_id"]).txt_records == ()


async def test_failed_removal_is_retried_after_the_certificate_is_available(mount):
    def reject_updates(*_):
        mount.zone.update_rcode = dns.rcode.SERVFAIL

    mount.zone.on_update = reject_updates
    assert (await mount.order())["order_status"] == "completed"
    await mount.call("delete", "role/web")
    await mount.run(600)
    assert list(mount.zone.list_values()) == [RECORD]
    mount.zone.update_rcode = dns.rcode.NOERROR
    await mount.run(3600)
    assert (mount.zone.list_values(), ORDERS.names(mount.engine.view)) == ({}, [])


@pytest.mark.parametrize("change", ["narrow", "delete", "recreate"])
async def test_order_ends_when_its_role_no_longer_allows_it(mount, change):
    mount.zone.secondary_values = {}
    await mount.order()
    if change == "narrow":
        await mount.call("update", "role/web", allowed_domain_options="bare_domains")
    else:
        with pytest.raises(BadRequest, match="active orders"):
            await mount.call("delete", "role/web")
        await mount.call("delete", "role/web", force=True)
    if change == "recreate":
        await mount.call("update", "role/web", **ROLE_FIELDS)
    mount.zone.secondary_values = mount.zone.values
    await mount.run(30)
    assert (mount.ca.certificates, mount.zone.list_values()) == ([], {})


@pytest.mark.parametrize("rcode", [dns.rcode.NOERROR, dns.rcode.SERVFAIL])
async def test_disabling_the_mount_removes_its_txt_values_if_it_can(mount, rcode):
    mount.zone.secondary_values = {}
    await mount.order(NAME, ZONE)
    mount.zone.update_rcode = rcode
    await mount.node.request("delete", "sys/mounts/public")
    assert len(mount.zone.list_values()) == (2 if rcode else 0)
    assert mount.node.core.components.mounts.get("public/") is None


async def test_cluster_on_hold_contacts_neither_the_ca_nor_dns(mount):
    await mount.call("update", "role/web", auto_renew=True)
    await mount.order()
    mount.ca.requests.clear()
    mount.zone.updates.clear()
    rejected = await try_everything_on_hold(mount.node, "public/")
    assert {("role/app/new-order", "update"), ("config/acme-account/app", "update")} <= rejected
    mount.node.time += 70 * DAY
    await mount.run()
    assert await mount.read_cached()
    assert (mount.ca.requests, mount.zone.updates) == ([], [])
    await activate(mount.node)
    await mount.run(120)
    assert len(mount.ca.certificates) == 2


async def test_each_external_change_follows_its_own_confirmation_of_the_active_node(mount, monkeypatch):
    """Each place that confirms is rejected once. The primary loses a value, so that it is written again."""

    def count_changes():
        return len(mount.zone.updates) + sum(map(mount.ca.requests.count, ("new-order", "challenge", "finalize")))

    async def require_active():
        line = inspect.currentframe().f_back.f_lineno
        confirmations.append((count_changes(), line in lines))
        if line not in lines:
            lines.add(line)
            raise ClusterOnHold

    lines, confirmations = set(), []
    monkeypatch.setattr(mount.engine.system, "require_active", require_active)
    mount.zone.secondary_values = {}
    status = await mount.order(NAME, ZONE, seconds=140)
    mount.zone.values.clear()
    mount.zone.secondary_values = mount.zone.values
    assert (await rerun(mount, status, 600))["order_status"] == "completed"
    counts = [count for count, _ in confirmations] + [count_changes()]
    assert all(
        after - before <= is_allowed for (before, is_allowed), after in zip(confirmations, counts[1:], strict=True)
    )
    assert len(lines) == 6


@pytest.mark.parametrize(
    ("operation", "path", "fields"),
    [
        ("update", "config/acme-account/new", {}),
        ("update", "config/acme-account/unused", {"email_contacts": "new@example.test"}),
        ("update", "config/acme-account/unused/rotate-key", {}),
        ("delete", "config/acme-account/unused", {}),
        ("update", "role/web/order/{order_id}/revoke", {}),
    ],
)
async def test_former_active_node_changes_nothing_at_the_ca(mount, monkeypatch, operation, path, fields):
    await mount.call("update", "config/acme-account/unused", directory_url=mount.ca.directory_url)
    path = path.format(**await mount.order())
    mount.ca.requests.clear()
    monkeypatch.setattr(mount.engine.system, "require_active", reject_change)
    with pytest.raises(ClusterOnHold):
        await mount.call(operation, path, directory_url=mount.ca.directory_url, **fields)
    assert mount.ca.requests == []


async def test_values_that_a_disabled_mount_cannot_remove_are_named(mount, monkeypatch):
    mount.zone.secondary_values = {}
    await mount.order()
    with monkeypatch.context() as patch:
        patch.setattr(mount.engine.system, "require_active", reject_change)
        with pytest.raises(ClusterOnHold):
            await workflow.remove_all_txt_records(mount.engine)
    await mount.call("delete", "config/dns/rfc2136/zone")
    with pytest.raises(UpstreamFailed, match=f"these TXT records remain: {RECORD}; .+"):
        await workflow.remove_all_txt_records(mount.engine)


async def test_order_that_is_deleted_during_its_cleanup_stays_deleted(mount, monkeypatch):
    def delete_order(*_):
        if mount.ca.certificates:
            with mount.engine.view.transaction() as tx:
                order_store.delete_order(mount.engine, tx, *ORDERS.all(tx).values())

    mount.zone.on_update = delete_order
    monkeypatch.setattr(mount.engine.system, "schedule", lambda *_: None)  # only this test runs the task
    order_id = (await mount.call("update", "role/web/new-order", identifiers=NAME))["order_id"]
    for run_task in (workflow.advance_order, workflow.clean_up_order) * 2:
        assert await run_task(mount.engine, order_id) is None
    assert ORDERS.names(mount.engine.view) == []
