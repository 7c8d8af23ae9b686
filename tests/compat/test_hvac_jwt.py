"""Programs that log in with hvac's jwt and oidc, unmodified, against a real server process and a real provider."""

from collections.abc import Callable, Iterator
from urllib.parse import parse_qs, urlsplit

import hvac
import hvac.exceptions as errors
import pytest
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, OpenIDProvider, running_provider

Open = Callable[..., hvac.Client]
BACK = "http://localhost:8250/oidc/callback"


@pytest.fixture(scope="module")
def provider() -> Iterator[OpenIDProvider]:
    with running_provider() as provider:
        yield provider


@pytest.fixture(params=["jwt", "oidc"])
def mount(request: pytest.FixtureRequest, root: hvac.Client, unique: Callable[[str], str]) -> Iterator[str]:
    """Mount the auth method, which has the two type names `jwt` and `oidc`."""
    path = unique(request.param)
    root.sys.enable_auth_method(request.param, path=path)
    yield path
    root.sys.disable_auth_method(path)


def test_hvac_configures_jwt_auth_and_logs_in(
    root: hvac.Client, open_client: Open, mount: str, provider: OpenIDProvider
) -> None:
    methods = root.auth.jwt
    methods.configure(jwks_url=f"{provider.address}/jwks", jwks_ca_pem=provider.certificate, path=mount)
    methods.create_role(
        "ci", user_claim="sub", allowed_redirect_uris=[], bound_audiences=["vault"], token_ttl="5m", path=mount
    )
    assert methods.read_role("ci", path=mount)["data"]["role_type"] == "jwt"
    assert methods.list_roles(path=mount)["data"]["keys"] == ["ci"]
    client = open_client(None)
    auth = client.auth.jwt.jwt_login("ci", provider.sign(), path=mount)["auth"]
    assert (auth["metadata"], auth["lease_duration"]) == ({"role": "ci"}, 300)
    assert client.auth.token.lookup_self()["data"]["display_name"] == f"{mount}-ann"
    with pytest.raises(errors.InvalidRequest, match="audience"):
        client.auth.jwt.jwt_login("ci", provider.sign(aud="another"), path=mount)


def test_hvac_configures_oidc_auth_and_logs_in(
    root: hvac.Client, open_client: Open, mount: str, provider: OpenIDProvider
) -> None:
    methods = root.auth.oidc
    methods.configure(
        oidc_discovery_url=provider.address,
        oidc_discovery_ca_pem=provider.certificate,
        oidc_client_id=CLIENT_ID,
        oidc_client_secret=CLIENT_SECRET,
        jwt_supported_algs=["ES256"],
        path=mount,
    )
    assert "oidc_client_secret" not in methods.read_config(path=mount)["data"]
    methods.create_role("people", user_claim="email", allowed_redirect_uris=[BACK], path=mount)
    client = open_client(None)
    url = client.auth.oidc.oidc_authorization_url_request("people", BACK, path=mount)["data"]["auth_url"]
    nonce = parse_qs(urlsplit(url).query)["nonce"][0]
    back = provider.browse(url)
    auth = client.auth.oidc.oidc_callback(back["state"], nonce, back["code"], path=mount)["auth"]
    assert open_client(auth["client_token"]).is_authenticated()
    with pytest.raises(errors.InvalidRequest, match="Expired or missing OAuth state"):
        client.auth.oidc.oidc_callback(back["state"], nonce, back["code"], path=mount)
