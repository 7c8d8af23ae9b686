"""A fake Azure tenant: Entra ID's login service and the instance metadata service, with the APIs in its neighbours.

It enforces token audiences and permissions. `tests/node/sdk/cloud/azure/test_libraries.py` runs Azure's own client
libraries against it.
"""

import re
import uuid
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache

from joserfc import jwt
from joserfc.jwk import RSAKey
from support.fakes.azure.arm import FakeResourceManager
from support.fakes.azure.graph import FakeGraph
from support.fakes.azure.key_vault import FakeKeyVaults
from support.fakes.cloud import CloudProxy, CloudResponse, FakeCloud
from support.harness.due_work import revoke_all_due

TENANT = "7cd1f227-0000-4000-8000-00000000000a"
SUBSCRIPTION = "6a1d5988-0000-4000-8000-00000000000b"
ARM = "https://management.azure.com/"
_OLDER_AUDIENCES = {"https://management.azure.com": "https://management.core.windows.net"}
AZURE_VARIABLES = (
    "AZURE_TENANT_ID", "AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET", "AZURE_SUBSCRIPTION_ID", "AZURE_ENVIRONMENT",
    "AZURE_AD_RESOURCE", "AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_FEDERATED_TOKEN_FILE", "IDENTITY_ENDPOINT",
    "MSI_ENDPOINT",
)  # fmt: skip


@cache
def create_signing_key():
    return RSAKey.generate_key(2048, {"kid": "signing-key", "use": "sig"})


@dataclass
class ManagedIdentity:
    """`resource_id` is that of the identity if it is user-assigned, and otherwise that of its resource."""

    resource_id: str
    principal_id: str = field(default_factory=lambda: str(uuid.uuid4()))
    client_id: str = field(default_factory=lambda: str(uuid.uuid4()))


def _reject_login(status, error, description):
    return CloudResponse(status, {"error": error, "error_description": f"{description} Trace ID: {uuid.uuid4()}"})


class FakeAzure(FakeCloud):
    hosts = (
        "login.microsoftonline.com", "graph.microsoft.com", "management.azure.com", "*.vault.azure.net",
        "*.managedhsm.azure.net", "login.microsoftonline.us", "*.vault.usgovcloudapi.net",
    )  # fmt: skip
    local_paths = ("/metadata/",)

    def __init__(self, clock=None):
        super().__init__(clock)
        self.graph = FakeGraph(self)
        self.arm = FakeResourceManager(self, SUBSCRIPTION)
        self.key_vaults = FakeKeyVaults(self, TENANT)
        self.signing_key = create_signing_key()
        self.tenants = {TENANT}
        self.instance = {}
        """What IMDS reports about the virtual machine."""
        self.host_identities = []
        """The identities that IMDS issues tokens for, the default first."""
        self.federated_tokens = {}
        """The identity that each Kubernetes service account token is federated with."""
        self._issued = {}

    def build_environment(self):
        return {"AZURE_POD_IDENTITY_AUTHORITY_HOST": self.url, "AZURE_AUTHORITY_HOST": "login.microsoftonline.com"}

    def add_application(self, *permissions):
        """Register an application with a secret and with Graph permissions."""
        return self.graph.add_application(permissions)

    def add_user_identity(self, group, name, location="westeurope"):
        identity = ManagedIdentity(self.arm.build_id(group, "Microsoft.ManagedIdentity/userAssignedIdentities", name))
        properties = {"principalId": identity.principal_id, "clientId": identity.client_id}
        self.arm.add_resource(identity.resource_id, location=location, properties=properties)
        return identity

    def add_resource(self, group, kind, name, *, location="westeurope", user_identity=None, is_flexible=False):
        """Create a resource and return its identity. A flexible scale set does not report principal IDs."""
        resource_id = self.arm.build_id(group, kind, name)
        identity = user_identity or ManagedIdentity(resource_id)
        if user_identity is None:
            shown = {"type": "SystemAssigned", "principalId": identity.principal_id}
        else:
            ids = {} if is_flexible else {"principalId": identity.principal_id, "clientId": identity.client_id}
            shown = {"type": "UserAssigned", "userAssignedIdentities": {identity.resource_id: ids}}
        self.arm.add_resource(resource_id, location=location, identity=shown)
        return identity

    def run_on_vm(self, group="web", name="web"):
        """Create the virtual machine that IMDS describes, and return its identity."""
        self.instance = {"name": name, "resourceGroupName": group, "subscriptionId": SUBSCRIPTION, "vmScaleSetName": ""}
        self.host_identities = [self.add_resource(group, "Microsoft.Compute/virtualMachines", name)]
        return self.host_identities[0]

    def issue_token(self, identity, resource=ARM, *, tenant=TENANT, **changes):
        """Sign a v1 access token. As in Entra ID, all tenants share the signing keys. None removes a claim."""
        now = int(self.clock.time())
        claims = {"aud": resource, "iss": f"https://sts.windows.net/{tenant}/", "tid": tenant, "ver": "1.0"}
        claims |= {"iat": now, "nbf": now, "exp": now + 3599, "uti": uuid.uuid4().hex}
        claims |= {"oid": identity.principal_id, "sub": identity.principal_id, "appid": identity.client_id}
        if isinstance(identity, ManagedIdentity):
            claims["xms_mirid"] = identity.resource_id.replace("resourceGroups", "resourcegroups")
        claims = {name: value for name, value in (claims | changes).items() if value is not None}
        token = jwt.encode({"alg": "RS256", "kid": self.signing_key.kid}, claims, self.signing_key)
        self._issued[token] = claims
        return token

    def authenticate(self, request, resource):
        """Return the principal ID of a request's token, or None unless the token is valid for the resource."""
        claims = self._issued.get(request.bearer)
        if claims is None or claims["exp"] <= self.clock.time():
            return None
        if claims["aud"].rstrip("/") not in {resource, _OLDER_AUDIENCES.get(resource)}:
            return None
        return claims["oid"]

    def reject(self, status, code, message="", **details):
        """Build an error in the format that Graph, Resource Manager and Key Vault share."""
        return CloudResponse(status, {"error": {"code": code, "message": message, **details}})

    def dispatch(self, request, routes, *arguments):
        """Call the handler of the first (method, pattern, handler) that matches, with the pattern's groups."""
        for method, pattern, handler in routes:
            if method == request.method and (match := re.fullmatch(pattern, request.path, re.IGNORECASE)):
                return handler(request, *arguments, *match.groups())
        raise AssertionError(f"the fake has no route for {request}")

    def paginate(self, request, items, link_name):
        start = int(request.query.get("$skiptoken", 0))
        page = {"value": items[start : start + self.page_size]}
        if start + self.page_size < len(items):
            target = request.target.partition("&$skiptoken")[0]
            page[link_name] = f"https://{request.host}{target}&$skiptoken={start + self.page_size}"
        return CloudResponse(200, page)

    def parse_filter(self, request, name):
        """Return the value of `$filter=NAME eq '...'`."""
        match = re.fullmatch(rf"{name} eq '((?:[^']|'')*)'", request.query.get("$filter", ""))
        if match is None:
            raise self.reject(400, "BadRequest", "Invalid filter clause")
        return match[1].replace("''", "'")

    def handle(self, request):
        if not request.host:
            return self._serve_metadata(request)
        if request.host.startswith("login."):
            routes = (
                ("POST", "/([^/]+)/oauth2(/v2.0)?/token", self._grant_token),
                ("GET", "/([^/]+)(/v2.0)?/.well-known/openid-configuration", self._describe_tenant),
                ("GET", "/common/discovery/keys", self._list_keys),
                ("GET", "/common/discovery/instance", self._describe_instance),
            )
            return self.dispatch(request, routes)
        services = {"graph.microsoft.com": self.graph, "management.azure.com": self.arm}
        return services.get(request.host, self.key_vaults).handle(request)

    def _require_tenant(self, tenant):
        if tenant not in self.tenants:
            raise _reject_login(400, "invalid_tenant", f"AADSTS90002: Tenant '{tenant}' not found.")

    def _describe_tenant(self, request, tenant, version):
        self._require_tenant(tenant)
        base = f"https://{request.host}/{tenant}"
        document = {
            "issuer": f"{base}/v2.0" if version else f"https://sts.windows.net/{tenant}/",
            "jwks_uri": f"https://{request.host}/common/discovery/keys",
            "token_endpoint": f"{base}/oauth2{version or ''}/token",
            "authorization_endpoint": f"{base}/oauth2{version or ''}/authorize",
        }
        return CloudResponse(200, document)

    def _describe_instance(self, request):
        tenant_url = request.query["authorization_endpoint"].partition("/oauth2/")[0]
        names = {"preferred_network": request.host, "preferred_cache": request.host, "aliases": [request.host]}
        endpoint = f"{tenant_url}/v2.0/.well-known/openid-configuration"
        return CloudResponse(200, {"tenant_discovery_endpoint": endpoint, "metadata": [names]})

    def _list_keys(self, _request):
        return CloudResponse(200, {"keys": [self.signing_key.as_dict(private=False)]})

    def _grant_token(self, request, tenant, version):
        self._require_tenant(tenant)
        form = request.form
        scope = form.get("scope", "").removesuffix(" openid offline_access profile")  # MSAL for Go adds these
        if not version:  # Vault's auto_join uses the first version, which takes a resource
            scope = f"{form['resource']}/.default"
        if form.get("grant_type") != "client_credentials" or not scope.endswith("/.default"):
            raise _reject_login(400, "invalid_scope", "AADSTS1002012: The provided value for scope is not valid.")
        if "client_assertion" in form:
            identity = self.federated_tokens.get(form["client_assertion"])
        else:
            identity = self.graph.find_login(form.get("client_id"), form.get("client_secret"))
        if identity is None or identity.client_id != form.get("client_id"):
            raise _reject_login(401, "invalid_client", "AADSTS7000215: Invalid client secret provided.")
        token = self.issue_token(identity, scope.removesuffix("/.default"))
        return CloudResponse(200, {"token_type": "Bearer", "expires_in": 3599, "access_token": token})

    def _serve_metadata(self, request):
        query = request.query
        if request.headers.get("metadata") != "true" or "api-version" not in query:
            raise _reject_login(400, "invalid_request", "Required metadata header not specified")
        if request.path == "/metadata/instance/compute":
            return CloudResponse(200, self.instance) if self.instance else CloudResponse(404, {"error": "Not found"})
        assert request.path == "/metadata/identity/oauth2/token", request
        for identity in self.host_identities:
            selectors = {"client_id": identity.client_id, "object_id": identity.principal_id}
            if all(query.get(name, value) == value for name, value in selectors.items()):
                changes = {}
                if "/userAssignedIdentities/" in identity.resource_id and self.instance:
                    kind, instance = "Microsoft.Compute/virtualMachines", self.instance
                    changes["xms_az_rid"] = self.arm.build_id(instance["resourceGroupName"], kind, instance["name"])
                token = self.issue_token(identity, query["resource"], **changes)
                times = {"expires_in": "3599", "expires_on": str(int(self.clock.time()) + 3599)}
                return CloudResponse(200, {"access_token": token, "token_type": "Bearer", **times, **query})
        raise CloudResponse(400, {"error": "invalid_request", "error_description": "Identity not found"})


async def advance(node, *steps):
    """Advance a node's clock by each number of seconds, and run the revocations and tasks that become due."""
    for seconds in steps:
        node.time += seconds
        await revoke_all_due(node.core.components.expiration)


@contextmanager
def running_azure(monkeypatch):
    """Run a fake Azure, which this process and its children use."""
    azure = FakeAzure()
    for name in AZURE_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    with CloudProxy(azure) as azure.proxy:
        azure.proxy.install(monkeypatch)
        yield azure
    assert not azure.proxy.rejected_hosts
