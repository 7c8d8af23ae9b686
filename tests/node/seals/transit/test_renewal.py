"""When a token is renewed, and what happens when it cannot be."""

import pytest
from structlog.testing import capture_logs

from strongroom_node.seals.transit.client import TransitRequestRejected, TransitResponse
from strongroom_node.seals.transit.renewal import RETRY_SECONDS, TransitTokenRenewer, compute_renewal_delay
from strongroom_storage.seal.errors import SealRefused, SealUnavailable


@pytest.mark.parametrize(
    ("lease", "is_renewable", "seconds"),
    [(3600, True, 2400), (60, True, 40), (1, True, 1), (0, True, None), (0, False, None), (3600, False, None)],
)
def test_renewal_comes_at_two_thirds(lease, is_renewable, seconds):
    assert compute_renewal_delay(lease, is_renewable=is_renewable) == seconds


class Client:
    """Prepared answers, one after the other."""

    def __init__(self, *answers):
        self.answers = list(answers)
        self.asked = []

    async def post(self, path, body):
        self.asked.append((path, body))
        answer = self.answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return TransitResponse(auth=answer)


RENEWED = {"lease_duration": 30, "renewable": True}
ENDLESS = {"lease_duration": 0, "renewable": False}


async def run(*answers):
    client, pauses = Client(*answers), []

    async def pause(seconds):
        pauses.append(seconds)

    with capture_logs() as logs:
        await TransitTokenRenewer(client, pause).run()
    assert not client.answers
    assert {path for path, _ in client.asked} == {"auth/token/renew-self"}
    return pauses, [(entry["log_level"], entry["event"]) for entry in logs]


async def test_an_outage_is_told_once_and_so_is_its_end():
    away = SealUnavailable("connection refused")
    pauses, logs = await run(RENEWED, away, away, away, RENEWED, ENDLESS)
    assert pauses == [20.0, RETRY_SECONDS, RETRY_SECONDS, RETRY_SECONDS, 20.0]
    assert logs == [
        ("warning", "seal token renewal failed; retrying"),
        ("info", "seal token renewed"),
    ]


@pytest.mark.parametrize(
    "refusal", [SealRefused("permission denied"), TransitRequestRejected("400: lease is not renewable")]
)
async def test_a_refusal_ends_it(refusal):
    assert (await run(refusal))[1] == [("warning", "seal token renewal rejected; not retrying")]
    assert (await run(RENEWED, refusal))[1] == [("error", "seal token can no longer be renewed")]


@pytest.mark.parametrize("odd", [{}, {"lease_duration": "soon", "renewable": 1}, None, {"renewable": True}])
async def test_an_odd_answer_ends_it(odd):
    assert await run(odd) == ([], [])


async def test_a_token_that_will_expire_is_told():
    assert (await run({"lease_duration": 60, "renewable": False}))[1] == [
        ("warning", "seal token is not renewable and will expire")
    ]
