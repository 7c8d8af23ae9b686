"""The three clouds as sync destinations. Each identity has only the permissions that Vault's documentation lists."""

import json
import urllib.error
import urllib.request
from contextlib import contextmanager, nullcontext
from fnmatch import fnmatchcase

from support.fakes.azure.secrets import StoredSecret
from support.fakes.azure.tenant import TENANT, FakeAzure
from support.fakes.cloud import CloudClock, CloudProxy, CloudResponse, FakeCloud
from support.fakes.gcp import FakeGCP
from support.fakes.gcp.secret_manager import SecretVersion
from support.servers.moto import CALL_SECONDS_MAX, REGION, running_moto

from strongroom_client.common.clock import SystemClock

TYPES = ("aws-sm", "azure-kv", "gcp-sm")
GCP_PERMISSIONS = ("secrets.create", "secrets.delete", "secrets.update", "versions.add", "versions.destroy")
_DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class FakeAWS(FakeCloud):
    """Passes calls to moto on loopback, and adds what it lacks: permissions, idempotency tokens and exact ARNs."""

    hosts = ("secretsmanager.*.amazonaws.com", "sts.*.amazonaws.com")

    def __init__(self, moto, clock=None):
        super().__init__(clock)
        self.allowed = ["Create*", "Update*", "Delete*", "TagResource"]
        self.arns = {}
        self.names_being_deleted = set()
        """Names that a recovery window, or the background task of a forced deletion, still holds."""
        self.recoverable_names = set()
        """Names of the secrets that are in their recovery window."""
        self.denied_deletions = set()
        """The values of the condition key `secretsmanager:ForceDeleteWithoutRecovery` that a policy denies."""
        self._moto = moto
        self._creations = {}

    def build_error(self, status, message):
        code = "ThrottlingException" if status == 429 else "InternalServiceError"
        return CloudResponse(400 if status == 429 else status, {"__type": code, "message": message})

    def respond(self, request):
        """Put the action into the path, where `inject` and `find_requests` match it."""
        request.target += request.headers.get("x-amz-target", "").rpartition(".")[2]
        return super().respond(request)

    def handle(self, request):
        if request.host.startswith("sts."):
            return self._send(request.headers, request.body)
        action, call = request.path[1:], request.json
        is_forced = call.get("ForceDeleteWithoutRecovery", False)
        is_denied = action == "DeleteSecret" and is_forced in self.denied_deletions
        if is_denied or not any(fnmatchcase(action, pattern) for pattern in self.allowed):
            return CloudResponse(400, {"__type": "AccessDeniedException", "Message": f"not authorized: {action}"})
        if call.get("SecretId", "").startswith("arn:") and call["SecretId"] not in self.arns.values():
            if is_forced:
                return CloudResponse(200, {"ARN": call["SecretId"]})
            return CloudResponse(400, {"__type": "ResourceNotFoundException", "Message": "no such secret"})
        if "SecretString" in call:
            assert 0 < len(call["SecretString"].encode()) <= 64 << 10
            assert 32 <= len(call["ClientRequestToken"]) <= 64
        if action == "CreateSecret" and call["Name"] in self.names_being_deleted | self.recoverable_names:
            message = "You can't create this secret because a secret with this name is already scheduled for deletion."
            return CloudResponse(400, {"__type": "InvalidRequestException", "Message": message})
        creation = (call.get("Name"), call.get("ClientRequestToken"), call.get("SecretString"))
        if action == "CreateSecret" and self._creations.get(creation, "") == self.arns.get(call["Name"]):
            return CloudResponse(200, {"ARN": self.arns[call["Name"]], "Name": call["Name"]})
        response = self.call(action, **call)
        if action == "CreateSecret" and response.status == 200:
            self._creations[creation] = self.arns[call["Name"]]
        return response

    def call(self, action, **parameters):
        """Call moto as an administrator."""
        headers = {
            "X-Amz-Target": f"secretsmanager.{action}",
            "Content-Type": "application/x-amz-json-1.1",
            "Authorization": f"AWS4-HMAC-SHA256 Credential=AK/20260101/{REGION}/secretsmanager/aws4_request",
        }
        response = self._send(headers, json.dumps(parameters).encode())
        response.body = json.loads(response.body or b"{}")
        if response.status == 200 and action == "CreateSecret":
            self.arns[parameters["Name"]] = response.body["ARN"]
        if response.status == 200 and action in {"DeleteSecret", "RestoreSecret"}:
            names = {name for name, arn in self.arns.items() if parameters["SecretId"] in {name, arn}}
            self.recoverable_names -= names
            if parameters.get("ForceDeleteWithoutRecovery"):
                self.arns = {name: arn for name, arn in self.arns.items() if name not in names}
            elif action == "DeleteSecret":
                self.recoverable_names |= names
        return response

    def _send(self, headers, body):
        try:
            response = _DIRECT.open(urllib.request.Request(self._moto.address, body, headers), timeout=CALL_SECONDS_MAX)
        except urllib.error.HTTPError as rejected:
            response = rejected
        with response:
            return CloudResponse(response.status, response.read())


class AWSStore:
    type = "aws-sm"
    create_call, write_call = "CreateSecret", "UpdateSecret"

    def __init__(self, moto, clock):
        self.cloud = FakeAWS(moto, clock)
        self.settings = {"access_key_id": "AKIAIOSFODNN7EXAMPLE", "secret_access_key": "wJalr/K7M", "region": REGION}

    def read_values(self):
        """Return the current value of each secret that can be read."""
        with self.cloud.lock:
            responses = {name: self.cloud.call("GetSecretValue", SecretId=name) for name in self.cloud.arns}
        return {name: one.body["SecretString"] for name, one in responses.items() if one.status == 200}

    def read_tags(self, name):
        return {tag["Key"]: tag["Value"] for tag in self.cloud.call("DescribeSecret", SecretId=name).body["Tags"]}

    def erase(self, name):
        self.cloud.call("DeleteSecret", SecretId=name, ForceDeleteWithoutRecovery=True)

    def create_foreign(self, name, value):
        assert self.cloud.call("CreateSecret", Name=name, SecretString=value).status == 200

    def allow_reading_tags(self):
        self.cloud.allowed.append("DescribeSecret")


class AzureStore:
    type = "azure-kv"
    create_call = write_call = "PUT .*/secrets/"

    def __init__(self, clock):
        self.cloud = FakeAzure(clock)
        self.application, self.vault = self.cloud.add_application(), self.cloud.key_vaults.add_vault("shop")
        self.vault.allow(self.application, "secrets/get", "secrets/set", "secrets/delete", "secrets/recover")
        self.settings = {
            "key_vault_uri": self.vault.url,
            "tenant_id": TENANT,
            "client_id": self.application.client_id,
            "client_secret": self.application.client_secret,
        }

    def read_values(self):
        with self.cloud.lock:
            return {name: one.versions[-1]["value"] for name, one in self.vault.secrets.items() if not one.is_deleted}

    def read_tags(self, name):
        return self.vault.secrets[name].versions[-1]["tags"]

    def erase(self, name):
        del self.vault.secrets[name]

    def create_foreign(self, name, value):
        self.vault.secrets[name] = StoredSecret([{"value": value}])

    def allow_reading_tags(self):
        """Do nothing: Vault's role allows it."""


class GCPStore:
    type = "gcp-sm"
    create_call, write_call = "POST .*/secrets$", ":addVersion"

    def __init__(self, clock):
        self.cloud = FakeGCP(clock)
        self.account = self.cloud.iam.add_account("sync", [f"secretmanager.{name}" for name in GCP_PERMISSIONS])
        self.settings = {"credentials": self.cloud.iam.add_key(self.account).file}

    @property
    def secrets(self):
        return {name: secret for (_, name), secret in self.cloud.secret_manager.secrets.items()}

    def read_values(self):
        with self.cloud.lock:
            return {name: (one.versions[-1].data or b"").decode() for name, one in self.secrets.items() if one.versions}

    def read_tags(self, name):
        return self.secrets[name].labels

    def erase(self, name):
        manager = self.cloud.secret_manager
        manager.secrets = {key: secret for key, secret in manager.secrets.items() if key[1] != name}

    def create_foreign(self, name, value):
        self.cloud.secret_manager.add_secret(name, versions=[SecretVersion(value.encode())])

    def allow_reading_tags(self):
        self.account.permissions = [*self.account.permissions, "secretmanager.secrets.get"]


@contextmanager
def running_stores(moto, types=TYPES, clock=None):
    """Yield the proxy, and the stores by type. `moto` is needed only for AWS."""
    clock = clock or CloudClock()
    factories = {"aws-sm": lambda clock: AWSStore(moto, clock), "azure-kv": AzureStore, "gcp-sm": GCPStore}
    stores = {kind: factories[kind](clock) for kind in types}
    try:
        with CloudProxy(*(store.cloud for store in stores.values())) as proxy:
            yield proxy, stores
        assert not proxy.rejected_hosts
    finally:
        for name in list(stores["aws-sm"].cloud.arns) if "aws-sm" in stores else ():
            stores["aws-sm"].erase(name)


@contextmanager
def running_stores_for_servers(types=TYPES):
    """Yield the environment for server processes, and the stores on the real clock."""
    with (
        running_moto() if "aws-sm" in types else nullcontext() as moto,
        running_stores(moto, types, SystemClock()) as (proxy, stores),
    ):
        yield proxy.environment | {"AWS_EC2_METADATA_DISABLED": "true"}, stores
