"""The registered claims of a JWT, at their boundaries."""

import pytest

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.jwt.claims import ExpectedClaims, Leeways, check_registered_claims

NOW = 1_700_000_000
CLAIMS = {"iss": "issuer", "sub": "ann", "aud": "vault", "iat": NOW, "nbf": NOW, "exp": NOW + 99}
EXPECTED = ExpectedClaims("issuer", "ann", ("vault",))


@pytest.mark.parametrize("name", ["iss", "sub", "aud"])
def test_expected_claim_that_is_missing_empty_or_only_similar_is_rejected(name):
    check_registered_claims(CLAIMS, EXPECTED, NOW)
    others = {key: value for key, value in CLAIMS.items() if key != name}
    for change in ({}, {name: ""}, {name: []}, {name: CLAIMS[name] + "x"}, {name: CLAIMS[name][:-1]}):
        with pytest.raises(BadRequest, match=name):
            check_registered_claims(others | change, EXPECTED, NOW)


def test_audience_list_with_a_non_string_value_is_rejected():
    with pytest.raises(BadRequest, match="aud"):
        check_registered_claims(CLAIMS | {"aud": ["vault", 1]}, EXPECTED, NOW)


@pytest.mark.parametrize(("name", "sign"), [("exp", -1), ("nbf", 1), ("iat", 1)])
def test_time_claim_is_accepted_up_to_the_clock_skew_and_no_further(name, sign):
    leeways = Leeways(clock_skew=10)
    check_registered_claims(CLAIMS | {name: NOW + sign * 10}, EXPECTED, NOW, leeways)
    with pytest.raises(BadRequest, match=name):
        check_registered_claims(CLAIMS | {name: NOW + sign * 11}, EXPECTED, NOW, leeways)
