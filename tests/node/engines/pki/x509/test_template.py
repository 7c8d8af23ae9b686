"""The subject, SANs, key usages and validity of leaf certificates. Expected values are those of Vault 2.0."""

import threading
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.x509 import NameOID
from support.samples.csrs import build_csr, extension_of, load_issued
from support.samples.pki import HIERARCHIES

from strongroom_node.engines.pki import issuance
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.sdk.crypto.certificates import parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing import globs

ANY_NAME = {"allow_any_name": True, "allowed_uri_sans": "*", "allowed_other_sans": "*", "key_type": "ec", "ttl": "1h"}
FREE_TEXT = {"enforce_hostnames": False}


@pytest.fixture
def issue(ca_mount):
    async def send(role=None, path="issue/r", **fields):
        await ca_mount.request("update", "roles/r", {**ANY_NAME, **(role or {})})
        return await ca_mount.request("update", path, {"common_name": "a.example.com", **fields})

    return send


def list_sans(response):
    return [name.value for name in extension_of(load_issued(response), x509.SubjectAlternativeName) or ()]


@pytest.mark.parametrize("hierarchy", HIERARCHIES)
async def test_subject_rdns_are_ordered_and_grouped_as_in_vault(issue):
    role = {"organization": "O", "ou": "B,A,B", "locality": "L", "province": "é", "street_address": "S"}
    role |= {"postal_code": "1", "country": "DE", "allowed_serial_numbers": "*", "allowed_user_ids": "*"}
    certificate = load_issued(await issue(role, serial_number="SN_7", user_ids="u2,u1"))
    assert certificate.subject.rfc4514_string() == (
        "UID=u1,UID=u2,2.5.4.5=SN_7,CN=a.example.com,OU=A+OU=B,O=O,2.5.4.17=1,STREET=S,L=L,ST=é,C=DE"
    )
    encoded = certificate.subject.public_bytes()
    assert b"\x13\x0da.example.com" in encoded, "a PrintableString where possible"
    assert b"\x0c\x02" + "é".encode() in encoded


async def test_sans_and_extended_key_usages_are_ordered_as_in_vault(issue):
    names = {"alt_names": "z@x.org,Z.org,b@x.org,b.org", "ip_sans": "10.0.0.2,::ffff:10.0.0.1", "uri_sans": "b:x,a:y"}
    response = await issue({"ext_key_usage": "OCSPSigning,Any"}, other_sans="1.2.3;UTF8:x", **names)
    assert list_sans(response) == [
        *(b"\x0c\x01x", "Z.org", "a.example.com", "b.org", "b@x.org", "z@x.org"),
        *(ip_address("10.0.0.2"), ip_address("10.0.0.1"), "b:x", "a:y"),
    ]
    usages = extension_of(load_issued(response), x509.ExtendedKeyUsage)
    assert [oid.dotted_string[-3:] for oid in usages] == ["7.0", "3.1", "3.2", "3.9"]


@pytest.mark.parametrize(
    "uri", ["http://[::1", "http://[x]/", "http://a:b/", "http://a/%zz", "http://a{b}/", "http://a..b/", "x://a./"]
)
async def test_a_uri_that_go_cannot_parse_is_rejected(issue, uri):
    with pytest.raises(BadRequest, match="is not a valid URI"):
        await issue(uri_sans=[uri])


async def test_unusual_but_valid_uris_are_issued(issue):
    uris = ["http://[::1]:80/a?%", "urn:a:b", "x:%zz", "file:///etc", "spiffe://a_b/c%20d#e", "ssh://u:p@host:"]
    assert list_sans(await issue(uri_sans=uris))[1:] == uris


@pytest.mark.parametrize("role", [{}, FREE_TEXT])
@pytest.mark.parametrize("address", ["@example.com", "a b@example.com", "a,CN=admin@example.com", "a..b@x.org", "a@"])
async def test_an_invalid_email_address_is_rejected(issue, role, address):
    with pytest.raises(BadRequest, match="not allowed by this role"):
        await issue(role, common_name=address)
    csr = build_csr(sans=[x509.RFC822Name._init_without_validation(address)])
    for path in ("sign/r", "sign-verbatim/r"):
        with pytest.raises(BadRequest, match="not allowed by this role"):
            await issue(role, path, csr=csr)


async def test_common_name_can_be_a_valid_email_address_or_free_text_with_an_at_sign(issue):
    for address in ("o'neil+tag@example.com", '"a b"@example.com'):
        assert list_sans(await issue(common_name=address)) == [address]
    assert list_sans(await issue({"cn_validations": "disabled"}, common_name="Ann <ann@example.com>")) == []


async def test_names_with_underscores_are_issued_if_the_role_allows_them(issue):
    names = {"common_name": "db_1.example.com", "alt_names": "db_2.example.com,_srv.example.com"}
    assert list_sans(await issue(FREE_TEXT, **names)) == ["_srv.example.com", "db_1.example.com", "db_2.example.com"]
    role = {**FREE_TEXT, "allow_any_name": False, "cn_validations": "disabled"}
    assert list_sans(await issue(role, common_name="svc_backup")) == [], "the role allows it as a common name only"
    with pytest.raises(BadRequest, match="not allowed by this role"):
        await issue(role, common_name="svc_backup", alt_names="db_2.example.com")


async def test_partial_wildcard_name_is_issued_as_a_san(issue):
    response = await issue(common_name="w*b.example.com", alt_names="api*.example.com")
    assert list_sans(response) == ["api*.example.com", "w*b.example.com"]


@pytest.mark.parametrize("name", ["Иванов Иван Иванович отдел разработки ПО", "山 " * 32, "O\u2019Brien"])
async def test_common_name_length_limit_counts_characters_not_bytes(ca_mount, issue, name):
    response = await issue(FREE_TEXT, common_name=name)
    assert (
        ParsedCertificate(parse_pem_blocks(response.data["certificate"])[0].der).subject.get(NameOID.COMMON_NAME)
        == name
    )
    listed = await ca_mount.body("list", "certs/detailed")
    assert listed["key_info"][response.data["serial_number"]]["common_name"] == name


async def test_sign_verbatim_adds_no_san(issue):
    response = await issue(path="sign-verbatim/r", csr=build_csr("a.example.com"), ip_sans="10.0.0.1")
    assert list_sans(response) == []
    assert any("ip_sans field was provided" in warning for warning in response.warnings)


@pytest.mark.parametrize(
    "path", ["sign/r", "sign-verbatim", "issuer/default/sign-verbatim/r", "root/sign-intermediate"]
)
async def test_other_sans_are_added_once_to_those_of_the_csr(issue, path):
    other_name = x509.OtherName(x509.ObjectIdentifier("1.2.3.4"), b"\x0c\x01y")
    csr = build_csr("a.example.com", [other_name, x509.DNSName("a.example.com")])
    response = await issue(path=path, csr=csr, other_sans="1.2.3.4;UTF8:x", use_csr_values=True, ttl="1h")
    assert list_sans(response) == [b"\x0c\x01x", b"\x0c\x01y", "a.example.com"]


async def test_sign_verbatim_preserves_basic_constraints_with_ca_false(issue):
    csr = build_csr(extensions=[x509.BasicConstraints(ca=False, path_length=None)])
    assert extension_of(load_issued(await issue(path="sign-verbatim/r", csr=csr)), x509.BasicConstraints).ca is False


async def test_a_role_omits_sans_that_it_cannot_validate_and_sign_verbatim_keeps_them(issue):
    unusual = [
        x509.RegisteredID(x509.ObjectIdentifier("1.2.3.4.5.5")),
        x509.DirectoryName(x509.Name.from_rfc4514_string("CN=admin")),
        x509.OtherName(x509.ObjectIdentifier("1.3.6.1.4.1.311.25.1"), b"\x04\x02ab"),
    ]
    csr = build_csr("node.example.com", [x509.DNSName("node.example.com"), *unusual])
    response = await issue(path="sign/r", csr=csr)
    assert list_sans(response) == ["node.example.com"]
    assert any("registeredID, directoryName, otherName" in warning for warning in response.warnings)
    assert list_sans(await issue(path="sign-verbatim/r", csr=csr))[1:] == [name.value for name in unusual]


@pytest.mark.parametrize("path", ["issue/r", "sign/r", "sign-verbatim/r"])
async def test_backdating_requires_permission_in_the_role(ca_mount, issue, path):
    fields = {"csr": build_csr(), "not_before": "2001-01-01T00:00:00Z"}
    response = await issue(path=path, **fields)
    assert load_issued(response).not_valid_before_utc.timestamp() == ca_mount.clock() - 30
    assert any("allow_backdating" in warning for warning in response.warnings)
    default_role = await ca_mount.body("read", "roles/r")
    assert load_issued(await issue(default_role, path, **fields)).not_valid_before_utc.year > 2001, "written back"
    for role in ({"not_before_bound": "permit"}, {"allow_backdating": True}):
        assert load_issued(await issue(role, path, **fields)).not_valid_before_utc.year == 2001


async def test_serial_number_source_selects_the_csr_or_the_request(issue):
    csr, role = build_csr(attributes={NameOID.SERIAL_NUMBER: "77"}), {"allowed_serial_numbers": "*"}
    for source, fields, expected in (("json-csr", {}, ["77"]), ("json", {}, []), ("json", {"serial_number": 5}, ["5"])):
        subject = load_issued(
            await issue({**role, "serial_number_source": source}, "sign/r", csr=csr, **fields)
        ).subject
        assert [item.value for item in subject.get_attributes_for_oid(NameOID.SERIAL_NUMBER)] == expected
    with pytest.raises(BadRequest, match="unknown serial_number_source"):
        await issue({"serial_number_source": "csr"})


async def test_signature_bits_of_a_role_default_by_key_type(ca_mount):
    for fields, expected in (
        ({}, 256),
        ({"key_type": "rsa"}, 256),
        ({"key_type": "ec"}, 0),
        ({"signature_bits": 0}, 0),
    ):
        assert (await ca_mount.body("update", "roles/r", fields))["signature_bits"] == expected


@pytest.mark.parametrize("key_type", ["any", "ed25519"])
async def test_a_role_returns_key_and_signature_bits_as_written(ca_mount, key_type):
    written = {"key_type": key_type, "key_bits": 2048, "signature_bits": 384}
    await ca_mount.request("update", "roles/r", {**ANY_NAME, **written})
    await ca_mount.request("patch", "roles/r", {"ttl": "2h"})
    role = await ca_mount.body("read", "roles/r")
    assert {name: role[name] for name in written} == written
    assert "unused_key_bits" not in role
    assert await ca_mount.body("update", "sign/r", {"csr": build_csr(key_type="ed25519")})


@pytest.mark.parametrize("hierarchy", HIERARCHIES)
@pytest.mark.parametrize("path", ["issue/r", "sign/r", "sign-verbatim/r"])
async def test_the_response_has_the_authority_key_id(issue, path):
    response = await issue(path=path, csr=build_csr())
    issuer = x509.load_pem_x509_certificate(response.data["issuing_ca"].encode())
    assert response.data["authority_key_id"] == extension_of(issuer, x509.SubjectKeyIdentifier).digest.hex(":")


@pytest.mark.parametrize("field", ["alt_names", "ip_sans", "uri_sans", "other_sans", "user_ids"])
async def test_comma_separated_name_list_above_1000_items_is_rejected(issue, field):
    with pytest.raises(BadRequest, match=f'"{field}".*limit of 1000 items'):
        await issue(**{field: "a," * 5000})


async def test_many_names_and_globs_are_compared_through_an_index_and_off_the_event_loop(issue, monkeypatch):
    threads, comparisons, decide, matches = [], [], issuance.evaluate_request, globs._matches
    monkeypatch.setattr(
        issuance, "evaluate_request", lambda *args: threads.append(threading.current_thread()) or decide(*args)
    )
    monkeypatch.setattr(globs, "_matches", lambda *args: comparisons.append(args) or matches(*args))
    role = {"allow_any_name": False, "allow_glob_domains": True}
    role["allowed_domains"] = [f"web{number}-*.example.com" for number in range(990)]
    names = [f"web989-{number}.example.com" for number in range(100)]
    assert len(list_sans(await issue(role, common_name=names[0], alt_names=",".join(names)))) == 100
    assert len(comparisons) == 100
    assert threads != [threading.main_thread()]
