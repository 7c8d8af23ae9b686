"""The fake's front end: routing, OAuth, public keys and the metadata server."""

import json
import secrets
import sys
from contextlib import contextmanager
from fnmatch import fnmatchcase

from joserfc import jws
from joserfc.errors import JoseError
from support.fakes.cloud import CloudProxy, CloudResponse, FakeCloud
from support.fakes.gcp.compute import FakeCompute
from support.fakes.gcp.discovery import PROJECT, build_error, match_call
from support.fakes.gcp.iam import TOKEN_URL, FakeIAM, SigningKey
from support.fakes.gcp.kms import FakeCloudKMS
from support.fakes.gcp.policies import FakePolicies
from support.fakes.gcp.secret_manager import FakeSecretManager

CLOUD_PLATFORM = "https://www.googleapis.com/auth/cloud-platform"
TOKEN_SECONDS = 3599


def _build_oauth_error(code, description):
    return CloudResponse(400, {"error": code, "error_description": description})


def build_google_environment(host):
    """Return the variables that hide the machine's own credentials, and move the metadata server to `host`."""
    if (metadata := sys.modules.get("google.auth.compute_engine._metadata")) is not None:
        metadata._GCE_METADATA_HOST = host  # the library reads its variable only once, at import
    return {
        **dict.fromkeys(("GCE_METADATA_HOST", "GCE_METADATA_ROOT"), host),
        "GCE_METADATA_IP": f"{host}/computeMetadata",  # the library probes this URL; other fakes share the root
        **dict.fromkeys(("GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_CREDENTIALS"), ""),
        "GCE_METADATA_MTLS_MODE": "none",
        "GCE_METADATA_DETECT_RETRIES": "1",
        "CLOUDSDK_CONFIG": "/nonexistent",
    }


class FakeGCP(FakeCloud):
    hosts = ("*.googleapis.com",)
    local_paths = ("/computeMetadata",)

    def __init__(self, clock=None):
        super().__init__(clock)
        self._handlers = {}
        self.tokens = {}
        """The account, scopes and expiry of each access token."""
        self.google_key = SigningKey(material=1)
        self.host_account = self.host_instance = None
        """The identity that the metadata server presents."""
        self.iam = self.add_service(FakeIAM(self))
        self.policies = self.add_service(FakePolicies(self))
        self.compute = self.add_service(FakeCompute(self))
        self.secret_manager = self.add_service(FakeSecretManager())
        self.kms = self.add_service(FakeCloudKMS())

    def add_service(self, service):
        for name, member in vars(type(service)).items():
            self._handlers |= dict.fromkeys(getattr(member, "method_ids", ()), getattr(service, name))
        return service

    def build_error(self, status, message):
        return build_error(status, message)

    def build_environment(self):
        return build_google_environment(self.url.removeprefix("http://"))

    def issue_token(self, account, scopes=(CLOUD_PLATFORM,), seconds=TOKEN_SECONDS):
        token = f"ya29.{secrets.token_hex(12)}"
        self.tokens[token] = (account, list(scopes), self.clock.time() + seconds)
        return token

    def sign_identity_token(self, account, audience, instance=None, **changes):
        """Return an ID token that Google signed, as the metadata server does."""
        now = int(self.clock.time())
        claims = {"iss": "https://accounts.google.com", "aud": audience, "sub": account.unique_id, "iat": now}
        claims |= {"azp": account.unique_id, "exp": now + 3600}
        if instance is not None:
            claims |= {"email": account.email, "email_verified": True, "google": {"compute_engine": instance.claims}}
        return self.google_key.sign(claims | changes)

    def handle(self, request):
        if not request.host:
            return self._serve_metadata(request)
        if f"https://{request.host}{request.path}" == TOKEN_URL and request.method == "POST":
            return self._exchange_assertion(request.form)
        if request.host == "www.googleapis.com":
            return self._serve_certificates(request)
        call = match_call(request)
        account, scopes, expiry = self.tokens.get(request.bearer, (None, (), 0))
        if expiry <= self.clock.time() or self.iam.accounts.get(account.email) is not account or account.is_disabled:
            return build_error(401, "Request had invalid authentication credentials.")
        if not set(scopes) & set(call.method["scopes"]):
            return build_error(403, "Request had insufficient authentication scopes.")
        call.caller = account
        (handler,) = {one for pattern, one in self._handlers.items() if fnmatchcase(call.method["id"], pattern)}
        body = handler(call)
        call.validate_response(body)
        return CloudResponse(200, body)

    def _exchange_assertion(self, form):
        assert form["grant_type"] == "urn:ietf:params:oauth:grant-type:jwt-bearer"
        assertion = jws.extract_compact(form["assertion"].encode())
        claims, now = json.loads(assertion.payload), self.clock.time()
        account = self.iam.accounts.get(claims["iss"])
        if account is None or account.is_disabled or not self.is_visible(account.created_at):
            return _build_oauth_error("invalid_grant", "Invalid grant: account not found")
        key = account.keys.get(assertion.headers()["kid"])
        try:
            is_valid = key is not None and self.is_visible(key.created_at) and jws.validate_compact(assertion, key.jwk)
        except JoseError:
            is_valid = False
        if not is_valid or claims["aud"] != TOKEN_URL:
            return _build_oauth_error("invalid_grant", "Invalid JWT Signature.")
        if not claims["iat"] - 300 <= now < claims["exp"] <= claims["iat"] + 3900:
            return _build_oauth_error("invalid_grant", "Invalid JWT: Token must be a short-lived token (60 minutes)")
        if not all(scope.startswith("https://www.googleapis.com/auth/") for scope in claims["scope"].split(" ")):
            return _build_oauth_error("invalid_scope", "Invalid OAuth scope or ID token audience provided.")
        return self._respond_with_token(account, claims["scope"].split(" "))

    def _respond_with_token(self, account, scopes):
        token = self.issue_token(account, scopes)
        return CloudResponse(200, {"access_token": token, "expires_in": TOKEN_SECONDS, "token_type": "Bearer"})

    def _serve_certificates(self, request):
        assert not request.bearer, "public keys need no token"
        if request.path == "/oauth2/v1/certs":
            return CloudResponse(200, {self.google_key.id: self.google_key.certificate})
        folder, _, name = request.path.rpartition("/")
        assert folder == "/service_accounts/v1/metadata/x509", request
        if (account := self.iam.find_account(name)) is None:
            return build_error(404, "Requested entity was not found.")
        keys = [account.system_key, *(key for key in account.keys.values() if self.is_visible(key.created_at))]
        return CloudResponse(200, {key.id: key.certificate for key in keys})

    def _serve_metadata(self, request):
        if request.headers.get("metadata-flavor") != "Google":
            return CloudResponse(403, b"Missing required header: Metadata-Flavor")
        account, path = self.host_account, request.path.removeprefix("/computeMetadata/v1/")
        name, _, leaf = path.removeprefix("instance/service-accounts/").partition("/")
        texts = {"/computeMetadata": "v1/", "project/project-id": PROJECT}
        if path in texts:
            response = CloudResponse(200, texts[path].encode())
        elif account is None or name not in {"default", account.email}:
            response = CloudResponse(404, b"not found")
        elif leaf == "token":
            response = self._respond_with_token(account, [CLOUD_PLATFORM])
        elif leaf == "identity":
            instance = self.host_instance if request.query.get("format") == "full" else None
            token = self.sign_identity_token(account, request.query["audience"], instance)
            response = CloudResponse(200, token.encode())
        else:
            response = CloudResponse(200, {"aliases": ["default"], "email": account.email, "scopes": [CLOUD_PLATFORM]})
        if isinstance(response.body, bytes):
            response.headers["Content-Type"] = "application/text"
        response.headers["Metadata-Flavor"] = "Google"
        return response


@contextmanager
def running_gcp(monkeypatch, clock=None):
    """Yield a fake GCP, to which all requests of this process and its children go."""
    with CloudProxy(gcp := FakeGCP(clock)) as proxy:
        proxy.install(monkeypatch)
        yield gcp
    assert not proxy.rejected_hosts
