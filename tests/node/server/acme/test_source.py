"""Orders for a listener's certificate, and their bounds after crashes, on a full disk and with a wrong clock."""

import asyncio
import errno
import socket
import stat

import pytest
from structlog.testing import capture_logs
from support.fakes.public_ca.ca import DAY, build_problem
from support.fakes.public_ca.listeners import NAME, fetch_challenge, running_acme_nodes
from support.fakes.scripted_http import DISCONNECT, respond
from support.harness.polling import wait_until

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.sdk.acme.keys import generate_key
from strongroom_node.sdk.acme.resources import list_dns_names
from strongroom_node.server import certificates
from strongroom_node.server.acme import certificate as certificate_module
from strongroom_node.server.acme.state import CONTESTED_ATTEMPTS_MAX, PendingOrder
from strongroom_node.server.certificates import ListenerCertificateRenewer, load_stored_certificate, store_key_pair

HOUR = 3600
OTHER_NAME = "other.example.test"


@pytest.fixture
async def node(monkeypatch, tmp_path):
    async with running_acme_nodes(monkeypatch, tmp_path) as (node,):
        yield node


@pytest.fixture
def ca(node):
    return node.ca


@pytest.fixture
def full_for(monkeypatch):
    """The suffixes of the files that cannot be written."""
    suffixes = set()
    replace_file = certificates.replace_file

    def replace_unless_full(path, content):
        if path.suffix in suffixes:
            raise OSError(errno.ENOSPC, "No space left on device")
        replace_file(path, content)

    for module in (certificates, certificate_module):
        monkeypatch.setattr(module, "replace_file", replace_unless_full)
    return suffixes


def count_orders(ca):
    return ca.requests.count("new-order")


def share_account_key(directory, *nodes):
    store_key_pair(file := directory / "account.pem", generate_key("ec-256"), "")
    for node in nodes:
        node.configure(node.render_listener(extra=f'tls_acme_account_key_file = "{file}"'))


async def test_certificate_is_ordered_cached_and_reused_without_the_ca(node, ca):
    await node.check(3)
    assert (node.certificate, node.reloads, node.error) == (ca.certificates[0], 1, "")
    assert {stat.S_IMODE(file.stat().st_mode) for file in node.file.parent.iterdir()} == {0o600}
    ca.requests.clear()
    await node.check(2, is_crashing=True)
    assert (ca.requests, node.reloads) == ([], 1)


async def test_certificate_is_renewed_in_its_last_third_with_a_new_key(node, ca):
    await node.check(3)
    ca.now.advance(60 * DAY - 60)
    await node.check(seconds=60)
    assert count_orders(ca) == 1
    await node.check(3)
    assert node.certificate == ca.certificates[1]
    assert ca.certificates[0].public_key() != ca.certificates[1].public_key()
    assert len(ca.accounts) == 1


async def test_order_is_resumed_after_a_crash_at_every_step(node, ca):
    ca.faults = {"finalize": [lambda _: DISCONNECT], "certificate": [respond(503)]}
    await node.check(5, is_crashing=True)
    assert [node.certificate] == ca.certificates
    assert (count_orders(ca), len(ca.accounts), ca.requests.count("finalize")) == (1, 1, 1)


async def test_keys_and_the_attempt_are_stored_before_the_order(node, ca):
    observed = []
    ca.faults["new-order"] = [lambda _: observed.append(node.state) or DISCONNECT]
    await node.check(3, is_crashing=True)
    (state,) = observed
    assert (state.attempts, state.order_delay.seconds, state.order.url) == (1, 300, "")
    assert state.order.key
    assert (node.file.parent / "acme-account.key").exists()
    assert count_orders(ca) == 1


def test_repr_of_an_order_omits_its_key():
    assert "secret" not in repr(PendingOrder(b"secret"))


@pytest.mark.parametrize("is_crashing", [False, True])
async def test_failed_validation_is_reported_and_retried_after_five_minutes(node, ca, is_crashing):
    ca.validate = lambda *_: False
    await node.check(5, seconds=60, is_crashing=is_crashing)
    node.configure()
    await node.check(seconds=0)
    assert count_orders(ca) == 1
    assert node.error == f"the next ACME attempt is at 2023-11-14T22:19:20Z; the CA could not validate {NAME}: wrong response"  # fmt: skip
    assert await fetch_challenge(node.port) is None
    await node.check(2, seconds=60)
    assert count_orders(ca) == 2


@pytest.mark.integration
async def test_failed_validations_in_a_crash_loop_back_off_to_one_a_day(node, ca):
    ca.validate = lambda *_: False
    await node.check(120, seconds=30, is_crashing=True)
    assert count_orders(ca) == 4
    await node.check(3 * 24, seconds=HOUR, is_crashing=True)
    orders = count_orders(ca)
    await node.check(5 * 24, seconds=HOUR, is_crashing=True)
    assert count_orders(ca) - orders in {4, 5}


async def test_node_with_a_shared_account_fails_one_validation_an_hour(node, ca, tmp_path):
    share_account_key(tmp_path, node)
    ca.validate = lambda *_: False
    await node.check(59, seconds=60)
    assert count_orders(ca) == 1


async def test_deleting_the_state_lifts_the_delay(node, ca):
    ca.faults["new-order"] = [build_problem(400, "rejectedIdentifier")]
    await node.check(2)
    assert "rejectedIdentifier" in node.error
    node.state_file.unlink()
    await node.check(3)
    assert (node.certificate, node.error) == (ca.certificates[0], "")


@pytest.mark.parametrize("step", ["directory", "new-account", "new-order", "order", "finalize", "certificate"])
async def test_retry_after_is_honored_across_restarts(node, ca, step):
    ca.faults[step] = [build_problem(429, "rateLimited", Retry_After=str(2 * DAY))]
    await node.check(3)
    ca.requests.clear()
    node.restart()
    await node.check(2, seconds=0.99 * DAY, is_crashing=True)
    await node.check(seconds=HOUR)
    assert ca.requests == []
    assert "rateLimited" in node.error
    await node.check(3)
    assert [node.certificate] == ca.certificates
    assert len(ca.orders) == 1


async def test_retry_after_of_a_poll_is_honored(node, ca):
    ca.faults["finalize"] = [lambda _: respond(200, {"status": "processing"}, Retry_After="50")]
    await node.check(4, seconds=15, is_crashing=True)
    assert node.certificate is None
    await node.check(2, seconds=15)
    assert node.certificate is not None


async def test_validation_is_polled_after_a_minute_although_the_ca_suggests_a_day(node, ca):
    ca.validation_seconds = 30
    ca.pending_retry_after = str(DAY)
    await node.check(3, seconds=60)
    assert node.certificate is not None


async def test_restart_during_a_validation_continues_the_order(node, ca):
    ca.validation_seconds = 8
    await node.check(4, is_crashing=True)
    assert (ca.requests.count("challenge"), count_orders(ca)) == (2, 1)
    assert node.certificate is not None


@pytest.mark.parametrize("step", ["order", "authorization", "finalize", "certificate"])
async def test_404_of_a_lagging_replica_keeps_the_order(node, ca, step):
    ca.lagging_steps = {step}
    await node.check(4)
    assert ([node.certificate], ca.lagging_steps) == (ca.certificates, set())


async def test_outage_is_retried_from_a_second_and_counts_no_attempt(node, ca):
    ca.faults["directory"] = [respond(503)] * 3
    assert 0.75 <= await node.source.renew() <= 1
    await node.check(2, seconds=1)
    assert ca.requests == ["directory"] * 2
    assert (node.state.attempts, node.error) == (0, "the CA failed to return its directory: status 503")
    node.configure()
    await node.check(seconds=0)
    assert len(ca.requests) == 3, "SIGHUP ends this backoff"
    ca.now.advance(1)
    await node.check(3)
    assert node.certificate is not None


async def test_backoff_ends_if_the_clock_is_set_back(node, ca):
    ca.faults["directory"] = [respond(503)]
    await node.check(seconds=0)
    node.skew_seconds = -HOUR
    await node.check()
    assert count_orders(ca) == 1


@pytest.mark.parametrize("suffix", [".key", ".json"])
async def test_nothing_is_ordered_while_the_state_cannot_be_stored(node, ca, full_for, suffix):
    full_for.add(suffix)
    await node.check(2, seconds=HOUR, is_crashing=True)
    await node.check(2, seconds=HOUR)
    assert (count_orders(ca), len(ca.accounts)) == (0, suffix == ".json")
    assert "No space left" in node.error
    full_for.clear()
    await node.check(3)
    assert node.certificate is not None


@pytest.mark.parametrize(("checks", "suffix", "issued"), [(1, ".json", 0), (2, ".pem", 1), (2, ".json", 1)])
async def test_disk_that_fills_during_an_order_causes_no_other(node, ca, full_for, checks, suffix, issued):
    await node.check(checks)
    full_for.add(suffix)
    await node.check(3, seconds=DAY, is_crashing=True)
    assert len(ca.certificates) == issued
    full_for.clear()
    await node.check(2)
    assert [node.certificate] == ca.certificates
    assert count_orders(ca) == 1


async def test_order_url_that_could_not_be_stored_is_stored_later(node, ca, full_for):
    ca.faults["new-order"] = [lambda response: full_for.add(".json") or response]
    await node.check(2)
    assert "challenge" not in ca.requests
    full_for.clear()
    await node.check(3, seconds=20)
    assert (node.certificate, count_orders(ca)) == (ca.certificates[0], 1)


async def test_unreadable_state_is_kept_and_prevents_orders(node, ca):
    node.state_file.symlink_to(node.state_file)
    await node.check(2)
    assert ca.requests == []
    assert node.state_file.is_symlink()
    assert str(node.state_file) in node.error


async def test_corrupt_state_costs_one_order(node, ca):
    await node.check(3)
    node.state_file.write_text('{"attempts": "')
    await node.check(5, is_crashing=True)
    assert (count_orders(ca), len(ca.accounts)) == (2, 1)


async def test_corrupt_account_key_is_not_replaced(node, ca):
    (node.file.parent / "acme-account.key").write_text("?")
    await node.check()
    assert ca.requests == []
    assert "delete it to create a new account" in node.error


async def test_lost_certificate_is_replaced_only_as_fast_as_the_limit_refills(node, ca):
    await node.check(3)
    node.file.unlink()
    await node.check(3, seconds=16 * HOUR)
    assert (count_orders(ca), node.reloads) == (1, 1)
    await node.check(3)
    assert node.certificate == ca.certificates[1]
    node.file.unlink()
    await node.check()
    assert node.error.endswith("the cached certificate was lost")


@pytest.mark.parametrize("skew_days", [-400, -40, 70, 400])
async def test_wrong_clock_neither_repeats_nor_delays_an_order(node, ca, skew_days):
    node.skew_seconds = skew_days * DAY
    await node.check(3, is_crashing=True)
    await node.check(2, seconds=29 * DAY, is_crashing=True)
    await node.check(seconds=3 * DAY)
    assert count_orders(ca) == 1
    await node.check(3)
    assert node.certificate == ca.certificates[1]


async def test_clock_that_jumps_at_each_restart_shortens_no_delay(node, ca):
    ca.validate = lambda *_: False
    for skew_days in (0, 0, 400, -400, 400, -400, 0):
        node.skew_seconds = skew_days * DAY
        await node.check(is_crashing=True)
    assert count_orders(ca) == 1
    ca.now.advance(300)
    await node.check()
    assert count_orders(ca) == 2


async def test_delay_from_a_time_in_the_future_is_restarted(node, ca):
    ca.now.advance(400 * DAY)
    ca.faults["new-order"] = [respond(503)]
    await node.check(is_crashing=True)
    ca.now.advance(-400 * DAY)
    node.restart()
    await node.check(2, seconds=150)
    assert count_orders(ca) == 1
    await node.check()
    assert count_orders(ca) == 2


@pytest.mark.parametrize("fault", ["other key", "other name", "no certificate"])
async def test_unusable_certificates_are_not_served_and_slow_down_the_orders(node, ca, fault):
    issue = ca.issue
    if fault == "other key":
        ca.issue = lambda _key, names, subject: issue(generate_key("ec-256").public_key(), names, subject)
    elif fault == "other name":
        ca.issue = lambda key, _names, subject: issue(key, [OTHER_NAME], subject)
    else:
        ca.faults["certificate"] = [respond(200, b"?")] * 2
    await node.check(5, seconds=300, is_crashing=True)
    await node.check(2, seconds=32 * HOUR, is_crashing=True)
    assert (node.certificate, len(ca.certificates), count_orders(ca)) == (None, 2, 2)


@pytest.mark.parametrize(
    ("step", "response", "message"),
    [
        ("finalize", build_problem(400, "badCSR"), "badCSR"),
        ("order", build_problem(403, "unauthorized"), "unauthorized"),
        ("order", respond(200, {"status": "invalid", "error": {"detail": "CAA"}}), "the CA rejected the order: CAA"),
    ],
)
async def test_rejected_orders_wait_only_for_the_backoff(node, ca, step, response, message):
    ca.faults[step] = [response] * 2
    await node.check(2 + (step == "finalize"), seconds=300)
    assert (count_orders(ca), node.state.order_delay.seconds) == (2, 600)
    assert message in node.error


async def test_order_that_fails_after_its_csr_has_used_up_no_certificate(node, ca):
    ca.faults["new-order"] = [respond(503)]
    await node.check(3, seconds=300)
    ca.faults["order"] = [respond(200, {"status": "invalid"})]
    await node.check()
    assert node.state.order_delay.seconds == 600


@pytest.mark.parametrize("response", [respond(200, {"status": "processing"}), respond(500), respond(404)])
async def test_stalled_order_is_abandoned_after_a_day(node, ca, response):
    ca.faults["order"] = [response] * 3
    await node.check(2, seconds=0.9 * DAY)
    assert node.state.open_order is not None
    await node.check()
    assert node.state.open_order is None


async def test_old_order_survives_a_rate_limit(node, ca):
    await node.check(2, seconds=2 * DAY)
    ca.faults["order"] = [build_problem(429, "rateLimited", Retry_After="1")]
    await node.check(2)
    assert [node.certificate] == ca.certificates


async def test_challenge_is_started_only_once(node, ca):
    ca.faults["challenge"] = [respond(200)]
    await node.check(3)
    assert ca.requests.count("challenge") == 1


@pytest.mark.parametrize(
    ("name", "challenge_type", "message"),
    [(OTHER_NAME, "http-01", "not in tls_acme_domains"), (NAME, "dns-01", "offers no HTTP-01 challenge")],
)
async def test_unusable_authorization_fails_the_order(node, ca, name, challenge_type, message):
    challenge = {"type": challenge_type, "token": "t", "url": ca.directory_url.replace("directory", "challenge/0/0")}
    authorization = {"status": "pending", "identifier": {"type": "dns", "value": name}, "challenges": [challenge]}
    ca.faults["authorization"] = [respond(200, authorization)]
    await node.check()
    assert message in node.error
    assert "challenge" not in ca.requests


async def test_nothing_is_ordered_while_the_challenge_port_is_in_use(node, ca):
    with socket.create_server(("127.0.0.1", node.port)):
        await node.check(2)
    assert count_orders(ca) == 0
    assert node.error == f"cannot listen for challenges on 127.0.0.1:{node.port}: Address already in use"
    await node.check(3)
    assert node.certificate is not None


async def test_responder_for_an_own_key_is_open_only_during_an_order(node):
    assert await fetch_challenge(node.port) is None
    await node.check(is_crashing=True)
    await node.check()
    assert await fetch_challenge(node.port)
    await node.check()
    assert await fetch_challenge(node.port) is None


async def test_requests_of_clients_cause_no_order(node, ca, tmp_path):
    share_account_key(tmp_path, node)
    await node.check(3)
    ca.requests.clear()
    assert await fetch_challenge(node.port)
    assert await fetch_challenge(node.port, OTHER_NAME) == ""
    node.configure(node.render_listener(extra=f'tls_acme_account_key_file = "{tmp_path}/account.pem"'))
    await node.check(2)  # as after sys/config/reload
    assert ca.requests == []


async def test_nodes_that_get_the_same_order_each_obtain_their_own_certificate(monkeypatch, tmp_path):
    async with running_acme_nodes(monkeypatch, tmp_path, 3) as nodes:
        ca = nodes[0].ca
        ca.faults["challenge"] = [respond(200)]  # the second node joins the pending order, and the third the ready one
        share_account_key(tmp_path, *nodes)
        for _ in range(6):
            for node in nodes:
                await node.check(seconds=2)
        assert {node.certificate for node in nodes} == set(ca.certificates)
        assert (len(ca.certificates), len(ca.accounts)) == (3, 1)
        assert count_orders(ca) > 3
        assert not list(tmp_path.rglob("acme-account.key"))


async def test_nodes_that_start_together_share_a_running_validation(monkeypatch, tmp_path):
    async with running_acme_nodes(monkeypatch, tmp_path, 2) as nodes:
        nodes[0].ca.validation_seconds = 5
        share_account_key(tmp_path, *nodes)
        for _ in range(8):
            for node in nodes:
                await node.check(seconds=4)
        assert all(node.certificate for node in nodes)


async def test_orders_that_other_nodes_complete_are_repeated_only_up_to_a_limit(node, ca):
    def complete_for_another_key(response):
        order = next(reversed(ca.orders.values()))
        order["certificate"] = ca.issue(generate_key("ec-256").public_key(), [NAME])
        return response

    ca.faults["new-order"] = [complete_for_another_key] * 10
    await node.check(CONTESTED_ATTEMPTS_MAX + 3)
    assert count_orders(ca) == CONTESTED_ATTEMPTS_MAX + 1


async def test_lost_race_to_finalize_keeps_the_order(node, ca):
    ca.faults["finalize"] = [build_problem(403, "orderNotReady")]
    await node.check(2)
    assert (node.state.open_order.is_finalized, node.error) == (False, "")


async def test_shared_responder_stays_open_while_the_state_is_unreadable(node, tmp_path):
    share_account_key(tmp_path, node)
    node.state_file.mkdir()
    await node.check()
    assert await fetch_challenge(node.port)


async def test_listeners_share_a_certificate_for_equal_names_and_a_responder_for_others(node, ca):
    node.configure(*map(node.render_listener, ([NAME], [f"{NAME.upper()}.", NAME], [OTHER_NAME])))
    await node.check(3)
    served = [load_stored_certificate(node.file.with_name(each.tls_cert_file.rpartition("/")[2])) for each in node.listeners]  # fmt: skip
    assert list(map(list_dns_names, served)) == [[NAME], [NAME], [OTHER_NAME]]
    assert (count_orders(ca), len(ca.accounts)) == (2, 1)


async def test_previous_certificate_is_served_until_one_for_the_new_settings_arrives(node, ca):
    await node.check(3)
    node.configure(node.render_listener([NAME, OTHER_NAME], 'tls_acme_key_type = "p384"'))
    assert node.certificate == ca.certificates[0]
    await node.check(3)
    assert (list_dns_names(node.certificate), node.certificate.public_key().key_size) == ([OTHER_NAME, NAME], 384)
    node.configure()
    await node.check()
    assert (node.certificate, count_orders(ca)) == (ca.certificates[0], 2)
    node.configure(node.render_listener(["unrelated.example.test"]))
    assert node.certificate is None


async def test_bootstrap_certificate_of_previous_settings_is_not_reused(node):
    node.configure(node.render_listener([NAME, OTHER_NAME]))
    assert list_dns_names(load_stored_certificate(node.file)) == [OTHER_NAME, NAME]


async def test_certificate_file_ends_the_orders_and_closes_the_responder(node, ca):
    await node.check()
    ca.requests.clear()
    node.configure(node.render_listener(extra='tls_cert_file = "c" tls_key_file = "k"'))
    await node.check()
    assert (ca.requests, await fetch_challenge(node.port)) == ([], None)


async def test_invalid_settings_leave_the_running_ones_in_place(node):
    with pytest.raises(ConfigInvalid):
        node.configure(node.render_listener(["*.example.test"]))
    await node.check(3)
    assert list_dns_names(node.ca.certificates[0]) == [NAME]


async def test_account_is_created_with_the_binding_and_follows_the_email(node, ca):
    ca.eab_keys = {"kid": b"secret-secret-secret-secret-1234"}
    binding = 'tls_acme_eab_key_id = "kid" tls_acme_eab_mac_key = "c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0LTEyMzQ"'
    for email in ("a@example.test", "b@example.test", "b@example.test"):
        node.configure(node.render_listener(extra=f'{binding} tls_acme_email = "{email}"'))
        await node.check(is_crashing=True)
        assert [account["contact"] for account in ca.accounts.values()] == [[f"mailto:{email}"]]
    assert ca.requests.count("account") == 1


async def test_rejected_email_does_not_prevent_a_renewal(node, ca):
    await node.check()
    ca.faults["account"] = [build_problem(400, "invalidContact")]
    node.configure(node.render_listener(extra='tls_acme_email = "?"'))
    with capture_logs() as logs:
        await node.check(2)
    assert [entry["event"] for entry in logs] == ["tls_acme_email was not applied", "certificate renewed"]


async def test_account_that_the_ca_has_lost_is_created_again(node, ca):
    await node.check()
    ca.accounts.clear()
    await node.check(4, seconds=300)
    assert node.certificate is not None


async def test_renewer_creates_the_source_on_demand_and_runs_it_without_a_core(node, ca):
    renewer = ListenerCertificateRenewer(None, lambda: True)
    renewer.configure([], lambda: pytest.fail("no listener uses ACME"))
    assert renewer.list_errors() == {}
    renewer.configure(node.listeners, lambda: node.source)
    ca.faults["order"] = [respond(503)]
    task = asyncio.create_task(renewer.run(lambda: node.listeners))
    await wait_until(lambda: renewer.list_errors() and node.state.error)
    assert await fetch_challenge(node.port)
    task.cancel()
    await asyncio.wait([task])
    assert await fetch_challenge(node.port) is None
