"""Passkeys at a secondary site, after its promotion, and after a restore."""

import pytest
from support.fakes.passkey import SoftwarePasskey
from support.harness.raft_node import Body, running_raft_node
from support.harness.usage import rule
from support.samples.passkeys import ORIGIN, RelyingParty

from strongroom_node.sdk.errors import PermissionDenied, RedirectToActive

pytestmark = pytest.mark.integration

PATH = "sys/mounts"
SNAPSHOT = "sys/storage/raft/snapshot"


class SiteClient:
    """Sends the requests of a `RelyingParty` to `site`."""

    def __init__(self, site):
        self.site = site

    async def request(self, operation, path, token="root", body=(), /, **fields):
        return await self.site.request(operation, path, token=None if token == "root" else token, body=body, **fields)


async def test_only_the_primary_issues_and_accepts_challenges_and_a_promotion_keeps_them_single_use(pair):
    client = SiteClient(pair.east)
    party = await RelyingParty(client).set_up()
    await party.root("sys/policies/acl/people", policy=rule(PATH, "read", extra='mfa_methods = ["passkey"]'))
    ann = await party.add_person("ann")
    ann.passkey = SoftwarePasskey(ORIGIN, is_synced=True)  # so that no signature counter hides a replay
    await ann.enroll_by_invitation()
    await party.enforce()
    await pair.link()

    async def send(assertion):
        return await client.request("read", PATH, ann.token, headers={"X-Vault-MFA": f"passkey:{assertion}"})

    used, unused = [await ann.sign("request", operation="read", path=PATH) for _ in range(2)]
    assert await send(used)
    await pair.converge(pair.east, pair.west)
    await pair.partition()
    login_id = await ann.start_login()

    client.site = pair.west
    with pytest.raises(RedirectToActive):
        await send(unused)
    with pytest.raises(RedirectToActive):  # and not "invalid request ID", although this site lacks the login
        await ann.challenge("login", mfa_request_id=login_id)

    await pair.west.dr("secondary/promote", force=True)
    with pytest.raises(PermissionDenied, match="already been used"):
        await send(used)
    assert await send(unused)
    assert (await ann.log_in()).client_token


@pytest.mark.parametrize("exact", [False, True])
async def test_passkey_whose_counter_is_ahead_of_a_restored_snapshot_logs_in(tmp_path, exact):
    async with running_raft_node(tmp_path) as node:
        party = await RelyingParty(SiteClient(node)).set_up()
        ann = await party.add_person("ann")
        await ann.enroll_by_invitation()
        await party.enforce()
        response = await node.request("read", SNAPSHOT)
        archive = b"".join([chunk async for chunk in response.stream.pieces])
        login_id = await ann.start_login()
        assertion = await ann.sign("login", mfa_request_id=login_id)
        assert (await ann.validate(login_id, assertion)).client_token
        await node.request("update", SNAPSHOT, upload=Body(archive), exact=exact)
        with pytest.raises(PermissionDenied, match="not issued" if exact else "sign count"):
            await ann.validate(await ann.start_login(), assertion)
        assert (await ann.log_in()).client_token
