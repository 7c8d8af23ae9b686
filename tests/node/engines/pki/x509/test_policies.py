"""Policies of a role: OIDs as they are, and objects with what an authority says about them."""

import json

import pytest
from cryptography import x509

from strongroom_node.sdk.errors import BadRequest

OID, OTHER = "1.3.6.1.4.1.99999.1", "1.3.6.1.4.1.99999.2"
SAID = {"oid": OTHER, "notice": "Für Prüfer", "cps": "https://example.com/cps"}


async def policies_of(authority, given):
    """What a certificate says, and what the role shows."""
    role = {"allow_any_name": True, "key_type": "ec", "ttl": "1h", "policy_identifiers": given}
    shown = (await authority.body("update", "roles/r", role))["policy_identifiers"]
    made = await authority.body("update", "issue/r", {"common_name": "a.example.com"})
    certificate = x509.load_pem_x509_certificate(made["certificate"].encode())
    said = certificate.extensions.get_extension_for_class(x509.CertificatePolicies).value
    return {
        each.policy_identifier.dotted_string: [
            one.explicit_text if isinstance(one, x509.UserNotice) else one for one in each.policy_qualifiers or ()
        ]
        for each in said
    }, shown


@pytest.mark.parametrize("given", [f"{OID}, {OTHER}", [OID, OTHER], json.dumps([OID, OTHER])])
async def test_oids(authority, given):
    assert await policies_of(authority, given) == ({OID: [], OTHER: []}, [OID, OTHER])


@pytest.mark.parametrize("given", [[OID, SAID], json.dumps([OID, SAID])])
async def test_what_is_said_about_a_policy(authority, given):
    found, shown = await policies_of(authority, given)
    assert found == {OID: [], OTHER: [SAID["cps"], SAID["notice"]]}
    assert json.loads(shown[1]) == SAID
    assert await policies_of(authority, shown) == (found, shown), "a role that is read can be written"


@pytest.mark.parametrize(
    "given",
    [
        "no oid",
        [{"notice": "x"}],
        [{"oid": OID, "notice": 7}],
        [{"oid": OID, "note": "x"}],
        [{"oid": OID, "notice": "x" * 201}],
        [{"oid": OID, "cps": "https://exämple.com"}],
        [{"oid": "1.x"}],
        '{"oid": "1.2"',
        "[" * 10_000,
    ],
)
async def test_refused(authority, given):
    with pytest.raises(BadRequest, match=r"policy_identifiers|valid oid"):
        await authority.body("update", "roles/r", {"policy_identifiers": given})
