"""Logins at our OpenID provider, with a relying party that is not ours: authlib in a Flask application."""

from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import parse_qs, urlsplit

import flask
import hvac
import pytest
import requests
from authlib.integrations.flask_client import OAuth
from support.servers.server import Server

OIDC = "identity/oidc"
HOME = "http://app.example"


def relying_party(server: Server, provider: str, client: dict[str, Any]) -> flask.Flask:
    """Create a relying party as authlib's documentation describes it."""
    app = flask.Flask("relying-party")
    app.secret_key = "of the session's cookie"
    remote = OAuth(app).register(
        "strongroom",
        client_id=client["client_id"],
        client_secret=client.get("client_secret"),
        server_metadata_url=f"{server.address}/v1/{OIDC}/provider/{provider}/.well-known/openid-configuration",
        client_kwargs={"scope": "openid profile", "code_challenge_method": "S256"},
    )

    @app.get("/login")
    def login() -> Any:
        return remote.authorize_redirect(f"{HOME}/callback")

    @app.get("/callback")
    def callback() -> Any:
        token = remote.authorize_access_token()
        return {"id_token": token["userinfo"], "userinfo": remote.userinfo(token=token)}

    return app


@pytest.fixture
def ann(root: hvac.Client, dev_server: Server, unique: Callable[[str], str]) -> Iterator[hvac.Client]:
    """Create a user with the default policy, which allows authorizing clients."""
    mount = unique("people")
    root.sys.enable_auth_method("userpass", path=mount)
    root.auth.userpass.create_or_update_user("ann", password="password", mount_point=mount)
    client = hvac.Client(url=dev_server.address)
    client.auth.userpass.login("ann", "password", mount_point=mount)
    yield client
    client.adapter.close()
    root.sys.disable_auth_method(mount)


def page(user: hvac.Client, location: str) -> str:
    """Authorize as the login page does for a logged-in user, and return the redirect URL."""
    parameters = {name: values[0] for name, values in parse_qs(urlsplit(location).query).items()}
    provider = urlsplit(location).path.split("/")[-2]
    response = requests.get(
        f"{user.url}/v1/{OIDC}/provider/{provider}/authorize",
        params=parameters,
        headers={"X-Vault-Token": user.token},
        timeout=30,
    )
    assert response.status_code == 200, response.text
    return f"{parameters['redirect_uri']}?code={response.json()['code']}&state={response.json()['state']}"


@pytest.mark.parametrize("algorithm", ["RS256", "ES384", "EdDSA"])
@pytest.mark.parametrize("client_type", ["confidential", "public"])
@pytest.mark.filterwarnings("ignore:EdDSA is deprecated")  # the relying party's library warns about the older name
def test_a_user_logs_in_through_the_oidc_provider(
    root: hvac.Client,
    dev_server: Server,
    ann: hvac.Client,
    unique: Callable[[str], str],
    algorithm: str,
    client_type: str,
) -> None:
    name = unique("app")
    root.write_data(f"{OIDC}/key/{name}", data={"algorithm": algorithm, "allowed_client_ids": "*"})
    template = '{"username": {{identity.entity.name}}, "teams": {{identity.entity.groups.names}}}'
    root.write_data(f"{OIDC}/scope/profile", data={"template": template})
    settings = {
        "client_type": client_type,
        "key": name,
        "redirect_uris": f"{HOME}/callback",
        "assignments": "allow_all",
    }
    root.write_data(f"{OIDC}/client/{name}", data=settings)
    client = root.read(f"{OIDC}/client/{name}")["data"]
    root.write_data(
        f"{OIDC}/provider/{name}", data={"allowed_client_ids": client["client_id"], "scopes_supported": "profile"}
    )

    browser = relying_party(dev_server, name, client).test_client()
    sent = browser.get("/login", base_url=HOME)
    assert sent.status_code == 302
    back = urlsplit(page(ann, sent.location))
    response = browser.get(f"{back.path}?{back.query}", base_url=HOME)
    assert response.status_code == 200, response.text
    entity = root.secrets.identity.read_entity(ann.auth.token.lookup_self()["data"]["entity_id"])["data"]
    for claims in (response.json["id_token"], response.json["userinfo"]):
        assert claims["sub"] == entity["id"]
        assert claims["username"] == entity["name"]
        assert claims["teams"] == []
    assert response.json["id_token"]["aud"] == client["client_id"]
