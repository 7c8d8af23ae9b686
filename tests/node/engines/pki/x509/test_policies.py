"""A role's `policy_identifiers`: plain OIDs, and objects with notice and CPS qualifiers."""

import json

import pytest
from cryptography import x509

from strongroom_node.sdk.errors import BadRequest

OID, OTHER = "1.3.6.1.4.1.99999.1", "1.3.6.1.4.1.99999.2"
QUALIFIED = {"oid": OTHER, "notice": "Für Prüfer", "cps": "https://example.com/cps"}


async def issue_with_policies(ca_mount, identifiers):
    """Issue a certificate, and return its policies and the role's stored `policy_identifiers`."""
    role = {"allow_any_name": True, "key_type": "ec", "ttl": "1h", "policy_identifiers": identifiers}
    stored = (await ca_mount.body("update", "roles/r", role))["policy_identifiers"]
    data = await ca_mount.body("update", "issue/r", {"common_name": "a.example.com"})
    certificate = x509.load_pem_x509_certificate(data["certificate"].encode())
    policies = certificate.extensions.get_extension_for_class(x509.CertificatePolicies).value
    return {
        policy.policy_identifier.dotted_string: [
            qualifier.explicit_text if isinstance(qualifier, x509.UserNotice) else qualifier
            for qualifier in policy.policy_qualifiers or ()
        ]
        for policy in policies
    }, stored


@pytest.mark.parametrize("identifiers", [f"{OID}, {OTHER}", [OID, OTHER], json.dumps([OID, OTHER])])
async def test_policy_oids_are_accepted_as_csv_list_or_json(ca_mount, identifiers):
    assert await issue_with_policies(ca_mount, identifiers) == ({OID: [], OTHER: []}, [OID, OTHER])


@pytest.mark.parametrize("identifiers", [[OID, QUALIFIED], json.dumps([OID, QUALIFIED])])
async def test_policy_qualifiers_appear_in_the_certificate(ca_mount, identifiers):
    policies, stored = await issue_with_policies(ca_mount, identifiers)
    assert policies == {OID: [], OTHER: [QUALIFIED["cps"], QUALIFIED["notice"]]}
    assert json.loads(stored[1]) == QUALIFIED
    assert await issue_with_policies(ca_mount, stored) == (policies, stored), "a role that is read can be written"


@pytest.mark.parametrize(
    "identifiers",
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
async def test_invalid_policy_identifiers_are_rejected(ca_mount, identifiers):
    with pytest.raises(BadRequest, match=r"policy_identifiers|valid oid"):
        await ca_mount.body("update", "roles/r", {"policy_identifiers": identifiers})
