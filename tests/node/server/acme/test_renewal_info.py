"""A listener's renewals by the CA's renewal information (RFC 9773)."""

import pytest
from support.fakes.public_ca.ca import DAY
from support.fakes.public_ca.listeners import running_acme_nodes
from support.fakes.scripted_http import respond

HOUR = 3600


@pytest.fixture
async def node(monkeypatch, tmp_path):
    async with running_acme_nodes(monkeypatch, tmp_path) as (node,):
        node.ca.has_renewal_info = True
        await node.check(4)
        yield node


async def test_certificate_that_the_ca_revokes_is_replaced_after_the_next_poll(node):
    ca = node.ca
    ca.now.advance(2 * DAY)
    await node.check()
    ca.revoked[node.certificate.serial_number] = 1
    await node.check(3, seconds=2 * HOUR, is_crashing=True)
    assert (ca.requests.count("renewal-info"), len(ca.certificates)) == (2, 1)
    await node.check(3)
    assert (node.certificate, ca.replaced) == (ca.certificates[1], ca.certificates[:1])


@pytest.mark.integration
async def test_window_that_is_always_in_the_past_costs_one_certificate_a_week_in_a_crash_loop(node):
    ca = node.ca
    ca.suggest_window = lambda _: (ca.now() - 2 * HOUR, ca.now() - HOUR)
    await node.check(8, seconds=4 * HOUR, is_crashing=True)
    assert ca.requests.count("new-order") == 1
    await node.check(8 * 6, seconds=4 * HOUR, is_crashing=True)
    assert ca.requests.count("new-order") == 3


async def test_failing_renewal_information_neither_is_an_error_nor_prevents_the_renewal(node):
    node.ca.faults["renewal-info"] = [respond(503)] * 10
    node.ca.now.advance(DAY)
    await node.check(2)
    assert (node.error, node.ca.requests.count("renewal-info")) == ("", 2)
    node.ca.now.advance(62 * DAY)
    await node.check(3)
    assert node.certificate == node.ca.certificates[1]


async def test_revoked_certificate_whose_replacement_must_wait_is_an_error_until_it_is_replaced(node):
    assert node.error == ""
    node.ca.revoked[node.certificate.serial_number] = 1
    await node.check(2, seconds=7 * HOUR)
    assert node.error == "the certificate is past the CA's renewal window, so it may be revoked"
    node.ca.now.advance(DAY)
    await node.check(3)
    assert (node.certificate, node.error) == (node.ca.certificates[1], "")
