"""An MFA store with one TOTP method, and a user who has its secret."""

import pytest
from support.fakes.authenticator import Authenticator

from strongroom_node.identity.mfa.records import TOTPSettings
from strongroom_node.identity.mfa.validator import LoginUser
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.crypto.totp import TOTP

ANN = "11111111-1111-4111-8111-111111111111"


@pytest.fixture
def mfa(identity):
    return identity.mfa


@pytest.fixture
def user():
    return LoginUser(IdentityContext(id=ANN, name="ann"), "203.0.113.9")


@pytest.fixture
async def phone(mfa, clock):
    """Return the method's ID and the user's authenticator app."""
    method = await mfa.put_method("", "phone", TOTPSettings(issuer="i"))
    secret = TOTP(secret=b"s" * 20)
    assert await mfa.add_secret(method, ANN, secret)
    return method, Authenticator(secret.url("i", "ann"), clock)
