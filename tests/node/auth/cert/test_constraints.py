"""The constraints that a role places on a client certificate."""

import pytest
from cryptography import x509
from support.samples.certificates import build_unknown_extension

from strongroom_node.auth.cert.constraints import decode_extensions, satisfies_constraints
from strongroom_node.auth.cert.records import Role

NAMES = [
    x509.DNSName("web.example.com"),
    x509.RFC822Name("ann@example.com"),
    x509.UniformResourceIdentifier("spiffe://example.com/web"),
]


@pytest.fixture(scope="module")
def leaf(ca):
    extensions = [build_unknown_extension("1.2.3.4", "blue team"), build_unknown_extension("1.2.3.5", b"\x02\x01\x07")]
    return ca.issue(
        "ann", units=("eng", "ops"), organizations=("Shop",), names=NAMES, extensions=extensions
    ).certificate


@pytest.mark.parametrize(
    ("field", "matching", "mismatching"),
    [
        ("allowed_names", ("ann", "web.*", "*@example.com"), ("eng", "spiffe*", "Ann")),
        ("allowed_common_names", ("ann", "a*"), ("web.example.com", "an", "nn", "")),
        ("allowed_dns_sans", ("*.example.com",), ("ann", "example.com", "*.example.comx")),
        ("allowed_email_sans", ("*@example.com",), ("ann", "*.com@*")),
        ("allowed_uri_sans", ("spiffe://example.com/*",), ("spiffe://example.com",)),
        ("allowed_organizational_units", ("eng", "o*"), ("ann", "o?s", "engops")),
        ("allowed_organizations", ("Shop", "S*"), ("eng", "shop")),
        (
            "required_extensions",
            ("1.2.3.4:blue*", "hex:1.2.3.5:020107", "hex:1.2.3.4:0C09*"),
            ("1.2.3.4:b", "1.2.3.9:*"),
        ),
    ],
)
def test_constraint_patterns_match_only_the_expected_values(leaf, field, matching, mismatching):
    for pattern in matching:
        assert satisfies_constraints(Role(certificate="", **{field: (pattern,)}), leaf), pattern
    for pattern in mismatching:
        assert not satisfies_constraints(Role(certificate="", **{field: (pattern,)}), leaf), pattern


def test_certificate_must_match_one_pattern_per_name_constraint_and_all_required_extensions(leaf):
    assert satisfies_constraints(Role(certificate="", allowed_common_names=("bob", "ann")), leaf)
    assert not satisfies_constraints(
        Role(certificate="", allowed_common_names=("ann",), allowed_dns_sans=("ann",)), leaf
    )
    assert not satisfies_constraints(Role(certificate="", required_extensions=("1.2.3.4:*", "1.2.3.9:*")), leaf)


def test_extensions_are_decoded_as_text(leaf):
    texts = decode_extensions(leaf)
    assert (texts["1.2.3.4"], texts["1.2.3.5"], texts["2.5.29.17"]) == ("blue team", "", "")


@pytest.mark.parametrize("value", [b"", b"\x0c", b"\x0c\x05ab", b"\x0c\x02ab!", b"\x0c\x01\xff", b"\x13\x01\xff"])
def test_malformed_extension_string_decodes_as_empty(ca, value):
    leaf = ca.issue(extensions=[build_unknown_extension("1.2.3.4", value)]).certificate
    assert decode_extensions(leaf)["1.2.3.4"] == ""
    assert satisfies_constraints(Role(certificate="", required_extensions=("1.2.3.4:",)), leaf)
    assert not satisfies_constraints(Role(certificate="", required_extensions=("1.2.3.4:a*",)), leaf)


@pytest.mark.parametrize(
    "field",
    [
        "allowed_dns_sans",
        "allowed_email_sans",
        "allowed_uri_sans",
        "allowed_organizational_units",
        "allowed_organizations",
    ],
)
def test_wildcard_constraint_does_not_match_a_certificate_that_lacks_the_field(ca, field):
    assert not satisfies_constraints(Role(certificate="", **{field: ("*",)}), ca.issue("ann").certificate)


def test_matching_names_and_matching_extensions_are_both_required(leaf):
    for name, extension in (("ann", "1.2.3.4:red*"), ("bob", "1.2.3.4:blue*")):
        role = Role(certificate="", allowed_common_names=(name,), required_extensions=(extension,))
        assert not satisfies_constraints(role, leaf)
