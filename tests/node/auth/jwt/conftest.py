"""Fixtures for the jwt auth method: mounts, and a working OpenID provider."""

import time

import pytest
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, running_provider
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.auth.jwt import ENGINE

BACK = "http://localhost:8250/oidc/callback"


@pytest.fixture(scope="session")
def _running():
    with running_provider() as provider:
        yield provider


@pytest.fixture
def provider(_running):
    """Yield the shared provider, and restore its initial state afterwards."""
    before = dict(vars(_running))
    _running.requests = []
    yield _running
    vars(_running).update(before)


class JWTMount(Mounted):
    """A jwt mount with helpers for JWT and OIDC logins."""

    async def login(self, token, role="dev", address="127.0.0.1"):
        return (await self.request("update", "login", {"role": role, "jwt": token}, address=address)).login

    async def start_login(self, redirect_uri=BACK, **extra_fields):
        """Start an OIDC login and return the authorization URL."""
        return (await self.body("update", "oidc/auth_url", {"redirect_uri": redirect_uri, **extra_fields}))["auth_url"]

    async def finish(self, callback, **extra_fields):
        return (await self.request("read", "oidc/callback", {**callback, **extra_fields}, address="127.0.0.1")).login

    async def configure(self, provider, **extra_fields):
        """Configure OIDC logins with the provider."""
        fields = {
            "oidc_discovery_url": provider.address,
            "oidc_discovery_ca_pem": provider.certificate,
            "oidc_client_id": CLIENT_ID,
            "oidc_client_secret": CLIENT_SECRET,
            "jwt_supported_algs": "ES256",
            "default_role": "people",
        }
        await self.request("update", "config", {**fields, **extra_fields})


@pytest.fixture
async def mount():
    """Mount the method without a configuration. Its clock is frozen at the real time, which the provider uses."""
    clock = FakeClock(time.time())
    store = await open_memory(clock)
    yield JWTMount(store, ENGINE, build_mount("jwt", is_auth=True), clock)
    await store.close()


@pytest.fixture
async def oidc_mount(mount, provider):
    """Configure the mount for OIDC logins, with the role `people`."""
    await mount.configure(provider)
    await mount.request("update", "role/people", {"user_claim": "email", "allowed_redirect_uris": BACK})
    return mount


@pytest.fixture
async def jwt_mount(mount, provider):
    """Configure the mount to accept the provider's JWTs, with the role `dev`."""
    fields = {"jwks_url": f"{provider.address}/jwks", "jwks_ca_pem": provider.certificate}
    await mount.request("update", "config", fields)
    await mount.request("update", "role/dev", {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault"})
    provider.requests.clear()
    return mount
