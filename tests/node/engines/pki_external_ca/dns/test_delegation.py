"""A challenge that a CNAME at `_acme-challenge` delegates to another name."""

from itertools import pairwise

import dns.rcode
import pytest
from support.fakes.public_ca.ca import DAY
from support.fakes.public_ca.mount import NAME
from support.fakes.public_ca.zone import ZONE

from strongroom_node.engines.pki_external_ca.dns.delegation import CNAME_CHAIN_MAX

SHOP = "www.shop.test"
RECORD = f"_acme-challenge.{SHOP}"
TARGET = f"www.acme.{ZONE}"
PROVIDER = "config/dns/rfc2136/zone"


@pytest.fixture(autouse=True)
async def _delegate(mount):
    await mount.call("update", "role/web", allowed_domains=[ZONE, "shop.test"], auto_renew=True)
    mount.zone.cnames[RECORD] = TARGET


def list_updated_names(mount):
    return {name for name, _ in mount.zone.updates}


@pytest.mark.parametrize(
    ("identifiers", "target"),
    [
        (f"*.acme.{ZONE}", TARGET),
        (TARGET, TARGET.upper()),
        (TARGET, f"_acme-challenge.{TARGET}"),
        ("*", TARGET),
    ],
)
async def test_value_is_written_at_the_target_and_removed(mount, identifiers, target):
    await mount.call("update", PROVIDER, identifiers=identifiers)
    mount.zone.cnames[RECORD] = target
    mount.ca.validate = lambda *_: bool(mount.zone.values[target.lower()])
    assert (await mount.order(SHOP))["order_status"] == "completed"
    assert (list_updated_names(mount), mount.zone.list_values()) == ({target.lower()}, {})


async def test_delegated_name_is_ordered_without_a_warning_and_renewed(mount):
    response = await mount.node.request("update", "public/role/web/new-order", identifiers=[SHOP, f"*.{SHOP}"])
    await mount.run(60 * DAY + 60)
    assert (bool(response.warnings), len(mount.ca.certificates)) == (False, 2)


async def test_cname_in_the_providers_zone_is_followed_without_the_resolver(mount):
    mount.zone.cnames[f"_acme-challenge.{NAME}"] = TARGET
    assert (await mount.order())["order_status"] == "completed"
    assert (list_updated_names(mount), mount.zone.resolved_names) == ({TARGET}, [])


async def test_wildcard_cname_is_no_delegation(mount):
    mount.zone.cnames[f"*.{ZONE}"] = "balancer.other.test"
    assert (await mount.order())["order_status"] == "completed"
    assert list_updated_names(mount) == {f"_acme-challenge.{NAME}"}


async def test_wildcard_cname_into_a_providers_zone_leaves_the_challenge_to_the_caller(mount):
    await mount.call("update", PROVIDER, identifiers=TARGET)
    mount.zone.cnames[f"*.{ZONE}"] = TARGET
    assert (await mount.order())["order_status"] == "awaiting-challenge-fulfillment"
    assert mount.zone.updates == []


async def test_cname_is_read_from_the_resolver_if_the_providers_server_is_not_authoritative(mount):
    mount.zone.is_authoritative = False
    await mount.order()
    assert mount.zone.resolved_names == [f"_acme-challenge.{NAME}"]


@pytest.mark.parametrize(
    "target",
    [f"acme.{ZONE}", f"wwwacme.{ZONE}", NAME, f"_acme-challenge.{NAME}", rf"www\.acme.{ZONE}", f"*.acme.{ZONE}"],
)
@pytest.mark.guarantee(label="G72")
async def test_cname_never_leads_to_a_write_outside_the_providers_identifiers(mount, target):
    await mount.call("update", PROVIDER, identifiers=[f"*.acme.{ZONE}", SHOP])
    mount.zone.cnames[RECORD] = target
    assert (await mount.order(SHOP))["order_status"] == "awaiting-challenge-fulfillment"
    assert mount.zone.updates == []


async def test_provider_that_no_longer_covers_the_target_writes_nothing(mount):
    mount.zone.update_rcode = dns.rcode.SERVFAIL
    order_id = (await mount.order(SHOP))["order_id"]
    await mount.call("update", PROVIDER, identifiers=SHOP)
    mount.zone.update_rcode = dns.rcode.NOERROR
    await mount.run(60)
    assert f"no longer covers {TARGET}" in (await mount.read_status(order_id))["last_error"]
    assert mount.zone.updates == []


@pytest.mark.parametrize(
    ("length", "status"), [(CNAME_CHAIN_MAX, "completed"), (CNAME_CHAIN_MAX + 1, "awaiting-challenge-fulfillment")]
)
async def test_chain_is_followed_up_to_a_limit(mount, length, status):
    names = [RECORD, *(f"hop{number}.{ZONE}" for number in range(length))]
    mount.zone.cnames = dict(pairwise(names))
    assert (await mount.order(SHOP))["order_status"] == status


async def test_failed_lookup_is_reported_and_retried(mount):
    await mount.run(60)
    mount.zone.resolver_rcode = dns.rcode.SERVFAIL
    status = await mount.order(SHOP, seconds=2)
    assert status["last_error"] == f"the node's resolver failed to look up {RECORD}: NoNameservers"
    mount.zone.resolver_rcode = dns.rcode.NOERROR
    await mount.run(20)
    assert len(mount.ca.certificates) == 1


async def test_resolver_that_keeps_failing_leaves_the_challenge_to_the_caller(mount):
    mount.zone.resolver_rcode = dns.rcode.SERVFAIL
    assert (await mount.order(SHOP, seconds=60))["order_status"] == "awaiting-challenge-fulfillment"


async def test_mount_without_providers_looks_up_nothing(mount):
    await mount.call("delete", PROVIDER)
    await mount.order(SHOP)
    assert mount.zone.resolved_names == []


async def test_renewal_fails_at_once_if_a_new_cname_leaves_all_providers(mount):
    await mount.order()
    mount.zone.cnames[f"_acme-challenge.{NAME}"] = "other.test"
    await mount.run(60 * DAY + 60)
    (info,) = (await mount.call("list", "lookup/certs"))["key_info"].values()
    assert "CNAME target" in info["last_error"]
