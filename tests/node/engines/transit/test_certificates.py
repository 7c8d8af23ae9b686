"""Signing requests and certificate chains."""

import datetime as dt

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

CA = ec.generate_private_key(ec.SECP256R1())
NAME = x509.Name(
    [x509.NameAttribute(x509.NameOID.COMMON_NAME, "leaf"), x509.NameAttribute(x509.NameOID.ORGANIZATION_NAME, "o")]
)
NOT_BEFORE = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)


def to_pem(value):
    return value.public_bytes(serialization.Encoding.PEM).decode()


def issue_certificate(public, *, is_ca=False):
    builder = x509.CertificateBuilder().subject_name(NAME).issuer_name(NAME).public_key(public).serial_number(5)
    builder = builder.not_valid_before(NOT_BEFORE).not_valid_after(NOT_BEFORE + dt.timedelta(days=3650))
    builder = builder.add_extension(x509.BasicConstraints(ca=is_ca, path_length=None), critical=True)
    return to_pem(builder.sign(CA, hashes.SHA256()))


async def read_public_key(transit, version="1"):
    text = (await transit.get("keys/k"))["keys"][version]["public_key"]
    return serialization.load_pem_public_key(text.encode())


@pytest.mark.parametrize(
    ("kind", "algorithm"),
    [
        ("ecdsa-p256", "sha256"),
        ("ecdsa-p384", "sha384"),
        ("ecdsa-p521", "sha512"),
        ("rsa-2048", "sha256"),
        ("ed25519", None),
    ],
)
async def test_csr_is_signed_by_the_transit_key(transit, kind, algorithm):
    await transit.key(type=kind)
    data = await transit.post("keys/k/csr")
    csr = x509.load_pem_x509_csr(data["csr"].encode())
    assert csr.is_signature_valid
    assert csr.subject == x509.Name([])
    assert (csr.signature_hash_algorithm and csr.signature_hash_algorithm.name) == algorithm
    if kind != "ed25519":
        assert csr.public_key() == await read_public_key(transit)


async def test_csr_copies_only_subject_and_extensions_from_the_template(transit):
    await transit.key(type="ecdsa-p256")
    names = x509.SubjectAlternativeName([x509.DNSName("a.example")])
    template = x509.CertificateSigningRequestBuilder().subject_name(NAME).add_extension(names, critical=False)
    data = await transit.post("keys/k/csr", csr=to_pem(template.sign(CA, hashes.SHA256())))
    csr = x509.load_pem_x509_csr(data["csr"].encode())
    assert csr.is_signature_valid
    assert csr.subject == NAME
    assert [extension.value for extension in csr.extensions] == [names]
    assert csr.public_key() == await read_public_key(transit)


@pytest.mark.parametrize(
    ("name", "fields", "message"),
    [
        ("none", {}, "key with provided name 'none' not found"),
        ("a", {}, "key type 'aes256-gcm96' does not support signing"),
        ("d", {}, "operation not supported for keys with derivation enabled"),
        ("k", {"version": 2}, "no such key version"),
        ("k", {"version": 0}, "no such key version"),
        ("k", {"version": -1}, "no such key version"),
        ("k", {"csr": "nonsense"}, "could not decode PEM CSR"),
    ],
)
async def test_invalid_csr_request_is_rejected(transit, name, fields, message):
    await transit.key(type="ecdsa-p256")
    await transit.key("a")
    await transit.key("d", type="ed25519", derived=True)
    assert await transit.expect_error("update", f"keys/{name}/csr", **fields) == message


async def test_certificate_chain_is_stored_with_its_key_version(transit):
    await transit.key(type="ecdsa-p256", exportable=True, allow_plaintext_backup=True)
    await transit.post("keys/k/rotate")
    leaf, root = issue_certificate(await read_public_key(transit)), issue_certificate(CA.public_key(), is_ca=True)
    data = await transit.post("keys/k/set-certificate", certificate_chain=leaf + root, version=1)
    assert data["certificate_chain"] == (leaf + root).strip()
    key_versions = (await transit.get("keys/k"))["keys"]
    assert key_versions["1"]["certificate_chain"] == data["certificate_chain"]
    assert key_versions["2"]["certificate_chain"] == ""
    exported = await transit.get("export/certificate-chain/k")
    assert exported["keys"] == {"1": data["certificate_chain"], "2": ""}
    signature = (await transit.post("sign/k", input="aGk=", key_version=1))["signature"]
    assert (await transit.post("verify/k", input="aGk=", signature=signature))["valid"]
    backup = (await transit.get("backup/k"))["backup"]
    await transit.request("update", "restore/copy", {"backup": backup})
    assert (await transit.get("keys/copy"))["keys"] == key_versions


async def test_invalid_or_mismatched_certificate_chain_is_rejected(transit):
    await transit.key(type="ecdsa-p256")
    own, other = await read_public_key(transit), ec.generate_private_key(ec.SECP256R1()).public_key()
    for chain, error in (
        ("", "contains no PEM certificate"),
        ("nonsense", "contains no PEM certificate"),
        (issue_certificate(own).replace("A", "B", 5), "contains no PEM certificate"),
        (issue_certificate(other), "does not match the selected key version"),
        (issue_certificate(own, is_ca=True), "first element is not a valid leaf certificate"),
        (issue_certificate(own) + issue_certificate(other), "last element is not a valid CA certificate"),
        (issue_certificate(own) * 17, "more than 16 certificates"),
    ):
        assert error in await transit.expect_error("update", "keys/k/set-certificate", certificate_chain=chain)
    error = await transit.expect_error(
        "update", "keys/k/set-certificate", certificate_chain=issue_certificate(own), version=2
    )
    assert error == "no such key version"
    await transit.key("r", type="rsa-2048")
    error = await transit.expect_error("update", "keys/r/set-certificate", certificate_chain=issue_certificate(own))
    assert "does not match" in error
