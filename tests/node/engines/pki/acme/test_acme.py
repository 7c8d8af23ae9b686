"""ACME from account creation to issuance, using a minimal test client on loopback."""

import asyncio
import hashlib
import itertools
import json
import socket
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

import dns.resolver
import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA1, SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from joserfc.jwk import ECKey
from support.fakes.acme import Client, alpn_context, b64, jws, make_csr, running_dns, running_web
from support.samples.lax_der import CSR_VARIANTS, build_lax_csr
from support.samples.pki import HIERARCHIES
from support.servers.loopback import LoopbackServer

from strongroom_node.engines.pki import run_periodic_work
from strongroom_node.engines.pki.acme import challenges, orders, quotas, service
from strongroom_node.engines.pki.acme.nonces import generate_nonce, verify_nonce
from strongroom_node.engines.pki.acme.problems import ACMEProblem
from strongroom_node.engines.pki.acme.records import ACCOUNTS, Config
from strongroom_node.engines.pki.issuance import resolve_signing_issuer
from strongroom_node.engines.pki.x509.validity import format_timestamp
from strongroom_node.sdk.crypto.certificates import parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.records import Records

BASE = "https://pki.example/v1/pki"


@pytest.fixture(params=HIERARCHIES)
def hierarchy(request):
    return request.param


@pytest.fixture
async def acme(ca_mount, monkeypatch):
    """Enable ACME with a fake DNS server and web server, and allow validation to connect to loopback."""
    monkeypatch.setattr(challenges, "RETRY_DELAY_SECONDS", 0)
    await ca_mount.request("update", "config/cluster", {"path": BASE})
    await ca_mount.request(
        "update", "roles/web", {"allowed_domains": "example.com", "allow_subdomains": True, "key_type": "any"}
    )
    async with running_dns() as (names, resolver), running_web() as web:
        monkeypatch.setattr(challenges, "HTTP_PORT", web.port)
        settings = {"enabled": True, "dns_resolver": resolver, "validation_cidrs": "127.0.0.0/8"}
        await ca_mount.request("update", "config/acme", settings)
        ca_mount.dns, ca_mount.web = names, web
        yield ca_mount


@pytest.fixture
async def client(acme):
    client = Client(acme, BASE)
    assert (await client.register())[0] == 201
    return client


async def complete_challenges(client, order, kind="http-01"):
    """Complete one challenge for each identifier of an order, and return their statuses."""
    statuses = []
    for url in order["authorizations"]:
        _, authorization, _ = await client.post(url)
        challenge = next(item for item in authorization["challenges"] if item["type"] == kind)
        proof, name = client.key_authorization(challenge["token"]), authorization["identifier"]["value"]
        client.mounted.web.files[f"/.well-known/acme-challenge/{challenge['token']}"] = proof
        client.mounted.dns.texts[f"_acme-challenge.{name}"] = b64(hashlib.sha256(proof.encode()).digest())
        statuses.append((await client.post(challenge["url"], {}))[1]["status"])
    return statuses


async def obtain_certificate(client, *names, kind="http-01"):
    status, order, location = await client.order(*names)
    assert status == 201, order
    assert await complete_challenges(client, order, kind) == ["valid"] * len(names)
    status, order, _ = await client.post(order["finalize"], {"csr": make_csr(list(names))})
    assert (status, order["status"]) == (200, "valid"), order
    assert (await client.post(location))[1] == order
    _, text, _ = await client.post(order["certificate"])
    return x509.load_pem_x509_certificates(text)[0]


async def test_certificate_is_issued_and_revocable_only_by_its_account(acme, client):
    issued = await obtain_certificate(client, "a.test", "b.test")
    names = issued.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["a.test", "b.test"]
    usage = issued.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usage) == [x509.ExtendedKeyUsageOID.SERVER_AUTH]
    raw = b64(issued.public_bytes(Encoding.DER))
    other = Client(acme, BASE)
    await other.register()
    assert (await other.post("revoke-cert", {"certificate": raw}))[0] == 403
    assert (await client.post("revoke-cert", {"certificate": raw, "reason": 2}))[1]["type"].endswith(
        "badRevocationReason"
    )
    assert (await client.post("revoke-cert", {"certificate": raw, "reason": 4}))[0] == 200
    assert (await client.post("revoke-cert", {"certificate": raw}))[1]["type"].endswith("alreadyRevoked")
    revoked = x509.load_der_x509_crl((await acme.request("read", "crl")).raw.body)
    assert [item.extensions[0].value.reason for item in revoked] == [x509.ReasonFlags.superseded]


async def test_wildcard_requires_the_dns_01_challenge(client):
    _, order, _ = await client.order("*.a.test")
    _, authorization, _ = await client.post(order["authorizations"][0])
    assert (authorization["identifier"]["value"], authorization["wildcard"]) == ("a.test", True)
    assert [challenge["type"] for challenge in authorization["challenges"]] == ["dns-01"]
    assert await obtain_certificate(client, "*.a.test", kind="dns-01")


@pytest.mark.integration
async def test_tls_alpn_01_requires_an_exact_challenge_certificate(acme, client, monkeypatch, tmp_path):
    _, order, _ = await client.order("a.test")
    _, authorization, _ = await client.post(order["authorizations"][0])
    challenge = next(item for item in authorization["challenges"] if item["type"] == "tls-alpn-01")
    async with running_web(ssl=alpn_context(tmp_path, "a.test", client.key_authorization(challenge["token"]))) as web:
        monkeypatch.setattr(challenges, "TLS_PORT", web.port)
        assert (await client.post(challenge["url"], {}))[1]["status"] == "valid"
    _, order, _ = await client.order("a.test")
    async with running_web(ssl=alpn_context(tmp_path, "a.test", "another proof")) as web:
        monkeypatch.setattr(challenges, "TLS_PORT", web.port)
        assert await complete_challenges(client, order, "tls-alpn-01") == ["invalid"]
    _, order, _ = await client.order("a.test")
    _, authorization, _ = await client.post(order["authorizations"][0])
    challenge = next(item for item in authorization["challenges"] if item["type"] == "tls-alpn-01")
    address = x509.IPAddress(ip_address("127.0.0.1"))
    async with running_web(
        ssl=alpn_context(tmp_path, "a.test", client.key_authorization(challenge["token"]), address)
    ) as web:
        monkeypatch.setattr(challenges, "TLS_PORT", web.port)
        assert (await client.post(challenge["url"], {}))[1]["status"] == "invalid", "it has another name too"


@pytest.mark.guarantee(label="G43")
async def test_order_with_a_failed_challenge_cannot_be_finalized(acme, client):
    _, order, location = await client.order("a.test")
    status, problem, _ = await client.post(order["finalize"], {"csr": make_csr(["a.test"])})
    assert (status, problem["type"]) == (403, "urn:ietf:params:acme:error:orderNotReady")
    _, authorization, _ = await client.post(order["authorizations"][0])
    status, challenge, _ = await client.post(authorization["challenges"][0]["url"], {})
    assert (challenge["status"], challenge["error"]["type"]) == (
        "invalid",
        "urn:ietf:params:acme:error:incorrectResponse",
    )
    assert acme.web.connections == challenges.ATTEMPTS_MAX
    assert (await client.post(location))[1]["status"] == "invalid"


async def test_concurrent_finalization_issues_one_certificate(acme, client, monkeypatch):
    """A client finalizes twice when its first request times out."""
    _, order, _ = await client.order("a.test")
    await complete_challenges(client, order)
    sign, responses = acme.engine.run_steps, []

    async def finalize_concurrently(*arguments):
        monkeypatch.setattr(acme.engine, "run_steps", sign)
        client.nonce = ""
        responses.append(await client.post(order["finalize"], {"csr": make_csr(["a.test"])}))
        return await sign(*arguments)

    monkeypatch.setattr(acme.engine, "run_steps", finalize_concurrently)
    status, problem, _ = await client.post(order["finalize"], {"csr": make_csr(["a.test"])})
    assert (status, problem["type"]) == (403, "urn:ietf:params:acme:error:orderNotReady")
    assert [response[0] for response in responses] == [200]
    serials = (await acme.body("read", "inventory", {"name": "a.test"}))["keys"]
    assert len(serials) == 1


async def test_tidy_deletes_accounts_after_their_certificates_expire(acme, client):
    issued = await obtain_certificate(client, "a.test")
    bound = Client(acme, BASE)
    binding = await acme.body("update", "acme/new-eab")
    assert (await bound.register(externalAccountBinding=bound.bind(binding)))[0] == 201
    options = {"tidy_acme": True, "acme_account_safety_buffer": "1d"}

    async def tidy_and_count_accounts():
        await acme.request("update", "tidy", options)
        status = await acme.body("read", "tidy-status")
        assert status["state"] == "Finished"
        return status["total_acme_account_count"] - status["acme_account_deleted_count"]

    assert await tidy_and_count_accounts() == 2
    day, longest = 24 * 3600, acme.engine.get_validity_limits().ttl_max
    acme.clock.advance(issued.not_valid_after_utc.timestamp() + day - acme.clock() - 60)
    assert await tidy_and_count_accounts() == 2
    acme.clock.advance(120)
    assert await tidy_and_count_accounts() == 1, "the other one might have had a certificate"
    acme.clock.advance(longest)
    assert await tidy_and_count_accounts() == 0
    assert not [key for key in acme.view.walk("acme") if key.startswith(("account", "owner"))]


async def test_csr_must_match_the_order_identifiers(client):
    _, order, _ = await client.order("a.test", "b.test")
    await complete_challenges(client, order)
    for csr in (
        make_csr(["a.test"]),
        make_csr(["a.test", "b.test", "c.test"]),
        make_csr(["a.test", "b.test"], common="c.test"),
        make_csr(["a.test", "b.test"], client.key.get_op_key("sign")),
        "AAAA",
        "!",
    ):
        status, problem, _ = await client.post(order["finalize"], {"csr": csr})
        assert (status, problem["type"]) == (400, "urn:ietf:params:acme:error:badCSR"), problem


async def test_csr_may_use_sha1_but_not_an_unvalidated_san_type(client):
    _, order, _ = await client.order("a.example.com")
    await complete_challenges(client, order)
    sha1 = {"algorithm": "06072a8648ce3d0401", "arguments": (ec.ECDSA(SHA1()),)}
    for variant, expected in ((CSR_VARIANTS["ediPartyName"], 400), (sha1, 200)):
        csr = b64(parse_pem_blocks(build_lax_csr(**variant))[0].der)
        assert (await client.post(order["finalize"], {"csr": csr}))[0] == expected


async def test_csr_with_a_key_type_that_the_role_forbids_is_rejected_as_bad_csr(acme):
    await acme.request("patch", "roles/web", {"key_type": "rsa"})
    client = Client(acme, BASE, "roles/web/acme")
    await client.register()
    _, order, _ = await client.order("a.example.com")
    await complete_challenges(client, order)
    fields = {"csr": make_csr(["a.example.com"])}
    assert (await client.post(order["finalize"], fields))[1]["type"].endswith(":badCSR")
    await acme.request("patch", "roles/web", {"key_type": "ec", "key_bits": 256, "allowed_domains": "example.org"})
    assert (await client.post(order["finalize"], fields))[1]["type"].endswith(":rejectedIdentifier")


async def test_ip_identifier_is_normalized(acme, client):
    await acme.request("update", "config/acme", {"validation_cidrs": "::1/128"})
    async with LoopbackServer(acme.web.serve, acme.web.port, "::1"):
        spellings = [{"type": "ip", "value": text} for text in ("0:0:0::0001", "::1")]
        _, order, _ = await client.post("new-order", {"identifiers": spellings})
        assert order["identifiers"] == [{"type": "ip", "value": "::1"}]
        assert await complete_challenges(client, order) == ["valid"]
    names = x509.SubjectAlternativeName([x509.IPAddress(ip_address("::1"))])
    builder = x509.CertificateSigningRequestBuilder(x509.Name([])).add_extension(names, critical=False)
    csr = builder.sign(ec.generate_private_key(ec.SECP256R1()), SHA256()).public_bytes(Encoding.DER)
    status, order, _ = await client.post(order["finalize"], {"csr": b64(csr)})
    assert (status, order["status"]) == (200, "valid"), order


@pytest.mark.guarantee(label="G43")
async def test_role_restricts_the_identifiers_of_an_order(acme):
    client = Client(acme, BASE, "roles/web/acme")
    await client.register()
    status, problem, _ = await client.order("evil.com")
    assert (status, problem["type"]) == (400, "urn:ietf:params:acme:error:rejectedIdentifier")
    assert await obtain_certificate(client, "a.example.com")
    await acme.request("update", "config/acme", {"allowed_roles": "other"})
    assert (await client.order("a.example.com"))[0] == 403
    await acme.request("update", "config/acme", {"allowed_roles": "*", "default_directory_policy": "forbid"})
    plain = Client(acme, BASE)
    await plain.register()
    assert (await plain.order("a.example.com"))[0] == 403


@pytest.mark.parametrize("name", ["acme", "web-acme"])
async def test_role_may_be_named_acme(acme, name):
    await acme.request("update", f"roles/{name}", {"allowed_domains": "example.com", "allow_subdomains": True})
    await acme.request("patch", f"roles/{name}", {"key_type": "any"})
    client = Client(acme, BASE, f"roles/{name}/acme")
    await client.register()
    assert client.kid.startswith(f"{BASE}/roles/{name}/acme/account/")
    assert await obtain_certificate(client, "a.example.com")


async def test_order_cannot_exceed_the_validity_limits_of_the_role(acme):
    await acme.request("patch", "roles/web", {"ttl": "1h", "max_ttl": "24h"})
    client, now, hour = Client(acme, BASE, "roles/web/acme"), acme.engine.now(), 3600
    await client.register()
    names = [{"type": "dns", "value": "a.example.com"}]
    for field, seconds, status in (
        ("notAfter", 25 * hour, 400),
        ("notAfter", 2 * hour, 400),
        ("notAfter", hour // 2, 201),
        ("notBefore", -25 * hour, 400),
        ("notBefore", 0, 201),
    ):
        sent = {"identifiers": names, field: format_timestamp(now + seconds)}
        assert (await client.post("new-order", sent))[0] == status, (field, seconds)
    acme.clock.advance(hour)
    _, order, _ = await client.post("new-order", {"identifiers": names, "notBefore": format_timestamp(now)})
    await complete_challenges(client, order)
    assert (await client.post(order["finalize"], {"csr": make_csr(["a.example.com"])}))[0] == 200


async def test_role_not_after_does_not_override_the_max_ttl(acme):
    hour, now = 3600, acme.engine.now()
    await acme.request("patch", "roles/web", {"max_ttl": "24h", "not_after_bound": format_timestamp(now + 500 * hour)})
    client, names = Client(acme, BASE, "roles/web/acme"), [{"type": "dns", "value": "a.example.com"}]
    await client.register()
    for hours, status in ((400, 400), (25, 400), (23, 201)):
        sent = {"identifiers": names, "notAfter": format_timestamp(now + hours * hour)}
        assert (await client.post("new-order", sent))[0] == status, hours
    await acme.request("patch", "roles/web", {"not_after": format_timestamp(now + 400 * hour)})
    await acme.request("update", "config/acme", {"max_ttl": "48h"})
    assert (await obtain_certificate(client, "a.example.com")).not_valid_after_utc.timestamp() == now + 48 * hour


@pytest.mark.guarantee(label="G43")
@pytest.mark.integration
async def test_max_ttl_defaults_to_90_days(acme, client, monkeypatch):
    day, now = 24 * 3600, acme.engine.now()
    assert (await acme.body("read", "config/acme"))["max_ttl"] == 90 * day
    await acme.request("patch", "issuer/default", {"leaf_not_after_behavior": "permit"})
    await acme.request("patch", "roles/web", {"ttl": "1000d"})
    by_role = Client(acme, BASE, "roles/web/acme")
    await by_role.register()

    async def issue_and_count_days(account):
        return ((await obtain_certificate(account, "a.example.com")).not_valid_after_utc.timestamp() - now) / day

    assert await issue_and_count_days(by_role) == 32, "the mount's maximum applies too"
    monkeypatch.setattr(acme.system, "max_lease_ttl", lambda: 1825 * day)
    assert (await issue_and_count_days(by_role), await issue_and_count_days(client)) == (90, 32)
    names = [{"type": "dns", "value": "a.example.com"}]
    for account, days, status in ((client, 1800, 400), (client, 33, 400), (by_role, 91, 400), (by_role, 90, 201)):
        fields = {"identifiers": names, "notAfter": format_timestamp(now + days * day)}
        assert (await account.post("new-order", fields))[0] == status, days
    await acme.request("update", "config/acme", {"max_ttl": "200d"})
    assert await issue_and_count_days(by_role) == 200


async def test_a_request_without_an_authorized_account_writes_nothing(acme, client):
    issued = b64((await obtain_certificate(client, "a.test")).public_bytes(Encoding.DER))
    await acme.request("update", "config/acme", {"eab_policy": "always-required"})
    unregistered, before = Client(acme, BASE), acme.view.walk("acme")
    binding = unregistered.bind({"id": "unknown", "key": b64(bytes(32))})
    for account, path, payload, kind in (
        (unregistered, "new-account", {}, "externalAccountRequired"),
        (unregistered, "new-account", {"externalAccountBinding": binding}, "unauthorized"),
        (unregistered, "new-account", {"onlyReturnExisting": True}, "accountDoesNotExist"),
        (unregistered, "revoke-cert", {"certificate": issued}, "unauthorized"),
        (client, "orders", None, "unauthorized"),
    ):
        assert (await account.post(path, payload))[1]["type"].endswith(kind)
    assert (await client.register())[0] == 403
    assert acme.view.walk("acme") == before


async def test_new_account_consumes_its_nonce(acme):
    client = Client(acme, BASE)
    client.nonce = nonce = service.issue_nonce(acme.engine)
    assert (await client.register())[0] == 201
    client.nonce = nonce
    assert (await client.register())[1]["type"].endswith("badNonce")


async def test_a_large_rsa_exponent_is_rejected(acme):
    for exponent, kind in (
        (2**32 + 1, "badPublicKey"),
        (2**32 - 1, "malformed"),
    ):  # the second is accepted, and fails on its signature
        key = {"kty": "RSA", "n": b64(b"\xff" * 256), "e": b64(exponent.to_bytes(5).lstrip(b"\0"))}
        assert (await Client(acme, BASE).post("new-account", {}, jwk=key))[1]["type"].endswith(kind)


async def test_accounts_and_authorizations_without_eab_are_limited_by_quotas(acme, monkeypatch):
    for name, quota in list(quotas.QUOTAS.items()):
        monkeypatch.setitem(quotas.QUOTAS, name, quota._replace(limit=2))
    first, second, third, bound = (Client(acme, BASE) for _ in range(4))
    assert [(await item.register())[0] for item in (first, second, third)] == [201, 201, 429]
    await obtain_certificate(first, "a.test", "b.test")
    assert (await third.register())[0] == 201, "an account with a certificate is no longer counted"
    assert (await second.order("a.test", "b.test"))[0] == 201
    assert (await third.order("a.test"))[1]["type"].endswith("rateLimited")
    assert [(await first.order("a.test"))[0] for _ in range(3)] == [201, 201, 429], "renewals have their own quota"
    await bound.register(externalAccountBinding=bound.bind(await acme.body("update", "acme/new-eab")))
    assert (await bound.order("a.test", "b.test", "c.test"))[0] == 201
    acme.clock.advance(25 * 3600)
    third.nonce = ""
    assert (await third.order("a.test"))[0] == 201


async def test_tidy_does_not_move_an_account_without_a_certificate_to_the_renewal_quota(acme, monkeypatch):
    for name, quota in list(quotas.QUOTAS.items()):
        monkeypatch.setitem(quotas.QUOTAS, name, quota._replace(limit=1))
    established, unused = Client(acme, BASE), Client(acme, BASE)
    await established.register()
    await obtain_certificate(established, "a.test")
    await unused.register()
    await acme.request("update", "tidy", {"tidy_acme": True})
    assert (await unused.order("b.test"))[0] == 201
    assert (await established.order("a.test"))[0] == 201


async def test_first_certificate_frees_a_slot_in_the_new_account_quota_even_after_a_tidy(acme, monkeypatch):
    monkeypatch.setitem(
        quotas.QUOTAS, quotas.NEW_ACCOUNTS_QUOTA, quotas.QUOTAS[quotas.NEW_ACCOUNTS_QUOTA]._replace(limit=1)
    )
    first = Client(acme, BASE)
    await first.register()
    await acme.request("update", "tidy", {"tidy_acme": True})
    await obtain_certificate(first, "a.test")
    assert (await Client(acme, BASE).register())[0] == 201


async def test_challenge_ip_ranges_restrict_validation(acme, client):
    for permitted, excluded, status in (
        (["192.0.2.0/24"], [], "invalid"),
        (["127.0.0.0/8"], ["127.0.0.1"], "invalid"),
        (["127.0.0.1"], ["192.0.2.7/24"], "valid"),
    ):
        assert acme.web.connections == 0
        ranges = {"challenge_permitted_ip_ranges": permitted, "challenge_excluded_ip_ranges": excluded}
        await acme.request("update", "config/acme", ranges)
        assert ranges.items() <= (await acme.body("read", "config/acme")).items()
        assert await complete_challenges(client, (await client.order("a.test"))[1]) == [status]
    with pytest.raises(BadRequest, match="challenge_excluded_ip_ranges"):
        await acme.request("update", "config/acme", {"challenge_excluded_ip_ranges": "nonsense"})


@pytest.mark.integration
async def test_order_limit_counts_only_open_orders(client, monkeypatch):
    monkeypatch.setattr(orders, "OPEN_ORDERS_MAX", 2)
    for _ in range(3):
        await obtain_certificate(client, "a.test")
    assert [(await client.order("a.test"))[0] for _ in range(3)] == [201, 201, 429]
    client.mounted.clock.advance(orders.ORDER_TTL_SECONDS + 1)
    await run_periodic_work(client.mounted.engine)
    client.nonce = ""  # the nonce has expired
    assert (await client.order("a.test"))[0] == 201
    assert len(client.mounted.view.walk("acme/open")) == 1


async def test_truncated_order_list_includes_every_open_order(client, monkeypatch):
    counter = itertools.count()
    monkeypatch.setattr(orders, "random_base62", lambda length: f"{next(counter):0{length}}")  # newest sorts last
    monkeypatch.setattr(orders, "OPEN_ORDERS_MAX", 2)
    for _ in range(2):
        await obtain_certificate(client, "a.test")
    _, _, open_order_url = await client.order("b.test")
    order_urls = (await client.post("orders"))[1]["orders"]
    assert len(order_urls) == 2
    assert open_order_url in order_urls


async def test_new_order_does_not_read_earlier_orders(client, monkeypatch):
    """An account can have tens of thousands of completed orders from the last week."""
    monkeypatch.setattr(orders, "OPEN_ORDERS_MAX", 1)
    await obtain_certificate(client, "a.test")
    prefixes_read, get = [], Records.get
    monkeypatch.setattr(Records, "get", lambda self, *which: prefixes_read.append(self.prefix) or get(self, *which))
    assert (await client.order("a.test"))[0] == 201
    assert orders.ORDERS.prefix not in prefixes_read


async def test_redirect_to_an_invalid_hostname_is_an_acme_problem():
    """An invalid name never reaches the system resolver."""
    with pytest.raises(ACMEProblem, match="did not resolve to an IP address"):
        await challenges.resolve_allowed_addresses("a..test", Config())


async def test_absolute_name_takes_precedence_over_the_dns_search_list(monkeypatch):
    """With the search list of Kubernetes, `shop.dev` resolves first to a service in the namespace `dev`."""
    records = {"shop.dev.": "192.0.2.1", "shop.dev": "10.0.0.1", "busy.dev": "10.0.0.2", "db.team": "10.0.0.3"}

    def getaddrinfo(name, *_):
        if name not in records:
            raise socket.gaierror(socket.EAI_AGAIN if name == "busy.dev." else socket.EAI_NONAME, "")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (records[name], 0))]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    assert await challenges.resolve_allowed_addresses("shop.dev", Config()) == ["192.0.2.1"]
    assert await challenges.resolve_allowed_addresses("db.team", Config()) == ["10.0.0.3"], "there is no such domain"
    with pytest.raises(ACMEProblem, match="failed: no usable response"):
        await challenges.resolve_allowed_addresses("busy.dev", Config())


def test_nonce_with_a_noncanonical_encoding_is_rejected():
    nonce = generate_nonce(b"key", 1000)
    assert verify_nonce(b"key", nonce, 1000) == 1000
    assert verify_nonce(b"key", nonce + "\n" * 4, 1000) is None


async def test_order_is_denied_unless_the_issuer_is_in_allowed_issuers(acme, client):
    """The restriction also applies when the path names no issuer, and the role's or the default issuer signs."""
    default = (await acme.body("read", "config/issuers"))["default"]
    for issuers, status in (("other", 403), (f"other,{default}", 201), ("default", 201)):
        await acme.request("update", "config/acme", {"allowed_issuers": issuers})
        assert (await client.order("a.test"))[0] == status, issuers


async def test_jws_is_single_use_and_bound_to_its_url_and_account(acme, client):
    url = f"{BASE}/acme/orders"
    header = {"alg": "ES256", "nonce": client.nonce, "url": url, "kid": client.kid}
    body = jws(header, b"", client.key)
    assert (await client.send(f"{BASE}/acme/new-order", body))[1]["type"].endswith("unauthorized")
    assert (await client.send(url, body))[0] == 200
    _, problem, headers = await client.send(url, body)
    assert problem["type"].endswith("badNonce")
    assert headers["Replay-Nonce"], "so that the client can try again at once"
    for wrong, kind in (
        ({"nonce": "AAAA"}, "badNonce"),
        ({"nonce": None}, "badNonce"),
        ({"alg": "none"}, "badSignatureAlgorithm"),
        ({"alg": "HS256"}, "badSignatureAlgorithm"),
        ({"kid": None}, "malformed"),
        ({"kid": f"{BASE}/acme/account/nobody"}, "accountDoesNotExist"),
        ({"kid": client.kid.replace("/acme/", "/roles/web/acme/")}, "accountDoesNotExist"),
    ):
        sent = {name: value for name, value in {**header, "nonce": client.nonce, **wrong}.items() if value is not None}
        forged = jws({**sent, "alg": "ES256"}, b"", client.key)
        forged["protected"] = b64(json.dumps(sent).encode()) if "alg" in wrong else forged["protected"]
        assert (await client.send(url, forged))[1]["type"].endswith(kind), wrong
    impostor = Client(acme, BASE)
    impostor.kid = client.kid
    assert (await impostor.post("orders"))[1]["detail"] == "the signature does not match the key"
    for body in (
        {},
        {"protected": "!", "payload": "", "signature": "AA"},
        {"protected": "AAAA", "payload": "", "signature": "AA"},
    ):
        assert (await client.send(url, body))[0] == 400


async def test_list_in_place_of_a_scalar_returns_an_acme_problem_document(acme, client):
    raw = b64((await obtain_certificate(client, "a.test")).public_bytes(Encoding.DER))
    for path, payload, kind in (
        ("new-order", {"identifiers": [{"type": ["dns"], "value": "a.test"}]}, "unsupportedIdentifier"),
        ("revoke-cert", {"certificate": raw, "reason": [1]}, "badRevocationReason"),
    ):
        assert (await client.post(path, payload))[1]["type"].endswith(kind)
    client.kid = ""
    assert (await client.post("new-account", jwk={"kty": ["EC"]}))[1]["type"].endswith("badPublicKey")


async def test_account_can_update_contacts_change_its_key_and_be_deactivated(acme, client):
    status, account = await client.register(contact=["mailto:x@example.com"])
    assert (status, account["contact"]) == (200, []), "a key has one account"
    _, account, _ = await client.post(client.kid, {"contact": ["mailto:x@example.com"]})
    assert account["contact"] == ["mailto:x@example.com"]
    assert (await client.post(client.kid, {"contact": ["tel:1"]}))[1]["type"].endswith("unsupportedContact")
    new, url = ECKey.generate_key("P-256"), f"{BASE}/acme/key-change"
    inner = jws(
        {"alg": "ES256", "jwk": new.as_dict(private=False), "url": url},
        json.dumps({"account": client.kid, "oldKey": client.key.as_dict(private=False)}).encode(),
        new,
    )
    assert (await client.post("key-change", inner))[0] == 200
    assert (await client.post("orders"))[0] == 400
    client.key = new
    assert (await client.post("orders"))[0] == 200
    assert (await client.post(client.kid, {"status": "deactivated"}))[1]["status"] == "deactivated"
    assert (await client.post("orders"))[0] == 403
    other = Client(acme, BASE)
    assert (await other.post("new-account", {"onlyReturnExisting": True}))[1]["type"].endswith("accountDoesNotExist")


async def test_concurrent_registrations_with_one_key_create_one_account(acme):
    """A second account, unknown to the key's owner, would survive the deactivation of the first."""
    first, second = Client(acme, BASE), Client(acme, BASE)
    second.key = first.key
    responses = await asyncio.gather(first.register(), second.register())
    assert sorted(status for status, _ in responses) == [200, 201]
    assert first.kid == second.kid
    assert (await second.post("orders"))[0] == 200


async def test_account_update_does_not_overwrite_a_concurrent_deactivation(acme, client, monkeypatch):
    """Otherwise an attacker with the old key could restore it during the owner's key change."""
    name, use_nonce = client.kid.rpartition("/")[2], service.consume_nonce

    async def deactivate_concurrently(call):
        await use_nonce(call)
        with call.engine.view.transaction() as tx:
            before = ACCOUNTS.get(tx, name)
            ACCOUNTS.put(tx, name, before, msgspec.structs.replace(before, status="deactivated"))
        await tx.commit()

    with monkeypatch.context() as patched:
        patched.setattr(service, "consume_nonce", deactivate_concurrently)
        assert (await client.post(client.kid, {"contact": ["mailto:x@example.com"]}))[0] == 400
    assert (await client.post("orders"))[0] == 403


async def test_management_api_lists_reads_and_revokes_an_acme_account(acme, client):
    issued, key_id = await obtain_certificate(client, "a.test"), client.kid.rpartition("/")[2]
    path = f"acme/mgmt/account/keyid/{key_id}"
    assert (await acme.body("list", "acme/mgmt/account/keyid"))["keys"] == [key_id]
    account = await acme.body("read", path)
    assert (account["status"], account["directory"], account["eab"]) == ("valid", "acme/", {})
    (order,) = account["orders"]
    assert (order["status"], order["identifiers"]) == ("valid", ["a.test"])
    assert int(order["cert_serial_number"].replace(":", ""), 16) == issued.serial_number
    assert datetime.fromisoformat(order["cert_expiry"]) == issued.not_valid_after_utc
    assert (await acme.body("update", path, {"status": "revoked"}))["revoked_time"] == format_timestamp(
        acme.engine.now()
    )
    assert (await client.order("a.test"))[0] == 403
    assert (await acme.body("update", path, {"status": "valid"}))["revoked_time"] == ""
    assert (await client.post(client.kid, {"status": "deactivated"}))[0] == 200
    for status, reason in (("valid", "is final"), ("deactivated", "invalid status")):
        with pytest.raises(BadRequest, match=reason):
            await acme.request("update", path, {"status": status})
    with pytest.raises(NotFound):
        await acme.request("read", "acme/mgmt/account/keyid/unknown")


@pytest.mark.guarantee(label="G43")
async def test_external_account_binding_is_required_and_single_use(acme):
    await acme.request("update", "config/acme", {"eab_policy": "always-required"})
    client = Client(acme, BASE)
    assert (await client.register())[1]["type"].endswith("externalAccountRequired")
    binding = await acme.body("update", "acme/new-eab")
    assert (await acme.body("list", "eab"))["keys"] == [binding["id"]]
    other = await acme.body("update", "roles/web/acme/new-eab")
    for wrong in ({**binding, "key": other["key"]}, other, {**binding, "id": "none"}):
        assert (await client.register(externalAccountBinding=client.bind(wrong)))[0] == 403
    assert (await client.register(externalAccountBinding=client.bind(binding)))[0] == 201
    second_client = Client(acme, BASE)
    assert (await second_client.register(externalAccountBinding=second_client.bind(binding)))[0] == 403, (
        "a binding is single-use"
    )
    assert (await client.post("orders"))[0] == 200


@pytest.mark.guarantee(label="G43")
async def test_validation_does_not_connect_to_loopback_by_default(acme, client):
    await acme.request("update", "config/acme", {"validation_cidrs": ""})
    _, order, _ = await client.order("a.test")
    assert await complete_challenges(client, order) == ["invalid"]
    await acme.request("update", "config/acme", {"dns_resolver": ""})
    _, order, _ = await client.order("localhost")
    assert await complete_challenges(client, order) == ["invalid"]
    assert acme.web.connections == 0


async def test_redirect_to_a_malformed_url_invalidates_the_challenge(acme, client):
    acme.web.redirect = "http://[b.test/"
    _, order, _ = await client.order("a.test")
    assert await complete_challenges(client, order) == ["invalid"]


@pytest.mark.guarantee(label="G43")
async def test_redirect_target_is_subject_to_the_address_restrictions(acme, client):
    async with running_web() as forbidden_server:
        acme.web.redirect = f"http://b.test:{forbidden_server.port}/"
        _, order, _ = await client.order("a.test")
        assert await complete_challenges(client, order) == ["invalid"]
        acme.dns.addresses["c.test"] = "127.9.9.9"
        await acme.request("update", "config/acme", {"validation_cidrs": "127.0.0.1/32"})
        acme.web.redirect = "http://c.test/"
        _, order, _ = await client.order("a.test")
        assert await complete_challenges(client, order) == ["invalid"]
        assert forbidden_server.connections == 0


async def test_renewal_window_starts_at_two_thirds_of_the_lifetime_or_at_revocation(acme, client):
    issued = await obtain_certificate(client, "a.test")
    key_id = issued.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    serial = issued.serial_number.to_bytes(20)
    path = f"acme/renewal-info/{b64(key_id)}.{b64(serial)}"
    window = json.loads((await acme.request("read", path)).raw.body)["suggestedWindow"]
    lifetime = issued.not_valid_after_utc - issued.not_valid_before_utc
    start = datetime.fromisoformat(window["start"])
    assert abs((start - issued.not_valid_before_utc) / lifetime - 2 / 3) < 0.01
    await acme.request("update", "revoke", {"serial_number": serial.hex()})
    window = json.loads((await acme.request("read", path)).raw.body)["suggestedWindow"]
    assert window["end"] < "2023-11-15"
    assert (await acme.request("read", "acme/renewal-info/AAAA.AAAA")).raw.status == 404


async def test_certificate_without_an_authority_key_id_has_no_renewal_info(acme):
    """Such a certificate is stored if it was signed externally with the same key and then revoked here."""
    signer, now = resolve_signing_issuer(acme.engine, "default").signer, datetime.fromtimestamp(acme.engine.now(), UTC)
    public, not_after = signer.key.public_key(), now + timedelta(1)
    issuer = x509.Name.from_bytes(signer.name.public_bytes())
    certificate = x509.CertificateBuilder(issuer, x509.Name([]), public, 8, now, not_after).sign(signer.key, SHA256())
    await acme.request("update", "revoke", {"certificate": certificate.public_bytes(Encoding.PEM).decode()})
    assert (await acme.request("read", f"acme/renewal-info/AAAA.{b64(bytes((8,)))}")).raw.status == 404


async def test_dns_01_fails_without_a_configured_resolver(acme, client, monkeypatch):
    def fail(**_):
        raise dns.resolver.NoResolverConfiguration

    _, order, _ = await client.order("a.test")
    monkeypatch.setattr("dns.asyncresolver.Resolver", fail)
    assert await complete_challenges(client, order, "dns-01") == ["invalid"]


async def test_expired_orders_and_unused_accounts_are_deleted(acme, client):
    await client.order("a.test")
    acme.clock.advance(25 * 3600)
    await run_periodic_work(acme.engine)
    assert [key.partition("/")[0] for key in acme.view.walk("acme")] == [
        "account",
        "due",
        "due",
        "owner",
        "quota",
        "secret",
    ]
    other = Client(acme, BASE)
    await other.register()
    await obtain_certificate(other, "a.test")
    acme.clock.advance(31 * 24 * 3600)
    await run_periodic_work(acme.engine)
    assert [key.partition("/")[0] for key in acme.view.walk("acme")] == ["account", "owner", "secret"]
    assert (await client.post("orders"))[1]["type"].endswith("accountDoesNotExist"), "it never got a certificate"
    assert (await client.register())[0] == 201, "the key can register again"
    other.nonce = ""
    assert (await other.post("orders"))[0] == 200


async def test_enabling_acme_without_eab_warns(acme):
    response = await acme.request("update", "config/acme", {"enabled": True})
    assert any("eab_policy=always-required" in warning for warning in response.warnings)
    response = await acme.request("update", "config/acme", {"eab_policy": "always-required"})
    assert not any("eab_policy" in warning for warning in response.warnings)


async def test_acme_requires_the_cluster_path_and_a_valid_config(ca_mount):
    with pytest.raises(BadRequest, match="'path'"):
        await ca_mount.request("update", "config/acme", {"enabled": True})
    with pytest.raises(NotFound):
        await ca_mount.request("read", "acme/directory")
    resolvers = [{"dns_resolver": text} for text in ("name", "999.0.0.1:53", "[10.0.0.1:53", "10.0.0.1:99999")]
    for fields in ({"eab_policy": "odd"}, {"default_directory_policy": "role:none"}, *resolvers):
        with pytest.raises(BadRequest):
            await ca_mount.request("update", "config/acme", fields)


@pytest.mark.parametrize("field", ["notBefore", "notAfter"])
async def test_order_with_an_oversized_timestamp_is_rejected(acme, client, field):
    for digits, status in ((9, 201), (44, 400)):
        timestamp = format_timestamp(int(acme.clock()) + 600).replace("Z", f".{'0' * digits}Z")
        payload = {"identifiers": [{"type": "dns", "value": "a.test"}], field: timestamp}
        assert (await client.post("new-order", payload))[0] == status


async def test_jws_with_too_many_json_containers_is_rejected(client):
    for count, status in ((100, 200), (1000, 400)):
        assert (await client.post("orders", {"padding": [{}] * count}))[0] == status
        assert (await client.post("orders", padding=[[]] * count))[0] == status


async def test_common_name_may_differ_from_the_identifier_only_in_ascii_case(client):
    _, order, _ = await client.order("k.test")
    await complete_challenges(client, order)
    for name, status in (("\N{KELVIN SIGN}.test", 400), ("K.test", 200)):
        assert (await client.post(order["finalize"], {"csr": make_csr(["k.test"], common=name)}))[0] == status
