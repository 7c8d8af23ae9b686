"""Matching of ARNs against the bindings of a role."""

import pytest

from strongroom_node.auth.aws.arn import matches_bound_arn, matches_wildcard_for_any_path, parse_arn

ACCOUNT = "arn:aws:iam::123456789012"


@pytest.mark.parametrize(
    ("bound", "is_match"),
    [("role/web", True), ("role/we*", True), ("role/we", False), ("role/web2", False), ("role/web/*", False)],
)
def test_binding_matches_the_whole_arn_unless_it_ends_in_a_wildcard(bound, is_match):
    assert matches_bound_arn(f"{ACCOUNT}:role/web", (f"{ACCOUNT}:user/ann", f"{ACCOUNT}:{bound}")) is is_match


@pytest.mark.parametrize(
    ("bound", "is_match"),
    [
        (f"{ACCOUNT}:*", True),
        (f"{ACCOUNT}:role/*", True),
        (f"{ACCOUNT}:role/w*", False),
        (f"{ACCOUNT}:user/*", False),
        ("arn:aws:iam::123456789013:*", False),
        ("arn:aws-cn:iam::123456789012:*", False),
    ],
)
def test_principal_with_an_unknown_path_matches_only_wildcards_that_cover_every_path(bound, is_match):
    assert matches_wildcard_for_any_path(parse_arn(f"{ACCOUNT}:role/web"), (bound,)) is is_match
