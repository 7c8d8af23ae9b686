"""CSRs and CA certificates from other software, with encodings that Go accepts and `cryptography` does not."""

import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.x509 import ocsp
from hypothesis import given, settings
from hypothesis import strategies as st
from support.samples.csrs import load_issued
from support.samples.keys import rsa_key
from support.samples.lax_der import CA_VARIANTS, CSR_VARIANTS, KEY, build_ca, build_lax_csr, sequence

from strongroom_node.engines.pki.batch import run_unbatched
from strongroom_node.engines.pki.issuer_store import add_issuer, add_key
from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate, parse_certificate
from strongroom_node.engines.pki.x509.csr import EXTENSION_REQUEST, parse_csr
from strongroom_node.engines.pki.x509.keypair import encode_key_pem, encode_public_der
from strongroom_node.sdk.crypto.certificates import encode_der, encode_pem, parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import decode_base64

ROLE = {"allow_any_name": True, "enforce_hostnames": False, "key_type": "any", "ttl": "1h"}
RSA = rsa_key()
SHA1 = hashes.SHA1()


def parse_issued(data):
    return parse_certificate(parse_pem_blocks(data["certificate"])[0].der)


@pytest.mark.parametrize("variant", CSR_VARIANTS)
async def test_a_csr_that_go_accepts_is_signed(ca_mount, variant):
    await ca_mount.request("update", "roles/r", ROLE)
    text = build_lax_csr(**CSR_VARIANTS[variant])
    for path in ("sign/r", "sign-verbatim/r", "root/sign-intermediate"):
        certificate = parse_issued(await ca_mount.body("update", path, {"csr": text, "use_csr_values": True}))
        assert certificate.public_key() == KEY.public_key()
        assert certificate.is_ca is (path == "root/sign-intermediate")
        assert path == "sign/r" or certificate.subject.encoded in parse_pem_blocks(text)[0].der


@pytest.mark.parametrize(
    ("key", "algorithm", "arguments"),
    [
        (RSA, "06092a864886f70d0101050500", (padding.PKCS1v15(), SHA1)),
        (RSA, "06052b0e03021d0500", (padding.PKCS1v15(), SHA1)),
        (RSA, "06092a864886f70d01010a3000", (padding.PSS(padding.MGF1(SHA1), 20), SHA1)),
        (KEY, "06072a8648ce3d0401", (ec.ECDSA(SHA1),)),
    ],
)
async def test_a_csr_may_be_signed_with_sha1(ca_mount, key, algorithm, arguments):
    text = build_lax_csr(key=key, algorithm=algorithm, arguments=arguments)
    response = await ca_mount.request("update", "sign-verbatim", {"csr": text, "ttl": "1h"})
    assert load_issued(response).signature_hash_algorithm.name == "sha256"
    forged = parse_pem_blocks(text)[0].der.replace(b"a.example.com", b"b.example.com")
    with pytest.raises(BadRequest, match="request signature invalid"):
        run_unbatched(parse_csr(encode_pem("CERTIFICATE REQUEST", forged)))


def test_a_csr_may_be_signed_with_pss():
    scheme = padding.PSS(padding.MGF1(hashes.SHA256()), padding.PSS.MAX_LENGTH)
    csr = x509.CertificateSigningRequestBuilder(x509.Name([])).sign(RSA, hashes.SHA384(), rsa_padding=scheme)
    assert run_unbatched(parse_csr(encode_pem("CERTIFICATE REQUEST", encode_der(csr)))).key == encode_public_der(
        RSA.public_key()
    )


SAN = sequence(bytes.fromhex("0603551d11 0405 3003820161"))


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        (
            {"key": RSA, "algorithm": "06092a864886f70d0101040500", "arguments": (padding.PKCS1v15(), hashes.MD5())},
            "MD5 is not accepted",
        ),
        ({"algorithm": "06092a864886f70d01010b0500"}, "does not match the key"),
        ({"extensions": SAN * 2}, "extension 2.5.29.17 appears twice"),
        ({"extensions": SAN[:-1] + b"\xe9"}, "not ASCII"),
        ({"extensions": SAN[:-3] + b"\x87\x01\x01"}, "IP address of 1 bytes"),
        ({"extensions": SAN[:-3] + b"\x82\x02a"}, "subjectAltName is truncated"),
        ({"subject": bytes.fromhex("3004 31810000")}, "BER, not DER"),
        ({"attributes": sequence(der.encode_oid(EXTENSION_REQUEST), sequence(sequence(SAN)))}, "request is malformed"),
    ],
)
def test_a_rejected_csr_gets_a_readable_error(fields, message):
    with pytest.raises(BadRequest, match=message):
        run_unbatched(parse_csr(build_lax_csr(**fields)))


@pytest.mark.integration
@pytest.mark.parametrize("variant", CA_VARIANTS)
async def test_a_ca_that_go_accepts_can_be_imported_and_used(pki, variant, tmp_path):
    root = build_ca(**CA_VARIANTS[variant])
    subject = ParsedCertificate(parse_pem_blocks(root)[0].der).subject.encoded
    await pki.request("update", "config/ca", {"pem_bundle": f"{root}\n{encode_key_pem(KEY, '')}"})
    assert (await pki.body("read", "cert/ca"))["certificate"].strip() == root
    await pki.request("update", "roles/r", {**ROLE, "key_type": "ec"})
    issued = await pki.body("update", "issue/r", {"common_name": "a.example.com"})
    leaf = parse_issued(issued)
    assert leaf.issuer.encoded == subject

    await pki.request("update", "revoke", {"certificate": issued["certificate"]})
    crl = (await pki.request("read", "crl")).raw.body
    custom = await pki.body("update", "issuer/default/sign-revocation-list", {"crl_number": 9, "format": "der"})
    for signed in (crl, decode_base64(custom["crl"])):
        assert der.get_member(der.get_member(signed, 0), 2) == subject
        KEY.public_key().verify(der.get_member(signed, 2)[3:], der.get_member(signed, 0), ec.ECDSA(hashes.SHA256()))
    (tmp_path / "root.pem").write_text(root)
    command = ["openssl", "ocsp", "-issuer", "root.pem", "-serial", hex(leaf.serial_number), "-reqout", "-"]
    request = subprocess.run(command, cwd=tmp_path, capture_output=True, check=True).stdout
    status = ocsp.load_der_ocsp_response((await pki.request("update", "ocsp", {}, body=request)).raw.body)
    assert status.certificate_status is ocsp.OCSPCertStatus.REVOKED
    assert (await pki.body("list", "certs/detailed"))["keys"] == [issued["serial_number"]]

    csr = await pki.body("update", "intermediate/generate/internal", {"common_name": "Below", "key_type": "ec"})
    below = await pki.body("update", "root/sign-intermediate", {"csr": csr["csr"]})
    imported = await pki.body("update", "intermediate/set-signed", {"certificate": below["certificate"]})
    assert len((await pki.body("read", f"issuer/{imported['imported_issuers'][0]}"))["ca_chain"]) == 2
    crossed = await pki.body("update", "root/sign-self-issued", {"certificate": root})
    assert parse_issued(crossed).subject.encoded == subject


MUTATIONS = st.lists(st.tuples(st.integers(0, 10_000), st.binary(max_size=2)), min_size=1, max_size=3)
PLAIN_CA = parse_pem_blocks(build_ca())[0].der
PLAIN_CSR = parse_pem_blocks(build_lax_csr(extensions=SAN))[0].der


def mutate(data, mutations):
    for position, replacement in mutations:
        offset = position % len(data)
        data = data[:offset] + replacement + data[offset + 1 :]
    return data


@pytest.mark.integration
@settings(max_examples=300, deadline=None)
@given(MUTATIONS)
def test_corrupt_certificate_raises_only_der_invalid_and_modified_signed_data_never_verifies(mutations):
    original = ParsedCertificate(PLAIN_CA)
    try:
        certificate = parse_certificate(mutate(PLAIN_CA, mutations))
        certificate.public_key()
    except der.DERInvalid:
        return
    assert not certificate.is_signed_by(original) or der.get_member(certificate.der, 0) == der.get_member(PLAIN_CA, 0)


@pytest.mark.integration
@settings(max_examples=300, deadline=None)
@given(MUTATIONS)
def test_a_corrupt_csr_is_a_bad_request(mutations):
    corrupt = mutate(PLAIN_CSR, mutations)
    try:
        run_unbatched(parse_csr(encode_pem("CERTIFICATE REQUEST", corrupt)))
    except BadRequest:
        return
    assert der.get_member(corrupt, 0) == der.get_member(PLAIN_CSR, 0)


def test_certificate_with_a_modified_outer_signature_algorithm_does_not_verify():
    original = ParsedCertificate(PLAIN_CA)
    padded = sequence(der.get_member(der.get_member(PLAIN_CA, 1), 0), der.encode_element(der.OCTET_STRING, b"unsigned"))
    assert original.is_signed_by(original)
    assert not ParsedCertificate(der.replace_member(PLAIN_CA, 1, padded)).is_signed_by(original)


async def test_a_stored_issuer_with_more_name_constraints_than_an_import_allows_still_issues(pki):
    domains = [x509.DNSName(f"d{number}.example.com") for number in range(der.ELEMENTS_MAX + 1)]
    root = build_ca(extensions=der.encode_extension(x509.NameConstraints(domains, None)))
    with pki.view.transaction() as tx:
        add_key(tx, KEY)
        add_issuer(tx, ParsedCertificate(parse_pem_blocks(root)[0].der))
    await tx.commit()
    response = await pki.request("update", "sign-verbatim", {"csr": build_lax_csr(extensions=SAN), "ttl": "1h"})
    assert "clients will reject a:" in " ".join(response.warnings)
