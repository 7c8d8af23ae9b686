import math
from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.tokens.ttl import (
    RequestedTTL,
    TTLLimits,
    compute_remaining_ttl,
    compute_ttl,
    format_short_duration,
    min_positive,
)

HOUR = 3600
LIMITS = TTLLimits(768 * HOUR, 768 * HOUR)
NOW = 1_700_000_000.25


def test_increment_overrides_ttl_which_overrides_the_mount_default():
    assert compute_ttl(RequestedTTL(increment=60, ttl=120), LIMITS, NOW, NOW).ttl == 60
    assert compute_ttl(RequestedTTL(ttl=120), LIMITS, NOW, NOW).ttl == 120
    assert compute_ttl(RequestedTTL(), TTLLimits(HOUR, 2 * HOUR), NOW, NOW).ttl == HOUR


def test_excessive_ttl_is_capped_with_a_warning():
    granted = compute_ttl(RequestedTTL(ttl=10_000 * HOUR), LIMITS, NOW, NOW)
    assert granted.ttl == 768 * HOUR
    assert granted.warnings == [
        'TTL of "10000h" exceeded the effective max_ttl of "768h"; TTL value is capped accordingly'
    ]


def test_renewal_is_capped_at_the_remaining_max_ttl():
    granted = compute_ttl(RequestedTTL(increment=HOUR, explicit_max_ttl=90 * 60), LIMITS, NOW, NOW + HOUR)
    assert granted.ttl == 30 * 60
    assert granted.expire_time == NOW + 90 * 60
    assert granted.warnings == ['TTL of "1h" exceeded the effective max_ttl of "30m"; TTL value is capped accordingly']


def test_renewal_past_the_max_ttl_is_rejected():
    with pytest.raises(BadRequest, match="past the max TTL, cannot renew"):
        compute_ttl(RequestedTTL(explicit_max_ttl=60), LIMITS, NOW, NOW + 60)


def test_periodic_token_renews_indefinitely_and_ignores_the_increment():
    requested = RequestedTTL(increment=5 * HOUR, period=HOUR / 2)
    assert compute_ttl(requested, LIMITS, NOW, NOW + 10_000 * HOUR).ttl == HOUR / 2


def test_period_is_capped_by_max_ttl_and_explicit_max_ttl():
    granted = compute_ttl(RequestedTTL(period=10_000 * HOUR), LIMITS, NOW, NOW)
    assert granted.warnings == [
        'period of "10000h" exceeded the effective max_ttl of "768h"; period value is capped accordingly'
    ]
    granted = compute_ttl(RequestedTTL(period=HOUR / 2, explicit_max_ttl=HOUR), LIMITS, NOW, NOW + HOUR * 0.75)
    assert granted.ttl == HOUR / 4
    with pytest.raises(BadRequest):
        compute_ttl(RequestedTTL(period=HOUR / 2, explicit_max_ttl=HOUR), LIMITS, NOW, NOW + HOUR)


def test_max_ttl_of_zero_is_an_error():
    with pytest.raises(BadRequest, match="max TTL must be greater than zero"):
        compute_ttl(RequestedTTL(), TTLLimits(0, 0), NOW, NOW)


lengths = st.one_of(st.just(0), st.integers(1, 20), st.integers(1, 5000))
fractions = st.integers(0, 999).map(lambda n: n / 1000)


@pytest.mark.integration
@given(
    lengths,
    lengths,
    lengths,
    lengths,
    lengths,
    st.integers(1, 3000),
    st.integers(1, 3000),
    lengths,
    fractions,
    fractions,
)
def test_compute_ttl_matches_the_reference_model(
    increment, ttl, period, max_ttl, explicit, default, maximum, age, start_fraction, now_fraction
):
    start = 1_000_000 + start_fraction
    now = max(start, 1_000_000 + age + now_fraction)
    requested = RequestedTTL(increment, ttl, period, max_ttl, explicit)
    expected = compute_reference_ttl(increment, ttl, period, max_ttl, explicit, default, maximum, start, now)
    if expected is None:
        with pytest.raises(BadRequest):
            compute_ttl(requested, TTLLimits(default, maximum), start, now)
        return
    granted = compute_ttl(requested, TTLLimits(default, maximum), start, now)
    assert (granted.ttl, len(granted.warnings)) == expected
    assert now < granted.expire_time <= now + granted.ttl
    if explicit:
        assert granted.expire_time <= start + explicit


def compute_reference_ttl(increment, ttl, period, max_ttl, explicit, default, maximum, start, now):
    """Try every whole-second TTL, longest first, against all limits."""
    caps = [maximum] + [cap for cap in (max_ttl, explicit) if cap]
    hard = [explicit] if period else caps
    hard = [cap for cap in hard if cap]
    if any(Fraction(start) + cap <= Fraction(now) for cap in hard):
        return None
    requested_ttl = period or increment or ttl or default
    warnings = 0
    if period and any(requested_ttl > cap for cap in caps):
        requested_ttl, warnings = min(caps), 1
    for length in range(requested_ttl, 0, -1):
        if all(math.floor(now) + length <= math.floor(start) + cap for cap in hard):
            return length, warnings + (length < requested_ttl)
    return None


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (2, "2s"),
        (60, "1m"),
        (90, "1m30s"),
        (3600, "1h"),
        (5400, "1h30m"),
        (3601, "1h0m1s"),
        (600, "10m"),
        (36000, "10h"),
    ],
)
def test_formatted_durations_omit_components_that_are_zero(seconds, text):
    assert format_short_duration(seconds) == text


def test_min_positive_ignores_zeros():
    assert min_positive(0, 5, 3) == 3
    assert min_positive(0, 0) == 0
    assert min_positive() == 0


def test_remaining_ttl_is_whole_seconds_and_never_negative():
    assert compute_remaining_ttl(110.0, 100.2) == 10
    assert compute_remaining_ttl(100.0, 110.0) == 0
    assert compute_remaining_ttl(0.0, 110.0) == 0


@pytest.mark.parametrize(("start", "max_ttl", "now"), [(100.9, 10.0, 110.1), (100.0, 10.5, 110.6)])
def test_token_is_not_renewed_in_the_last_fraction_of_a_second_of_its_max_ttl_or_after_it(start, max_ttl, now):
    with pytest.raises(BadRequest, match="past the max TTL"):
        compute_ttl(RequestedTTL(explicit_max_ttl=max_ttl), TTLLimits(3600.0, 3600.0), start, now)
