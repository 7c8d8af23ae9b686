"""A jwt mount, and an OpenID provider that is real."""

import time

import pytest
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, running_provider
from support.harness.mounted import Clock, Mounted, a_mount, open_memory

from strongroom_node.auth.jwt import ENGINE

BACK = "http://localhost:8250/oidc/callback"


@pytest.fixture(scope="session")
def _running():
    with running_provider() as provider:
        yield provider


@pytest.fixture
def provider(_running):
    """The provider as it was in the beginning."""
    before = dict(vars(_running))
    _running.asked = []
    yield _running
    vars(_running).update(before)


class Methods(Mounted):
    """A mount with short ways to log in."""

    async def login(self, token, role="dev", address="127.0.0.1"):
        return (await self.request("update", "login", {"role": role, "jwt": token}, address=address)).login

    async def begin(self, redirect_uri=BACK, **more):
        """The address at which a user logs in."""
        return (await self.body("update", "oidc/auth_url", {"redirect_uri": redirect_uri, **more}))["auth_url"]

    async def finish(self, back, **more):
        return (await self.request("read", "oidc/callback", {**back, **more}, address="127.0.0.1")).login

    async def configure(self, provider, **more):
        """Have users log in at a provider."""
        given = {
            "oidc_discovery_url": provider.address,
            "oidc_discovery_ca_pem": provider.certificate,
            "oidc_client_id": CLIENT_ID,
            "oidc_client_secret": CLIENT_SECRET,
            "jwt_supported_algs": "ES256",
            "default_role": "people",
        }
        await self.request("update", "config", {**given, **more})


@pytest.fixture
async def mount():
    """Not configured. Its clock begins now, as providers have clocks of their own, and stands still."""
    clock = Clock(time.time())
    store = await open_memory(clock)
    yield Methods(store, ENGINE, a_mount("jwt", is_auth=True), clock)
    await store.close()


@pytest.fixture
async def people(mount, provider):
    """A mount whose users log in at the provider, with the role `people`."""
    await mount.configure(provider)
    await mount.request("update", "role/people", {"user_claim": "email", "allowed_redirect_uris": BACK})
    return mount


@pytest.fixture
async def issued(mount, provider):
    """A mount that takes the provider's tokens, with the role `dev`."""
    given = {"jwks_url": f"{provider.address}/jwks", "jwks_ca_pem": provider.certificate}
    await mount.request("update", "config", given)
    await mount.request("update", "role/dev", {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault"})
    provider.asked.clear()
    return mount
