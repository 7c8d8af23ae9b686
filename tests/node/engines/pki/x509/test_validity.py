"""Computation of `not_before` and `not_after`."""

import pytest
from msgspec.structs import replace

from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.x509.validity import (
    IssuanceRejected,
    ValidityLimits,
    ValidityRequest,
    compute_validity,
    format_timestamp,
)

NOW = 1_700_000_000
LIMITS = ValidityLimits(ttl_default=3600, ttl_max=7200)


def format_offset(seconds):
    return format_timestamp(NOW + seconds)


@pytest.mark.parametrize(
    ("role", "fields", "limits", "not_before", "not_after"),
    [
        ({}, {}, {}, -30, 3600),
        ({"not_before_duration": 300, "ttl": 60}, {}, {}, -300, 60),
        ({"not_before_duration": 10**10}, {}, {}, -631_152_000 - NOW, 3600),  # 1950: earlier times cannot be encoded
        ({"ttl": 60}, {"ttl": 90}, {}, -30, 90),
        ({"max_ttl": 100}, {"ttl": 5000}, {}, -30, 100),
        ({}, {"ttl": 5000_000}, {}, -30, 7200),
        ({}, {"not_after": format_offset(10**6)}, {}, -30, 10**6),
        ({"not_after": format_offset(50)}, {}, {}, -30, 50),
        ({"not_after": format_offset(50), "max_ttl": 10}, {}, {}, -30, 50),
        ({}, {"not_before": format_offset(-500)}, {}, -30, 3600),
        ({}, {"not_before": format_offset(-10)}, {}, -10, 3600),
        ({"not_before_duration": 300}, {"not_before": format_offset(-500)}, {}, -300, 3600),
        ({"allow_backdating": True}, {"not_before": format_offset(-500)}, {}, -500, 3600),
        ({"not_before": format_offset(-5)}, {"not_before": format_offset(-500)}, {}, -5, 3600),
        ({}, {}, {"issuer_not_after": NOW + 60, "leaf_not_after_behavior": "truncate"}, -30, 60),
        ({}, {}, {"issuer_not_after": NOW + 60, "leaf_not_after_behavior": "permit"}, -30, 3600),
    ],
)
def test_validity_follows_the_role_request_and_limits(role, fields, limits, not_before, not_after):
    validity = compute_validity(Role(**role), ValidityRequest(**fields), replace(LIMITS, **limits), NOW)
    assert (validity.not_before - NOW, validity.not_after - NOW) == (not_before, not_after)


@pytest.mark.parametrize(
    ("role", "fields", "limits", "rule"),
    [
        ({}, {"ttl": 1, "not_after": format_offset(1)}, {}, "ttl"),
        ({"not_after": format_offset(9)}, {"ttl": 1}, {}, "ttl"),
        ({}, {"not_after": "soon"}, {}, "not_after"),
        ({}, {"not_after": "2030-01-01T00:00:00"}, {}, "not_after"),
        ({}, {"not_after": "0001-01-01T00:00:00Z"}, {}, "not_after"),
        ({}, {"not_after": "9999-12-31T23:59:59-14:00"}, {}, "not_after"),
        ({"not_after_bound": "forbid"}, {"not_after": format_offset(1)}, {}, "not_after_bound"),
        ({"not_after_bound": "ttl-limited"}, {"not_after": format_offset(3601)}, {}, "not_after_bound"),
        ({"not_after_bound": format_offset(100)}, {}, {}, "not_after_bound"),
        ({"not_before_bound": "forbid"}, {"not_before": format_offset(1)}, {}, "not_before_bound"),
        ({"not_before_bound": "duration"}, {"not_before": format_offset(-31)}, {}, "not_before_bound"),
        ({}, {}, {"issuer_not_after": NOW + 60}, "leaf_not_after_behavior"),
        ({}, {}, {"issuer_not_after": NOW, "leaf_not_after_behavior": "permit"}, "leaf_not_after_behavior"),
    ],
)
def test_invalid_validity_request_is_rejected_with_the_violated_rule(role, fields, limits, rule):
    with pytest.raises(IssuanceRejected) as raised:
        compute_validity(Role(**role), ValidityRequest(**fields), replace(LIMITS, **limits), NOW)
    assert raised.value.violation.rule.partition(":")[0] == rule


def test_capped_ttl_gives_a_warning():
    validity = compute_validity(Role(max_ttl=86400), ValidityRequest(ttl=172800), LIMITS, NOW)
    assert validity.warnings == ('TTL "48h0m0s" is longer than permitted maxTTL "24h0m0s", so maxTTL is being used',)


@pytest.mark.parametrize(
    ("role", "limits"),
    [
        ({}, {"issuer_not_after": NOW + 100}),
        ({}, {"issuer_not_after": NOW + 100, "leaf_not_after_behavior": "always_enforce_err"}),
        ({"not_after_bound": format_offset(100)}, {}),
        ({"not_after_bound": "ttl-limited", "ttl": 500, "max_ttl": 100}, {}),
        ({"ttl": 10, "max_ttl": 70}, {}),  # with 30 seconds of clock skew
        ({"max_ttl": 95, "not_before_duration": 5}, {}),
        ({"not_after_bound": format_offset(500), "max_ttl": 70}, {}),
    ],
)
def test_not_after_may_reach_its_bound_but_not_exceed_it_by_a_second(role, limits):
    def compute(seconds):
        request = ValidityRequest(not_after=format_offset(seconds))
        return compute_validity(Role(**role), request, replace(LIMITS, **limits), NOW)

    assert compute(100).not_after == NOW + 100
    with pytest.raises(IssuanceRejected):
        compute(101)


def test_not_after_of_the_role_overrides_that_of_the_request():
    request = ValidityRequest(not_after=format_offset(5000))
    assert compute_validity(Role(not_after=format_offset(50)), request, LIMITS, NOW).not_after == NOW + 50


@pytest.mark.parametrize(("role", "ttl"), [({"max_ttl": 100}, 101), ({"max_ttl": 100, "ttl": 101}, 0)])
def test_ttl_one_second_above_max_ttl_is_capped(role, ttl):
    assert compute_validity(Role(**role), ValidityRequest(ttl=ttl), LIMITS, NOW).not_after == NOW + 100
