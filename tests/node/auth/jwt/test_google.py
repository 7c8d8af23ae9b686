"""Groups and custom schemas from Google's Directory API."""

import pytest
from support.fakes.directories import ADMIN, FakeGoogle
from support.fakes.vault import running_fake

from strongroom_node.auth.jwt import google
from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration

PARENTS = {
    "ann@example.org": ["dev@example.org", "ops@example.net"],
    "dev@example.org": ["staff@example.org"],
    "ops@example.net": [],
    "staff@example.org": ["all@example.org", "dev@example.org"],
    "all@example.org": [],
}


@pytest.fixture(autouse=True)
def directory(monkeypatch):
    monkeypatch.delenv("GOOGLE_APPLICATION_CREDENTIALS", raising=False)
    with running_fake(vault=FakeGoogle(PARENTS, {"Job": {"team": "shop"}, "Pay": {"grade": 7}})) as fake:
        monkeypatch.setattr(google, "DIRECTORY_URL", fake.address)
        yield fake


@pytest.fixture
def log_in(oidc_mount, provider, directory):
    """Return a function that configures the provider and the role, and logs in."""

    async def log_in(role=None, **settings):
        account = {"gsuite_service_account": directory.key_file, "gsuite_admin_impersonate": ADMIN}
        await oidc_mount.configure(provider, provider_config={"provider": "gsuite", **account, **settings})
        await oidc_mount.request("update", "role/people", role or {"groups_claim": "groups"})
        return await oidc_mount.finish(provider.browse(await oidc_mount.start_login()))

    return log_in


@pytest.mark.parametrize(
    ("settings", "groups"),
    [
        ({}, "dev ops"),
        ({"domain": "example.org"}, "dev"),
        ({"groups_recurse_max_depth": 1}, "dev ops staff"),
        ({"groups_recurse_max_depth": "9"}, "dev ops staff all"),
    ],
)
async def test_groups_are_searched_to_the_configured_depth(log_in, directory, settings, groups):
    login = await log_in(fetch_groups=True, **settings)
    assert all("@" in group for group in login.groups)
    assert [group.partition("@")[0] for group in login.groups] == groups.split()
    assert directory.paths().count("POST /token") == 1


async def test_custom_schemas_and_groups_become_claims(log_in):
    role = {"claim_mappings": {"/Job/team": "team", "/Pay/grade": "grade"}, "groups_claim": "/google/groups"}
    role["bound_claims"] = {"/google/groups": "dev@example.org"}
    login = await log_in(role, fetch_groups=True, fetch_user_info=True, user_custom_schemas="Job")
    assert login.metadata == {"role": "people", "team": "shop"}


async def test_service_account_key_can_be_a_file_and_is_never_returned(log_in, oidc_mount, directory, tmp_path):
    (tmp_path / "key.json").write_text(directory.key_file)
    assert (await log_in(fetch_groups=True, gsuite_service_account=str(tmp_path / "key.json"))).groups
    expected = {"provider": "gsuite", "gsuite_admin_impersonate": ADMIN, "fetch_groups": True}
    assert (await oidc_mount.body("read", "config"))["provider_config"] == expected


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"gsuite_admin_impersonate": ""}, "status 403 .PERMISSION_DENIED"),
        ({"groups_recurse_max_depth": 9}, "exceeded 3 requests"),
        ({"groups_recurse_max_depth": -1}, "invalid provider_config.*groups_recurse_max_depth"),
        ({"gsuite_service_account": '{"client_email": "a", "private_key": "b"}'}, "neither a service account's JSON"),
        ({"gsuite_service_account": "missing.json"}, "neither a service account's JSON"),
        ({"gsuite_service_account": "", "impersonate_principal": "a"}, "impersonate_principal.*not supported"),
    ],
)
async def test_a_failed_lookup_fails_the_login(log_in, monkeypatch, settings, message):
    monkeypatch.setattr(google, "GROUP_REQUESTS_MAX", 3)
    with pytest.raises(BadRequest, match=message):
        await log_in(fetch_groups=True, **settings)


async def test_user_that_is_a_dot_segment_reaches_no_other_route(log_in, provider, directory):
    provider.user = {"sub": "..", "email": ".."}
    with pytest.raises(BadRequest, match="cannot be a name"):
        await log_in(fetch_user_info=True, user_custom_schemas="Job")
    assert not directory.requests
