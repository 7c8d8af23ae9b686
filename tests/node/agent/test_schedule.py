"""The refresh rule of each kind of dependency."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_client.response import parse_envelope
from strongroom_node.agent.config.schema import TemplateSettings, Wait
from strongroom_node.agent.schedule import compute_certificate_renewal, extend_burst, plan_refresh

NOW = 1_000_000.0


@pytest.mark.parametrize(
    ("body", "kind", "earliest", "latest"),
    [
        ({"data": {"data": {"a": 1}}}, "poll", 255, 285),
        ({"data": {"a": 1}, "lease_duration": 2_764_800}, "poll", 255, 285),
        ({"data": {"ttl": "100s"}, "lease_duration": 100}, "poll", 85, 95),
        ({"data": {"certificate": "x", "expiration": "soon"}}, "poll", 255, 285),
        ({"lease_id": "a/b", "lease_duration": 1000, "renewable": True}, "lease", 1000, 1000),
        ({"auth": {"lease_duration": 1000}}, "expire", 850, 950),
        ({"data": {"certificate": "x", "expiration": int(NOW) + 1000}}, "expire", 850, 950),
        ({"data": {"rotation_period": 3600, "ttl": 40}}, "expire", 41, 41),
        ({"data": {"rotation_schedule": "0 * * * *", "ttl": 0}}, "expire", 1, 1),
        ({"data": {"secret_id": "x", "secret_id_ttl": 600}}, "expire", 510, 570),
        ({"data": {"token": "x", "client_id": "a", "ttl": 5}}, "expire", 4.25, 4.75),
        ({"data": {"token": "x", "client_id": "a", "ttl": 86_400}, "lease_duration": 86_400}, "poll", 255, 285),
        ({"data": {"token": "x", "token_ttl": 100, "expires_at_seconds": int(NOW) + 100}}, "expire", 85, 95),
        ({"data": {"name": "a role", "client_id": "a", "ttl": 5}}, "poll", 255, 285),
    ],
)
def test_each_kind_of_secret_is_refreshed_within_its_interval(body, kind, earliest, latest):
    plans = [plan_refresh(parse_envelope(body), TemplateSettings(), NOW, jitter) for jitter in (0, 1)]
    assert [plan.kind for plan in plans] == [kind, kind]
    assert [plan.delay for plan in plans] == pytest.approx([earliest, latest])


@given(st.integers(1, 10**9), st.floats(0.001, 1), st.floats(0, 1))
def test_a_token_is_replaced_before_it_expires(ttl, threshold, jitter):
    secret = parse_envelope({"auth": {"lease_duration": ttl}})
    assert 0 < plan_refresh(secret, TemplateSettings(lease_renewal_threshold=threshold), NOW, jitter).delay < ttl


def test_a_certificate_is_replaced_at_nine_tenths_of_its_lifetime():
    assert compute_certificate_renewal(NOW, NOW + 1000, 0.5) == NOW + 900


def test_burst_of_changes_is_debounced_up_to_the_maximum_wait():
    burst = extend_burst(None, 10)
    assert burst.compute_deadline(Wait(2, 5)) == 12
    assert extend_burst(burst, 11).compute_deadline(Wait(2, 5)) == 13
    assert extend_burst(burst, 14).compute_deadline(Wait(2, 5)) == 15
