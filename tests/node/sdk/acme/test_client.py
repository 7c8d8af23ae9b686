"""The ACME client, against a CA that misbehaves, and against Pebble."""

import asyncio
import json

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from support.fakes.public_ca.ca import FakeCA, build_problem
from support.fakes.scripted_http import DISCONNECT, respond
from support.harness.clocks import FakeClock
from support.harness.connection_guard import restrict_connections
from support.harness.polling import wait_for
from support.samples.certificates import Issued
from support.servers.public_ca import zone
from support.servers.public_ca.pebble import EAB_KEY_ID, EAB_MAC_KEY, Pebble

from strongroom_node.sdk.acme import keys
from strongroom_node.sdk.acme.client import NONCE_ATTEMPTS_MAX, ACMEClient, check_directory_url
from strongroom_node.sdk.acme.errors import DETAIL_CHARACTERS_MAX, ACMEError, ACMERejected, ACMEUnavailable
from strongroom_node.sdk.acme.resources import CHAIN_LENGTH_MAX, CertificateMismatch, list_dns_names, parse_chain
from strongroom_node.sdk.crypto.certificates import encode_der, encode_pem
from strongroom_node.sdk.web import create_tls_context

NAME = "www.example.test"
DATE = "Mon, 04 Jan 2027 10:00:00 GMT"


def generate_account_key(key_type="ec-256"):
    return keys.AccountKey(keys.generate_key(key_type))


@pytest.fixture
async def ca(monkeypatch):
    async with FakeCA(FakeClock()) as ca:
        restrict_connections(monkeypatch, ca.directory_url)
        yield ca


@pytest.fixture
async def client(ca):
    client = ACMEClient(ca.directory_url, generate_account_key())
    await client.register(["ops@example.test"])
    return client


async def test_rejected_nonce_is_retried_up_to_a_limit(ca, client):
    ca.faults["new-order"] = [build_problem(400, "badNonce")] * (2 * NONCE_ATTEMPTS_MAX - 1)
    with pytest.raises(ACMEUnavailable, match="badNonce"):
        await client.create_order([NAME])
    assert ca.requests.count("new-order") == NONCE_ATTEMPTS_MAX
    assert (await client.create_order([NAME]))[1].status == "pending"


@pytest.mark.parametrize(
    ("response", "error_type", "seconds"),
    [
        (build_problem(429, "rateLimited", Retry_After="3600"), ACMEUnavailable, 3600),
        (build_problem(403, "rateLimited"), ACMEUnavailable, 0),
        (respond(503, Retry_After=DATE.replace("10:", "12:"), Date=DATE), ACMEUnavailable, 7200),
        (respond(503, Retry_After=DATE.replace("10:", "09:"), Date=DATE), ACMEUnavailable, 0),
        (respond(503, Retry_After="999999999"), ACMEUnavailable, 7 * 86400),
        (respond(503, Retry_After="soon", Date=DATE), ACMEUnavailable, 0),
        (build_problem(500, "serverInternal"), ACMEUnavailable, 0),
        (respond(403, b"<html>blocked</html>"), ACMEUnavailable, 0),
        (respond(302, Location="/new-order"), ACMEUnavailable, 0),
        (respond(201, b"[]", Location="/order/1"), ACMEUnavailable, 0),
        (respond(201, {"status": "pending"}), ACMEUnavailable, 0),
        (respond(201, b" " * 200_000), ACMEUnavailable, 0),
        (DISCONNECT, ACMEUnavailable, 0),
        (build_problem(400, "rejectedIdentifier"), ACMERejected, 0),
        (build_problem(404, "malformed"), ACMEUnavailable, 0),
        (build_problem(404, "accountDoesNotExist"), ACMERejected, 0),
    ],
    ids=range(16),
)
async def test_failed_order_is_classified_and_not_repeated(ca, client, response, error_type, seconds):
    ca.faults["new-order"] = [response]
    with pytest.raises(error_type) as caught:
        await client.create_order([NAME])
    assert getattr(caught.value, "retry_after_seconds", 0) == seconds
    assert ca.requests.count("new-order") == 1


async def test_text_of_the_ca_becomes_one_short_printable_line(ca, client):
    ca.faults["new-order"] = [build_problem(400, "malformed", "first\n\x1b[2Jsecond" + "x" * 5000)]
    with pytest.raises(ACMERejected, match=r"malformed: first  \[2Jsecond") as caught:
        await client.create_order([NAME])
    assert len(str(caught.value)) < DETAIL_CHARACTERS_MAX + 100


async def test_url_of_the_ca_cannot_reach_another_internal_server(client):
    with pytest.raises(ACMEUnavailable, match="private address"):
        await client.fetch_order("https://127.0.0.1:1/order")


@pytest.mark.parametrize("token", ["../../etc/passwd", "a b", "a\n", ""])
async def test_token_that_is_not_base64url_is_rejected(ca, client, token):
    _, order = await client.create_order([NAME])
    next(iter(ca.authorizations.values()))["token"] = token
    with pytest.raises(ACMEUnavailable, match="RFC 8555"):
        await client.fetch_authorization(order.authorizations[0])


@pytest.mark.parametrize(("step", "status"), [("directory", 404), ("directory", 200), ("new-nonce", 503)])
async def test_missing_directory_or_nonce_is_an_outage(ca, step, status):
    ca.faults[step] = [respond(status, Replay_Nonce="no nonce")]
    with pytest.raises(ACMEUnavailable, match=f"status {status}" if status > 200 else "RFC 8555"):
        await ACMEClient(ca.directory_url, generate_account_key()).register([])


async def test_account_is_found_only_while_it_is_valid(ca, client):
    assert await ACMEClient(ca.directory_url, generate_account_key()).find_account() is None
    other_client = ACMEClient(ca.directory_url, client.key)
    assert (await other_client.find_account()).contact == ("mailto:ops@example.test",)
    assert other_client.account_url == client.account_url
    await client.deactivate_account()
    with pytest.raises(ACMERejected, match="deactivated"):
        await other_client.find_account()


async def test_revocation_succeeds_twice_but_reports_other_errors(ca, client):
    ca.issue(keys.generate_key("ec-256").public_key(), [NAME])
    certificate = encode_der(ca.certificates[0])
    ca.faults["revoke"] = [build_problem(400, "badRevocationReason")]
    with pytest.raises(ACMERejected, match="badRevocationReason"):
        await client.revoke(certificate, 6)
    await client.revoke(certificate, 1)
    await client.revoke(certificate, 4)
    assert list(ca.revoked.values()) == [1]


async def test_missing_optional_endpoint_is_named(ca, client):
    def remove_revocation(response):
        return respond(200, json.loads(response.partition(b"\r\n\r\n")[2]) | {"revokeCert": ""})

    ca.faults["directory"] = [remove_revocation]
    await client.load_directory()
    with pytest.raises(ACMERejected, match="does not support revocation"):
        await client.revoke(b"", 0)


async def test_chain_must_have_the_ordered_key_and_names(ca):
    key = keys.generate_key("ec-256").public_key()
    chain = ca.issue(key, [NAME])
    assert len(parse_chain(chain + ca.issuer.key_pem.encode(), key, [NAME])) == 2
    with pytest.raises(CertificateMismatch):
        parse_chain(chain, keys.generate_key("ec-256").public_key(), [NAME])
    ca.lifetime_seconds = 0
    for pem, names, message in (
        (chain, [NAME, "example.test"], "without the name example.test"),
        (b"<html>", [NAME], "no valid certificate"),
        (chain * CHAIN_LENGTH_MAX, [NAME], "more than"),
        (ca.issue(key, [NAME]), [NAME], "never valid"),
    ):
        with pytest.raises(ACMEError, match=message):
            parse_chain(pem, key, names)


@pytest.mark.parametrize(
    "url", ["http://ca.example.test/dir", "http://127.0.0.1.example.test", "ca/dir", "https://a@b"]
)
def test_directory_must_use_https(url):
    with pytest.raises(ValueError, match="URL"):
        check_directory_url(url)
    for accepted_url in ("https://ca.example.test/dir?profile=1", "http://localhost:1/", "http://[::1]/dir"):
        check_directory_url(accepted_url)


def test_only_one_supported_account_key_is_parsed():
    pem = Issued(None, keys.generate_key("ec-384")).key_pem
    assert keys.get_key_type(keys.parse_key("\ufeff" + pem.replace("\n", "\r\n"))) == "ec-384"
    unsupported_keys = (ed25519.Ed25519PrivateKey.generate(), ec.generate_private_key(ec.SECP256K1()))
    unsupported_pems = [Issued(None, key).key_pem for key in (*unsupported_keys, keys.generate_key("rsa-1024"))]
    for text in ("", pem + pem, pem.replace("MIG", "AAA"), *unsupported_pems):
        with pytest.raises(ValueError, match="key"):
            keys.parse_key(text)


def test_account_key_with_inconsistent_numbers_is_rejected():
    key = keys.generate_key("rsa-2048")
    der = keys.encode_key(key)
    with pytest.raises(ValueError, match="inconsistent"):
        keys.parse_key(encode_pem("PRIVATE KEY", der[:-1] + bytes([der[-1] ^ 1])))


def test_name_that_does_not_fit_the_common_name_is_only_a_san():
    name = "a" * 60 + ".example.test"
    csr = x509.load_der_x509_csr(keys.build_csr(keys.generate_key("ec-256"), [name], has_common_name=True))
    assert (list(csr.subject), list_dns_names(csr)) == ([], [name])


def test_binding_accepts_both_alphabets_and_needs_both_values():
    parse = keys.ExternalAccountBinding.parse
    assert parse("", "") is None
    assert parse("id", "+/8=\n").mac_key == parse("id", "-_8").mac_key == b"\xfb\xff"
    for key_id, mac_key in (("id", ""), ("", "-_8"), ("id", "not base64!")):
        with pytest.raises(ValueError, match="MAC key"):
            parse(key_id, mac_key)


async def poll_order(client, url, status):
    async with asyncio.timeout(60):
        while (order := (await client.fetch_order(url)).resource).status != status:
            assert order.status != "invalid"
            await asyncio.sleep(0.05)
    return order


@pytest.mark.interop
@pytest.mark.loopback_only
async def test_every_step_works_with_pebble(pebble, knot, tmp_path):
    ca = Pebble(pebble, tmp_path, needs_eab=True, PEBBLE_WFE_NONCEREJECT="30")
    binding = keys.ExternalAccountBinding.parse(EAB_KEY_ID, EAB_MAC_KEY)
    with zone.running_zone(knot, tmp_path), ca:
        client = ACMEClient(ca.directory_url, generate_account_key(), tls=create_tls_context(ca.listener_ca_pem))
        assert await client.find_account() is None
        await client.register(["ops@example.test"], binding)
        for key_type in ("ec-384", "ec-521", "rsa-2048"):
            await client.change_key(new_key := generate_account_key(key_type))
            client.key = new_key
        await client.update_contacts(["new@example.test"])
        assert (await client.find_account()).contact == ("mailto:new@example.test",)

        url, order = await client.create_order(["*.example.test"])
        authorization = (await client.fetch_authorization(order.authorizations[0])).resource
        assert authorization.name == "*.example.test"
        challenge = authorization.find_challenge("dns-01")
        record = "_acme-challenge.example.test"
        zone.add_txt_record(record, keys.compute_dns_value(client.key.build_key_authorization(challenge.token)))
        wait_for(lambda: zone.query_zone(record, server=zone.SECONDARY))
        await client.start_validation(challenge.url)
        key = keys.generate_key("ec-256")
        order = await poll_order(client, url, "ready")
        await client.finalize_order(order.finalize, keys.build_csr(key, [authorization.name]))
        order = await poll_order(client, url, "valid")
        certificate = parse_chain(await client.download_chain(order.certificate), key.public_key(), ["*.example.test"])[
            0
        ]
        for _ in range(2):
            await client.revoke(encode_der(certificate), 4)
        assert ca.fetch_status(certificate.serial_number) == "Revoked"
        assert (ca.count_orders(), ca.count_certificates()) == (1, 1)
        await client.deactivate_account()
