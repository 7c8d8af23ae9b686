"""A test OpenID provider built on authlib, which serves TLS in a thread.

It logs every caller in as `user` without a prompt. Tests can alter its responses to check that they are rejected.
"""

import secrets
import ssl
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

import trustme
from authlib.integrations.flask_oauth2 import AuthorizationServer, ResourceProtector
from authlib.oauth2.rfc6749 import AuthorizationCodeMixin, ClientMixin, TokenMixin
from authlib.oauth2.rfc6749.grants import AuthorizationCodeGrant
from authlib.oauth2.rfc6750 import BearerTokenValidator
from authlib.oauth2.rfc7636 import CodeChallenge, create_s256_code_challenge
from authlib.oauth2.rfc8628 import DeviceAuthorizationEndpoint, DeviceCodeGrant, DeviceCredentialDict
from authlib.oidc.core import OpenIDCode, UserInfo
from flask import Flask, jsonify, request
from joserfc import jwt
from joserfc.jwk import ECKey, KeySet
from werkzeug.serving import WSGIRequestHandler, make_server

CLIENT_ID, CLIENT_SECRET = "strongroom", "s3cret &+%:"


@dataclass
class _Client(ClientMixin):
    provider: OpenIDProvider

    def get_client_id(self):
        return CLIENT_ID

    def get_allowed_scope(self, scope):
        return scope

    def check_redirect_uri(self, redirect_uri):
        return redirect_uri.endswith("/callback")

    def check_client_secret(self, client_secret):
        return client_secret == CLIENT_SECRET

    def check_endpoint_auth_method(self, method, endpoint):
        is_device_flow = request.path == "/device" or request.form.get("grant_type") == DeviceCodeGrant.GRANT_TYPE
        if is_device_flow and self.provider.requires_public_device_client:
            return method == "none"
        return method == self.provider.client_auth_method

    def check_response_type(self, response_type):
        return response_type == "code"

    def check_grant_type(self, grant_type):
        return grant_type in {"authorization_code", DeviceCodeGrant.GRANT_TYPE}


@dataclass
class _Code(AuthorizationCodeMixin):
    parameters: dict[str, str]
    auth_time: int = field(default_factory=lambda: int(time.time()))

    def __getattr__(self, name):
        return self.parameters.get(name)

    def get_redirect_uri(self):
        return self.parameters["redirect_uri"]

    def get_scope(self):
        return self.parameters["scope"]

    def get_nonce(self):
        return self.parameters.get("nonce")

    def get_auth_time(self):
        return self.auth_time

    def get_acr(self):
        return None

    def get_amr(self):
        return None


@dataclass
class _Token(TokenMixin):
    scope: str

    def get_scope(self):
        return self.scope

    def is_expired(self):
        return False

    def is_revoked(self):
        return False


class _Quiet(WSGIRequestHandler):
    """Lets clients close the connection. Otherwise their TLS shutdown could outlast the test."""

    protocol_version = "HTTP/1.1"

    def send_header(self, keyword, value):
        if keyword != "Connection":  # werkzeug sends "close" in every response
            super().send_header(keyword, value)

    def log(self, *_args, **_more):
        pass


class OpenIDProvider:
    """`keys` are the published signing keys; `document` and `claims` override the defaults."""

    def __init__(self) -> None:
        self.keys = [self.new_key()]
        self.shown = self.keys
        self.user = {"sub": "ann", "email": "ann@example.org", "groups": ["dev", "ops"]}
        self.more = {"department": "vaults"}
        self.document: dict[str, object] = {}
        self.claims: dict[str, object] = {}
        self.takes_codes_twice = False
        self.requests: list[str] = []
        self.codes: dict[str, _Code] = {}
        self.devices: dict[str, DeviceCredentialDict] = {}
        self.decisions: dict[str, bool] = {}
        """Whether the user has allowed or denied each user code."""
        self.demands_slow_down = False
        self.requires_device_pkce = False
        self.client_auth_method = "client_secret_basic"
        self.requires_public_device_client = False
        """Whether the device flow rejects a client that sends its secret, as in Entra ID."""
        self.tokens: dict[str, _Token] = {}
        self.ca = trustme.CA()
        self.certificate = self.ca.cert_pem.bytes().decode()
        self.address = ""
        self.app = self._app()

    @staticmethod
    def new_key() -> ECKey:
        return ECKey.generate_key("P-256", {"kid": secrets.token_hex(4), "use": "sig", "alg": "ES256"})

    def sign(self, **claims: object) -> str:
        """Return a token signed with the latest key."""
        now = int(time.time())
        said = {"iss": self.address, "sub": "ann", "aud": "vault", "iat": now, "exp": now + 600, **claims}
        return jwt.encode({"alg": "ES256", "kid": self.keys[-1].kid}, said, self.keys[-1], ["ES256"])

    def browse(self, url: str) -> dict[str, str]:
        """Follow an authorization URL as a browser does, and return the query of the redirect."""
        opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=self.client_tls()), _NoRedirects())
        with opener.open(url, timeout=60) as response:
            back = response.headers.get("Location", "")
        return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(back).query))

    def client_tls(self) -> ssl.SSLContext:
        """Return the CA certificate that verifies only this provider."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.ca.configure_trust(context)
        return context

    def _app(self) -> Flask:
        provider, app = self, Flask("provider")

        class Grant(AuthorizationCodeGrant):
            def save_authorization_code(self, code, oauth_request):
                provider.codes[code] = _Code(dict(oauth_request.payload.data))

            def query_authorization_code(self, code, client):
                return provider.codes.get(code)

            def delete_authorization_code(self, authorization_code):
                if not provider.takes_codes_twice:
                    provider.codes = {k: v for k, v in provider.codes.items() if v is not authorization_code}

            def authenticate_user(self, authorization_code):
                return provider.user

        class Code(OpenIDCode):
            def exists_nonce(self, nonce, oauth_request):
                return False

            def resolve_signing_key(self, alg):
                return provider.keys[-1]

            def get_client_algorithm(self, client):
                return "ES256"

            def get_encode_header(self, client):
                return {"alg": "ES256", "kid": provider.keys[-1].kid}

            def get_client_claims(self, client):
                return {"iss": provider.address}

            def generate_user_info(self, user, scope):
                return UserInfo({**user, **provider.claims})

            def encode_id_token(self, token, oauth_request):
                """Let `provider.claims` override the standard claims too."""
                signed = jwt.decode(super().encode_id_token(token, oauth_request), provider.keys[-1], ["ES256"])
                return jwt.encode(signed.header, signed.claims | provider.claims, provider.keys[-1], ["ES256"])

        class Bearer(BearerTokenValidator):
            def authenticate_token(self, token_string):
                return provider.tokens.get(token_string)

        def save(token, _request):
            provider.tokens[token["access_token"]] = _Token(token["scope"])

        server = AuthorizationServer(app, lambda name: _Client(provider) if name == CLIENT_ID else None, save)
        server.register_grant(Grant, [Code(require_nonce=True), CodeChallenge()])
        self._add_device_flow(app, server)
        protect = ResourceProtector()
        protect.register_token_validator(Bearer())

        @app.before_request
        def note():
            provider.requests.append(request.path)
            if "Authorization" in request.headers and "client_id" in request.form:  # Okta counts two credentials
                return jsonify({"error": "invalid_request"}), 400
            return None

        @app.get("/.well-known/openid-configuration")
        def document():
            names = {"authorization": "authorize", "token": "token", "userinfo": "userinfo"}
            names["device_authorization"] = "device"
            endpoints = {f"{name}_endpoint": f"{provider.address}/{path}" for name, path in names.items()}
            said = {"issuer": provider.address, "jwks_uri": f"{provider.address}/jwks", **endpoints}
            return jsonify({**said, **provider.document})

        @app.get("/jwks")
        def jwks():
            return jsonify(KeySet(provider.shown).as_dict(private=False))

        @app.get("/authorize")
        def authorize():
            return server.create_authorization_response(grant_user=provider.user, grant=server.get_consent_grant())

        @app.post("/token")
        def token():
            return server.create_token_response()

        @app.get("/userinfo")
        @protect("openid")
        def userinfo():
            return jsonify({"sub": provider.user["sub"], **provider.more})

        return app

    def _add_device_flow(self, app: Flask, server: AuthorizationServer) -> None:
        provider = self

        class Endpoint(DeviceAuthorizationEndpoint):
            def get_verification_uri(self):
                return f"{provider.address}/activate"

            def save_device_credential(self, client_id, scope, data):
                expires_at = time.time() + data["expires_in"]
                credential = DeviceCredentialDict(data, client_id=CLIENT_ID, scope=scope, expires_at=expires_at)
                credential["challenge"] = request.form["code_challenge"] if provider.requires_device_pkce else None
                provider.devices[data["device_code"]] = credential

        class Grant(DeviceCodeGrant):
            def query_device_credential(self, device_code):
                credential = provider.devices.get(device_code)
                verifier = request.form.get("code_verifier")
                challenge = verifier and create_s256_code_challenge(verifier)
                return credential if credential and credential["challenge"] == challenge else None

            def query_user_grant(self, user_code):
                return (provider.user, provider.decisions[user_code]) if user_code in provider.decisions else None

            def should_slow_down(self, credential):
                return provider.demands_slow_down

            def create_token_response(self):
                status, token, headers = super().create_token_response()
                id_token = provider.sign(**{"aud": CLIENT_ID, **provider.user, **provider.claims})
                return status, {**token, "id_token": id_token}, headers

        server.register_endpoint(Endpoint)
        server.register_grant(Grant)

        @app.post("/device")
        def device():
            if provider.requires_device_pkce and request.form.get("code_challenge_method") != "S256":
                return jsonify(error="invalid_request"), 400
            return server.create_endpoint_response(Endpoint.ENDPOINT_NAME)

        @app.get("/activate")
        def activate():
            provider.decisions[request.args["user_code"]] = True
            return "activated"


class _NoRedirects(urllib.request.HTTPErrorProcessor):
    def http_response(self, _request, response):
        return response

    https_response = http_response


@contextmanager
def running_provider() -> Iterator[OpenIDProvider]:
    """Run a provider on loopback, at `address`."""
    provider = OpenIDProvider()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    provider.ca.issue_cert("127.0.0.1").configure_cert(context)
    server = make_server("127.0.0.1", 0, provider.app, threaded=True, request_handler=_Quiet, ssl_context=context)
    provider.address = f"https://127.0.0.1:{server.server_port}"
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
    thread.start()
    try:
        yield provider
    finally:
        server.shutdown()
        thread.join()
        server.server_close()
