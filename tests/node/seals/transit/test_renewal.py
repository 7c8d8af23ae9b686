"""Renewal of the transit seal's token: timing, retries and log events."""

import pytest
from structlog.testing import capture_logs

from strongroom_node.seals.transit.client import TransitRequestRejected, TransitResponse
from strongroom_node.seals.transit.renewal import RETRY_INTERVAL_SECONDS, TransitTokenRenewer, compute_renewal_delay
from strongroom_storage.seal.errors import SealRefused, SealUnavailable


@pytest.mark.parametrize(
    ("lease", "is_renewable", "seconds"),
    [(3600, True, 2400), (60, True, 40), (1, True, 1), (0, True, None), (0, False, None), (3600, False, None)],
)
def test_renewal_is_due_at_two_thirds_of_the_ttl(lease, is_renewable, seconds):
    assert compute_renewal_delay(lease, is_renewable=is_renewable) == seconds


class FakeClient:
    """Returns prepared responses in order."""

    def __init__(self, *responses):
        self.responses = list(responses)
        self.requests = []

    async def post(self, path, body):
        self.requests.append((path, body))
        response = self.responses.pop(0)
        if isinstance(response, Exception):
            raise response
        return TransitResponse(auth=response)


RENEWED = {"lease_duration": 30, "renewable": True}
ENDLESS = {"lease_duration": 0, "renewable": False}


async def run_renewer(*responses):
    client, sleeps = FakeClient(*responses), []

    async def sleep(seconds):
        sleeps.append(seconds)

    with capture_logs() as logs:
        await TransitTokenRenewer(client, sleep).run()
    assert not client.responses
    assert {path for path, _ in client.requests} == {"auth/token/renew-self"}
    return sleeps, [(entry["log_level"], entry["event"]) for entry in logs]


async def test_outage_and_recovery_are_each_logged_once():
    unavailable = SealUnavailable("connection refused")
    sleeps, logs = await run_renewer(RENEWED, unavailable, unavailable, unavailable, RENEWED, ENDLESS)
    assert sleeps == [20.0, RETRY_INTERVAL_SECONDS, RETRY_INTERVAL_SECONDS, RETRY_INTERVAL_SECONDS, 20.0]
    assert logs == [
        ("warning", "seal token renewal failed; retrying"),
        ("info", "seal token renewed"),
    ]


@pytest.mark.parametrize(
    "error", [SealRefused("permission denied"), TransitRequestRejected("400: lease is not renewable")]
)
async def test_rejected_token_renewal_is_logged_and_not_retried(error):
    assert (await run_renewer(error))[1] == [("warning", "seal token renewal rejected; not retrying")]
    assert (await run_renewer(RENEWED, error))[1] == [("error", "seal token can no longer be renewed")]


@pytest.mark.parametrize("response", [{}, {"lease_duration": "soon", "renewable": 1}, None, {"renewable": True}])
async def test_malformed_response_stops_the_renewer(response):
    assert await run_renewer(response) == ([], [])


async def test_expiring_non_renewable_token_logs_a_warning():
    assert (await run_renewer({"lease_duration": 60, "renewable": False}))[1] == [
        ("warning", "seal token is not renewable and will expire")
    ]
