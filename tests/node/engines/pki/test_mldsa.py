"""ML-DSA keys for CAs, CSRs and leaves. `tests/interop/test_pki_mldsa.py` has OpenSSL and OpenBao verify them."""

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.x509 import ocsp

from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.algorithms import MLDSA_OIDS
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.crypto.mldsa import PRIVATE_KEY_CLASSES, PUBLIC_KEY_CLASSES
from strongroom_node.sdk.errors import BadRequest

ROOT = {"common_name": "Root", "key_type": "mldsa", "ttl": "700h"}
ROLE = {"allow_any_name": True, "ttl": "1h", "key_type": "mldsa", "key_usage": "DigitalSignature"}


def load(data):
    return x509.load_pem_x509_certificate(data["certificate"].encode())


def build_csr(number):
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string("CN=a.test"))
    return builder.sign(PRIVATE_KEY_CLASSES[number].generate(), None)


@pytest.mark.parametrize(("bits", "number"), [(0, 44), (65, 65), (87, 87)])
async def test_ca_signs_certificates_crls_and_ocsp_responses(pki, bits, number):
    root = load(await pki.body("update", "root/generate/internal", {**ROOT, "key_bits": bits}))
    assert isinstance(root.public_key(), PUBLIC_KEY_CLASSES[number])
    assert (await pki.body("read", "issuer/default"))["revocation_signature_algorithm"] == f"MLDSA{number}"
    await pki.request("update", "roles/r", {**ROLE, "key_bits": bits})
    issued = await pki.body("update", "issue/r", {"common_name": "a.test"})
    leaf = load(issued)
    leaf.verify_directly_issued_by(root)
    assert issued["private_key_type"] == "mldsa"
    assert load_pem_private_key(issued["private_key"].encode(), None).public_key() == leaf.public_key()

    await pki.request("update", "revoke-with-key", {key: issued[key] for key in ("certificate", "private_key")})

    crl = x509.load_der_x509_crl((await pki.request("read", "crl")).raw.body)
    assert crl.is_signature_valid(root.public_key())
    assert [entry.serial_number for entry in crl] == [leaf.serial_number]
    request = ocsp.OCSPRequestBuilder().add_certificate(leaf, root, SHA256()).build()
    raw = (await pki.request("update", "ocsp", {}, body=request.public_bytes(Encoding.DER))).raw.body
    response = ocsp.load_der_ocsp_response(raw)
    root.public_key().verify(response.signature, response.tbs_response_bytes)
    assert response.certificate_status is ocsp.OCSPCertStatus.REVOKED


async def test_key_with_its_seed_and_expanded_form_is_imported(pki):
    """OpenSSL writes this form by default. Only the seed is read."""
    key = PRIVATE_KEY_CLASSES[65].generate()
    both = b"".join(der.encode_element(der.OCTET_STRING, part) for part in (key.private_bytes_raw(), bytes(4032)))
    algorithm = der.encode_element(der.SEQUENCE, der.encode_oid(MLDSA_OIDS[65]))
    content = der.encode_element(der.OCTET_STRING, der.encode_element(der.SEQUENCE, both))
    encoded = der.encode_element(der.SEQUENCE, der.encode_integer(0) + algorithm + content)
    await pki.request("update", "keys/import", {"pem_bundle": encode_pem("PRIVATE KEY", encoded)})
    root = await pki.body("update", "root/generate/existing", {"common_name": "Root"})
    assert load(root).public_key() == key.public_key()


async def test_role_rejects_a_csr_with_a_smaller_parameter_set(ca_mount):
    await ca_mount.request("update", "roles/r", {**ROLE, "key_bits": 65})
    await ca_mount.request("update", "sign/r", {"csr": build_csr(87).public_bytes(Encoding.PEM).decode()})
    with pytest.raises(BadRequest, match="minimum of a 65-bit key, but CSR's key is 44 bits"):
        await ca_mount.request("update", "sign/r", {"csr": build_csr(44).public_bytes(Encoding.PEM).decode()})


@pytest.mark.parametrize("fault", ["signature", "parameter set"])
async def test_csr_with_a_wrong_signature_is_rejected(ca_mount, fault):
    csr = build_csr(44)
    oid = MLDSA_OIDS[65 if fault == "parameter set" else 44]
    signature = build_csr(44).signature if fault == "signature" else csr.signature
    forged = der.encode_signed(
        csr.tbs_certrequest_bytes, der.encode_element(der.SEQUENCE, der.encode_oid(oid)), signature
    )
    with pytest.raises(BadRequest, match="request signature invalid"):
        await ca_mount.request("update", "sign-verbatim", {"csr": encode_pem("CERTIFICATE REQUEST", forged)})


async def test_role_rejects_invalid_key_bits_and_warns_about_key_usage(ca_mount):
    with pytest.raises(BadRequest, match="unsupported bit length for ML-DSA key: 2048"):
        await ca_mount.request("update", "roles/r", {**ROLE, "key_bits": 2048})
    assert (await ca_mount.request("update", "roles/r", ROLE)).warnings == []
    (warning,) = (await ca_mount.request("update", "roles/r", {"key_type": "mldsa"})).warnings
    assert "key_usage=DigitalSignature" in warning


def get_usages(certificate):
    usage = certificate.extensions.get_extension_for_class(x509.KeyUsage).value
    return usage.digital_signature, usage.key_encipherment, usage.data_encipherment, usage.key_agreement


@pytest.mark.parametrize(
    "path", ["issue/r", "sign/r", "sign-verbatim", "root/sign-intermediate", "root/generate/internal"]
)
async def test_certificate_for_an_mldsa_key_omits_encryption_usages(ca_mount, path):
    usages = "DigitalSignature,KeyEncipherment,DataEncipherment,KeyAgreement"
    await ca_mount.request("update", "roles/r", {**ROLE, "key_type": "any", "key_usage": usages})
    csr = build_csr(44).public_bytes(Encoding.PEM).decode()
    fields = {"common_name": "a.test", "ttl": "1h", "key_type": "mldsa", "key_usage": usages, "csr": csr}
    assert get_usages(load(await ca_mount.body("update", path, fields))) == (True, False, False, False)


async def test_csr_for_an_mldsa_key_omits_encryption_usages(pki):
    fields = {**ROOT, "key_usage": "DigitalSignature,KeyAgreement"}
    csr = (await pki.body("update", "intermediate/generate/internal", fields))["csr"]
    assert get_usages(x509.load_pem_x509_csr(csr.encode())) == (True, False, False, False)


async def test_mldsa_key_is_rejected_if_only_encryption_usages_are_allowed(ca_mount):
    await ca_mount.request("update", "roles/r", {**ROLE, "key_usage": "KeyEncipherment"})
    with pytest.raises(BadRequest, match="add DigitalSignature"):
        await ca_mount.request("update", "issue/r", {"common_name": "a.test"})
