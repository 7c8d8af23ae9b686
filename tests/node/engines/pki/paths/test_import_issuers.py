"""Import CAs and keys: the default issuer, unusable keys, chains, and the work done on the event loop."""

import asyncio
import threading

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from hypothesis import given, settings
from hypothesis import strategies as st
from support.samples import keys
from support.samples.certificates import SampleCA

from strongroom_node.engines.pki import chains
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.sdk.crypto.certificates import encode_der, encode_pem
from strongroom_node.sdk.errors import BadRequest, NotFound

CERT_SIGN_ONLY = x509.KeyUsage(*[False] * 5, True, *[False] * 3), True


async def import_bundle(pki, *pems, path="issuers/import/bundle"):
    field = "certificate" if path == "intermediate/set-signed" else "pem_bundle"
    return await pki.request("update", path, {field: "\n".join(pems)})


async def issue(pki, **role):
    await pki.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "1h", **role})
    return await pki.body("update", "issue/r", {"common_name": "a.test"})


@pytest.mark.parametrize(
    "path", ["intermediate/set-signed", "issuers/import/cert", "issuers/import/bundle", "config/ca"]
)
@pytest.mark.parametrize("order", ["key first", "key last", "root alone first"])
async def test_imported_issuer_with_a_private_key_becomes_the_default_in_any_import_order(pki, path, order):
    root = SampleCA()
    issuing = SampleCA("Issuing", root)
    if order == "root alone first":
        await import_bundle(pki, root.pem, path=path)
    if order != "key last":
        await import_bundle(pki, issuing.key_pem, path="keys/import")
    await import_bundle(pki, root.pem, issuing.pem, path=path)
    if order == "key last":
        await import_bundle(pki, issuing.key_pem, path="keys/import")
    assert (await issue(pki))["ca_chain"] == [issuing.pem.strip(), root.pem.strip()]


async def test_import_replaces_the_default_issuer_only_if_default_follows_latest_issuer_is_set(pki):
    first, second, third = (SampleCA(name) for name in "ABC")
    await import_bundle(pki, SampleCA("Keyless").pem, first.pem, first.key_pem, first.pem, first.key_pem)
    await import_bundle(pki, second.pem, second.key_pem)
    assert (await issue(pki))["issuing_ca"] == first.pem.strip()
    await pki.request("update", "config/issuers", {"default_follows_latest_issuer": True})
    await import_bundle(pki, third.pem, third.key_pem, SampleCA("Keyless").pem)
    assert (await issue(pki))["issuing_ca"] == third.pem.strip()
    assert len((await pki.body("list", "issuers"))["keys"]) == 5


async def test_ca_restricted_to_rsa_pss_can_be_imported_only_without_its_private_key(pki):
    root = SampleCA(key=keys.rsa_key())
    certificate = encode_pem("CERTIFICATE", keys.replace_key(root.certificate, keys.pss_public(root.key)))
    for pems in ([keys.pss_private(root.key)], [certificate, keys.pss_private(root.key)], [certificate, root.key_pem]):
        with pytest.raises(BadRequest, match="restricted to RSA-PSS"):
            await import_bundle(pki, *pems)
    await import_bundle(pki, certificate)  # it may be the parent of another CA
    with pytest.raises(BadRequest, match="restricted to RSA-PSS"):
        await import_bundle(pki, root.key_pem, path="keys/import")
    assert await pki.body("list", "keys") == {}


async def test_a_ca_without_crl_sign_warns_and_publishes_no_crl(pki):
    root = SampleCA(extensions=[CERT_SIGN_ONLY])
    response = await import_bundle(pki, root.pem, root.key_pem)
    assert any("cRLSign" in warning for warning in response.warnings)
    for operation, fields in (("read", {}), ("update", {"issuer_name": "old"})):
        issuer = await pki.body(operation, "issuer/default", fields)
        assert issuer["usage"] == "issuing-certificates,ocsp-signing,read-only"
    response = await pki.request("update", "revoke", {"serial_number": (await issue(pki))["serial_number"]})
    assert any("cRLSign" in warning for warning in response.warnings)
    assert (await pki.request("read", "crl")).raw.status == 204
    response = await pki.request("patch", "issuer/default", {"usage": "crl-signing"})
    assert any("cRLSign" in warning for warning in response.warnings)


async def test_missing_crl_sign_usage_causes_a_warning_when_the_issuers_key_is_imported(pki):
    root, unrestricted = SampleCA(extensions=[CERT_SIGN_ONLY]), SampleCA("No key usage")
    response = await import_bundle(pki, root.pem, unrestricted.pem, unrestricted.key_pem)
    assert not any("cRLSign" in warning for warning in response.warnings)
    response = await import_bundle(pki, root.key_pem, path="keys/import")
    assert any("cRLSign" in warning for warning in response.warnings)


@pytest.mark.parametrize("operation", ["update", "patch"])
async def test_keyword_self_in_manual_chain_resolves_to_the_issuer_id(pki, operation):
    own, other = (await import_bundle(pki, SampleCA("A").pem, SampleCA("B").pem)).data["imported_issuers"]
    assert (await pki.body(operation, f"issuer/{other}", {"manual_chain": f"self,{own}"}))["manual_chain"] == [
        other,
        own,
    ]


@pytest.mark.parametrize("path", ["keys/import", "config/ca"])
async def test_an_invalid_key_is_not_imported(pki, path):
    for text, reason in (
        (encode_pem("RSA PRIVATE KEY", keys.composite_key()), "the private key is invalid"),
        (keys.forged_key(keys.rsa_key().public_key()), "the private key is invalid"),
        (encode_pem("PRIVATE KEY", keys.DH_PRIVATE), "must be an RSA, EC, Ed25519 or ML-DSA key"),
    ):
        with pytest.raises(BadRequest, match=reason):
            await import_bundle(pki, text, path=path)


async def test_diffie_hellman_key_is_rejected_as_an_unknown_key_type(ca_mount):
    certificate = encode_pem("CERTIFICATE", keys.replace_key(SampleCA().certificate, keys.DH_PUBLIC))
    with pytest.raises(BadRequest, match="unknown key type"):
        await import_bundle(ca_mount, certificate)
    csr = x509.CertificateSigningRequestBuilder(x509.Name([])).sign(ec.generate_private_key(ec.SECP256R1()), SHA256())
    with pytest.raises(BadRequest, match="unknown key type"):
        await ca_mount.request(
            "update", "sign-verbatim", {"csr": encode_pem("CERTIFICATE REQUEST", keys.replace_key(csr, keys.DH_PUBLIC))}
        )


async def test_revoke_with_key_rejects_a_forged_private_key_with_the_right_public_key(pki):
    root = SampleCA()
    await import_bundle(pki, root.pem, root.key_pem)
    leaf = root.issue(key=keys.rsa_key())
    for text, reason in (
        (keys.forged_key(leaf.key.public_key()), "the private key is invalid"),
        (encode_pem("RSA PRIVATE KEY", keys.composite_key()), "does not match"),  # compared before any validation
    ):
        with pytest.raises(BadRequest, match=reason):
            await pki.request("update", "revoke-with-key", {"certificate": leaf.pem, "private_key": text})
    assert await pki.body("list", "certs/revoked") == {}
    for text in (leaf.key_pem, keys.pss_private(leaf.key)):
        response = await pki.body("update", "revoke-with-key", {"certificate": leaf.pem, "private_key": text})
        assert response["state"] == "revoked"


async def test_each_signature_is_verified_once_and_off_the_event_loop(pki, monkeypatch):
    checks, is_signed_by = [], ParsedCertificate.is_signed_by

    def record(child, parent):
        checks.append((child, parent))
        assert threading.current_thread() is not threading.main_thread()
        return is_signed_by(child, parent)

    monkeypatch.setattr(ParsedCertificate, "is_signed_by", record)
    for _ in range(2):
        roots = [SampleCA() for _ in range(4)]  # the same subject, so each is a possible parent of every child
        children = [SampleCA("Child", root) for root in roots]
        response = await import_bundle(pki, *(item.pem for item in (*children, *roots)))
    ids = response.data["imported_issuers"]
    for issuer_id, child in zip(ids, children, strict=False):
        assert (await pki.body("read", f"issuer/{issuer_id}"))["ca_chain"] == [child.pem, child.issuer.pem]
    assert len(checks) == len(set(checks)) > 0
    await pki.request("delete", f"issuer/{ids[4]}")
    assert (await pki.body("read", f"issuer/{ids[0]}"))["ca_chain"] == [children[0].pem]


async def test_concurrently_imported_issuers_are_linked_in_their_chains(pki):
    root = SampleCA()
    child = SampleCA("Child", root)
    response, *_ = await asyncio.gather(*(import_bundle(pki, item.pem) for item in (child, root, root)))
    issuer = await pki.body("read", f"issuer/{next(iter(response.data['mapping']))}")
    assert issuer["ca_chain"] == [child.pem, root.pem]
    assert len((await pki.body("list", "issuers"))["keys"]) == 2


def build_mesh():
    """Return two roots that cross-sign each other, a renewed root, a namesake, and an intermediate of each."""
    first, second = SampleCA("One"), SampleCA("Two", days=11)
    variants = [SampleCA("One", second, key=first.key, days=12), SampleCA("Two", first, key=second.key, days=13)]
    variants += [SampleCA("One", key=first.key, days=14), SampleCA("One", days=15)]
    authorities = [first, second, *variants, SampleCA("Below", first, days=8), SampleCA("Below", second, days=9)]
    return {
        str(number): ParsedCertificate(encode_der(ca_mount.certificate)) for number, ca_mount in enumerate(authorities)
    }


MESH = build_mesh()


@pytest.mark.integration
@settings(max_examples=50)
@given(st.lists(st.sets(st.sampled_from(sorted(MESH))), max_size=4))
def test_updated_chains_equal_chains_built_from_scratch(steps):
    previous = {}
    for names in steps:
        issuers = {name: MESH[name] for name in sorted(names)}
        previous = chains.find_chains(issuers, previous)
        assert previous == chains.find_chains(issuers)


@pytest.mark.parametrize("path", ["crl", "crl/delta"])
async def test_an_issuer_without_a_key_has_no_crl(pki, path):
    await import_bundle(pki, SampleCA().pem)
    with pytest.raises(NotFound, match="unable to find CRL for issuer"):
        await pki.request("read", f"issuer/default/{path}")
