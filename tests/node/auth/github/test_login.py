"""Logins with the GitHub tokens of members and non-members."""

import pytest
from support.fakes.vault import FakeResponse, running_fake
from support.harness.clients.external_groups import create_external_group, list_identity_policies
from support.harness.node import running_node

from strongroom_node.auth.github import ENGINE
from strongroom_node.auth.github import login as login_module
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, SystemUnreachable, Unavailable, UpstreamFailed
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def login(mount, token, **overrides):
    return await mount.request("update", "login", {"token": token}, **overrides)


async def test_policies_come_from_the_team_and_user_maps(mount, github):
    for path, value in (
        ("teams/dev-ops", "Ops,b"),
        ("teams/default", "all"),
        ("users/ann", "ann"),
        ("users/bob", "bob"),
        ("teams/secret", "other organizations name their teams as they like"),
    ):
        await mount.request("update", f"map/{path}", {"value": value})
    await mount.request("update", "config", {"token_policies": "conf", "token_ttl": 60})
    token = github.token("Ann", ["other", "acme"], {"acme": ["Dev Ops", "web"], "other": ["secret"]})
    result = (await login(mount, token)).login
    assert (result.token.policies, result.token.ttl) == (("all", "ann", "b", "ops", "conf"), 60)
    assert (result.display_name, result.alias, result.metadata) == ("Ann", "Ann", {"username": "Ann", "org": "acme"})
    assert result.groups == ["dev-ops", "Dev Ops", "web"]
    assert result.records == ("config", "team/default", "team/dev-ops", "user/ann")
    assert token not in repr(result)


async def test_login_fails_if_the_config_changes_during_the_github_call(mount, github, monkeypatch):
    real = login_module.fetch_token_owner

    async def reconfigure_first(*arguments):
        await mount.request("update", "config", {"token_policies": "fewer"})
        return await real(*arguments)

    monkeypatch.setattr(login_module, "fetch_token_owner", reconfigure_first)
    with pytest.raises(BadRequest, match="changed during the login"):
        await login(mount, github.token("ann", ["acme"], {"acme": []}))


@pytest.mark.parametrize(
    ("changed", "error"), [({"organization_id": 8}, PermissionDenied), ({"base_url": "https://new.test"}, BadRequest)]
)
async def test_membership_is_checked_against_the_current_config(mount, github, monkeypatch, changed, error):
    real = login_module.fetch_token_owner

    async def fetch_then_reconfigure(*arguments):
        result = await real(*arguments)
        await mount.request("update", "config", {"organization_id": 7, **changed})
        return result

    monkeypatch.setattr(login_module, "fetch_token_owner", fetch_then_reconfigure)
    with pytest.raises(error):
        await login(mount, github.token("ann", ["acme"], {"acme": []}))


async def test_teams_are_paginated_without_following_link_headers(mount, github):
    with running_fake() as other_server:
        github.lead_away = other_server.address
        token = github.token("ann", ["acme"], {"acme": [f"t{number}" for number in range(250)]})
        assert len((await login(mount, token)).login.groups) == 250
        assert not other_server.requests


async def test_non_member_and_unknown_token_are_denied(mount, github):
    with pytest.raises(PermissionDenied, match="not part of required org"):
        await login(mount, github.token("eve", ["other"], {"other": ["dev"]}))
    with pytest.raises(PermissionDenied, match="rejected the token"):
        await login(mount, "ghp_unknown")
    assert github.requests[-1].path == "/user", "an invalid token costs one request"


async def test_organization_is_identified_by_its_id(mount, github):
    token = github.token("ann", ["acme"])
    github.users[token]["orgs"][0]["login"] = "acme-new"
    assert "has changed" in (await login(mount, token)).warnings[0]
    impostor_token = github.token("eve", ["other"])
    github.users[impostor_token]["orgs"][0]["login"] = "acme"  # another organization took the released name
    with pytest.raises(PermissionDenied):
        await login(mount, impostor_token)


async def test_first_login_stores_a_missing_organization_id(mount, github):
    token = github.token("ann", ["acme"])
    github.organizations.clear()
    await mount.request("update", "config", {"organization": "Acme", "organization_id": 0})
    assert (await mount.body("read", "config"))["organization_id"] == 0
    await login(mount, token)
    assert (await mount.body("read", "config"))["organization_id"] == 7


@pytest.mark.parametrize("name", ["a/b", "+", "*", "../x", "a b", ""])
async def test_invalid_github_username_is_denied(mount, github, name):
    with pytest.raises(PermissionDenied):
        await login(mount, github.token(name, ["acme"]))


@pytest.mark.parametrize("token", ["", "a\r\nX-Admin: 1", "a b", "ä", "x" * 600])
async def test_malformed_token_is_rejected_without_calling_github(mount, github, token):
    request_count = len(github.requests)
    with pytest.raises(BadRequest):
        await login(mount, token)
    assert len(github.requests) == request_count


@pytest.mark.parametrize(
    ("status", "headers", "kind"),
    [
        (403, {}, PermissionDenied),
        (403, {"X-RateLimit-Remaining": "0"}, Unavailable),
        (429, {"Retry-After": "60"}, Unavailable),
        (302, {"Location": "http://127.0.0.1:9/"}, UpstreamFailed),
        (500, {}, SystemUnreachable),
        (200, {}, UpstreamFailed),
    ],
)
async def test_github_failures_map_to_distinct_errors(mount, github, status, headers, kind):
    github.refusal = FakeResponse(status, b"[" * 5000, headers)
    with pytest.raises(kind):
        await login(mount, github.token("ann", ["acme"]))


async def test_secondary_rate_limit_is_detected_from_the_message(mount, github):
    """GitHub's secondary rate limits can come without headers. A renewal that hits one must not count as denied."""
    body = b'{"message": "You have exceeded a secondary rate limit. Please wait a few minutes."}'
    token = github.token("ann", ["acme"])
    renewal = Request(Operation.RENEW, "auth/token/renew-self", auth=TokenEntry(key="h"), secret_data={"token": token})
    github.refusal = FakeResponse(403, body, {})
    with pytest.raises(Unavailable, match="rate limit"):
        await login(mount, token)
    with pytest.raises(Unavailable, match="rate limit"):
        await ENGINE.renew_login(mount.engine, renewal)


async def test_token_bound_cidrs_are_checked_before_calling_github(mount, github):
    await mount.request("update", "config", {"token_bound_cidrs": "10.0.0.0/8"})
    request_count = len(github.requests)
    with pytest.raises(PermissionDenied):
        await login(mount, github.token("ann", ["acme"]), address="192.0.2.1")
    assert len(github.requests) == request_count


async def test_renewal_rechecks_membership_and_teams(mount, github):
    await mount.request("update", "map/teams/dev", {"value": "dev"})
    github_token = github.token("ann", ["acme"], {"acme": ["dev", "web"]})
    entry = TokenEntry(key="h", policies=("default", "dev"), meta={"username": "ann"})
    request = Request(Operation.RENEW, "auth/token/renew-self", auth=entry, secret_data={"token": github_token})
    teams = github.users[github_token]["teams"]
    del teams[1]
    assert (await ENGINE.renew_login(mount.engine, request)).login.groups == ["dev"]
    del teams[0]
    with pytest.raises(BadRequest, match="policies have changed"):
        await ENGINE.renew_login(mount.engine, request)
    github.users.clear()
    with pytest.raises(PermissionDenied):
        await ENGINE.renew_login(mount.engine, request)


async def test_calls_of_a_login_share_a_connection(mount, github):
    github.keeps_alive, github.connection_count = True, 0
    await login(mount, github.token("ann", ["acme"], {"acme": []}))
    await mount.engine.close()
    assert github.connection_count == 1


async def test_login_requests_exactly_the_urls_that_vault_requests(mount, github):
    github.requests.clear()
    await login(mount, github.token("ann", ["acme"], {"acme": [f"team-{number}" for number in range(101)]}))
    assert [request.path for request in github.requests] == [
        "/user",
        "/user/orgs?per_page=100",
        "/user/teams?per_page=100",
        "/user/teams?page=2&per_page=100",
    ]
    assert {request.headers["Accept"] for request in github.requests} == {"application/vnd.github.v3+json"}


@pytest.mark.parametrize(("organizations", "is_renewal"), [([], False), ([], True), (["acme"], True)])
async def test_rejected_login_or_renewal_changes_no_membership(mount, github, organizations, is_renewal):
    config = mount.engine.get_config()
    async with running_node() as node:
        await node.request("update", "sys/auth/github", type="github")
        await node.request("update", "auth/github/config", organization="acme", base_url=config.base_url)
        await node.request("update", "auth/github/map/teams/dev", value="mapped")
        await create_external_group(node, "github", "dev")
        token = github.token("ann", ["acme"], {"acme": ["dev"]})
        auth = (await node.request("update", "auth/github/login", "", token=token)).auth
        assert auth.identity_policies == ["dev"]
        await create_external_group(node, "github", "ops")
        github.users[token] = github.users[
            github.token("ann", organizations, {name: ["ops"] for name in organizations})
        ]
        if is_renewal:
            await node.expect_error("update", "auth/token/renew-self", auth.client_token)
        else:
            await node.expect_error("update", "auth/github/login", "", token=token)
        assert await list_identity_policies(node, auth) == ["dev"]


async def test_renewal_past_a_lowered_max_ttl_changes_no_membership(mount, github):
    config = mount.engine.get_config()
    async with running_node() as node:
        await node.request("update", "sys/auth/github", type="github")
        await node.request("update", "auth/github/config", organization="acme", base_url=config.base_url)
        await create_external_group(node, "github", "dev")
        token = github.token("ann", ["acme"], {"acme": ["dev"]})
        auth = (await node.request("update", "auth/github/login", "", token=token)).auth
        github.users[token] = github.users[github.token("ann", ["acme"], {"acme": []})]
        node.time += 60
        await node.request("update", "auth/github/config", token_max_ttl=60)
        assert "past the max TTL" in str(await node.expect_error("update", "auth/token/renew-self", auth.client_token))
        assert await list_identity_policies(node, auth) == ["dev"]
        await node.request("update", "auth/github/config", token_max_ttl=120)
        await node.request("update", "auth/token/renew-self", auth.client_token)
        assert await list_identity_policies(node, auth) == []


async def test_deleting_a_user_mapping_revokes_its_tokens(mount, github):
    await mount.request("update", "map/users/ann", {"value": "mine"})
    result = (await login(mount, github.token("Ann", ["acme"], {"acme": []}))).login
    assert mount.describe_token(result) == "valid"
    await mount.request("delete", "map/users/ann")
    assert mount.describe_token(result) == "revoked"
