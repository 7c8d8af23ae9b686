"""The clients of external systems, each with the errors that its system sends. Sources: `tests/ASSUMPTIONS.md`.

Each function in `CLIENTS` configures a client on a `Bench`, and returns a `Client`.
"""

import json
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from enum import Enum
from types import SimpleNamespace

import asyncpg
import pkcs11
import pytest
from pkcs11 import Attribute, KeyType, ObjectClass
from pymongo.errors import OperationFailure
from support.fakes.aws import kms as aws_kms
from support.fakes.azure.tenant import SUBSCRIPTION, TENANT
from support.fakes.cloud import CloudResponse
from support.fakes.gcp import PROJECT
from support.fakes.gcp.discovery import build_error
from support.fakes.nomad import FakeNomad
from support.fakes.rabbitmq import FakeRabbitMQ
from support.fakes.vault import FakeResponse, FakeVault, running_fake
from support.harness.external_keys import get_external_keys
from support.harness.node import Node
from support.suites.external_key_suite import CONFIG, generate_key

from strongroom_node.engines.consul import credentials as consul_credentials
from strongroom_node.engines.database.plugins import mongodb_session, mysql, postgresql, redis
from strongroom_node.engines.database.plugins.port import UserChange
from strongroom_node.engines.database.plugins.resp import RedisError
from strongroom_node.sdk.ldap.connection import DirectoryErrorResult
from strongroom_node.seals.pkcs11 import sessions

ErrorClass = Enum("ErrorClass", "INPUT OBJECT THROTTLED OUTAGE CONFIG")
INPUT, OBJECT, THROTTLED, OUTAGE, CONFIG_ERROR = ErrorClass


@dataclass
class Bench:
    node: Node
    stack: ExitStack
    request: pytest.FixtureRequest
    monkeypatch: pytest.MonkeyPatch

    def start(self, fake):
        return self.stack.enter_context(running_fake(vault=fake))

    async def mount(self, engine_type, writes):
        await self.node.request("update", "sys/mounts/app", type=engine_type)
        for path, fields in writes.items():
            await self.node.request("update", f"app/{path}", "root", fields)

    async def register_key(self, config, key):
        """Return a call that encrypts with the key."""
        await self.mount("transit", {})
        await self.node.request("update", CONFIG, "root", config, verify=False)
        await self.node.request("update", f"{CONFIG}/keys/k", "root", key, verify=False)
        await self.node.request("update", f"{CONFIG}/keys/k/grants/app")
        return lambda: get_external_keys(self.node, "app").encrypt("hsm:k", b"plaintext")

    def read_credentials(self):
        return self.node.request("read", "app/creds/r")

    def get_engine(self):
        return self.node.core.components.router.find("app/").engine


@dataclass
class Client:
    call: Callable
    inject: Callable
    """Makes the system send an error this many times."""
    errors: list
    """Pairs of a class and an error."""
    denied_status: int | None = None
    """The released status for a missing permission, if it is not that of its class."""


def _inject_into(faults):
    def inject(error, times):
        faults[:] = [error] * times

    return inject


def _inject_into_cloud(cloud, pattern):
    def inject(response, times):
        cloud.faults.clear()
        cloud.inject(pattern, response=response, times=times)

    return inject


def _build_json(status, **fields):
    return FakeResponse(status, json.dumps(fields).encode())


def _build_azure_error(status, code, message="failed", **headers):
    return CloudResponse(status, {"error": {"code": code, "message": message}}, headers)


async def set_up_awskms(bench):
    kms = bench.start(aws_kms.FakeAWSKMS(keys={"k": generate_key("cipher")}))
    keys = {"access_key": aws_kms.CREDENTIALS.access_key, "secret_key": aws_kms.CREDENTIALS.secret_key}
    config = {"plugin": "awskms", "region": aws_kms.REGION, "endpoint": kms.address, **keys}
    codes = [
        (INPUT, 400, "InvalidKeyUsageException"),
        (OBJECT, 400, "DisabledException"),
        (OBJECT, 400, "KMSInvalidStateException"),
        (OBJECT, 400, "NotFoundException"),
        (OBJECT, 500, "KeyUnavailableException"),
        (THROTTLED, 400, "ThrottlingException"),
        (THROTTLED, 400, "LimitExceededException"),
        (OUTAGE, 500, "KMSInternalException"),
        (CONFIG_ERROR, 400, "AccessDeniedException"),
        (CONFIG_ERROR, 400, "IncompleteSignatureException"),
    ]
    errors = [(kind, _build_json(status, __type=code)) for kind, status, code in codes]
    return Client(await bench.register_key(config, {"kms_key_id": "k"}), _inject_into(kms.faults), errors)


async def set_up_azurekeyvault(bench):
    azure = bench.request.getfixturevalue("azure")
    application = azure.add_application()
    vault = azure.key_vaults.add_vault("hsm")
    vault.allow(application, "keys/encrypt")
    vault.keys["k"] = {"a1": generate_key("rsa")}
    login = {"tenant_id": TENANT, "client_id": application.client_id, "client_secret": application.client_secret}
    config = {"plugin": "azurekeyvault", "vault_name": "hsm", **login}
    errors = [
        (INPUT, _build_azure_error(400, "BadParameter")),
        (OBJECT, _build_azure_error(403, "Forbidden", "Operation encrypt is not allowed on a disabled key.")),
        (OBJECT, _build_azure_error(404, "KeyNotFound")),
        (THROTTLED, _build_azure_error(429, "Throttled")),
        (THROTTLED, _build_azure_error(429, "Throttled", **{"Retry-After": "3"})),
        (OUTAGE, _build_azure_error(503, "ServiceUnavailable")),
        (CONFIG_ERROR, _build_azure_error(403, "Forbidden")),
    ]
    call = await bench.register_key(config, {"key_name": "k", "version": "a1"})
    return Client(call, _inject_into_cloud(azure, "/keys/"), errors)


async def set_up_gcpckms(bench):
    gcp = bench.request.getfixturevalue("gcp")
    gcp.kms.add_key("k")
    account = gcp.iam.add_account("signer", ["cloudkms.cryptoKeyVersions.useToEncrypt"])
    config = {"plugin": "gcpckms", "project": PROJECT, "key_ring": "ring", "credentials": gcp.iam.add_key(account).file}
    errors = [
        (INPUT, build_error(400, "The plaintext is too large.")),
        (INPUT, build_error(400, "The key has the purpose ASYMMETRIC_SIGN.", "FAILED_PRECONDITION")),
        (OBJECT, build_error(400, "k is not enabled, current state is: DESTROYED.", "FAILED_PRECONDITION")),
        (OBJECT, build_error(404, "CryptoKey k not found.")),
        (THROTTLED, build_error(429, "Quota exceeded")),
        (OUTAGE, build_error(503, "The service is unavailable.")),
        (CONFIG_ERROR, build_error(403, "Permission denied")),
    ]
    call = await bench.register_key(config, {"crypto_key": "k", "version": 1})
    return Client(call, _inject_into_cloud(gcp, "cryptoKeys/"), errors)


async def set_up_transit(bench):
    server = bench.start(FakeVault())
    server.add_response("POST", "transit/encrypt/k", {"data": {"ciphertext": "vault:v1:YQ=="}})
    errors = [
        (INPUT, _build_json(400, errors=["failed to base64-decode plaintext"])),
        (OBJECT, _build_json(400, errors=["encryption key not found"])),
        (OBJECT, _build_json(404, errors=[])),
        (THROTTLED, _build_json(429, errors=["rate limit quota exceeded"])),
        (OUTAGE, _build_json(503, errors=["Vault is sealed"])),
        (CONFIG_ERROR, _build_json(403, errors=["permission denied"])),
    ]
    config = {"plugin": "transit", "address": server.address, "token": "marked-token"}
    return Client(await bench.register_key(config, {"name": "k", "version": 1}), _inject_into(server.faults), errors)


def _raise_next(faults):
    if faults:
        raise faults.pop()


async def set_up_pkcs11(bench):
    faults = []
    key = SimpleNamespace(key_type=KeyType.AES, encrypt=lambda *_data, **_options: _raise_next(faults) or b"x")

    class Session(ExitStack):
        def get_objects(self, query):
            return [key] if query[Attribute.CLASS] == ObjectClass.SECRET_KEY else []

    bench.monkeypatch.setattr(sessions, "_load_library", lambda _path: None)
    bench.monkeypatch.setattr(sessions.TokenSessions, "_open_session", lambda *_arguments, **_options: Session())
    bench.node.core.config.pkcs11_libraries["vendor"] = "/nonexistent/vendor.so"
    errors = [
        (INPUT, pkcs11.DataLenRange()),
        (OBJECT, pkcs11.UserNotLoggedIn()),
        (OBJECT, pkcs11.KeyHandleInvalid()),
        (OBJECT, pkcs11.PKCS11Error("a vendor's code")),
        (OUTAGE, pkcs11.DeviceRemoved()),
    ]
    config = {"plugin": "pkcs11", "lib": "vendor", "token_label": "token", "pin": "1234"}
    return Client(await bench.register_key(config, {"label": "k"}), _inject_into(faults), errors)


async def set_up_aws(bench):
    server = bench.start(FakeVault())
    server.add_response("POST", "/", b"<GetCallerIdentityResponse/>")
    bench.monkeypatch.setenv("AWS_ENDPOINT_URL", server.address)
    root = {"access_key": "AKIAIOSFODNN7EXAMPLE", "secret_key": "marked", "sts_endpoint": server.address}
    await bench.mount("aws", {"config/root": root | {"max_retries": 1}})
    codes = [(THROTTLED, 400, "Throttling"), (OUTAGE, 503, "ServiceUnavailable"), (CONFIG_ERROR, 403, "AccessDenied")]
    errors = [(kind, FakeResponse(status, f"<E><Code>{code}</Code></E>".encode())) for kind, status, code in codes]

    async def call():
        bench.get_engine().system.get_health_tracker().require_reachable()
        await bench.get_engine().call_sts("login", "GetCallerIdentity")

    return Client(call, _inject_into(server.faults), errors)


async def set_up_azure(bench):
    azure = bench.request.getfixturevalue("azure")
    root = azure.add_application()
    azure.arm.assign(root, "User Access Administrator")
    login = {"tenant_id": TENANT, "client_id": root.client_id, "client_secret": root.client_secret}
    await bench.mount("azure", {"config": {"subscription_id": SUBSCRIPTION, **login}})
    roles = json.dumps([{"role_name": "Reader", "scope": f"/subscriptions/{SUBSCRIPTION}"}])
    errors = [
        (THROTTLED, _build_azure_error(429, "TooManyRequests")),
        (OUTAGE, _build_azure_error(503, "ServiceUnavailable")),
        (CONFIG_ERROR, _build_azure_error(403, "AuthorizationFailed")),
    ]

    async def call():
        bench.get_engine().system.get_health_tracker().require_reachable()
        await bench.node.request("update", "app/roles/r", azure_roles=roles)

    return Client(call, _inject_into_cloud(azure, "roleDefinitions"), errors, denied_status=502)


async def set_up_gcp(bench):
    gcp = bench.request.getfixturevalue("gcp")
    root = gcp.iam.add_account("strongroom", ["iam.serviceAccounts.get", "iam.serviceAccounts.getAccessToken"])
    account = {"service_account_email": gcp.iam.add_account("app").email, "token_scopes": "scope"}
    await bench.mount("gcp", {"config": {"credentials": gcp.iam.add_key(root).file}, "impersonated-account/r": account})
    errors = [
        (INPUT, build_error(400, "Invalid scope")),
        (THROTTLED, build_error(429, "Quota exceeded")),
        (OUTAGE, build_error(503, "The service is unavailable.")),
        (CONFIG_ERROR, build_error(403, "Permission denied")),
    ]
    return Client(
        lambda: bench.node.request("read", "app/impersonated-account/r/token"),
        _inject_into_cloud(gcp, "generateAccessToken"),
        errors,
        denied_status=400,
    )


async def set_up_consul(bench):
    server = bench.start(FakeVault())
    bench.monkeypatch.setattr(consul_credentials, "random_uuid", lambda: "id")
    server.add_response("PUT", "acl/token", {"AccessorID": "id", "SecretID": "s", "Policies": [{"Name": "a"}]})
    access = {"address": server.address, "token": "marked-token"}
    await bench.mount("consul", {"config/access": access, "roles/r": {"consul_policies": "a"}})
    errors = [
        (INPUT, FakeResponse(500, b'No such ACL policy with name "a"')),
        (THROTTLED, FakeResponse(429, b"rate limit exceeded, try again later or against a different server")),
        (THROTTLED, FakeResponse(503, b"rate limit exceeded for operation that can only be performed by the leader")),
        (OUTAGE, FakeResponse(500, b"No cluster leader")),
        (CONFIG_ERROR, FakeResponse(403, b"Permission denied")),
    ]
    return Client(bench.read_credentials, _inject_into(server.faults), errors)


async def set_up_nomad(bench):
    server = bench.start(FakeNomad())
    await bench.mount("nomad", {"config/access": {"address": server.address}, "role/r": {"policies": "a"}})
    errors = [
        (THROTTLED, FakeResponse(429, b"too many connections")),
        (OUTAGE, FakeResponse(500, b"No cluster leader")),
        (CONFIG_ERROR, FakeResponse(403, b"Permission denied")),
        (CONFIG_ERROR, FakeResponse(500, b"rpc error: Permission denied")),
    ]
    return Client(bench.read_credentials, _inject_into(server.faults), errors)


async def set_up_rabbitmq(bench):
    server = bench.start(FakeRabbitMQ())
    await bench.mount("rabbitmq", {"config/connection": server.connection, "roles/r": {"tags": "management"}})
    errors = [
        (INPUT, _build_json(400, reason="tags_not_present")),
        (THROTTLED, FakeResponse(429)),
        (OUTAGE, FakeResponse(503)),
        (CONFIG_ERROR, _build_json(401, reason="Login failed")),
    ]
    return Client(bench.read_credentials, _inject_into(server.faults), errors)


async def set_up_kubernetes(bench):
    server = bench.start(FakeVault())
    token = {"kind": "TokenRequest", "spec": {"expirationSeconds": 3600}, "status": {"token": "token"}}
    server.add_response("POST", "/api/v1/namespaces/a/serviceaccounts/app/token", token, 201)
    config = {"kubernetes_host": server.address, "service_account_jwt": "marked", "disable_local_ca_jwt": True}
    role = {"allowed_kubernetes_namespaces": "a", "service_account_name": "app", "token_default_ttl": "1h"}
    await bench.mount("kubernetes", {"config": config, "roles/r": role})
    errors = [
        (INPUT, _build_json(422, kind="Status", message="invalid audience")),
        (THROTTLED, FakeResponse(429, b"Too many requests", {"Retry-After": "0"})),
        (OUTAGE, _build_json(500, kind="Status")),
        (CONFIG_ERROR, _build_json(401, kind="Status")),
    ]
    return Client(lambda: bench.node.request("update", "app/creds/r"), _inject_into(server.faults), errors)


async def set_up_ldap(bench):
    faults = []
    await bench.mount("ldap", {"config": {"url": "ldaps://127.0.0.1:1", "binddn": "cn=root", "bindpass": "marked"}})

    async def bind(_name, _password):
        _raise_next(faults)

    async def work(_connection):
        pass

    directory = SimpleNamespace(
        settings=SimpleNamespace(url="ldaps://127.0.0.1:1"), run=lambda job, **_options: job(SimpleNamespace(bind=bind))
    )
    bench.monkeypatch.setattr(type(bench.get_engine()), "_get_directory", lambda *_arguments: directory)

    async def call():
        bench.get_engine().system.get_health_tracker().require_reachable()
        await bench.get_engine().call("login", work)

    codes = [(THROTTLED, 51), (OUTAGE, 52), (CONFIG_ERROR, 49)]
    return Client(call, _inject_into(faults), [(kind, DirectoryErrorResult(code)) for kind, code in codes])


async def _set_up_database(bench, translate, errors):
    """Pass a driver's errors through the plugin's translation. A database sends lock conflicts, but no throttling."""
    faults = []
    tracker = bench.node.core.components.connections.get_system(SimpleNamespace(accessor="", path="", type=""), "")
    bench.monkeypatch.setattr(
        bench.node.core.components.connections,
        "list_configured_systems",
        lambda _router: [SimpleNamespace(system=tracker)],
    )

    async def call():
        tracker.require_reachable()
        with tracker.track_call("make"):
            if faults:
                await translate(faults.pop())

    return Client(call, _inject_into(faults), errors)


async def set_up_postgresql(bench):
    async def translate(code):
        error = asyncpg.PostgresError.new({"C": code, "M": "failed", "S": "ERROR"})
        raise postgresql._convert_error(error, None, "root" if code.startswith("28") else "")

    errors = [(INPUT, "42601"), (OUTAGE, "57P03"), (OUTAGE, "53300"), (CONFIG_ERROR, "28P01")]
    return await _set_up_database(bench, translate, errors)


async def set_up_mysql(bench):
    async def translate(code):
        raise mysql._convert_error(mysql.Error(code, "failed"), None, "root" if code == 1045 else "")

    return await _set_up_database(bench, translate, [(INPUT, 1064), (OUTAGE, 1040), (CONFIG_ERROR, 1045)])


async def set_up_mongodb(bench):
    async def translate(code):
        raise mongodb_session._translate_failure(OperationFailure("failed", code), "createUser", "a", UserChange("u"))

    return await _set_up_database(bench, translate, [(INPUT, 31), (OUTAGE, 189), (CONFIG_ERROR, 18)])


async def set_up_redis(bench):
    async def translate(reply):
        async def execute(*_arguments):
            raise RedisError(reply)

        await redis.RedisSession._execute(SimpleNamespace(_connection=SimpleNamespace(execute=execute)), "ACL")

    errors = [(INPUT, "ERR invalid rule"), (OUTAGE, "LOADING the dataset"), (CONFIG_ERROR, "NOPERM denied")]
    return await _set_up_database(bench, translate, errors)


CLIENTS = {
    name.removeprefix("set_up_"): value for name, value in globals().copy().items() if name.startswith("set_up_")
}
