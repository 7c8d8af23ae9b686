"""CRLs with caller-supplied entries: `sign-revocation-list` and `resign-crls`."""

import pytest
from cryptography import x509
from support.samples.pki import HIERARCHIES

from strongroom_node.engines.pki.paths import resign_crls
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import decode_base64, encode_base64

LIST = "issuer/default/sign-revocation-list"
RESIGN = "issuer/default/resign-crls"
EARLY, LATE = "2023-01-01T00:00:00Z", "2023-02-01T00:00:00Z"
SUPERSEDED = {"id": "2.5.29.21", "value": encode_base64(bytes.fromhex("0a0104"))}


async def sign_crl(pki, *entries, **fields):
    """Sign a CRL with these entries and return it as PEM."""
    revoked_certs = [{"serial_number": serial, "revocation_time": time, **extra} for serial, time, extra in entries]
    return (await pki.body("update", LIST, {"revoked_certs": revoked_certs, **fields}))["crl"]


@pytest.mark.parametrize("hierarchy", HIERARCHIES)
async def test_sign_revocation_list_includes_the_entries_and_extensions(ca_mount):
    extensions = [{"id": "1.2.3.4", "critical": True, "value": encode_base64(b"\x05\x00")}]
    entries = (("0a:0b", EARLY, {"extensions": [SUPERSEDED]}), ("0c", 1_675_209_600, {}))
    text = await sign_crl(
        ca_mount, *entries, crl_number=7, delta_crl_base_number=3, extensions=extensions, next_update="1h"
    )
    crl = x509.load_pem_x509_crl(text.encode())
    issuer = x509.load_der_x509_certificate((await ca_mount.request("read", "ca")).raw.body)
    assert crl.is_signature_valid(issuer.public_key())
    assert {entry.serial_number: len(entry.extensions) for entry in crl} == {0x0A0B: 1, 0x0C: 0}
    assert crl.get_revoked_certificate_by_serial_number(0x0A0B).extensions[0].value.reason.value == "superseded"
    by_oid = {extension.oid.dotted_string: (extension.critical, extension.value) for extension in crl.extensions}
    assert by_oid.keys() == {"2.5.29.35", "2.5.29.20", "2.5.29.27", "1.2.3.4"}
    assert (by_oid["2.5.29.20"][1].crl_number, by_oid["2.5.29.27"][1].crl_number) == (7, 3)
    assert by_oid["2.5.29.27"][0]
    assert (crl.next_update_utc - crl.last_update_utc).total_seconds() == 3600


@pytest.mark.parametrize("hierarchy", HIERARCHIES)
async def test_resign_crls_merges_entries_and_keeps_the_oldest_revocation_time(ca_mount):
    first = await sign_crl(ca_mount, ("01", EARLY, {"extensions": [SUPERSEDED]}), ("02", LATE, {}))
    second = await sign_crl(ca_mount, ("02", EARLY, {}), ("03", LATE, {}))
    response = await ca_mount.request("update", RESIGN, {"crls": [first, second], "crl_number": 1, "format": "der"})
    crl = x509.load_der_x509_crl(decode_base64(response.data["crl"]))
    assert {entry.serial_number: f"{entry.revocation_date_utc:%m}" for entry in crl} == {1: "01", 2: "01", 3: "02"}
    assert response.warnings == [
        "Duplicate serial 02 with different revocation times detected, using oldest revocation time"
    ]


async def test_resign_crls_rejects_another_issuer_and_too_many_entries(ca_mount, monkeypatch):
    own = await sign_crl(ca_mount, ("01", EARLY, {}), ("02", EARLY, {}))
    other = await ca_mount.body(
        "update", "root/rotate/internal", {"common_name": "Other", "key_type": "ec", "ttl": "700h"}
    )
    with pytest.raises(BadRequest, match="CRL index: 0 was not signed by requested issuer"):
        await ca_mount.request("update", f"issuer/{other['issuer_id']}/resign-crls", {"crls": [own]})
    monkeypatch.setattr(resign_crls, "ENTRIES_MAX", 1)
    with pytest.raises(BadRequest, match="at most 1 entries"):
        await ca_mount.request("update", RESIGN, {"crls": [own]})


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"format": "xml"}, "unknown format"),
        ({"crl_number": -1}, "crl_number"),
        ({"delta_crl_base_number": -2}, "delta_crl_base_number"),
        ({"next_update": "0s"}, "next_update"),
        ({"next_update": "soon"}, "next_update"),
        ({"revoked_certs": "01"}, "list of objects"),
        ({"revoked_certs": [{"serial_number": "xy"}]}, "serial_number from entry 0"),
        ({"revoked_certs": [{"serial_number": "01"}]}, "revocation_time from entry 0"),
        ({"revoked_certs": [{"serial_number": "01", "revocation_time": 10**20}]}, "entry 0 cannot be encoded"),
        ({"revoked_certs": [{"serial_number": "01", "revocation_time": -(10**9)}]}, "revocation_time from entry 0"),
        ({"revoked_certs": [{"serial_number": "01", "revocation_time": EARLY}] * 2}, "duplicate serial number: 01"),
        ({"extensions": [{"id": "2.5.29.20", "value": "BQA="}]}, "reserved"),
        ({"extensions": [{"id": "1.2.3", "value": "BQA="}] * 2}, "duplicate extension id"),
        ({"extensions": [{"id": "one", "value": "BQA="}]}, "an extension requires an id"),
    ],
)
async def test_invalid_sign_revocation_list_request_is_rejected(ca_mount, fields, reason):
    with pytest.raises(BadRequest, match=reason):
        await ca_mount.request("update", LIST, fields)


async def test_resign_crls_rejects_an_unparsable_crl(ca_mount):
    for text in ("x", "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----"):
        with pytest.raises(BadRequest, match="failed decoding crl 0"):
            await ca_mount.request("update", RESIGN, {"crls": [text]})
