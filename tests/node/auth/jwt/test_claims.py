"""What roles demand of claims, and make of them."""

import pytest

from strongroom_node.auth.jwt import claims
from strongroom_node.auth.jwt.record import Role
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.jwt.claims import ExpectedClaims

NOW = 1_700_000_000
SAID = {
    "sub": "ann",
    "project": "alpha",
    "level": 1,
    "admin": True,
    "tags": ["t1", "t2"],
    "org": {"team": "core", "a/b": [{"x~y": "deep"}]},
    "https://ns.example/x": "nsx",
    "groups": ["dev", "", "ops"],
}


def role(**given):
    return Role(**{"role_type": "jwt", "user_claim": "sub", **given})


@pytest.mark.parametrize(
    ("times", "leeways", "told"),
    [
        ({"exp": NOW + 1}, {}, ""),
        ({"exp": NOW - 59}, {}, ""),
        ({"exp": NOW - 61}, {}, "expired"),
        ({"exp": NOW - 1}, {"clock_skew_leeway": -1}, "expired"),
        ({"exp": NOW - 99}, {"clock_skew_leeway": 100}, ""),
        ({"exp": NOW - 99}, {"expiration_leeway": 999}, "expired"),
        ({"iat": NOW - 209}, {}, ""),
        ({"iat": NOW - 211}, {}, "expired"),
        ({"iat": NOW - 61}, {"expiration_leeway": -1}, "expired"),
        ({"nbf": NOW + 59}, {}, ""),
        ({"nbf": NOW + 61, "exp": NOW + 99}, {}, "not yet valid"),
        ({"iat": NOW + 61, "nbf": NOW, "exp": NOW + 99}, {}, "in the future"),
        ({"exp": NOW + 211}, {}, "not yet valid"),
        ({"exp": NOW + 211}, {"not_before_leeway": 300}, ""),
        ({}, {}, "no issued at"),
        ({"exp": 0}, {}, "no issued at"),
        ({"exp": "tomorrow"}, {}, "invalid exp claim"),
        ({"exp": True}, {}, "invalid exp claim"),
        ({"exp": 1e300}, {}, "invalid exp claim"),
        ({"exp": -5}, {}, "invalid exp claim"),
    ],
)
def test_a_token_has_its_time(times, leeways, told):
    if not told:
        claims.validate_claims(times, ExpectedClaims(), role(**leeways), NOW)
        return
    with pytest.raises(BadRequest, match=told):
        claims.validate_claims(times, ExpectedClaims(), role(**leeways), NOW)


@pytest.mark.parametrize(
    ("expected", "told"),
    [
        (ExpectedClaims("https://issuer", "ann", ("other", "vault")), ""),
        (ExpectedClaims("https://issuer/", "", ("vault",)), "issuer"),
        (ExpectedClaims("", "ANN", ("vault",)), "subject"),
        (ExpectedClaims("", "", ("Vault", "vaul")), "audience"),
        (ExpectedClaims(), "no audiences bound"),
    ],
)
@pytest.mark.parametrize("audience", ["vault", ["x", "vault"]])
def test_a_token_is_from_somebody_about_somebody_for_somebody(expected, told, audience):
    said = {"iss": "https://issuer", "sub": "ann", "aud": audience, "exp": NOW + 9}
    if not told:
        claims.validate_claims(said, expected, role(), NOW)
        return
    with pytest.raises(BadRequest, match=told):
        claims.validate_claims(said, expected, role(), NOW)


@pytest.mark.parametrize("said", [{}, {"iss": None}, {"iss": ["https://issuer"]}, {"iss": "https://issuer", "aud": {}}])
def test_claims_that_are_missing_or_of_another_kind(said):
    with pytest.raises(BadRequest, match="claim"):
        claims.validate_claims({"exp": NOW + 9, **said}, ExpectedClaims("https://issuer", "", ("vault",)), role(), NOW)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("project", "alpha"),
        ("https://ns.example/x", "nsx"),
        ("/org/team", "core"),
        ("/org/a~1b/0/x~0y", "deep"),
        ("/tags/1", "t2"),
        ("/tags/2", None),
        ("/tags/-1", None),
        ("/tags/99999999999999", None),
        ("/tags/²", None),
        ("/org/team/x", None),
        ("/none/x", None),
        ("/", None),
    ],
)
def test_claims_are_found_by_name_or_pointer(name, value):
    assert claims.find_claim(SAID, name) == value


@pytest.mark.parametrize(
    ("kind", "bound", "told"),
    [
        ("string", {"project": "alpha", "tags": ["zz", "t2"], "/org/team": "core", "level": 1, "admin": True}, ""),
        ("string", {"project": ["beta"]}, "does not match"),
        ("string", {"project": "al*"}, "does not match"),
        ("string", {"missing": "x"}, '"missing" is missing'),
        ("string", {"level": True}, "does not match"),
        ("string", {"admin": 1}, "does not match"),
        ("string", {"org": "core"}, "does not match"),
        ("glob", {"project": "al*a", "tags": "t*"}, ""),
        ("glob", {"project": "*b*"}, "does not match"),
        ("glob", {"project": "al[p]ha"}, "does not match"),
        ("glob", {"level": "*"}, "does not match"),
    ],
)
def test_bound_claims(kind, bound, told):
    wanted = role(bound_claims=bound, bound_claims_type=kind)
    if not told:
        claims.check_bound_claims(SAID, wanted)
        return
    with pytest.raises(BadRequest, match=told):
        claims.check_bound_claims(SAID, wanted)


def test_what_a_login_gives():
    given = role(groups_claim="groups", claim_mappings={"/org/team": "team", "absent": "x", "project": "p"})
    answer = claims.build_login(SAID, "dev", given)
    assert (answer.display_name, answer.alias, answer.groups) == ("ann", "ann", ["dev", "ops"])
    assert answer.metadata == answer.alias_metadata == {"role": "dev", "team": "core", "p": "alpha"}
    odd = role(claim_mappings={name: name for name in ("verified", "level", "aud")})
    said = {**SAID, "verified": True, "level": 3, "aud": ["a", "b"]}
    found = claims.build_login(said, "dev", odd).metadata
    assert found == {"role": "dev", "verified": "true", "level": "3", "aud": '["a","b"]'}
    pointed = role(user_claim="/org/team", user_claim_json_pointer=True)
    assert claims.build_login(SAID, "dev", pointed).alias == "core"
    named = role(user_claim="https://a.test/email", user_claim_json_pointer=True)
    assert claims.build_login({**SAID, "https://a.test/email": "ann@a.test"}, "dev", named).alias == "ann@a.test"


@pytest.mark.parametrize(
    ("given", "told"),
    [
        ({"user_claim": "absent"}, '"absent" not found'),
        ({"user_claim": "/org/team"}, "not found"),  # no pointer unless the role says so
        ({"user_claim": "level"}, "could not be converted"),
        ({"groups_claim": "absent"}, 'failed to fetch groups: "absent"'),
        ({"groups_claim": "level"}, "groups claim could not be parsed"),
        ({"groups_claim": "/org/a~1b"}, "groups claim could not be parsed"),
    ],
)
def test_claims_that_make_no_login(given, told):
    with pytest.raises(BadRequest, match=told):
        claims.build_login(SAID, "dev", role(**given))


def test_groups_as_one_text():
    for provider, text, groups in (
        ("", "dev", ["dev"]),
        ("secureauth", "a b,c", ["a b", "c"]),
        ("ibmisam", "a b", ["a", "b"]),
    ):
        assert claims.build_login({"sub": "x", "g": text}, "dev", role(groups_claim="g"), provider).groups == groups
