"""The errors of a joining node that cannot reach a member, and its retries."""

import asyncio
import ssl
from types import SimpleNamespace

import pytest
import trustme
from aiohttp import web
from aiohttp.test_utils import TestServer
from support.servers.server import free_port

from strongroom_cluster.formats import PREVIOUS_RELEASE
from strongroom_cluster.network.join import (
    CHALLENGE_TTL_SECONDS,
    NEW_CHALLENGE_ADVICE,
    JoinCandidate,
    JoinChallenger,
    JoinRejected,
    solve_challenge,
)
from strongroom_node.ha.join.client import JoinClient, JoinUnavailable
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_storage.crypto.secret import SecretBytes

RESTORING = "status 503 a snapshot is being restored; retry when the restore has completed"
STALE_CHALLENGE = "status 400 the challenge has expired or was not issued by this node: request a new one"


class ScriptedClient(JoinClient):
    """A client whose attempts are rejected for the listed reasons, and then succeed."""

    def __init__(self, *reasons):
        super().__init__(JoinCandidate("two", "127.0.0.1:8201", False, 1), [])
        self.reasons = list(reasons)

    async def request_invitation(self):
        return SimpleNamespace(address="https://one.example")

    async def _request_grant(self, invitation, join_key):
        if self.reasons:
            raise JoinUnavailable(self.reasons.pop(0))
        return "grant"

    async def join(self):
        return await self.request_grant(await self.request_invitation(), None)


async def test_join_is_retried_if_a_completed_restore_invalidated_the_challenge():
    assert await ScriptedClient(RESTORING, STALE_CHALLENGE).join() == "grant"


@pytest.mark.parametrize("reasons", [[RESTORING] * 2, [STALE_CHALLENGE] * 3])
async def test_join_retries_are_limited_and_report_the_last_rejection(reasons):
    with pytest.raises(JoinUnavailable, match=reasons[-1]):
        await ScriptedClient(*reasons).join()


def test_error_text_that_triggers_a_join_retry_is_unchanged_since_release_0_4():
    """Members of that release send only this text, so rewording it would disable the retry during an upgrade."""
    assert NEW_CHALLENGE_ADVICE == "request a new one"


def provoke_rejection(cause: str) -> str:
    """Return a real member's rejection, as the client reports it."""
    key = SecretBytes(bytes(32))
    candidate = JoinCandidate("two", "127.0.0.1:8201")
    challenger = JoinChallenger(key)
    challenge = challenger.issue_challenge(candidate.node_id, 0.0)
    proof = bytes(32) if cause == "wrong proof" else solve_challenge(key, challenge, candidate)
    if cause == "used":
        challenger.verify_proof(challenge, proof, candidate, 0.0)
    if cause == "restored":
        challenger = JoinChallenger(key)
    with pytest.raises(JoinRejected) as raised:
        challenger.verify_proof(challenge, proof, candidate, CHALLENGE_TTL_SECONDS if cause == "expired" else 0.0)
    return f"status 400 {raised.value}"


@pytest.mark.parametrize("cause", ["expired", "used", "restored"])
async def test_join_is_retried_after_each_rejection_that_a_new_challenge_resolves(cause):
    assert await ScriptedClient(RESTORING, provoke_rejection(cause)).join() == "grant"


async def test_join_gets_no_additional_retry_after_a_wrong_proof_for_the_challenge():
    with pytest.raises(JoinUnavailable, match="different seal"):
        await ScriptedClient(RESTORING, provoke_rejection("wrong proof")).join()


async def expect_join_error(port: int, ca: trustme.CA) -> str:
    target = JoinTarget(f"https://localhost:{port}", ca_certificate=ca.cert_pem.bytes().decode())
    with pytest.raises(JoinUnavailable) as raised:
        await JoinClient(JoinCandidate("two", "127.0.0.1:8201", False, 1), [target]).request_invitation()
    return str(raised.value)


async def test_join_error_for_an_unreachable_member_has_the_same_message_on_each_attempt() -> None:
    """Otherwise the log limiter would not recognize the repetition, and would log a line every two seconds."""
    port, ca = free_port(), trustme.CA()
    message = f"https://localhost:{port}: Connection refused"
    assert [await expect_join_error(port, ca) for _ in range(2)] == [message, message]


async def test_certificate_host_name_mismatch_is_reported() -> None:
    ca, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("one.example").configure_cert(context)
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0, ssl=context)
    async with server:
        message = await expect_join_error(server.sockets[0].getsockname()[1], ca)
    assert "Hostname mismatch, certificate is not valid for 'localhost'" in message
    assert "object" not in message


async def request_invitation_from(version: str):
    """Request an invitation from a member whose seal status has this version."""
    data = {"join_key": "AA==", "seal_config": {"type": "shamir", "secret_shares": 1, "secret_threshold": 1}}

    async def respond(request: web.Request) -> web.Response:
        return web.json_response({"version": version} if request.path == "/v1/sys/seal-status" else {"data": data})

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", respond)
    async with TestServer(app) as server:
        target = JoinTarget(api_address=f"http://127.0.0.1:{server.port}")
        return await JoinClient(JoinCandidate("two", "127.0.0.1:8201"), [target]).request_invitation()


@pytest.mark.parametrize("release", ["0.1.0", "0.9.0", "0.9.0.post1.gabcdef"])
async def test_invitation_of_an_older_release_is_rejected_with_the_remedy(release):
    with pytest.raises(JoinUnavailable, match=r"the member runs 0\..*stop all nodes"):
        await request_invitation_from(f"1.21.0+strongroom.{release}.ent")


@pytest.mark.parametrize("version", [f"1.21.0+strongroom.{PREVIOUS_RELEASE}.ent", "1.21.0+strongroom.0.100.0.ent", ""])
async def test_invitation_of_a_supported_or_unknown_release_is_accepted(version):
    assert (await request_invitation_from(version)).seal_kind == "shamir"
