"""The operations on each cloud, and their calls. An operation prepares itself, yields, and then sends its request."""

import itertools
import json
import re
import time
from dataclasses import dataclass, field
from email.utils import formatdate
from urllib.parse import urlsplit

from support.fakes import mfa_services as fake_factors
from support.fakes import okta as fake_okta
from support.fakes.azure.graph import ALL_APPLICATIONS, GROUP_MEMBERS
from support.fakes.azure.tenant import ARM, SUBSCRIPTION, TENANT, FakeAzure
from support.fakes.cloud import CloudResponse, FakeCloud
from support.fakes.gcp import PROJECT, FakeGCP, build_error
from support.fakes.gcp.mounts import PROJECT_NAME, SCOPE, format_bindings

_numbers = itertools.count(1)


class RequestFailed(Exception):
    """A server responded with an error."""


@dataclass(frozen=True)
class Call:
    """A call of an operation. `pattern` matches it for both servers, and `errors` are tried in addition."""

    operation: str
    name: str
    pattern: str
    errors: dict = field(default_factory=dict)


class Scenario:
    """One server with its fake clouds. `configure` enables new mounts."""

    calls: tuple[Call, ...] = ()

    def list_errors(self):
        """Return the arguments of `FakeCloud.inject`, by name."""
        return {
            "429": {"status": 429, "headers": {"Retry-After": "1"}},
            "500": {"status": 500},
            "503": {"status": 503},
            "503-after-effect": {"status": 503, "is_after": True},
            "disconnect": {},
        }

    def send(self, method, path, **fields):
        status, document = self.peer.fetch(method, path, fields or None)
        if not 200 <= status < 300:
            raise RequestFailed(f"{status} {' '.join(' '.join(document.get('errors', ())).split())[:300]}")
        return document

    def enable(self, table, kind, **config):
        """Enable and configure a new mount, and return its path."""
        name = f"{kind}-{next(_numbers)}"
        self.send("POST", f"sys/{table}/{name}", type=kind)
        path = f"auth/{name}" if table == "auth" else name
        if config:
            self.send("POST", f"{path}/config", **config)
        return path

    def revoke(self, lease):
        self.send("POST", "sys/leases/revoke", lease_id=lease["lease_id"], sync=True)


_GRANTS = {
    "azure_roles": json.dumps([{"role_name": "Reader", "scope": f"/subscriptions/{SUBSCRIPTION}"}]),
    "azure_groups": json.dumps([{"group_name": "ops"}]),
}


def _conflict(status):
    error = {"code": "Directory_ConcurrencyViolation", "message": "Error due to concurrent requests to the tenant."}
    return {f"conflict-{status}": {"response": CloudResponse(status, {"error": error})}}


class AzureScenario(Scenario):
    def __init__(self, clock):
        self.azure = FakeAzure(clock)
        self.clouds = (self.azure,)
        self.azure.graph.add_group("ops")

    def create_credentials(self):
        application = self.azure.add_application(ALL_APPLICATIONS, GROUP_MEMBERS)
        self.azure.arm.assign(application, "User Access Administrator")
        return {"tenant_id": TENANT, "client_id": application.client_id, "client_secret": application.client_secret}

    def enable_engine(self):
        return self.enable("mounts", "azure", subscription_id=SUBSCRIPTION, **self.create_credentials())


class AzureEngineScenario(AzureScenario):
    calls = (
        Call("write_role", "log-in", "oauth2/v2.0/token"),
        Call("write_role", "find-role", "roleDefinitions"),
        Call("write_role", "find-group", "GET .*/groups"),
        Call("issue_principal", "create-application", r"(POST|PATCH) .*/applications(\(.*\))?$", _conflict(503)),
        Call("issue_principal", "create-principal", "POST .*/servicePrincipals$"),
        Call("issue_principal", "add-password", "addPassword"),
        Call("issue_principal", "assign-role", "PUT .*/roleAssignments"),
        Call("issue_principal", "add-member", "POST .*/members"),
        Call("revoke_principal", "unassign-role", "DELETE .*/roleAssignments"),
        Call("revoke_principal", "delete-application", "DELETE .*/applications"),
        Call("issue_password", "add-password", "addPassword", _conflict(409) | _conflict(503)),
        Call("revoke_password", "remove-password", "removePassword", _conflict(409) | _conflict(503)),
        Call("rotate_root", "add-password", "addPassword", _conflict(503)),
    )

    def configure(self):
        self.mount = self.enable_engine()
        self.send("POST", f"{self.mount}/roles/principal", **_GRANTS)
        self.send("POST", f"{self.mount}/roles/password", application_object_id=self.azure.add_application().object_id)

    def write_role(self):
        mount = self.enable_engine()
        yield
        self.send("POST", f"{mount}/roles/a", **_GRANTS)

    def _issue(self, role):
        yield
        data = self.send("GET", f"{self.mount}/creds/{role}")["data"]
        assert self.azure.graph.find_login(data["client_id"], data["client_secret"])

    def _revoke(self, role):
        lease = self.send("GET", f"{self.mount}/creds/{role}")
        yield
        self.revoke(lease)
        if self.azure.graph.find_login(lease["data"]["client_id"], lease["data"]["client_secret"]):
            raise RequestFailed("the revoked credentials still work")

    def issue_principal(self):
        return self._issue("principal")

    def issue_password(self):
        return self._issue("password")

    def revoke_principal(self):
        return self._revoke("principal")

    def revoke_password(self):
        return self._revoke("password")

    def rotate_root(self):
        mount = self.enable_engine()
        yield
        self.send("POST", f"{mount}/rotate-root")


class AzureAuthScenario(AzureScenario):
    calls = (
        Call("log_in", "discover", f"{TENANT}/.well-known"),
        Call("log_in", "read-keys", "discovery/keys"),
        Call("log_in", "log-in", "oauth2/v2.0/token"),
        Call("log_in", "read-machine", "virtualMachines"),
    )

    def configure(self):
        self.machine = self.azure.add_resource("web", "Microsoft.Compute/virtualMachines", "web")

    def log_in(self):
        mount = self.enable("auth", "azure", resource=ARM, retry_delay=1, **self.create_credentials())
        self.send(
            "POST",
            f"{mount}/role/a",
            bound_service_principal_ids=self.machine.principal_id,
            bound_resource_groups="web",
        )
        yield
        names = {"subscription_id": SUBSCRIPTION, "resource_group_name": "web", "vm_name": "web"}
        self.send("POST", f"{mount}/login", role="a", jwt=self.azure.issue_token(self.machine), **names)


def _reject(name, *arguments, **options):
    return {name: {"response": build_error(*arguments, **options)}}


def _reject_new_member(request):
    emails = re.findall(r"serviceAccount:([^\"]+)", request.body.decode())
    return build_error(400, " ".join(f"Service account {email} does not exist." for email in reversed(emails)))


_TOO_NEW = _reject("new-404", 404, "Service account does not exist.") | _reject(
    "new-403", 403, "Permission denied on resource (or it may not exist)."
)
_POLICY_ERRORS = {"new-400": {"response": _reject_new_member}} | _reject("conflict", 409, "Please retry.")
_RATE_LIMIT = _reject("rate-limit-403", 403, "Exceeded rate limits.", reason="rateLimitExceeded")


class GCPScenario(Scenario):
    calls = (
        Call("write_roleset", "log-in", "oauth2.googleapis.com/token"),
        Call("write_roleset", "create-account", "POST .*/serviceAccounts$"),
        Call("write_roleset", "read-policy", "getIamPolicy"),
        Call("write_roleset", "write-policy", "setIamPolicy", _POLICY_ERRORS),
        Call("write_roleset", "write-dataset", "PATCH .*/datasets/", _RATE_LIMIT),
        Call("write_roleset", "create-key", "POST .*/keys$", _TOO_NEW),
        Call("delete_roleset", "write-policy", "setIamPolicy"),
        Call("delete_roleset", "delete-account", "DELETE .*/serviceAccounts/[^/]+$"),
        Call("write_static_account", "read-account", "GET .*/serviceAccounts/static[^/]+$", _TOO_NEW),
        Call("issue_token", "exchange-key", "oauth2.googleapis.com/token"),
        Call("issue_key", "create-key", "POST .*/keys$", _TOO_NEW),
        Call("revoke_key", "delete-key", "DELETE .*/keys/"),
        Call("impersonate", "generate-token", "generateAccessToken"),
        Call("rotate_root", "create-key", "POST .*/keys$"),
        Call("log_in", "read-keys", "www.googleapis.com/.*(x509|certs)"),
        Call("log_in", "read-account", "GET iam.*/serviceAccounts/[^/]+$"),
    )

    def __init__(self, clock):
        self.gcp = FakeGCP(clock)
        self.gcp.policies.requires_etags = False
        self.clouds = (self.gcp,)

    def _enable(self, table="mounts"):
        root = self.gcp.iam.add_account(f"root-{next(_numbers)}", ["*"])
        return self.enable(table, "gcp", credentials=self.gcp.iam.add_key(root).file)

    def _add_account(self):
        return self.gcp.iam.add_account(f"static-{next(_numbers)}")

    def _write_static_account(self, account, **fields):
        path = f"{self.mount}/static-account/a{next(_numbers)}"
        self.send("POST", path, service_account_email=account.email, **fields)
        return path

    def _write_roleset(self, mount):
        number = next(_numbers)
        self.gcp.policies.datasets[f"bigquery/projects/{PROJECT}/datasets/d{number}"] = []
        dataset = f"//bigquery.googleapis.com/projects/{PROJECT}/datasets/d{number}"
        bindings = format_bindings({PROJECT_NAME: ["roles/viewer"], dataset: ["roles/bigquery.dataViewer"]})
        self.send("POST", f"{mount}/roleset/r{number}", project=PROJECT, bindings=bindings, token_scopes=SCOPE)
        return f"{mount}/roleset/r{number}"

    def configure(self):
        self.mount = self._enable()

    def write_roleset(self):
        mount = self._enable()
        yield
        self._write_roleset(mount)

    def delete_roleset(self):
        path = self._write_roleset(self.mount)
        yield
        if warnings := self.send("DELETE", path).get("warnings"):
            raise RequestFailed(str(warnings))

    def write_static_account(self):
        yield
        self._write_static_account(self._add_account(), token_scopes=SCOPE)

    def issue_token(self):
        path = self._write_static_account(self._add_account(), token_scopes=SCOPE)
        yield
        assert self.send("GET", f"{path}/token")["data"]["token"] in self.gcp.tokens

    def issue_key(self):
        path = self._write_static_account(self._add_account(), secret_type="service_account_key")
        yield
        self.send("GET", f"{path}/key")

    def revoke_key(self):
        path = self._write_static_account(account := self._add_account(), secret_type="service_account_key")
        lease = self.send("GET", f"{path}/key")
        yield
        self.revoke(lease)
        if account.keys:
            raise RequestFailed("the revoked key still exists")

    def impersonate(self):
        path = f"{self.mount}/impersonated-account/a{next(_numbers)}"
        self.send("POST", path, service_account_email=self._add_account().email, token_scopes=SCOPE)
        yield
        assert self.send("GET", f"{path}/token")["data"]["token"] in self.gcp.tokens

    def rotate_root(self):
        mount = self._enable()
        yield
        self.send("POST", f"{mount}/config/rotate-root")

    def log_in(self):
        mount, account = self._enable("auth"), self._add_account()
        self.send("POST", f"{mount}/role/a", type="iam", bound_service_accounts=account.email)
        token = account.system_key.sign({"sub": account.email, "aud": "vault/a", "exp": int(time.time()) + 600})
        yield
        self.send("POST", f"{mount}/login", role="a", jwt=token)


class _FactorsAPI(FakeCloud):
    """Serves the fake of Okta's Factors API through the proxy."""

    hosts = (fake_factors.FakeOkta.host,)

    def __init__(self):
        super().__init__()
        self.okta = fake_factors.FakeOkta(time.time, b0042="yes")
        self.okta.emails["b0042"], self.okta.polls = "bob@example.com", 1

    def handle(self, request):
        url = urlsplit(f"https://{request.host}{request.target}")
        headers = {"Authorization": request.headers.get("authorization")}
        response = self.okta.respond(request.method, url, headers, request.body)
        return CloudResponse(response.status, json.loads(response.body))


class OktaScenario(Scenario):
    calls = (
        Call("log_in", "verify-password", "POST .*/authn$"),
        Call("log_in", "list-groups", "/groups"),
        Call("push", "find-user", "GET .*/users$"),
        Call("push", "list-factors", "GET .*/factors$"),
        Call("push", "send-push", "POST .*/verify$"),
        Call("push", "poll", "GET .*/transactions/"),
    )

    def __init__(self, _clock):
        self.clouds = (fake_okta.FakeOkta(), _FactorsAPI())

    def list_errors(self):
        """Okta names the end of a rate limit's window by its own clock, instead of sending `Retry-After`."""
        now = int(time.time())
        headers = {"Date": formatdate(now, usegmt=True), "X-Rate-Limit-Reset": str(now + 1)}
        return super().list_errors() | {"429": {"status": 429, "headers": headers}}

    def configure(self):
        self.mount = self.enable("auth", "okta", **fake_okta.CONFIG)
        self.send("POST", f"{self.mount}/groups/shop", policies="shop")
        self.users = self.enable("auth", "userpass")
        self.send("POST", f"{self.users}/users/bob", password="secret")
        accessor = self.send("GET", f"sys/{self.users}")["data"]["accessor"]
        organization, _, domain = fake_factors.FakeOkta.host.partition(".")
        settings = {"org_name": organization, "base_url": domain, "api_token": fake_factors.FakeOkta.token}
        template = f"{{{{identity.entity.aliases.{accessor}.name}}}}@example.com"
        method = self.send("POST", "identity/mfa/method/okta", **settings, primary_email=True, username_format=template)
        self.method_id = method["data"]["method_id"]
        targets = {"mfa_method_ids": [self.method_id], "auth_method_accessors": [accessor]}
        self.send("POST", f"identity/mfa/login-enforcement/e{next(_numbers)}", **targets)

    def log_in(self):
        yield
        if "shop" not in self.send("POST", f"{self.mount}/login/ann", password=fake_okta.PASSWORD)["auth"]["policies"]:
            raise RequestFailed("the token lacks the policy of a group")

    def push(self):
        requirement = self.send("POST", f"{self.users}/login/bob", password="secret")["auth"]["mfa_requirement"]
        yield
        fields = {"mfa_request_id": requirement["mfa_request_id"], "mfa_payload": {self.method_id: []}}
        assert self.send("POST", "sys/mfa/validate", **fields)["auth"]["client_token"]


SCENARIOS = {"azure": AzureEngineScenario, "azure-auth": AzureAuthScenario, "gcp": GCPScenario, "okta": OktaScenario}

EXPECTED = {
    "revoke_password/remove-password/503-after-effect": (
        "The repeated call finds no password. In a lease's first two minutes, that can also mean that it has not "
        "replicated and still works, so we fail the revocation."
    ),
}
"""The errors that only Vault survives, with the reasons."""
