"""Validation of claims against a role, and their mapping to aliases, groups and metadata."""

import pytest

from strongroom_node.auth.jwt import claims
from strongroom_node.auth.jwt.record import Role
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.jwt.claims import ExpectedClaims

NOW = 1_700_000_000
CLAIMS = {
    "sub": "ann",
    "project": "alpha",
    "level": 1,
    "admin": True,
    "tags": ["t1", "t2"],
    "org": {"team": "core", "a/b": [{"x~y": "deep"}]},
    "https://ns.example/x": "nsx",
    "groups": ["dev", "", "ops"],
}


def build_role(**fields):
    return Role(**{"role_type": "jwt", "user_claim": "sub", **fields})


@pytest.mark.parametrize(
    ("times", "leeways", "message"),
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
def test_time_claims_are_validated_with_leeways(times, leeways, message):
    if not message:
        claims.validate_claims(times, ExpectedClaims(), build_role(**leeways), NOW)
        return
    with pytest.raises(BadRequest, match=message):
        claims.validate_claims(times, ExpectedClaims(), build_role(**leeways), NOW)


@pytest.mark.parametrize(
    ("expected", "message"),
    [
        (ExpectedClaims("https://issuer", "ann", ("other", "vault")), ""),
        (ExpectedClaims("https://issuer/", "", ("vault",)), "issuer"),
        (ExpectedClaims("", "ANN", ("vault",)), "subject"),
        (ExpectedClaims("", "", ("Vault", "vaul")), "audience"),
        (ExpectedClaims(), "no audiences bound"),
    ],
)
@pytest.mark.parametrize("audience", ["vault", ["x", "vault"]])
def test_issuer_subject_and_audience_must_match(expected, message, audience):
    token_claims = {"iss": "https://issuer", "sub": "ann", "aud": audience, "exp": NOW + 9}
    if not message:
        claims.validate_claims(token_claims, expected, build_role(), NOW)
        return
    with pytest.raises(BadRequest, match=message):
        claims.validate_claims(token_claims, expected, build_role(), NOW)


@pytest.mark.parametrize(
    "token_claims", [{}, {"iss": None}, {"iss": ["https://issuer"]}, {"iss": "https://issuer", "aud": {}}]
)
def test_missing_or_mistyped_claim_is_rejected(token_claims):
    with pytest.raises(BadRequest, match="claim"):
        claims.validate_claims(
            {"exp": NOW + 9, **token_claims}, ExpectedClaims("https://issuer", "", ("vault",)), build_role(), NOW
        )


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
    assert claims.find_claim(CLAIMS, name) == value


@pytest.mark.parametrize(
    ("kind", "bound", "message"),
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
def test_bound_claims_match_by_value_or_glob(kind, bound, message):
    bound_role = build_role(bound_claims=bound, bound_claims_type=kind)
    if not message:
        claims.check_bound_claims(CLAIMS, bound_role)
        return
    with pytest.raises(BadRequest, match=message):
        claims.check_bound_claims(CLAIMS, bound_role)


def test_login_maps_claims_to_alias_groups_and_metadata():
    mapping_role = build_role(
        groups_claim="groups", claim_mappings={"/org/team": "team", "absent": "x", "project": "p"}
    )
    login = claims.build_login(CLAIMS, "dev", mapping_role)
    assert (login.display_name, login.alias, login.groups) == ("ann", "ann", ["dev", "ops"])
    assert login.metadata == login.alias_metadata == {"role": "dev", "team": "core", "p": "alpha"}
    typed_role = build_role(claim_mappings={name: name for name in ("verified", "level", "aud")})
    token_claims = {**CLAIMS, "verified": True, "level": 3, "aud": ["a", "b"]}
    metadata = claims.build_login(token_claims, "dev", typed_role).metadata
    assert metadata == {"role": "dev", "verified": "true", "level": "3", "aud": '["a","b"]'}
    pointer_role = build_role(user_claim="/org/team", user_claim_json_pointer=True)
    assert claims.build_login(CLAIMS, "dev", pointer_role).alias == "core"
    url_claim_role = build_role(user_claim="https://a.test/email", user_claim_json_pointer=True)
    assert (
        claims.build_login({**CLAIMS, "https://a.test/email": "ann@a.test"}, "dev", url_claim_role).alias
        == "ann@a.test"
    )


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"user_claim": "absent"}, '"absent" not found'),
        ({"user_claim": "/org/team"}, "not found"),  # treated as a pointer only if the role enables that
        ({"user_claim": "level"}, "could not be converted"),
        ({"groups_claim": "absent"}, 'failed to fetch groups: "absent"'),
        ({"groups_claim": "level"}, "groups claim could not be parsed"),
        ({"groups_claim": "/org/a~1b"}, "groups claim could not be parsed"),
    ],
)
def test_unusable_user_or_groups_claim_is_rejected(fields, message):
    with pytest.raises(BadRequest, match=message):
        claims.build_login(CLAIMS, "dev", build_role(**fields))


def test_groups_string_is_split_according_to_the_provider():
    for provider, text, groups in (
        ("", "dev", ["dev"]),
        ("secureauth", "a b,c", ["a b", "c"]),
        ("ibmisam", "a b", ["a", "b"]),
    ):
        assert (
            claims.build_login({"sub": "x", "g": text}, "dev", build_role(groups_claim="g"), provider).groups == groups
        )


@pytest.mark.parametrize("kind", ["string", "glob"])
@pytest.mark.parametrize("bound", [{"sub": "ann", "project": "beta"}, {"project": "beta", "sub": "ann"}])
def test_every_bound_claim_must_match(kind, bound):
    with pytest.raises(BadRequest, match='"project" does not match'):
        claims.build_login(CLAIMS, "dev", build_role(bound_claims=bound, bound_claims_type=kind))


@pytest.mark.parametrize("kind", ["string", "glob"])
def test_empty_list_does_not_match_a_bound_claim(kind):
    with pytest.raises(BadRequest, match="does not match"):
        claims.check_bound_claims({"tags": []}, build_role(bound_claims={"tags": "t1"}, bound_claims_type=kind))


def test_empty_user_claim_is_rejected():
    with pytest.raises(BadRequest, match="could not be converted"):
        claims.build_login({"sub": ""}, "dev", build_role())


def test_auth_time_that_is_missing_or_older_than_max_age_plus_leeway_is_rejected():
    role = build_role(max_age=100, clock_skew_leeway=10)
    claims.check_auth_age({"auth_time": NOW - 110}, role, NOW)
    for token_claims in ({"auth_time": NOW - 111}, {}):
        with pytest.raises(BadRequest, match="must reauthenticate"):
            claims.check_auth_age(token_claims, role, NOW)


@pytest.mark.parametrize("audience", ["", None])
def test_empty_audience_and_null_time_count_as_absent(audience):
    token = {"aud": audience, "nbf": None, "exp": NOW + 1}
    claims.validate_claims(token, ExpectedClaims(), build_role(), NOW)
    with pytest.raises(BadRequest, match="audience"):
        claims.validate_claims(token, ExpectedClaims(audiences=["vault"]), build_role(), NOW)
