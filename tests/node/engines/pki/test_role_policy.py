"""What roles let through, rule by rule. One wrong yes gives somebody a certificate for another's name."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.role_policy import (
    ApprovedRequest,
    CertificateRequest,
    KeySpec,
    evaluate_request,
    find_violated_rule,
)
from strongroom_node.engines.pki.x509.validity import ValidityLimits, ValidityRequest

NOW = 1_700_000_000
LIMITS = ValidityLimits(ttl_default=3600, ttl_max=7200, issuer_ends=NOW + 100_000)
SUB = {"allowed_domains": ("example.com",), "allow_subdomains": True, "allow_localhost": False}


def refused(role=None, limits=LIMITS, display_name="", **asked):
    """The first refusal, as its text and the name of its rule; None if there is none."""
    asked = {"common_name": "a.example.com", **asked}
    found = evaluate_request(Role(**{**SUB, **(role or {})}), CertificateRequest(**asked), display_name, limits, NOW)
    return None if isinstance(found, ApprovedRequest) else (found[0].text, found[0].rule.partition(":")[0])


def allowed(role=None, limits=LIMITS, display_name="", **asked):
    asked = {"common_name": "a.example.com", **asked}
    found = evaluate_request(Role(**{**SUB, **(role or {})}), CertificateRequest(**asked), display_name, limits, NOW)
    assert isinstance(found, ApprovedRequest), found
    return found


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
def test_a_name_and_its_rule(role, name, rule):
    assert find_violated_rule(Role(**role), name, "").partition(":")[0] == rule


def test_the_display_name_of_a_token():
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
def test_what_is_allowed_belongs_to_a_domain(name, role):
    role = {**role, "allow_localhost": False, "allow_subdomains": True}
    domain = role["allowed_domains"][0]
    if not find_violated_rule(Role(**role), name, ""):
        assert name.lower().endswith("." + domain)
        assert name.count("@") <= 1


def test_a_common_name():
    assert refused(common_name="")[1] == "require_cn"
    assert allowed({"require_cn": False}, common_name="").common_name == ""
    assert refused({"cn_validations": ("email",)}) == (
        "common name a.example.com not allowed by this role",
        "cn_validations",
    )
    assert refused({"cn_validations": ("hostname",)}, common_name="x@a.example.com")[1] == "cn_validations"
    assert allowed({"cn_validations": ("disabled",), "enforce_hostnames": False}, common_name="Ann B.").hosts == ()
    assert refused({"cn_validations": ("disabled",)}, common_name="evil.com")[0] == (
        "subject alternate name evil.com not allowed by this role"
    )
    assert refused(exclude_common_name=True, common_name="evil.com")[1] == "allowed_domains"


@pytest.mark.parametrize(
    ("name", "more"),
    [("a" * 60 + ".example.com", {"exclude_common_name": True}), ("Ann " * 17, {}), ("Zoë " + "é" * 61, {})],
)
def test_a_long_common_name_is_refused_if_it_would_stand_nowhere(name, more):
    role = {"allow_any_name": True, "enforce_hostnames": False}
    assert refused(role, common_name=name, **more) == ("the common name has more than 64 characters", "common_name")
    assert allowed(role, common_name=name, keeps_subject=True, **more).warnings == ()


@pytest.mark.parametrize(
    ("name", "more"),
    [
        ("é" * 30 + "." + "é" * 30 + ".example.com", {}),
        ("a" * 60 + "@b.example.com", {}),
        ("a" * 60 + ".example.com", {"exclude_common_name": True, "names": ("a" * 60 + ".example.com",)}),
    ],
)
def test_a_common_name_of_more_than_64_characters_becomes_a_san(name, more):
    found = allowed(common_name=name, **more)
    assert (found.common_name, len(found.hosts + found.emails)) == ("", 1)


def test_a_long_common_name_stands_among_the_alternative_names():
    name = "a" * 60 + ".example.com"
    found = allowed(common_name=name)
    assert (found.common_name, found.hosts) == ("", (name,))
    assert "only in the SANs" in found.warnings[0]


def test_a_common_name_that_is_an_address_is_one():
    role = {"allow_any_name": True, "allowed_ip_sans_cidr": ("10.0.0.0/8",)}
    found = allowed(role, common_name="10.1.2.3")
    assert (found.hosts, found.addresses) == ((), ("10.1.2.3",))
    assert refused(role, common_name="11.1.2.3")[1] == "allowed_ip_sans_cidr"
    assert refused(role | {"allow_ip_sans": False}, common_name="10.1.2.3")[1] == "allow_ip_sans"


def test_alternative_names():
    found = allowed(names=("b.example.com", "x@m.example.com", "b.example.com"))
    assert (found.hosts, found.emails) == (("a.example.com", "b.example.com"), ("x@m.example.com",))
    for name in ("not a host", "-a.example.com", "a-.example.com", "a_b.example.com", "*"):
        assert refused(names=(name,))[0].startswith(f"subject alternate name {name} is not a valid DNS name")
    assert refused(names=("evil.com",)) == (
        "subject alternate name evil.com not allowed by this role",
        "allowed_domains",
    )
    assert refused(names=("x@evil.com",)) == ("email address x@evil.com not allowed by this role", "allowed_domains")
    assert refused(names=("a..example.com",))[1].startswith("a host name must have labels")
    assert allowed(names=("bücher.example.com",)).hosts[1] == "xn--bcher-kva.example.com"
    assert refused(names=tuple(f"{number}.example.com" for number in range(100)))[0].startswith(
        "a certificate can have at"
    )


def test_addresses():
    assert allowed(addresses=("10.0.0.1", "::1")).addresses == ("10.0.0.1", "::1")
    assert allowed(addresses=("2001:DB8:0::1", "2001:db8::0001")).addresses == ("2001:db8::1",)
    assert refused(addresses=("10.0.0.0/8",))[0] == 'the value "10.0.0.0/8" is not a valid IP address'
    assert refused({"allow_ip_sans": False}, addresses=("10.0.0.1",), source="CSR")[0].endswith("provided via CSR")
    assert refused({"allowed_ip_sans_cidr": ("10.0.0.0/8",)}, addresses=("11.0.0.1",))[1] == "allowed_ip_sans_cidr"
    assert (
        refused({"allowed_ip_sans_cidr": ("10.0.0.0/8",)}, addresses=("::ffff:11.0.0.1",))[1] == "allowed_ip_sans_cidr"
    )


def test_uris():
    role = {"allowed_uri_sans": ("spiffe://x/*",)}
    assert allowed(role, uris=("spiffe://x/y",)).uris == ("spiffe://x/y",)
    assert refused(uris=("spiffe://x/y",))[1] == "allowed_uri_sans"
    assert refused(role, uris=("spiffe://evil/y",))[1] == "allowed_uri_sans"
    assert refused({"allowed_uri_sans": ("*",)}, uris=("no scheme",))[1] == "uri_sans"
    assert refused({"allowed_uri_sans": ("*",)}, uris=("x:" + "y" * 2048,))[1] == "uri_sans"


def test_other_names_serial_numbers_and_user_ids():
    role = {"allowed_other_sans": ("1.2.3;UTF8:a*",), "allowed_serial_numbers": ("7*",), "allowed_user_ids": ("Ann",)}
    assert allowed(role, others=("1.2.3;UTF8:ab",), serial_number="77", user_ids=("ann",)).user_ids == ("ann",)
    assert refused(role, others=("1.2.4;UTF8:ab",))[0] == "other SAN OID 1.2.4 not allowed by this role"
    assert refused(role, others=("1.2.3;UTF8:b",))[0] == "other SAN b not allowed for OID 1.2.3 by this role"
    assert allowed({"allowed_other_sans": ("*",)}, others=("9.9;UTF8:z",))
    assert refused(others=("1.2.3;UTF8:ab",))[1] == "allowed_other_sans"
    assert refused(serial_number="7")[1] == "allowed_serial_numbers"
    assert refused(role, user_ids=("bob",))[0] == "user_id bob is not allowed by this role"


def test_keys_of_csrs():
    assert refused(key=KeySpec("ec", 256)) == ("role requires keys of type rsa", "key_type")
    assert refused({"key_type": "any"}, key=KeySpec("rsa", 1024))[1] == "key_bits"
    assert refused({"key_type": "ec", "key_bits": 384}, key=KeySpec("ec", 256))[1] == "key_bits"
    for kind in (KeySpec("rsa", 4096), KeySpec("ec", 224), KeySpec("ed25519", 0)):
        assert allowed({"key_type": "any"}, key=kind)


def test_all_refusals_are_found_in_order():
    found = evaluate_request(
        Role(allow_localhost=False),
        CertificateRequest(
            common_name="evil.com", serial_number="1", addresses=("x",), uris=("a:b",), times=ValidityRequest(ttl=10**9)
        ),
        "",
        replace(LIMITS, ttl_max=10**9),
        NOW,
    )
    assert [refusal.rule.partition(":")[0] for refusal in found] == [
        "allowed_domains",
        "allowed_serial_numbers",
        "allowed_domains",
        "ip_sans",
        "allowed_uri_sans",
        "leaf_not_after_behavior",
    ]


@pytest.mark.parametrize(
    "asked",
    [{"names": ("x.org",) * 101}, {"user_ids": ("x",) * 101}, {"common_name": "x" * 70_000 + "@x.org"}],
    ids=["names", "user ids", "characters"],
)
def test_what_no_certificate_can_have_is_compared_with_nothing(asked):
    """Millions of names fit into a request: each one compared with each domain would stop the node for minutes."""
    found = evaluate_request(Role(allowed_domains=("example.com",)), CertificateRequest(**asked), "", LIMITS, NOW)
    assert [refusal.text for refusal in found] == ["a certificate can have at most 100 names"]
