"""Lists with entries that the caller names."""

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


async def signed(pki, *entries, **fields):
    """A list with these entries, in PEM."""
    given = [{"serial_number": serial, "revocation_time": time, **more} for serial, time, more in entries]
    return (await pki.body("update", LIST, {"revoked_certs": given, **fields}))["crl"]


@pytest.mark.parametrize("hierarchy", HIERARCHIES)
async def test_any_entries_are_signed(authority):
    more = [{"id": "1.2.3.4", "critical": True, "value": encode_base64(b"\x05\x00")}]
    entries = (("0a:0b", EARLY, {"extensions": [SUPERSEDED]}), ("0c", 1_675_209_600, {}))
    text = await signed(authority, *entries, crl_number=7, delta_crl_base_number=3, extensions=more, next_update="1h")
    made = x509.load_pem_x509_crl(text.encode())
    issuer = x509.load_der_x509_certificate((await authority.request("read", "ca")).raw.body)
    assert made.is_signature_valid(issuer.public_key())
    assert {entry.serial_number: len(entry.extensions) for entry in made} == {0x0A0B: 1, 0x0C: 0}
    assert made.get_revoked_certificate_by_serial_number(0x0A0B).extensions[0].value.reason.value == "superseded"
    found = {each.oid.dotted_string: (each.critical, each.value) for each in made.extensions}
    assert found.keys() == {"2.5.29.35", "2.5.29.20", "2.5.29.27", "1.2.3.4"}
    assert (found["2.5.29.20"][1].crl_number, found["2.5.29.27"][1].crl_number) == (7, 3)
    assert found["2.5.29.27"][0]
    assert (made.next_update_utc - made.last_update_utc).total_seconds() == 3600


@pytest.mark.parametrize("hierarchy", HIERARCHIES)
async def test_lists_are_combined(authority):
    one = await signed(authority, ("01", EARLY, {"extensions": [SUPERSEDED]}), ("02", LATE, {}))
    other = await signed(authority, ("02", EARLY, {}), ("03", LATE, {}))
    response = await authority.request("update", RESIGN, {"crls": [one, other], "crl_number": 1, "format": "der"})
    made = x509.load_der_x509_crl(decode_base64(response.data["crl"]))
    assert {each.serial_number: f"{each.revocation_date_utc:%m}" for each in made} == {1: "01", 2: "01", 3: "02"}
    assert response.warnings == [
        "Duplicate serial 02 with different revocation times detected, using oldest revocation time"
    ]


async def test_only_lists_of_the_same_key_are_combined(authority, monkeypatch):
    own = await signed(authority, ("01", EARLY, {}), ("02", EARLY, {}))
    other = await authority.body(
        "update", "root/rotate/internal", {"common_name": "Other", "key_type": "ec", "ttl": "700h"}
    )
    with pytest.raises(BadRequest, match="CRL index: 0 was not signed by requested issuer"):
        await authority.request("update", f"issuer/{other['issuer_id']}/resign-crls", {"crls": [own]})
    monkeypatch.setattr(resign_crls, "ENTRIES_MAX", 1)
    with pytest.raises(BadRequest, match="at most 1 entries"):
        await authority.request("update", RESIGN, {"crls": [own]})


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
        ({"extensions": [{"id": "one", "value": "BQA="}]}, "an extension needs an id"),
    ],
)
async def test_what_cannot_be_signed_is_refused(authority, fields, reason):
    with pytest.raises(BadRequest, match=reason):
        await authority.request("update", LIST, fields)


async def test_a_list_that_is_none_is_refused(authority):
    for text in ("x", "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----"):
        with pytest.raises(BadRequest, match="failed decoding crl 0"):
            await authority.request("update", RESIGN, {"crls": [text]})
