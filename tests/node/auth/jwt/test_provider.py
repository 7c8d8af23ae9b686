"""Discovery, key lookup and the authorization URL, against an OpenID provider built on authlib."""

import time

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET

from strongroom_node.sdk.errors import BadRequest

from .conftest import BACK


@pytest.mark.integration
async def test_oidc_discovery_config_supports_jwt_login_and_auth_url(mount, provider):
    signing_key = provider.keys[0]
    discovery = {"oidc_discovery_url": provider.address, "oidc_discovery_ca_pem": provider.certificate}
    client = {"oidc_client_id": CLIENT_ID, "oidc_client_secret": CLIENT_SECRET}
    await mount.request("update", "config", {**discovery, **client, "bound_issuer": provider.address})
    await mount.request("update", "role/dev", {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault"})
    await mount.request("update", "role/people", {"user_claim": "sub", "allowed_redirect_uris": BACK})

    claims = {"iss": provider.address, "sub": "ann", "aud": "vault", "iat": int(time.time())}
    for key, is_known in ((signing_key, True), (ECKey.generate_key("P-256", {"kid": signing_key.kid}), False)):
        token = jwt.encode({"alg": "ES256", "kid": signing_key.kid}, claims, key)
        if is_known:
            assert (await mount.login(token)).alias == "ann"
        else:
            with pytest.raises(BadRequest, match="no known key"):
                await mount.login(token)
    assert (await mount.start_login(role="people")).startswith(f"{provider.address}/authorize?")
