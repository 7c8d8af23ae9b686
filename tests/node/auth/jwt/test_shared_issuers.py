"""A role for an issuer that signs everyone's tokens must say whom it admits."""

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from strongroom_node.auth.jwt.record import Config
from strongroom_node.auth.jwt.shared_issuers import has_shared_issuer
from strongroom_node.sdk.errors import BadRequest

GITHUB = "https://token.actions.githubusercontent.com"
KEY = Ed25519PrivateKey.generate().public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
OPEN_ROLE = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": ["strongroom"]}


async def configure(mount, issuer):
    await mount.request("update", "config", {"jwt_validation_pubkeys": [KEY], "bound_issuer": issuer})


@pytest.mark.parametrize(
    ("settings", "is_shared"),
    [
        ({"oidc_discovery_url": GITHUB + "/"}, True),
        ({"bound_issuer": "https://gitlab.com"}, True),
        ({"bound_issuer": "accounts.google.com"}, True),
        ({"oidc_discovery_url": "https://app.terraform.io"}, True),
        ({"jwks_url": GITHUB + "/.well-known/jwks"}, True),
        ({"jwks_pairs": ({"jwks_url": "https://a.test"}, {"jwks_url": "https://gitlab.com/-/jwks"})}, True),
        ({"jwks_url": GITHUB + "/.well-known/jwks", "bound_issuer": GITHUB + "/enterprise"}, False),
        ({"oidc_discovery_url": GITHUB + "/enterprise"}, False),
        ({"oidc_discovery_url": "https://gitlab.company.test"}, False),
        ({}, False),
    ],
)
def test_shared_issuer_is_recognized_by_its_name_or_its_keys(settings, is_shared):
    assert has_shared_issuer(Config(state_key=b"", **settings)) is is_shared


@pytest.mark.parametrize(
    "binding",
    [
        {"bound_subject": "repo:shop"},
        {"bound_claims": {"repository_id": "74"}},
        {"bound_claims": {"sub": "*"}, "bound_claims_type": "glob"},
        {"role_type": "oidc", "allowed_redirect_uris": "http://localhost/callback"},
    ],
)
async def test_jwt_role_for_a_shared_issuer_needs_a_claim_or_subject(mount, binding):
    await configure(mount, GITHUB)
    with pytest.raises(BadRequest, match="signs tokens for everyone"):
        await mount.request("update", "role/ci", OPEN_ROLE)
    assert await mount.request("read", "role/ci") is None
    await mount.request("update", "role/ci", OPEN_ROLE | binding)
    await configure(mount, GITHUB)


async def test_shared_issuer_is_rejected_while_a_role_would_admit_everyone(mount):
    await mount.request("update", "role/ci", OPEN_ROLE)
    await configure(mount, "https://gitlab.company.test")
    await mount.request("update", "role/ci", OPEN_ROLE)
    with pytest.raises(BadRequest, match='role "ci"'):
        await configure(mount, GITHUB)
    assert (await mount.body("read", "config"))["bound_issuer"] == "https://gitlab.company.test"
