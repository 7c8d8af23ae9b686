"""When a token or lease is renewed or replaced."""

import math

import pytest

from strongroom_client.lifetime import Lifetime


@pytest.mark.parametrize(("ttl_seconds", "expires_at"), [(0, math.inf), (1, 11)])
def test_lifetime_is_unlimited_only_if_the_ttl_is_zero(ttl_seconds, expires_at):
    assert Lifetime(10, ttl_seconds, is_renewable=True).expires_at == expires_at


@pytest.mark.parametrize("random", [0.0, 1.0])
@pytest.mark.parametrize("threshold", [0.0, 1.0])
def test_replacement_is_due_between_issuance_and_expiry(random, threshold):
    assert 10 < Lifetime(10, 100, is_renewable=False).compute_due_time(random, threshold) < 110


@pytest.mark.parametrize(
    ("ttl_seconds", "renewed_seconds", "is_capped"),
    [(60, 59, False), (60, 58, True), (4, 3, False), (3, 2, True), (2, 2, False), (0, 0, True)],
)
def test_renewal_counts_as_capped_if_its_ttl_shrinks_by_more_than_rounding(ttl_seconds, renewed_seconds, is_capped):
    renewed = Lifetime(0, renewed_seconds, is_renewable=True)
    assert Lifetime(0, ttl_seconds, is_renewable=True).is_capped(renewed) == is_capped
