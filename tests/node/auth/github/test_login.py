"""Logging in with tokens of members, and of others."""

import pytest
from support.fakes.vault import Answer, running_fake

from strongroom_node.auth.github import ENGINE
from strongroom_node.auth.github import login as login_module
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, Unavailable, UpstreamFailed
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def login(mount, token, **more):
    return await mount.request("update", "login", {"token": token}, **more)


async def test_policies_follow_teams_and_user(mount, github):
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
    answer = (await login(mount, token)).login
    assert (answer.token.policies, answer.token.ttl) == (("all", "ann", "b", "ops", "conf"), 60)
    assert (answer.display_name, answer.alias, answer.metadata) == ("Ann", "Ann", {"username": "Ann", "org": "acme"})
    assert answer.groups == ["dev-ops", "Dev Ops", "web"]
    assert answer.records == ("config", "team/default", "team/dev-ops", "user/ann")
    assert token not in repr(answer)


async def test_a_configuration_that_changes_while_github_is_asked_lets_nobody_in(mount, github, monkeypatch):
    real = login_module.fetch_token_owner

    async def slow(*asked):
        await mount.request("update", "config", {"token_policies": "fewer"})
        return await real(*asked)

    monkeypatch.setattr(login_module, "fetch_token_owner", slow)
    with pytest.raises(BadRequest, match="changed during the login"):
        await login(mount, github.token("ann", ["acme"], {"acme": []}))


@pytest.mark.parametrize(
    ("changed", "error"), [({"organization_id": 8}, PermissionDenied), ({"base_url": "https://new.test"}, BadRequest)]
)
async def test_who_is_a_member_is_decided_by_the_organization_of_today(mount, github, monkeypatch, changed, error):
    real = login_module.fetch_token_owner

    async def slow(*asked):
        found = await real(*asked)
        await mount.request("update", "config", {"organization_id": 7, **changed})
        return found

    monkeypatch.setattr(login_module, "fetch_token_owner", slow)
    with pytest.raises(error):
        await login(mount, github.token("ann", ["acme"], {"acme": []}))


async def test_pages_are_asked_for_and_links_not_followed(mount, github):
    with running_fake() as thief:
        github.lead_away = thief.address
        token = github.token("ann", ["acme"], {"acme": [f"t{number}" for number in range(250)]})
        assert len((await login(mount, token)).login.groups) == 250
        assert not thief.asked


async def test_who_is_no_member_is_refused(mount, github):
    with pytest.raises(PermissionDenied, match="not part of required org"):
        await login(mount, github.token("eve", ["other"], {"other": ["dev"]}))
    with pytest.raises(PermissionDenied, match="rejected the token"):
        await login(mount, "ghp_unknown")
    assert github.asked[-1].path == "/user", "a bad token costs one question"


async def test_an_organization_is_known_by_its_number(mount, github):
    token = github.token("ann", ["acme"])
    github.users[token]["orgs"][0]["login"] = "acme-new"
    assert "has changed" in (await login(mount, token)).warnings[0]
    thief = github.token("eve", ["other"])
    github.users[thief]["orgs"][0]["login"] = "acme"  # the name was free to take
    with pytest.raises(PermissionDenied):
        await login(mount, thief)


async def test_the_first_login_tells_the_number_where_nobody_did(mount, github):
    token = github.token("ann", ["acme"])
    github.organizations.clear()
    await mount.request("update", "config", {"organization": "Acme", "organization_id": 0})
    assert (await mount.body("read", "config"))["organization_id"] == 0
    await login(mount, token)
    assert (await mount.body("read", "config"))["organization_id"] == 7


@pytest.mark.parametrize("name", ["a/b", "+", "*", "../x", "a b", ""])
async def test_names_that_github_would_not_give(mount, github, name):
    with pytest.raises(PermissionDenied):
        await login(mount, github.token(name, ["acme"]))


@pytest.mark.parametrize("token", ["", "a\r\nX-Admin: 1", "a b", "ä", "x" * 600])
async def test_what_is_no_token(mount, github, token):
    asked = len(github.asked)
    with pytest.raises(BadRequest):
        await login(mount, token)
    assert len(github.asked) == asked


@pytest.mark.parametrize(
    ("status", "headers", "kind"),
    [
        (403, {}, PermissionDenied),
        (403, {"X-RateLimit-Remaining": "0"}, Unavailable),
        (429, {"Retry-After": "60"}, Unavailable),
        (302, {"Location": "http://127.0.0.1:9/"}, UpstreamFailed),
        (500, {}, UpstreamFailed),
        (200, {}, UpstreamFailed),
    ],
)
async def test_failures_are_told_apart(mount, github, status, headers, kind):
    github.refusal = Answer(status, b"[" * 5000, headers)
    with pytest.raises(kind):
        await login(mount, github.token("ann", ["acme"]))


async def test_a_limit_may_be_told_in_words_only(mount, github):
    """GitHub's secondary limits: the headers may be missing. Who is refused for that keeps the token."""
    words = b'{"message": "You have exceeded a secondary rate limit. Please wait a few minutes."}'
    token = github.token("ann", ["acme"])
    renewal = Request(Operation.RENEW, "auth/token/renew-self", auth=TokenEntry(key="h"), secret_data={"token": token})
    github.refusal = Answer(403, words, {})
    with pytest.raises(Unavailable, match="rate limit"):
        await login(mount, token)
    with pytest.raises(Unavailable, match="rate limit"):
        await ENGINE.renew_login(mount.engine, renewal)


async def test_addresses_are_bound_first(mount, github):
    await mount.request("update", "config", {"token_bound_cidrs": "10.0.0.0/8"})
    asked = len(github.asked)
    with pytest.raises(PermissionDenied):
        await login(mount, github.token("ann", ["acme"]), address="192.0.2.1")
    assert len(github.asked) == asked


async def test_renewal_asks_again(mount, github):
    await mount.request("update", "map/teams/dev", {"value": "dev"})
    github_token = github.token("ann", ["acme"], {"acme": ["dev", "web"]})
    entry = TokenEntry(key="h", policies=("default", "dev"), meta={"username": "ann"})
    asked = Request(Operation.RENEW, "auth/token/renew-self", auth=entry, secret_data={"token": github_token})
    teams = github.users[github_token]["teams"]
    del teams[1]
    assert (await ENGINE.renew_login(mount.engine, asked)).login.groups == ["dev"]
    del teams[0]
    with pytest.raises(BadRequest, match="policies have changed"):
        await ENGINE.renew_login(mount.engine, asked)
    github.users.clear()
    with pytest.raises(PermissionDenied):
        await ENGINE.renew_login(mount.engine, asked)
