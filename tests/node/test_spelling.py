"""An unknown name is matched to a known one that is at most two letters away."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.spelling import find_intended_name

KNOWN = ("ttl", "host", "period", "bound_claims", "bound_claims_type", "min_version", "max_version", "policies")


@pytest.mark.parametrize(
    ("name", "intended"),
    [
        ("bound_claim", "bound_claims"),
        ("bond_claim", "bound_claims"),
        ("bound_cliams", "bound_claims"),
        ("boundClaims", "bound_claims"),
        ("BOUND-CLAIMS", "bound_claims"),
        ("min_versions", "min_version"),
        ("max_versions", "max_version"),
        ("tll", "ttl"),
        ("perod", "period"),
        ("policy", "policies"),
        ("policeis", "policies"),
        ("b-o-u-n-d-claims", "bound_claims"),
        ("boundClaimsTyp", "bound_claims_type"),
        ("bnd_claim", None),
        ("url", None),
        ("port", None),
        ("", None),
    ],
)
def test_nearest_name_is_found(name, intended):
    assert find_intended_name(name, KNOWN) == intended


@given(st.text("abc", min_size=6, max_size=20), st.data())
def test_any_two_edits_are_found_and_three_insertions_are_not(known, data):
    name = known
    for _ in range(2):
        position = data.draw(st.integers(0, len(name) - 1))
        name = name[:position] + data.draw(st.sampled_from(("", "x", "x" + name[position]))) + name[position + 1 :]
    assert find_intended_name(name, [known]) == known
    assert find_intended_name(known + "xxx", [known]) is None
