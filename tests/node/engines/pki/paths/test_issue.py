"""Certificates as callers get them."""

import asyncio

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_der_private_key, load_pem_private_key

from strongroom_node.engines.pki import issuance
from strongroom_node.engines.pki.inventory import build_index_keys, extract_indexed_names
from strongroom_node.engines.pki.paths import issue
from strongroom_node.engines.pki.x509 import csr as csr_parser
from strongroom_node.engines.pki.x509 import keypair
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.name_constraints import DNSConstraints
from strongroom_node.engines.pki.x509.signer import CASigner
from strongroom_node.sdk.crypto.certificates import encode_der, encode_pem
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import decode_base64
from strongroom_node.sdk.path import Where

ROLE = {"allowed_domains": "example.com", "allow_subdomains": True, "key_type": "ec", "ttl": "24h"}


@pytest.fixture
async def role(authority):
    async def write(**fields):
        return await authority.body("update", "roles/r", {**ROLE, **fields})

    await write()
    return write


def csr(name="csr.example.com", names=(), extensions=(), key=None):
    builder = x509.CertificateSigningRequestBuilder().subject_name(
        x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    )
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    for each, critical in extensions:
        builder = builder.add_extension(each, critical)
    made = builder.sign(key or ec.generate_private_key(ec.SECP256R1()), SHA256())
    return made.public_bytes(Encoding.PEM).decode()


def read(answer):
    return x509.load_pem_x509_certificate(answer["certificate"].encode())


def names(certificate, kind=x509.DNSName):
    return certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(kind)


async def refused(pki, told, path="issue/r", **fields):
    with pytest.raises(BadRequest, match=told) as error:
        await pki.request("update", path, fields)
    return error.value.messages


async def test_hosts_that_the_issuer_may_not_vouch_for(pki):
    made = {"common_name": "Root", "key_type": "ec", "permitted_dns_domains": "example.com"}
    await pki.body("update", "root/generate/internal", made)
    await pki.body("update", "roles/r", {"allow_any_name": True, "key_type": "ec"})
    for name, is_warned in (("www.Example.com", False), ("*.example.com", False), ("example.com.test", True)):
        for more in ({}, {"dry_run": True}):
            answer = await pki.request("update", "issue/r", {"common_name": name, **more})
            assert any("name constraints" in warning for warning in answer.warnings) is is_warned


def test_subtrees():
    hosts = ["a.test", "x.a.test", "b.test", "ab.test"]
    assert DNSConstraints().find_violations(hosts) == []
    assert DNSConstraints(permitted=("a.test",)).find_violations(hosts) == ["b.test", "ab.test"]
    assert DNSConstraints(permitted=("",), excluded=(".b.test",)).find_violations(hosts) == ["b.test"]


async def test_many_take_each_step_together(authority, role, monkeypatch):
    """What each of them costs rests on it: see `BatchScheduler`."""
    steps = []
    for place, name in (
        (keypair, "generate_key"),
        (csr_parser, "verify_signature"),
        (issuance, "evaluate_request"),
        (CASigner, "sign"),
    ):

        def noted(*args, name=name, work=getattr(place, name), **kwargs):
            steps.append(name)
            return work(*args, **kwargs)

        monkeypatch.setattr(place, name, noted)
    for path, fields, expected in (
        ("issue/r", {"common_name": "a.example.com"}, ("evaluate_request", "generate_key", "sign")),
        ("sign/r", {"csr": csr()}, ("verify_signature", "evaluate_request", "sign")),
    ):
        steps.clear()
        await asyncio.gather(*(authority.request("update", path, fields) for _ in range(3)))
        assert steps == [name for name in expected for _ in range(3)]


async def test_an_issuer_that_is_revoked_while_a_key_is_made_signs_nothing(authority, role, monkeypatch):
    """Also what is not stored, where no transaction would look again."""
    await role(no_store=True)
    make = issue.generate_private_key

    async def make_late(*args):
        await authority.request("update", "issuer/default/revoke")
        return await make(*args)

    monkeypatch.setattr(issue, "generate_private_key", make_late)
    await refused(authority, "may not be used for issuing-certificates", common_name="a.example.com")


async def test_a_dry_run_tells_of_an_address_that_cannot_be_filled_in(authority, role):
    wanted = {"enable_templating": True, "ocsp_servers": "{{cluster_path}}/ocsp"}
    await authority.request("update", "config/urls", wanted)
    for more in ({}, {"dry_run": True}):
        await refused(authority, "see config/cluster", common_name="a.example.com", **more)


def raw_extension(number, value):
    return x509.UnrecognizedExtension(x509.ObjectIdentifier(number), bytes.fromhex(value)), False


@pytest.mark.parametrize("path", ["sign/r", "sign-verbatim", "root/sign-intermediate"])
async def test_an_extension_that_the_engine_does_not_act_on_stays_opaque(authority, role, path):
    tls_feature = raw_extension("1.3.6.1.5.5.7.1.24", "3003020101")
    fields = {"csr": csr(extensions=[tls_feature]), "ttl": "1h", "use_csr_values": True, "format": "der"}
    issued = decode_base64((await authority.body("update", path, fields))["certificate"])
    copied = ParsedCertificate(issued).extensions.get(tls_feature[0].oid)
    assert (copied and copied.value) == (None if path == "sign/r" else tls_feature[0].value)


@pytest.mark.parametrize("path", ["sign-verbatim", "sign-verbatim/r", "root/sign-intermediate"])
async def test_no_certificate_is_handed_out_that_cannot_be_read(authority, role, path):
    await role(no_store=True)
    asked = csr(extensions=[raw_extension("2.5.29.37", "3003020101")])
    await refused(authority, "not valid in a certificate", path, csr=asked, use_csr_values=True, ttl="1h")
    assert len((await authority.body("list", "certs/"))["keys"]) == 1, "the root"


async def test_a_new_key_and_its_certificate(authority, role):
    made = await authority.body("update", "issue/r", {"common_name": "a.example.com", "ip_sans": "10.0.0.1"})
    certificate, key = read(made), load_pem_private_key(made["private_key"].encode(), None)
    assert certificate.public_key() == key.public_key()
    assert (names(certificate), [str(each) for each in names(certificate, x509.IPAddress)]) == (
        ["a.example.com"],
        ["10.0.0.1"],
    )
    issuer = x509.load_pem_x509_certificate(made["issuing_ca"].encode())
    certificate.verify_directly_issued_by(issuer)
    assert made["ca_chain"] == [made["issuing_ca"]]
    assert made["expiration"] == int(authority.clock()) + 24 * 3600
    assert certificate.serial_number.bit_length() <= 159
    minute, second = divmod(int(authority.clock()), 60)
    begin = minute << 8 | second
    assert certificate.serial_number >> 120 == begin, "certificates of one time stand together in the store"


async def test_forms_of_an_answer(authority, role):
    asked = {"common_name": "a.example.com"}
    bundle = await authority.body("update", "issue/r", {**asked, "format": "pem_bundle", "private_key_format": "pkcs8"})
    assert bundle["certificate"].count("BEGIN CERTIFICATE") == 2
    assert bundle["certificate"].startswith("-----BEGIN PRIVATE KEY")
    der = await authority.body("update", "issue/r", {**asked, "format": "der"})
    certificate = x509.load_der_x509_certificate(decode_base64(der["certificate"]))
    key = load_der_private_key(decode_base64(der["private_key"]), None)
    assert key.public_key() == certificate.public_key()
    bare = await authority.body("update", "issue/r", {**asked, "remove_roots_from_chain": True})
    assert "ca_chain" not in bare


async def test_a_refusal_names_its_rule(authority, role):
    assert await refused(authority, "not allowed by this role", common_name="example.com") == (
        "common name example.com not allowed by this role",
        "allow_bare_domains: example.com is one of the domains, and the role has allow_bare_domains=false",
    )
    await refused(authority, "unknown role: none", "issue/none", common_name="a.example.com")


async def test_a_dry_run_makes_nothing(authority, role):
    before = await authority.body("list", "certs")
    found = await authority.body(
        "update", "issue/r", {"common_name": "evil.com", "ip_sans": "x", "ttl": "9000h", "dry_run": True}
    )
    assert found["would_issue"] is False
    assert [each["rule"].partition(":")[0] for each in found["refusals"]] == ["allowed_domains"] * 2 + ["ip_sans"] + [
        "leaf_not_after_behavior"
    ]
    found = await authority.body("update", "issue/r", {"common_name": "a.example.com", "dry_run": True})
    assert (found["would_issue"], found["hosts"], found["refusals"]) == (True, ["a.example.com"], [])
    assert "private_key" not in found
    assert await authority.body("list", "certs") == before


async def test_a_csr_is_signed_for_the_names_that_the_role_allows(authority, role):
    text = csr(names=[x509.DNSName("alt.example.com")])
    made = await authority.body("update", "sign/r", {"csr": text})
    assert names(read(made)) == ["alt.example.com", "csr.example.com"]
    assert "private_key" not in made
    await refused(authority, "evil.com not allowed", "sign/r", csr=csr("evil.com"))
    await refused(authority, "evil.com not allowed", "sign/r", csr=csr(names=[x509.DNSName("evil.com")]))
    await role(use_csr_common_name=False, use_csr_sans=False)
    made = await authority.body("update", "sign/r", {"csr": csr("evil.com"), "common_name": "b.example.com"})
    assert names(read(made)) == ["b.example.com"]
    assert read(made).subject.rfc4514_string() == "CN=b.example.com"


async def test_a_csr_says_nothing_of_what_its_sender_may(authority, role):
    """An extension in a CSR makes nobody an authority, and signs no lists."""
    wish = [
        (x509.BasicConstraints(ca=True, path_length=None), True),
        (x509.NameConstraints([x509.DNSName("com")], None), True),
        (x509.ExtendedKeyUsage([x509.OID_CODE_SIGNING]), False),
    ]
    text = csr(extensions=wish)
    signed = read(await authority.body("update", "sign/r", {"csr": text}))
    verbatim = read(await authority.body("update", "sign-verbatim", {"csr": text, "ttl": "1h"}))
    for certificate in (signed, verbatim):
        kinds = {type(each.value) for each in certificate.extensions}
        assert not kinds & {x509.BasicConstraints, x509.NameConstraints}
    usage = signed.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert x509.OID_CODE_SIGNING not in usage
    assert list(verbatim.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value) == [x509.OID_CODE_SIGNING]


async def test_a_csr_that_its_sender_did_not_sign_is_refused(authority, role):
    lines = csr().splitlines()
    raw = bytearray(decode_base64("".join(lines[1:-1])))
    raw[-1] ^= 1
    await refused(
        authority,
        "request signature invalid|could not be parsed",
        "sign/r",
        csr=encode_pem("CERTIFICATE REQUEST", bytes(raw)),
    )
    await refused(authority, "is empty", "sign/r")
    await refused(authority, "no data", "sign/r", csr="nonsense")
    await refused(authority, "limit of 65536", "sign/r", csr="x" * 70_000)


async def test_a_request_cannot_choose_another_issuer_than_the_role(authority, role):
    other = await authority.body("update", "root/generate/internal", {"common_name": "Other", "key_type": "ec"})
    asked = {"common_name": "a.example.com", "issuer_ref": other["issuer_id"]}
    made = await authority.body("update", "issue/r", asked)
    assert read(made).issuer.rfc4514_string() == "CN=Test Root"
    made = await authority.body("update", f"issuer/{other['issuer_id']}/issue/r", asked)
    assert read(made).issuer.rfc4514_string() == "CN=Other"


async def test_what_is_not_stored_is_signed_anywhere(authority, role):
    """A transaction on a standby raises: whatever opens one is answered by the active node."""
    assert authority.table.match("issue/r", "update")[0].where is Where.ANY
    await role(no_store=True)

    def standby():
        raise AssertionError("a transaction was opened")

    authority.engine.view = type(
        "View", (), {"get_checked": authority.view.get_checked, "transaction": staticmethod(standby)}
    )()
    assert await authority.body("update", "issue/r", {"common_name": "a.example.com"})


async def test_addresses_stand_in_certificates(authority, role):
    await authority.request(
        "update", "config/cluster", {"path": "https://x.org/v1/pki", "aia_path": "http://x.org/v1/pki"}
    )
    urls = {
        "issuing_certificates": "{{cluster_aia_path}}/issuer/{{issuer_id}}/der",
        "crl_distribution_points": "{{cluster_aia_path}}/issuer/{{issuer_id}}/crl/der",
        "ocsp_servers": "{{cluster_path}}/ocsp",
        "enable_templating": True,
    }
    await authority.request("update", "config/urls", urls)
    certificate = read(await authority.body("update", "issue/r", {"common_name": "a.example.com"}))
    issuer = (await authority.body("read", "config/issuers"))["default"]
    access = certificate.extensions.get_extension_for_class(x509.AuthorityInformationAccess).value
    assert [each.access_location.value for each in access] == [
        "https://x.org/v1/pki/ocsp",
        f"http://x.org/v1/pki/issuer/{issuer}/der",
    ]
    for wrong in ("no url", "https://", "{{nothing}}", "http://x y/"):
        await refused(authority, "invalid URL", "config/urls", ocsp_servers=[wrong])


async def test_a_certificate_stands_in_the_index_as_it_can_be_read(authority):
    """Issuing knows the names without reading the certificate; whoever removes it reads them there."""
    await authority.request("update", "roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"})
    before = set(authority.view.walk("name"))
    names = {"alt_names": "B.example.com,*.c.example.com,x@example.com", "ip_sans": "10.0.0.1,2001:DB8:0:0::1"}
    made = await authority.body("update", "issue/any", {"common_name": "A.example.com", **names})
    found = x509.load_pem_x509_certificate(made["certificate"].encode())
    serial = made["serial_number"].replace(":", "")
    keys = {
        key.removeprefix("name/")
        for key in build_index_keys(0, serial, extract_indexed_names(ParsedCertificate(encode_der(found))))
        if key.startswith("name/")
    }
    assert set(authority.view.walk("name")) - before == keys
    assert len(keys) == 5


@pytest.mark.integration
async def test_an_rsa_issuer_signs_with_known_hashes_only(pki):
    await pki.request("update", "root/generate/internal", {"common_name": "RSA", "ttl": "700h"})
    sent = {"csr": csr(), "ttl": "1h", "signature_bits": 100}
    for path in ("sign-verbatim", "root/sign-intermediate"):
        await refused(pki, "unsupported hash signature algorithm: 100", path, **sent)
    await pki.request("update", "roles/r", {**ROLE, "signature_bits": 100})
    await refused(pki, "unsupported hash", common_name="a.example.com")
