"""The reading of a CA's renewal information (RFC 9773)."""

from types import SimpleNamespace

import pytest
from cryptography import x509
from support.fakes.public_ca.ca import DAY, FakeCA, build_problem
from support.fakes.scripted_http import DISCONNECT, respond
from support.harness.clocks import FakeClock
from support.harness.connection_guard import restrict_connections

from strongroom_node.sdk.acme.client import ACMEClient
from strongroom_node.sdk.acme.keys import AccountKey, generate_key
from strongroom_node.sdk.acme.renewal_info import RenewalAdvice, build_certificate_id, poll_advice

HOUR = 3600
START, END = "2030-01-01T00:00:00Z", "2030-01-02T00:00:00Z"


def build_info(start=START, end=END, **headers):
    return respond(200, {"suggestedWindow": {"start": start, "end": end}}, **headers)


@pytest.fixture
async def ca(monkeypatch):
    async with FakeCA(FakeClock()) as ca:
        restrict_connections(monkeypatch, ca.directory_url)
        ca.has_renewal_info = True
        ca.issue(generate_key("ec-256").public_key(), ["www.example.test"])
        yield ca


async def poll(ca, advice=None):
    client = ACMEClient(ca.directory_url, AccountKey(generate_key("ec-256")))
    return await poll_advice(client, ca.certificates[0], advice or RenewalAdvice(), ca.now())


def test_certificate_id_is_that_of_the_rfcs_example():
    key_id = x509.AuthorityKeyIdentifier(bytes.fromhex("69885B6B87464041E1B37B847BA0AE2CDE01C8D4"), None, None)
    extensions = x509.Extensions([x509.Extension(key_id.oid, critical=False, value=key_id)])
    certificate = SimpleNamespace(extensions=extensions, serial_number=0x87654321)
    assert build_certificate_id(certificate) == "aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE"
    assert build_certificate_id(SimpleNamespace(extensions=x509.Extensions([]))) == ""


async def test_each_poll_chooses_the_same_time_in_the_window(ca):
    start, end = ca.suggest_window(ca.certificates[0])
    advice = await poll(ca)
    assert int(start) <= advice.time <= end
    assert await poll(ca) == advice


@pytest.mark.parametrize(("retry_after", "seconds"), [("", 6 * HOUR), ("1", HOUR), ("7200", 7200), ("999999", DAY)])
async def test_retry_after_sets_the_next_poll_within_bounds(ca, retry_after, seconds):
    ca.faults["renewal-info"] = [build_info(Retry_After=retry_after)]
    assert (await poll(ca)).poll_delay.seconds == seconds


@pytest.mark.parametrize(
    "response",
    [
        DISCONNECT,
        build_problem(404, "malformed"),
        build_problem(400, "malformed"),
        build_info(END, START),
        build_info(START, START),
        build_info("2030-01-01T00:00:00"),
        build_info("0001-01-01T00:00:00Z"),
        build_info(end="9999-12-31T23:59:59-23:00"),
    ],
    ids=range(8),
)
async def test_failure_or_invalid_window_keeps_the_previous_advice(ca, response):
    previous = await poll(ca)
    ca.faults["renewal-info"] = [response]
    advice = await poll(ca, previous)
    assert (advice.time, advice.window_end) == (previous.time, previous.window_end)
    assert HOUR <= advice.poll_delay.seconds <= 6 * HOUR


def test_ca_cannot_postpone_a_renewal_until_it_is_overdue():
    assert RenewalAdvice(time=200 * DAY).compute_renewal_time(0, 100 * DAY) == pytest.approx(70 * DAY)


def test_expired_certificate_is_not_polled():
    assert [RenewalAdvice().is_poll_due(100, now) for now in (99, 100)] == [True, False]
