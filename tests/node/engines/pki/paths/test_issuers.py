"""Roots, intermediates, issuers and keys."""

import pytest
from cryptography import x509

from strongroom_node.engines.pki.chains import find_chains
from strongroom_node.engines.pki.paths import root as generating
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.sdk.crypto.certificates import encode_pem, parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest

EC = {"key_type": "ec"}


def load_certificate(text):
    return x509.load_pem_x509_certificate(text.encode())


def parse_pem(text):
    return ParsedCertificate(parse_pem_blocks(text)[0].der)


async def create_intermediate(pki, name="Below", **fields):
    """Create an intermediate in the same mount, and return its issuer ID and the signing response."""
    csr = await pki.body("update", "intermediate/generate/internal", {"common_name": name, **EC})
    signed = await pki.body("update", "root/sign-intermediate", {"csr": csr["csr"], "ttl": "300h", **fields})
    imported = await pki.body("update", "intermediate/set-signed", {"certificate": signed["certificate"]})
    return imported["imported_issuers"][0], signed


async def test_imported_intermediate_has_a_chain_to_its_root(ca_mount):
    name, signed = await create_intermediate(ca_mount)
    issuer = await ca_mount.body("read", f"issuer/{name}")
    assert [load_certificate(text).subject.rfc4514_string() for text in issuer["ca_chain"]] == [
        "CN=Below",
        "CN=Test Root",
    ]
    assert signed["ca_chain"][0] == signed["certificate"]
    constraints = load_certificate(signed["certificate"]).extensions.get_extension_for_class(x509.BasicConstraints)
    assert (constraints.critical, constraints.value.ca) == (True, True)


async def test_intermediate_gets_its_path_length_and_name_constraints(ca_mount):
    name, signed = await create_intermediate(ca_mount, max_path_length=0, permitted_dns_domains=["example.com"])
    extensions = load_certificate(signed["certificate"]).extensions
    assert extensions.get_extension_for_class(x509.BasicConstraints).value.path_length == 0
    permitted = extensions.get_extension_for_class(x509.NameConstraints)
    assert (permitted.critical, permitted.value.permitted_subtrees) == (True, [x509.DNSName("example.com")])
    csr = await ca_mount.body("update", "intermediate/generate/internal", {"common_name": "Third", **EC})
    with pytest.raises(BadRequest, match="max path length of zero"):
        await ca_mount.request("update", f"issuer/{name}/sign-intermediate", {"csr": csr["csr"]})


async def test_invalid_permitted_dns_domain_is_rejected(ca_mount):
    csr = await ca_mount.body("update", "intermediate/generate/internal", {"common_name": "Below", **EC})
    with pytest.raises(BadRequest, match="permitted_dns_domains"):
        await ca_mount.request("update", "root/sign-intermediate", {"csr": csr["csr"], "permitted_dns_domains": "*.a"})


async def test_sign_self_issued_rejects_an_unparsable_public_key(ca_mount):
    (own,) = parse_pem_blocks((await ca_mount.body("read", "cert/ca"))["certificate"])
    broken = encode_pem("CERTIFICATE", own.der.replace(b"\x03\x42\x00\x04", b"\x03\x42\x00\x05", 1))
    with pytest.raises(BadRequest, match="PEM-decoded"):
        await ca_mount.request("update", "root/sign-self-issued", {"certificate": broken})


async def test_root_can_be_rotated_replaced_and_cross_signed(ca_mount):
    old = (await ca_mount.body("read", "config/issuers"))["default"]
    data = await ca_mount.body("update", "root/rotate/internal", {"common_name": "Test Root", **EC})
    assert data["issuer_name"] == "next"
    assert (await ca_mount.body("read", "config/issuers"))["default"] == old
    await ca_mount.request("update", "root/replace")
    assert (await ca_mount.body("read", "config/issuers"))["default"] == data["issuer_id"]
    crossed = await ca_mount.body("update", f"issuer/{old}/sign-self-issued", {"certificate": data["certificate"]})
    load_certificate(crossed["certificate"]).verify_directly_issued_by(
        load_certificate((await ca_mount.body("read", f"issuer/{old}"))["certificate"])
    )


async def test_chain_building_terminates_on_cycles_and_prefers_roots(ca_mount):
    """Two CAs that cross-sign each other must not cause an endless chain."""
    first = parse_pem((await ca_mount.body("read", "cert/ca"))["certificate"])
    data = await ca_mount.body("update", "root/generate/internal", {"common_name": "Two", **EC})
    second = parse_pem(data["certificate"])
    first_by_second = await ca_mount.body(
        "update",
        f"issuer/{data['issuer_id']}/sign-self-issued",
        {"certificate": (await ca_mount.body("read", "cert/ca"))["certificate"]},
    )
    second_by_first = await ca_mount.body("update", "root/sign-self-issued", {"certificate": data["certificate"]})
    crossed = {"1/2": parse_pem(first_by_second["certificate"]), "2/1": parse_pem(second_by_first["certificate"])}
    assert find_chains(crossed) == {"1/2": ("1/2", "2/1"), "2/1": ("2/1", "1/2")}
    assert find_chains({**crossed, "1": first, "2": second}) == {
        "1/2": ("1/2", "2"),
        "2/1": ("2/1", "1"),
        "1": ("1",),
        "2": ("2",),
    }


async def test_bundle_import_is_atomic_and_idempotent(pki, ca_mount):
    exported = await pki.body(
        "update", "root/generate/exported", {"common_name": "Exported", "format": "pem_bundle", **EC}
    )
    assert [block.label for block in parse_pem_blocks(exported["certificate"])] == ["EC PRIVATE KEY", "CERTIFICATE"]
    await pki.request("delete", "root")
    assert await pki.body("list", "issuers") == {}
    with pytest.raises(BadRequest, match="not allowed by the path"):
        await pki.request("update", "issuers/import/cert", {"pem_bundle": exported["certificate"]})
    broken = exported["certificate"] + "\n-----BEGIN CERTIFICATE-----\nAAAA"
    with pytest.raises(BadRequest, match="invalid PEM"):
        await pki.request("update", "issuers/import/bundle", {"pem_bundle": broken})
    assert await pki.body("list", "keys") == {}
    imported = await pki.body("update", "config/ca", {"pem_bundle": exported["certificate"]})
    assert list(imported["mapping"].values()) == imported["imported_keys"]
    reimported = await pki.body("update", "config/ca", {"pem_bundle": exported["certificate"]})
    assert reimported["existing_issuers"] == imported["imported_issuers"]
    assert (await pki.request("read", "crl")).raw.status == 200, "the import publishes a CRL"


@pytest.mark.filterwarnings("ignore:Parsed a serial number")
async def test_ca_with_a_negative_serial_number_is_listed(pki, monkeypatch):
    monkeypatch.setattr(generating, "generate_serial", lambda _now: -0x0A0B)
    data = await pki.body("update", "root/generate/internal", {"common_name": "Old", **EC})
    assert (await pki.body("list", "issuers"))["key_info"][data["issuer_id"]]["serial_number"] == "0a:0b"
    assert (await pki.body("list", "certs"))["keys"] == ["0a:0b"]


async def test_deleting_an_issuer_clears_references_to_it(ca_mount):
    name, _ = await create_intermediate(ca_mount)
    root = (await ca_mount.body("read", "config/issuers"))["default"]
    await ca_mount.request("patch", f"issuer/{name}", {"manual_chain": [name, root]})
    await ca_mount.request("delete", f"issuer/{root}")
    issuer = await ca_mount.body("read", f"issuer/{name}")
    assert (issuer["manual_chain"], len(issuer["ca_chain"])) == ([name], 1)
    with pytest.raises(BadRequest, match="no default issuer"):
        await ca_mount.request("read", "cert/ca")


async def test_key_can_be_deleted_only_after_its_issuer(ca_mount):
    issuer = await ca_mount.body("read", "issuer/default")
    key = f"key/{issuer['key_id']}"
    with pytest.raises(BadRequest, match=f"Key in Use by Issuer: {issuer['issuer_id']}"):
        await ca_mount.request("delete", key)
    assert (await ca_mount.body("read", key))["key_id"] == issuer["key_id"]
    await ca_mount.request("delete", "issuer/default")
    await ca_mount.request("delete", key)
    with pytest.raises(BadRequest, match="unable to find PKI key"):
        await ca_mount.request("read", key)


async def test_invalid_issuer_root_and_role_settings_are_rejected(ca_mount):
    for path, fields, message in (
        ("issuer/default", {"issuer_name": "default"}, "reserved"),
        ("issuer/default", {"issuer_name": "a b"}, "invalid characters"),
        ("issuer/default", {"usage": "all"}, "unknown name for usage"),
        ("issuer/default", {"revocation_signature_algorithm": "MD5"}, "Unknown signature algorithm"),
        ("issuer/default", {"manual_chain": ["default", "default"]}, "without duplicates"),
        ("issuer/default", {"manual_chain": ["none"]}, "unable to find"),
        ("root/generate/internal", {"common_name": "R", "key_type": "any"}, "unknown key type any"),
        ("root/generate/kms", {"common_name": "R"}, "external_key_ref"),
        ("intermediate/generate/internal", {"serial_number": "\x86", **EC}, "cannot be encoded"),
        ("roles/r", {"ttl": 9, "max_ttl": 8}, "must be less"),
        ("roles/r", {"not_after_bound": "sometimes"}, "cannot parse"),
        ("roles/r", {"allowed_domains": ["x"] * 1001}, "more than 1000"),
        ("roles/r", {"ext_key_usage_oids": "x"}, "valid oid"),
    ):
        with pytest.raises(BadRequest, match=message):
            await ca_mount.request("update", path, fields)


async def test_role_patch_keeps_omitted_fields(ca_mount):
    await ca_mount.request("update", "roles/r", {"allowed_domains": "a.org", "max_ttl": "1h", **EC})
    data = await ca_mount.body("patch", "roles/r", {"max_ttl": "2h"})
    assert (data["allowed_domains"], data["max_ttl"], data["key_type"]) == (["a.org"], 7200, "ec")
    with pytest.raises(BadRequest, match="to patch"):
        await ca_mount.request("patch", "roles/none", {"max_ttl": "2h"})
