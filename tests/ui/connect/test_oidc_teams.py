"""The guide for OpenID Connect with several teams, also on the mounts of earlier releases."""

from dataclasses import replace
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, running_provider

REDIRECT_URI = "http://localhost:8250/oidc/callback"


@pytest.fixture
def guide(dev_guide):
    return dev_guide


@pytest.fixture
def provider():
    with running_provider() as started:
        yield started


def log_in(guide, provider, *groups, role="", **claims):
    """Log in as the CLI does, and return the `auth` block, or None if the login is rejected."""
    provider.user = {"sub": "00u1", "email": "ann@example.org", "email_verified": True, "groups": groups, **claims}
    url = guide.api.write("auth/oidc/oidc/auth_url", role=role, redirect_uri=REDIRECT_URI)["data"]["auth_url"]
    status, body = guide.api.send("GET", f"auth/oidc/oidc/callback?{urlencode(provider.browse(url))}")
    assert status == 200 or "error validating claims" in str(body), body
    return body.get("auth")


def list_policies(guide, provider, *groups, **options):
    return sorted(set(log_in(guide, provider, *groups, **options)["policies"]) - {"default"})


def save_team(guide, name, group=None):
    if group is None:
        guide.tab.page.get_by_label("Who may log in").select_option("everyone")
    guide.fill({"Team name": name, "Secret or folder in secret/": f"{name}/", **({"Group": group} if group else {})})
    guide.advance("Save team", "Test")


def write_team_role(guide, name, **changes):
    """Write a role as the guide of 0.5.0 did."""
    role = {
        "allowed_redirect_uris": [REDIRECT_URI],
        "user_claim": "email",
        "groups_claim": "groups",
        "bound_claims": {"groups": name, "email_verified": [True, "true"]},
        "token_policies": [f"oidc-{name}"],
        "token_ttl": "8h",
        "token_max_ttl": "24h",
    }
    guide.api.write(f"auth/oidc/role/{name}", **role | changes)


@pytest.fixture
def existing_mount(guide, provider):
    guide.api.write("sys/auth/oidc", type="oidc")
    issuer = {"oidc_discovery_url": provider.address, "oidc_discovery_ca_pem": provider.certificate}
    client = {"oidc_client_id": CLIENT_ID, "oidc_client_secret": CLIENT_SECRET, "jwt_supported_algs": "ES256"}
    guide.api.write("auth/oidc/config", **issuer, **client, default_role="dev")


def test_each_team_logs_in_without_a_role_name_and_gets_only_its_own_secrets(guide, provider):
    guide.api.write("identity/group", name="platform", policies=["unrelated"])
    guide.open("oidc")
    guide.fill({"Issuer URL": provider.address, "Client ID": CLIENT_ID, "Client secret": CLIENT_SECRET})
    guide.fill({"Provider's CA certificate": provider.certificate})
    guide.advance("Continue", "Access")
    save_team(guide, "dev", "dev")
    guide.run_again("oidc")
    save_team(guide, "platform", "mistyped")
    guide.advance("Back", "Access")
    save_team(guide, "platform", "Platform, EU")

    assert list_policies(guide, provider, "dev", "mistyped") == ["oidc-dev"]
    assert list_policies(guide, provider, "dev", "Platform, EU") == ["oidc-dev", "oidc-platform"]
    auth = log_in(guide, provider, "Platform, EU")
    member = replace(guide.api, token=auth["client_token"])
    assert [member.send("GET", f"secret/data/{team}/db")[0] for team in ("platform", "dev")] == [404, 403]
    guide.tab.go(f"identity/entity/id/{auth['entity_id']}?namespace={guide.api.namespace}")
    guide.tab.expect_text("Group oidc-platform")
    for groups in ([], ["mistyped"], ["dev2"], ["Platform"]):
        assert log_in(guide, provider, *groups) is None
    assert log_in(guide, provider, "dev", email_verified=False) is None
    assert guide.api.read("identity/group/name/platform")["policies"] == ["unrelated"]
    assert member.send("GET", "secret/data/platform/db")[0] == 404  # a rejected login changes no membership

    guide.run_again("oidc")
    save_team(guide, "logs", "dev")
    assert list_policies(guide, provider, "dev") == ["oidc-dev", "oidc-logs"]
    assert member.send("GET", "secret/data/platform/db")[0] == 403
    guide.tab.page.evaluate("localStorage.clear()")  # the method of the last login takes precedence
    guide.tab.page.get_by_role("button", name="Log out").click()
    expect(guide.tab.page.get_by_label("Method")).to_have_value("oidc/")
    expect(guide.tab.page.get_by_label("Method")).to_contain_text("OIDC at another path")


@pytest.mark.usefixtures("existing_mount")
@pytest.mark.parametrize("group", ["data", None], ids=["group", "everyone"])
def test_roles_for_single_teams_keep_working_and_no_other_team_gains_their_policies(guide, provider, group):
    write_team_role(guide, "dev")
    write_team_role(guide, "ops")
    write_team_role(guide, "admins", token_bound_cidrs="192.0.2.0/24")
    before = log_in(guide, provider, "dev")
    guide.open("oidc")
    guide.advance("Continue", "Access")
    guide.tab.expect_text("Saving moves its policies (oidc-dev)")
    guide.tab.expect_text("cannot be renewed")
    merge = guide.tab.page.get_by_label("Also create groups with the policies of ops")
    expect(merge).not_to_be_checked()
    merge.check()
    if group:
        guide.check_page("conversion")
    save_team(guide, "data", group)

    assert list_policies(guide, provider, "data", "admins") == ["oidc-data"]
    assert list_policies(guide, provider, "data", "dev", "ops") == ["oidc-data", "oidc-dev", "oidc-ops"]
    for team in ("dev", "ops"):
        for role in ("", team):
            assert f"oidc-{team}" in list_policies(guide, provider, team, role=role)
    assert (log_in(guide, provider, "admins") is None) == bool(group)
    assert log_in(guide, provider, "data", email_verified=False) is None
    assert log_in(guide, provider, "dev")["entity_id"] == before["entity_id"]
    token = {"token": before["client_token"]}
    assert "oidc-dev" in guide.api.write("auth/token/lookup", **token)["data"]["policies"]
    assert "log in again" in str(guide.api.send("POST", "auth/token/renew", token))


@pytest.mark.usefixtures("existing_mount")
def test_conversion_does_not_replace_a_change_that_is_saved_at_the_same_moment(guide):
    write_team_role(guide, "dev")
    guide.open("oidc")
    guide.advance("Continue", "Access")
    guide.fill({"Team name": "data", "Secret or folder in secret/": "data/", "Group": "data"})
    guide.tab.save_just_before("auth/oidc/role/dev", lambda: write_team_role(guide, "dev", token_ttl="5m"))
    guide.expect_error("Save team", "has changed since it was read")
    assert guide.api.read("auth/oidc/role/dev")["token_ttl"] == 300


@pytest.mark.usefixtures("existing_mount")
def test_a_role_for_everyone_keeps_its_settings_and_going_back_keeps_later_changes(guide, provider):
    write_team_role(guide, "dev", groups_claim="", bound_claims={}, user_claim="sub", claim_mappings={"email": "email"})
    guide.open("oidc")
    guide.advance("Continue", "Access")
    guide.tab.page.get_by_label("The provider sends the groups claim").check()
    save_team(guide, "ops", "ops")
    assert list_policies(guide, provider, "ops") == ["oidc-dev", "oidc-ops"]
    assert list_policies(guide, provider, "other") == ["oidc-dev"]

    guide.api.write("auth/oidc/role/dev", bound_claims={"hd": "example.org"})
    guide.advance("Back", "Access")
    guide.expect_error("Save team", "The role dev was changed in the meantime")
    assert log_in(guide, provider, "ops") is None
    guide.tab.go(f"identity/entity/id/?namespace={guide.api.namespace}")
    guide.tab.expect_text("ann@example.org (oidc)")


@pytest.mark.usefixtures("existing_mount")
def test_a_restricted_role_is_not_converted_while_another_role_lacks_its_restriction(guide, provider):
    write_team_role(guide, "ops")
    write_team_role(guide, "dev")
    guide.open("oidc")
    guide.advance("Continue", "Access")
    guide.fill({"Team name": "data", "Secret or folder in secret/": "data/", "Group": "data"})
    for name, restriction in (
        ("bound_claims.acr", {"bound_claims": {"groups": "dev", "acr": "mfa"}}),
        ("token_bound_cidrs", {"token_bound_cidrs": "192.0.2.0/24"}),
        ("bound_subject", {"bound_subject": "00u2"}),
        ("max_age", {"max_age": 60}),
    ):
        guide.api.send("DELETE", "auth/oidc/role/dev")
        write_team_role(guide, "dev", **restriction)
        guide.expect_error("Save team", name)
        assert list_policies(guide, provider, "dev", "ops", role="ops") == ["oidc-ops"]
    write_team_role(guide, "ops", max_age=60)
    guide.advance("Save team", "Test")
