"""Groups from Microsoft Graph."""

import pytest
from support.fakes.directories import FakeGraph
from support.fakes.vault import TLSServer, running_fake

from strongroom_node.auth.jwt import entra
from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration

MANY = [f"group-{number}" for number in range(250)]
LEGACY_ENDPOINT = "https://graph.windows.net/tenant-1/users/ann/getMemberObjects"


@pytest.fixture(autouse=True)
def graph(provider, monkeypatch):
    def find_owner(token):
        return "ann" if token in provider.tokens else {"anns": "ann", "bobs": "bob"}.get(token)

    with running_fake(TLSServer, FakeGraph(find_owner, {"ann": MANY, "bob": ["admins"]}), ca=provider.ca) as fake:
        monkeypatch.setattr(entra, "GRAPH_URLS", dict.fromkeys(entra.GRAPH_URLS, fake.address))
        yield fake


async def configure(oidc_mount, provider, **settings):
    await oidc_mount.configure(provider, provider_config={"provider": "azure", **settings})
    await oidc_mount.request("update", "role/people", {"groups_claim": "groups"})
    role = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault", "groups_claim": "groups"}
    await oidc_mount.request("update", "role/dev", role)


async def log_in(oidc_mount, provider):
    return await oidc_mount.finish(provider.browse(await oidc_mount.start_login()))


def build_overage_claims(endpoint):
    return {"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {"endpoint": endpoint}}}


async def test_groups_claim_in_the_token_causes_no_graph_request(oidc_mount, provider, graph):
    await configure(oidc_mount, provider)
    assert (list((await log_in(oidc_mount, provider)).groups), graph.requests) == (["dev", "ops"], [])


@pytest.mark.parametrize("endpoint", [LEGACY_ENDPOINT, "https://graph.microsoft.com/v1.0/users/ann/getMemberObjects"])
async def test_groups_overage_is_resolved_before_bound_claims_are_checked(oidc_mount, provider, endpoint):
    await configure(oidc_mount, provider)
    await oidc_mount.request("update", "role/people", {"bound_claims": {"groups": "group-249"}})
    provider.user = {"sub": "ann", "email": "ann@example.org", **build_overage_claims(endpoint)}
    assert list((await log_in(oidc_mount, provider)).groups) == MANY


async def test_access_token_is_sent_only_to_microsoft_graph(oidc_mount, provider, graph):
    await configure(oidc_mount, provider)
    provider.user = {
        "sub": "ann",
        "email": "ann@example.org",
        **build_overage_claims(f"{graph.address}/v1.0/me/getMemberObjects"),
    }
    with pytest.raises(BadRequest, match="does not point to Microsoft Graph"):
        await log_in(oidc_mount, provider)
    assert not graph.requests


async def test_fetch_groups_replaces_the_groups_claim_with_groups_from_graph(oidc_mount, provider, graph):
    await configure(oidc_mount, provider, fetch_groups="true")
    assert list((await log_in(oidc_mount, provider)).groups) == MANY
    assert graph.paths() == ["POST /v1.0/me/getMemberObjects"]
    assert (await oidc_mount.body("read", "config"))["provider_config"] == {"provider": "azure", "fetch_groups": "true"}


@pytest.mark.parametrize("fetch_groups", [False, True])
async def test_jwt_login_gets_only_the_groups_of_its_own_user(oidc_mount, provider, fetch_groups):
    await configure(oidc_mount, provider, fetch_groups=fetch_groups)
    login = {"role": "dev", "jwt": provider.sign(oid="ann", **build_overage_claims(LEGACY_ENDPOINT))}
    response = await oidc_mount.request("update", "login", {**login, "distributed_claim_access_token": "anns"})
    assert list(response.login.groups) == MANY
    for token, message in (("bobs", "403 .Authorization_RequestDenied"), ("", "needs an access token")):
        with pytest.raises(BadRequest, match=message):
            await oidc_mount.request("update", "login", {**login, "distributed_claim_access_token": token})
