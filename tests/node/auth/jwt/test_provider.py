"""What every OpenID provider does: ours, which speaks all of the protocol, and that of the recorded answers."""

import json
import time
from types import SimpleNamespace

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET
from support.servers.upstream import RECORDINGS, running_upstream

from strongroom_node.sdk.errors import BadRequest

from .conftest import BACK


@pytest.fixture(params=["real", "recorded"])
def issuer(request):
    """Address, certificate authority, and a key that the provider shows."""
    if request.param == "real":
        provider = request.getfixturevalue("provider")
        yield SimpleNamespace(address=provider.address, certificate=provider.certificate, key=provider.keys[0])
        return
    if not RECORDINGS.exists():
        pytest.skip(f"no recorded answers at {RECORDINGS}")
    pem = json.loads((RECORDINGS / "helpers" / "fixtures" / "signing-keys.json").read_text())["ec"]
    with running_upstream() as address:
        key = ECKey.import_key(pem, {"kid": "ec-1"})
        yield SimpleNamespace(address=f"{address}/oidc", certificate="", key=key)


@pytest.mark.integration
async def test_the_contract(mount, issuer):
    given = {"oidc_discovery_url": issuer.address, "oidc_discovery_ca_pem": issuer.certificate}
    client = {"oidc_client_id": CLIENT_ID, "oidc_client_secret": CLIENT_SECRET}
    await mount.request("update", "config", {**given, **client, "bound_issuer": issuer.address})
    await mount.request("update", "role/dev", {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault"})
    await mount.request("update", "role/people", {"user_claim": "sub", "allowed_redirect_uris": BACK})

    said = {"iss": issuer.address, "sub": "ann", "aud": "vault", "iat": int(time.time())}
    for key, is_known in ((issuer.key, True), (ECKey.generate_key("P-256", {"kid": issuer.key.kid}), False)):
        token = jwt.encode({"alg": "ES256", "kid": issuer.key.kid}, said, key)
        if is_known:
            assert (await mount.login(token)).alias == "ann"
        else:
            with pytest.raises(BadRequest, match="no known key"):
                await mount.login(token)
    assert (await mount.begin(role="people")).startswith(f"{issuer.address}/authorize?")
