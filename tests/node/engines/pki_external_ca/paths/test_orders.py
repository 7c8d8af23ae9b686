"""The paths of roles, providers, manual challenges and certificates."""

import base64

import pytest
from cryptography import x509
from support.fakes.public_ca.ca import DAY, build_problem
from support.fakes.public_ca.mount import NAME, ROLE_FIELDS
from support.fakes.public_ca.zone import ZONE

from strongroom_node.engines.pki_external_ca import workflow
from strongroom_node.engines.pki_external_ca.dns.providers import find_provider, index_providers
from strongroom_node.engines.pki_external_ca.records import ORDERS
from strongroom_node.sdk.errors import BadRequest, NotFound


@pytest.fixture
async def manual_order(mount):
    await mount.call("delete", "config/dns/rfc2136/zone")
    status = await mount.order(NAME, f"*.{ZONE}")
    assert status["order_status"] == "awaiting-challenge-fulfillment"
    return f"role/web/order/{status['order_id']}"


async def fulfill(mount, path, identifier, challenge_type):
    fields = {"identifier": identifier, "challenge_type": challenge_type}
    challenge = await mount.call("read", f"{path}/challenge", **fields)
    mount.http_responses.setdefault(challenge["challenge_token"], challenge["challenge_auth"])
    mount.zone.values[f"_acme-challenge.{identifier.removeprefix('*.')}"].add(challenge["challenge_auth"])
    await mount.call("update", f"{path}/fulfilled-challenge", **fields)
    await mount.run(5)


async def test_ca_validates_once_the_caller_has_fulfilled_all_challenges(mount, manual_order):
    await fulfill(mount, manual_order, NAME, "http-01")
    assert "challenge" not in mount.ca.requests
    with pytest.raises(BadRequest, match="already being fulfilled with http-01"):
        await fulfill(mount, manual_order, NAME, "dns-01")
    await fulfill(mount, manual_order, f"*.{ZONE}", "dns-01")
    status = await mount.call("read", f"{manual_order}/status")
    assert (status["order_status"], status["challenges"][NAME][0]["challenge_status"]) == ("completed", "valid")
    await fulfill(mount, manual_order, NAME, "tls-alpn-01")  # Terraform repeats it for a reused authorization


async def test_report_that_arrives_while_the_task_runs_is_not_lost(mount, manual_order):
    await fulfill(mount, manual_order, NAME, "http-01")
    order = ORDERS.get(mount.engine.view, manual_order.rpartition("/")[2])
    run = workflow.OrderRun(mount.engine, order)
    await mount.call("update", f"{manual_order}/fulfilled-challenge", identifier=f"*.{ZONE}", challenge_type="dns-01")
    await run.await_caller(None, None)
    assert run.order.next_work == mount.node.time


@pytest.mark.parametrize(
    ("identifier", "challenge_type", "message"),
    [
        (ZONE, "dns-01", "does not have the identifier"),
        (f"*.{ZONE}", "http-01", "must be one of dns-01 for"),
        (NAME, "", "challenge_type must be one of"),
    ],
)
async def test_unknown_challenge_is_rejected(mount, manual_order, identifier, challenge_type, message):
    for operation, action in (("read", "challenge"), ("update", "fulfilled-challenge")):
        with pytest.raises(BadRequest, match=message):
            await mount.call(
                operation, f"{manual_order}/{action}", identifier=identifier, challenge_type=challenge_type
            )


async def test_abandoned_order_expires(mount, manual_order):
    await mount.run(DAY)
    assert (await mount.call("read", f"{manual_order}/status"))["order_status"] == "expired"
    assert await mount.find("list", "role/web/active-orders") is None
    with pytest.raises(BadRequest, match="the order has failed"):
        await fulfill(mount, manual_order, NAME, "http-01")
    with pytest.raises(BadRequest, match="no certificate in the status expired"):
        await mount.call("update", f"{manual_order}/revoke")


async def test_order_that_the_ca_has_not_seen_has_no_challenges(mount):
    await mount.ca.close()
    path = f"role/web/order/{(await mount.order())['order_id']}/challenge"
    with pytest.raises(BadRequest, match=r"no challenges .* in the status new"):
        await mount.call("read", path, identifier=NAME, challenge_type="dns-01")


async def test_role_limits_the_challenge_types_also_for_a_provider(mount):
    await mount.call("update", "role/web", allowed_challenge_types="http-01")
    status = await mount.order()
    assert [challenge["challenge_type"] for challenge in status["challenges"][NAME]] == ["http-01"]
    assert mount.zone.updates == []
    with pytest.raises(BadRequest, match="a wildcard needs dns-01"):
        await mount.order(f"*.{ZONE}")


async def test_cached_returns_the_newest_unrevoked_certificate_of_exactly_these_names(mount):
    older, newer = await mount.order(NAME, ZONE), await mount.order(ZONE, NAME)
    assert (await mount.read_cached(NAME.upper(), ZONE, NAME))["order_id"] == newer["order_id"]
    path = f"role/web/order/{newer['order_id']}"
    mount.ca.faults["revoke"] = [build_problem(400, "badRevocationReason")]
    for reason, message in (("bored", "reason must be one of"), ("certificate_hold", "badRevocationReason")):
        with pytest.raises(BadRequest, match=message):
            await mount.call("update", f"{path}/revoke", reason=reason)
    await mount.call("update", f"{path}/revoke", reason="superseded")
    assert mount.ca.revoked == {int(newer["serial_number"].replace(":", ""), 16): 4}
    assert (await mount.read_cached(NAME, ZONE))["order_id"] == older["order_id"]
    with pytest.raises(BadRequest, match="in the status revoked"):
        await mount.call("read", f"{path}/fetch-cert")
    with pytest.raises(NotFound):
        await mount.read_cached(NAME)


async def test_cached_respects_the_minimum_validity(mount):
    await mount.order()
    await mount.run(45 * DAY)
    for field, accepted, rejected in (("min_validity_duration", "1079h", "1080h"), ("min_validity_percentage", 49, 50)):
        assert await mount.read_cached(**{field: accepted})
        with pytest.raises(NotFound):
            await mount.read_cached(**{field: rejected})


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"min_validity_duration": 1, "min_validity_percentage": 1}, "either"),
        ({"min_validity_percentage": 101}, "between 0 and 100"),
        ({"certificate_format": "jks"}, "certificate_format must be"),
        ({"identifiers": []}, "at least one DNS name"),
    ],
)
async def test_invalid_query_of_cached_is_rejected(mount, fields, message):
    with pytest.raises(BadRequest, match=message):
        await mount.call("read", "role/web/cached", **{"identifiers": NAME} | fields)


@pytest.mark.parametrize(("population", "common_names"), [("cn_first", [f"CN={NAME}"]), ("sans_only", [])])
async def test_certificate_has_the_roles_key_type_and_subject_in_each_format(mount, population, common_names):
    await mount.call("update", "role/web", csr_generate_key_type="ec-384", csr_identifier_population=population)
    serial = (await mount.order())["serial_number"]
    pem, bundle, der = [await mount.read_cached(certificate_format=name) for name in ("pem", "pem_bundle", "der")]
    assert bundle["certificate"] == f"{pem['certificate']}\n{pem['issuing_ca']}"
    certificate = x509.load_der_x509_certificate(base64.b64decode(der["certificate"]))
    assert certificate.public_key().key_size == 384
    assert [attribute.rfc4514_string() for attribute in certificate.subject] == common_names
    for spelling in (serial, serial.replace(":", "-").upper(), "00" + serial.replace(":", "")):
        assert (await mount.call("read", f"lookup/cert/{spelling}"))["order_id"] == pem["order_id"]
    assert await mount.find("read", "lookup/cert/..") is None


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"acme_account_name": "missing"}, "must name an account"),
        ({"acme_account_name": "../role/web"}, "must name an account"),
        ({"allowed_domain_options": "everything"}, "allowed_domain_options accepts only"),
        ({"allowed_challenge_types": "dns-02"}, "allowed_challenge_types accepts only"),
        ({"csr_generate_key_type": "rsa-8192"}, "csr_generate_key_type accepts only"),
        ({"auto_renew": True, "allowed_challenge_types": "http-01"}, "auto_renew needs dns-01"),
    ],
)
async def test_invalid_role_is_rejected(mount, fields, message):
    with pytest.raises(BadRequest, match=message):
        await mount.call("update", "role/new", **ROLE_FIELDS | fields)
    with pytest.raises(BadRequest, match='role "new" does not exist'):
        await mount.order(role="new")


async def test_role_moves_to_another_account_only_without_active_orders(mount, manual_order):
    await mount.call("update", "config/acme-account/second", directory_url=mount.ca.directory_url)
    with pytest.raises(BadRequest, match="cannot be changed while the role has active orders"):
        await mount.call("update", "role/web", acme_account_name="second")
    await mount.run(DAY)
    await mount.call("update", "role/web", acme_account_name="second")
    await mount.call("delete", "config/acme-account/main")
    assert (await mount.order())["order_status"] == "awaiting-challenge-fulfillment"


@pytest.mark.parametrize(
    ("provider", "fields", "message"),
    [
        ("rfc2136", {"identifiers": ""}, "identifiers must list"),
        ("rfc2136", {"identifiers": "a*.test"}, "not a DNS name"),
        ("rfc2136", {"ttl": "25h"}, "at most 24 hours"),
        *(("rfc2136", {"nameserver": text}, "nameserver must be") for text in ("", "a:0", "a:b", "a/b", "a@b", "[")),
        ("rfc2136", {"tsig_algorithm": "hmac-md5"}, "tsig_algorithm must be"),
        *(("rfc2136", {"tsig_key_name": text}, "tsig_key_name must be") for text in ("", "a..b", "a" * 64)),
        *(("rfc2136", {"tsig_secret": text}, "tsig_secret must be") for text in ("", "not base64")),
        ("aws-route53", {"region": "s3"}, "region must be"),
        ("aws-route53", {"hosted_zone_id": "Z1/../change"}, "hosted_zone_id must be"),
        ("aws-route53", {"access_key_id": "AKIA1"}, "must be set together"),
        ("aws-route53", {"access_key_id": "A\nB", "secret_access_key": "x"}, "must be set together"),
        ("azure-dns", {}, "azure-dns is not supported"),
        ("google-cloud-dns", {}, "google-cloud-dns is not supported"),
    ],
)
async def test_invalid_provider_is_rejected(empty_mount, provider, fields, message):
    with pytest.raises(BadRequest, match=message):
        await empty_mount.call("update", f"config/dns/{provider}/new", **empty_mount.zone.provider_fields | fields)


async def test_provider_with_the_most_specific_identifier_is_chosen(mount):
    for name, identifiers in (("all", "*"), ("shop", f"*.shop.{ZONE}"), ("www", NAME)):
        fields = {"identifiers": identifiers, "tsig_secret": "\ufeffbmV3\r\n", "nameserver": "::1"}
        await mount.call("update", f"config/dns/rfc2136/{name}", **mount.zone.provider_fields | fields)
    expected = {
        NAME: "www",
        f"*.{NAME}": "zone",
        f"shop.{ZONE}": "zone",
        f"*.shop.{ZONE}": "shop",
        f"a.b.shop.{ZONE}": "shop",
        f"not{ZONE}": "all",
    }
    providers = index_providers(mount.engine.view)
    assert {name: find_provider(providers, name).removeprefix("rfc2136/") for name in expected} == expected
