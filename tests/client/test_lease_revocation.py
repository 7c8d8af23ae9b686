"""Ending a lease, against a server that rejects the revocation in each way."""

import asyncio

import pytest
from support.fakes.scripted_http import ScriptedServer, fail, respond

from strongroom_client import lease_revocation
from strongroom_client.lease_revocation import end_lease, is_token_invalid
from strongroom_client.session import Session
from strongroom_client.settings import Settings

DENIED = fail(403, "permission denied")
SHORTENED = respond(200, {"lease_duration": 1})
HINT = '. The token needs "update" on sys/leases/revoke/a/*'


async def end_scripted_lease(revocation, renewal, source_path="a") -> str:
    async with ScriptedServer() as server:
        server.scripts = {"sys/leases/revoke/a/1": [revocation], "sys/leases/renew": [renewal]}
        session = Session(Settings(server.address))
        try:
            return await end_lease(session, "a/1", source_path, "token")
        finally:
            await session.close()


@pytest.mark.parametrize(
    ("revocation", "renewal"),
    [(respond(), DENIED), (fail(403, "invalid token"), DENIED), (DENIED, SHORTENED)],
    ids=["revoked", "token revoked", "shortened"],
)
async def test_lease_that_is_revoked_or_shortened_gives_no_warning(revocation, renewal):
    assert await end_scripted_lease(revocation, renewal) == ""


@pytest.mark.parametrize(
    ("revocation", "renewal", "reason"),
    [
        (DENIED, DENIED, f"permission denied{HINT}"),
        (DENIED, respond(200, b""), HINT),
        (DENIED, respond(200, {"lease_duration": 2}), HINT),
        (fail(400, "invalid token"), SHORTENED, "status 400: invalid token"),
    ],
    ids=["denied", "empty", "too long", "other status"],
)
async def test_lease_that_stays_valid_gives_a_warning(revocation, renewal, reason):
    assert (await end_scripted_lease(revocation, renewal)).endswith(reason)


@pytest.mark.parametrize(("source_path", "namespace"), [("team/a", "team/"), ("team/sub/a", "team/sub/"), ("b", "")])
async def test_warning_names_the_permission_in_the_namespace_of_the_lease(source_path, namespace):
    assert (await end_scripted_lease(DENIED, DENIED, source_path)).endswith(f" on {namespace}sys/leases/revoke/a/*")


async def test_revocation_without_a_response_times_out(monkeypatch):
    monkeypatch.setattr(lease_revocation, "REVOKE_TIMEOUT_SECONDS", 0.01)
    assert (await end_scripted_lease(lambda _: asyncio.Event().wait(), DENIED)).endswith("a/1 timed out")


def test_error_without_a_response_says_nothing_about_the_token():
    assert not is_token_invalid(TimeoutError("invalid token"))
