"""The trash reaches the secondary site, and a lost deletion is reported."""

import pytest

from strongroom_node.sdk.errors import NotFound, PermissionDenied

pytestmark = pytest.mark.integration


async def fill(site):
    """Create the namespace `team` and the auth method `people`, and return a token of each."""
    await site.request("update", "sys/namespaces/team")
    await site.request("update", "team/sys/mounts/kv", type="kv")
    await site.request("update", "team/kv/db", password="old")
    await site.request("update", "sys/auth/people", type="userpass")
    await site.request("update", "auth/people/users/ann", password="pw")
    login = await site.request("update", "auth/people/login/ann", password="pw")
    created = await site.request("update", "team/auth/token/create-orphan", policies=["default"])
    return login.auth.client_token, created.auth.client_token


async def delete(pair):
    await pair.east.request("delete", "sys/auth/people")
    await pair.east.request("delete", "sys/namespaces/team")
    await pair.until(lambda: pair.east.core.components.scope.view("namespaces/trash/").walk())


async def assert_revoked(site, tokens):
    for token in tokens:
        with pytest.raises(PermissionDenied):
            await site.read("auth/token/lookup-self", token=token)


async def test_promoted_secondary_restores_from_the_trash_without_the_tokens(pair):
    tokens = await fill(pair.east)
    await pair.link()
    await delete(pair)
    await pair.converge(pair.east, pair.west)
    with pytest.raises(NotFound):
        await pair.west.read("team/kv/db")
    await pair.partition()
    await pair.west.dr("secondary/promote", force=True)
    for path in ("auth/people", "namespaces/team"):
        await pair.west.request("update", f"sys/trash/{path}")
    assert await pair.west.read("team/kv/db") == {"password": "old"}
    assert (await pair.west.request("update", "auth/people/login/ann", password="pw")).auth.client_token
    await assert_revoked(pair.west, tokens)


async def test_lost_deletion_is_reported_and_its_tokens_stay_revoked_after_a_forced_promotion(pair):
    tokens = await fill(pair.east)
    await pair.link()
    await pair.partition()
    await delete(pair)
    await pair.west.dr("secondary/promote", force=True)
    pair.is_partitioned = False
    await pair.until(lambda: pair.west.core.replication.store.state.merged_loss_report_id)
    changes = (await pair.west.read("sys/replication/dr/lost"))["changes"]
    assert {"sys/auth/people", "sys/namespaces/team"} <= {change["path"].removesuffix("/") for change in changes}
    await assert_revoked(pair.west, tokens)
