"""Role policy, rule by rule. A wrong approval issues a certificate for a name that the caller does not own."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.role_policy import CertificateRequest, evaluate_request, find_violated_rule
from strongroom_node.engines.pki.x509.keypair import KeySpec
from strongroom_node.engines.pki.x509.template import ApprovedRequest
from strongroom_node.engines.pki.x509.validity import ValidityLimits, ValidityRequest

NOW = 1_700_000_000
LIMITS = ValidityLimits(ttl_default=3600, ttl_max=7200, issuer_not_after=NOW + 100_000)
SUB = {"allowed_domains": ("example.com",), "allow_subdomains": True, "allow_localhost": False}


def find_rejection(role=None, limits=LIMITS, display_name="", **fields):
    """Return the text and rule name of the first rejection, or None if the request is approved."""
    fields = {"common_name": "a.example.com", **fields}
    decision = evaluate_request(
        Role(**{**SUB, **(role or {})}), CertificateRequest(**fields), display_name, limits, NOW
    )
    return None if isinstance(decision, ApprovedRequest) else (decision[0].text, decision[0].rule.partition(":")[0])


def approve(role=None, limits=LIMITS, display_name="", **fields):
    fields = {"common_name": "a.example.com", **fields}
    decision = evaluate_request(
        Role(**{**SUB, **(role or {})}), CertificateRequest(**fields), display_name, limits, NOW
    )
    assert isinstance(decision, ApprovedRequest), decision
    return decision


@pytest.mark.parametrize(
    ("role", "name", "rule"),
    [
        (SUB, "a.example.com", ""),
        (SUB, "A.Example.COM", ""),
        (SUB, "a.b.example.com", ""),
        (SUB, "*.example.com", ""),
        (SUB, "w*b.example.com", ""),
        (SUB, "ann@mail.example.com", ""),
        (SUB, "example.com", "allow_bare_domains"),
        (SUB, "ann@example.com", "allow_bare_domains"),
        (SUB, "evilexample.com", "allowed_domains"),
        (SUB, "a.example.com.evil.com", "allowed_domains"),
        (SUB, "a.example.com@evil.com", "allowed_domains"),
        (SUB, "a.example.com\0", "a name must not contain control characters"),
        (SUB, "evil.com\n.example.com", "a name must not contain control characters"),
        (SUB, "a@b@x.example.com", "an email address must contain exactly one @"),
        (SUB, "*@x.example.com", ""),
        (SUB, "ann@*.example.com", "an email address must not contain a wildcard"),
        (SUB, "*.*.example.com", "a wildcard must be a single * in the first label"),
        (SUB, "a.*.example.com", "a wildcard must be a single * in the first label"),
        (SUB, "-a.example.com", "enforce_hostnames"),
        (SUB, "a b.example.com", "enforce_hostnames"),
        (SUB, "-*.example.com", "enforce_hostnames"),
        (SUB, "..example.com", "enforce_hostnames"),
        (SUB, "localhost", "allowed_domains"),
        (SUB | {"allow_wildcard_certificates": False}, "*.example.com", "allow_wildcard_certificates"),
        ({"allow_any_name": True, "allow_wildcard_certificates": False}, "*.x.org", "allow_wildcard_certificates"),
        ({"allow_any_name": True}, "any.name.org", ""),
        ({"allow_any_name": True}, "What ever", "enforce_hostnames"),
        ({"allow_any_name": True, "enforce_hostnames": False}, "What ever", ""),
        (
            {"allow_any_name": True, "enforce_hostnames": False},
            "a.*.org",
            "a wildcard must be a single * in the first label",
        ),
        ({}, "localhost", ""),
        ({}, "x.localhost", "allowed_domains"),
        ({"allow_subdomains": True}, "x.localhost", ""),
        ({"allow_localhost": False}, "localhost", "allowed_domains"),
        ({"allowed_domains": ("example.com",)}, "a.example.com", "allow_subdomains"),
        ({"allowed_domains": ("example.com",), "allow_bare_domains": True}, "example.com", ""),
        ({"allowed_domains": ("example.com",), "allow_bare_domains": True}, "ann@example.com", ""),
        ({"allowed_domains": ("example.com",), "allow_bare_domains": True}, "a.example.com", "allow_subdomains"),
        ({"allowed_domains": ("web*.example.com",)}, "web7.example.com", "allow_glob_domains"),
        ({"allowed_domains": ("web*.example.com",), "allow_glob_domains": True}, "web7.example.com", ""),
        ({"allowed_domains": ("web?.example.com",), "allow_glob_domains": True}, "web7.example.com", "allowed_domains"),
        ({"allowed_domains": ("",), "allow_subdomains": True, "allow_bare_domains": True}, "com.", "enforce_hostnames"),
    ],
)
def test_name_is_allowed_or_rejected_by_the_expected_rule(role, name, rule):
    assert find_violated_rule(Role(**role), name, "").partition(":")[0] == rule


def test_allow_token_displayname_permits_the_display_name():
    role = Role(allow_token_displayname=True, allow_localhost=False)
    below = Role(allow_token_displayname=True, allow_localhost=False, allow_subdomains=True)
    assert not find_violated_rule(role, "ann.org", "ann.org")
    assert find_violated_rule(role, "a.ann.org", "ann.org")
    assert not find_violated_rule(below, "a.ann.org", "ann.org")
    assert not find_violated_rule(below, "*.ann.org", "ann.org")
    assert find_violated_rule(below, "bob.org", "ann.org")
    assert find_violated_rule(below, "bob.org.", ""), "a token without a name allows nothing"


@pytest.mark.integration
@given(st.text(alphabet="ab*.@-E\0 ", max_size=20), st.sampled_from([SUB, {"allowed_domains": ("b.a",)}]))
def test_allowed_name_is_always_under_an_allowed_domain(name, role):
    role = {**role, "allow_localhost": False, "allow_subdomains": True}
    domain = role["allowed_domains"][0]
    if not find_violated_rule(Role(**role), name, ""):
        assert name.lower().endswith("." + domain)
        assert name.count("@") <= 1


def test_common_name_follows_require_cn_and_cn_validations():
    assert find_rejection(common_name="")[1] == "require_cn"
    assert approve({"require_cn": False}, common_name="").common_name == ""
    assert find_rejection({"cn_validations": ("email",)}) == (
        "common name a.example.com not allowed by this role",
        "cn_validations",
    )
    assert find_rejection({"cn_validations": ("hostname",)}, common_name="x@a.example.com")[1] == "cn_validations"
    assert approve({"cn_validations": ("disabled",), "enforce_hostnames": False}, common_name="Ann B.").hosts == ()
    assert find_rejection({"cn_validations": ("disabled",)}, common_name="evil.com")[0] == (
        "subject alternate name evil.com not allowed by this role"
    )
    assert find_rejection(exclude_common_name=True, common_name="evil.com")[1] == "allowed_domains"


@pytest.mark.parametrize(
    ("name", "extra_fields"),
    [("a" * 60 + ".example.com", {"exclude_common_name": True}), ("Ann " * 17, {}), ("Zoë " + "é" * 61, {})],
)
def test_long_common_name_is_rejected_if_it_cannot_become_a_san(name, extra_fields):
    role = {"allow_any_name": True, "enforce_hostnames": False}
    assert find_rejection(role, common_name=name, **extra_fields) == (
        "the common name has more than 64 characters",
        "common_name",
    )
    assert approve(role, common_name=name, keeps_subject=True, **extra_fields).warnings == ()


@pytest.mark.parametrize(
    ("name", "extra_fields"),
    [
        ("é" * 30 + "." + "é" * 30 + ".example.com", {}),
        ("a" * 60 + "@b.example.com", {}),
        ("a" * 60 + ".example.com", {"exclude_common_name": True, "names": ("a" * 60 + ".example.com",)}),
    ],
)
def test_a_common_name_of_more_than_64_characters_becomes_a_san(name, extra_fields):
    approved = approve(common_name=name, **extra_fields)
    assert (approved.common_name, len(approved.hosts + approved.emails)) == ("", 1)


def test_long_common_name_moves_to_the_sans_with_a_warning():
    name = "a" * 60 + ".example.com"
    approved = approve(common_name=name)
    assert (approved.common_name, approved.hosts) == ("", (name,))
    assert "only in the SANs" in approved.warnings[0]


def test_ip_address_in_the_common_name_becomes_an_ip_san():
    role = {"allow_any_name": True, "allowed_ip_sans_cidr": ("10.0.0.0/8",)}
    approved = approve(role, common_name="10.1.2.3")
    assert (approved.hosts, approved.addresses) == ((), ("10.1.2.3",))
    assert find_rejection(role, common_name="11.1.2.3")[1] == "allowed_ip_sans_cidr"
    assert find_rejection(role | {"allow_ip_sans": False}, common_name="10.1.2.3")[1] == "allow_ip_sans"


def test_dns_and_email_sans_are_validated_and_deduplicated():
    approved = approve(names=("b.example.com", "x@m.example.com", "b.example.com"))
    assert (approved.hosts, approved.emails) == (("a.example.com", "b.example.com"), ("x@m.example.com",))
    for name in ("not a host", "-a.example.com", "a-.example.com", "a_b.example.com", "*"):
        assert find_rejection(names=(name,))[0].startswith(f"subject alternate name {name} is not a valid DNS name")
    assert find_rejection(names=("evil.com",)) == (
        "subject alternate name evil.com not allowed by this role",
        "allowed_domains",
    )
    assert find_rejection(names=("x@evil.com",)) == (
        "email address x@evil.com not allowed by this role",
        "allowed_domains",
    )
    assert find_rejection(names=("a..example.com",))[1].startswith("a host name must have labels")
    assert approve(names=("bücher.example.com",)).hosts[1] == "xn--bcher-kva.example.com"
    assert find_rejection(names=tuple(f"{number}.example.com" for number in range(100)))[0].startswith(
        "a certificate can have at"
    )


def test_ip_sans_are_normalized_and_checked_against_the_role():
    assert approve(addresses=("10.0.0.1", "::1")).addresses == ("10.0.0.1", "::1")
    assert approve(addresses=("2001:DB8:0::1", "2001:db8::0001")).addresses == ("2001:db8::1",)
    assert find_rejection(addresses=("10.0.0.0/8",))[0] == 'the value "10.0.0.0/8" is not a valid IP address'
    assert find_rejection({"allow_ip_sans": False}, addresses=("10.0.0.1",), san_source="CSR")[0].endswith(
        "provided via CSR"
    )
    assert (
        find_rejection({"allowed_ip_sans_cidr": ("10.0.0.0/8",)}, addresses=("11.0.0.1",))[1] == "allowed_ip_sans_cidr"
    )
    assert (
        find_rejection({"allowed_ip_sans_cidr": ("10.0.0.0/8",)}, addresses=("::ffff:11.0.0.1",))[1]
        == "allowed_ip_sans_cidr"
    )


def test_uri_sans_must_match_allowed_uri_sans():
    role = {"allowed_uri_sans": ("spiffe://x/*",)}
    assert approve(role, uris=("spiffe://x/y",)).uris == ("spiffe://x/y",)
    assert find_rejection(uris=("spiffe://x/y",))[1] == "allowed_uri_sans"
    assert find_rejection(role, uris=("spiffe://evil/y",))[1] == "allowed_uri_sans"
    assert find_rejection({"allowed_uri_sans": ("*",)}, uris=("no scheme",))[1] == "uri_sans"
    assert find_rejection({"allowed_uri_sans": ("*",)}, uris=("x:" + "y" * 2048,))[1] == "uri_sans"


def test_other_sans_serial_numbers_and_user_ids_must_be_allowed():
    role = {"allowed_other_sans": ("1.2.3;UTF8:a*",), "allowed_serial_numbers": ("7*",), "allowed_user_ids": ("Ann",)}
    assert approve(role, other_sans=("1.2.3;UTF8:ab",), serial_number="77", user_ids=("ann",)).user_ids == ("ann",)
    assert find_rejection(role, other_sans=("1.2.4;UTF8:ab",))[0] == "other SAN OID 1.2.4 not allowed by this role"
    assert find_rejection(role, other_sans=("1.2.3;UTF8:b",))[0] == "other SAN b not allowed for OID 1.2.3 by this role"
    assert approve({"allowed_other_sans": ("*",)}, other_sans=("9.9;UTF8:z",))
    assert find_rejection(other_sans=("1.2.3;UTF8:ab",))[1] == "allowed_other_sans"
    assert find_rejection(serial_number="7")[1] == "allowed_serial_numbers"
    assert find_rejection(role, user_ids=("bob",))[0] == "user_id bob is not allowed by this role"


def test_csr_key_must_match_the_role_key_type_and_bits():
    assert find_rejection(key=KeySpec("ec", 256)) == ("role requires keys of type rsa", "key_type")
    assert find_rejection({"key_type": "any"}, key=KeySpec("rsa", 1024))[1] == "key_bits"
    assert find_rejection({"key_type": "ec", "key_bits": 384}, key=KeySpec("ec", 256))[1] == "key_bits"
    for kind in (KeySpec("rsa", 4096), KeySpec("ec", 224), KeySpec("ed25519", 0)):
        assert approve({"key_type": "any"}, key=kind)


def test_all_violations_are_reported_in_order():
    rejections = evaluate_request(
        Role(allow_localhost=False),
        CertificateRequest(
            common_name="evil.com",
            serial_number="1",
            addresses=("x",),
            uris=("a:b",),
            validity=ValidityRequest(ttl=10**9),
        ),
        "",
        replace(LIMITS, ttl_max=10**9),
        NOW,
    )
    assert [error.rule.partition(":")[0] for error in rejections] == [
        "allowed_domains",
        "allowed_serial_numbers",
        "allowed_domains",
        "ip_sans",
        "allowed_uri_sans",
        "leaf_not_after_behavior",
    ]


@pytest.mark.parametrize(
    "fields",
    [{"names": ("x.org",) * 101}, {"user_ids": ("x",) * 101}, {"common_name": "x" * 70_000 + "@x.org"}],
    ids=["names", "user ids", "characters"],
)
def test_oversized_request_is_rejected_before_names_are_matched(fields):
    """A request can hold millions of names, and matching each against each domain would block the node for minutes."""
    rejections = evaluate_request(Role(allowed_domains=("example.com",)), CertificateRequest(**fields), "", LIMITS, NOW)
    assert [error.text for error in rejections] == ["a certificate can have at most 100 names"]


@pytest.mark.parametrize(
    ("fields", "name", "display_name"),
    [
        ({"allow_subdomains": True}, "evillocalhost", ""),
        ({"allow_subdomains": True}, "localhost.evil.org", ""),
        ({"allow_subdomains": True, "allow_localhost": False}, "a.localhost", ""),
        ({"allow_subdomains": True}, "ann.org", "ann.org"),
        ({"allow_subdomains": True, "allow_token_displayname": True}, "joann.org", "ann.org"),
        ({"allow_subdomains": True, "allow_token_displayname": True}, "bob@ann.org", "ann.org"),
        ({"allow_subdomains": True, "allow_token_displayname": True}, "bob@joann.org", "ann@ann.org"),
        ({"allow_subdomains": True, "allow_token_displayname": True}, "bob@ann.org", "ann@ann.org"),
        ({"allow_subdomains": True, "allow_token_displayname": True}, "www.ann.org", "ann@ann.org"),
        ({"allow_token_displayname": True}, "*.ann.org", "ann.org"),
        ({"allow_subdomains": True, "allow_token_displayname": True, "enforce_hostnames": False}, "bob.org.", ""),
        ({"allowed_domains": ("ann.org",), "allow_bare_domains": True}, "*.ann.org", ""),
        ({"allowed_domains": ("ann.org",), "allow_glob_domains": True}, "ann.org", ""),
        ({"allowed_domains": ("a.ann.org",), "allow_subdomains": True}, "*.ann.org", ""),
        ({"allowed_domains": ("w*.ann.org",), "allow_subdomains": True, "allow_bare_domains": True}, "w1.ann.org", ""),
    ],
)
def test_name_just_outside_of_what_the_role_allows_is_rejected(fields, name, display_name):
    assert find_violated_rule(Role(**fields), name, display_name)


@pytest.mark.parametrize("san_source", ["the API", "CSR"])
@pytest.mark.parametrize(
    ("field", "allowed", "forbidden"),
    [
        ("names", "b.example.com", "evil.org"),
        ("names", "ann@b.example.com", "ann@evil.org"),
        ("addresses", "10.0.0.1", "11.0.0.1"),
        ("uris", "spiffe://x/a", "spiffe://y/a"),
        ("other_sans", "1.2.3;UTF8:a", "1.2.3;UTF8:b"),
        ("user_ids", "ann", "bob"),
    ],
)
def test_one_forbidden_name_among_allowed_ones_rejects_the_request(san_source, field, allowed, forbidden):
    role = {
        "allowed_ip_sans_cidr": ("10.0.0.0/8",),
        "allowed_uri_sans": ("spiffe://x/*",),
        "allowed_other_sans": ("1.2.3;UTF8:a", "1.2.4;UTF8:b"),
        "allowed_user_ids": ("ann",),
    }
    approve(role, san_source=san_source, **{field: (allowed,)})
    for names in ((allowed, forbidden), (forbidden, allowed)):
        assert find_rejection(role, san_source=san_source, **{field: names})


def test_csr_key_one_bit_below_the_minimum_is_rejected():
    for role, bits in (({"key_type": "any"}, 2048), ({"key_type": "rsa", "key_bits": 3072}, 3072)):
        approve(role, key=KeySpec("rsa", bits))
        assert find_rejection(role, key=KeySpec("rsa", bits - 1))[1] == "key_bits"
