"""The parts of a Kubernetes API that logins, the secrets engine and `auto_join` need. It signs its own tokens.

Source: https://kubernetes.io/docs/reference/kubernetes-api/authentication-resources/token-review-v1/
"""

import json
import re
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import trustme
import yaml
from joserfc import jwt
from joserfc.jwk import RSAKey
from support.fakes.vault import FakeRequest, FakeResponse, FakeVault, TLSServer, running_fake

REVIEWER = "reviewer-token"
POD_TOKEN = "pod-token"
REVIEWS = "/apis/authentication.k8s.io/v1/tokenreviews"
AUDIENCE = "https://kubernetes.default.svc"
ISSUER = "https://kubernetes.default.svc.cluster.local"


@cache
def signing_key(name: str = "cluster") -> RSAKey:
    return RSAKey.generate_key(2048)


def public_pem(name: str = "cluster") -> str:
    return signing_key(name).as_pem(private=False).decode().strip()


class FakeCluster(FakeVault):
    def __init__(self) -> None:
        super().__init__()
        self.accounts: dict[str, dict[str, Any]] = {}
        self.namespaces: dict[str, dict[str, str]] = {}
        self.knows_audiences = True
        self.shows_accounts = True
        self.shows_namespaces = True
        self.annotations: dict[str, str] = {}

    def token(
        self, namespace: str = "prod", name: str = "web", uid: str = "u-1", key: str = "cluster", **claims: Any
    ) -> str:
        """Issue a service account token. The cluster accepts it unless a foreign key signed it."""
        account = {"namespace": namespace, "serviceaccount": {"name": name, "uid": uid}}
        body = {"iss": ISSUER, "aud": [AUDIENCE], "iat": 1, "exp": 1 << 32, "kubernetes.io": account, **claims}
        token = jwt.encode({"alg": "RS256"}, body, signing_key(key))
        if key == "cluster":
            self.accounts[token] = {
                "username": f"system:serviceaccount:{namespace}:{name}",
                "uid": uid,
                "aud": body["aud"],
            }
        return token

    def respond(self, request: FakeRequest) -> FakeResponse:
        bearer = request.headers.get("Authorization", "").removeprefix("Bearer ")
        if bearer != REVIEWER and bearer not in self.accounts:
            return _json(401, {"kind": "Status", "status": "Failure", "reason": "Unauthorized", "code": 401})
        if (request.method, request.path) == ("POST", REVIEWS):
            return _json(201, {**request.json, "status": self._status(request.json["spec"])})
        if request.method == "GET" and "/serviceaccounts/" in request.path:
            return self._account(request.path)
        namespace = request.path.removeprefix("/api/v1/namespaces/")
        if namespace != request.path and not self.shows_namespaces:
            return _json(403, {"kind": "Status", "status": "Failure", "reason": "Forbidden", "code": 403})
        if request.method == "GET" and namespace in self.namespaces:
            return _json(
                200, {"kind": "Namespace", "metadata": {"name": namespace, "labels": self.namespaces[namespace]}}
            )
        return _json(404, {"kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404})

    def _account(self, path: str) -> FakeResponse:
        """Return a service account to an authorized caller. `system:auth-delegator` alone is not authorized."""
        if not self.shows_accounts:
            return _json(403, {"kind": "Status", "status": "Failure", "reason": "Forbidden", "code": 403})
        *_, namespace, _, name = path.split("/")
        for known in self.accounts.values():
            if known["username"] == f"system:serviceaccount:{namespace}:{name}":
                metadata = {"name": name, "uid": known["uid"], "annotations": self.annotations}
                return _json(200, {"kind": "ServiceAccount", "metadata": metadata})
        return _json(404, {"kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404})

    def _status(self, spec: dict[str, Any]) -> dict[str, Any]:
        account, requested_audiences = self.accounts.get(spec["token"]), spec.get("audiences") or [AUDIENCE]
        audiences = (
            [] if account is None else [audience for audience in requested_audiences if audience in account["aud"]]
        )
        if account is None or not audiences:
            return {"user": {}, "error": "invalid bearer token"}
        user = {"username": account["username"], "uid": account["uid"], "groups": ["system:serviceaccounts"]}
        return {"authenticated": True, "user": user} | ({"audiences": audiences} if self.knows_audiences else {})


class FakeObjectStore(FakeVault):
    """An API that stores objects and issues tokens for up to a day. It authorizes every request."""

    def __init__(self) -> None:
        super().__init__()
        self.objects: dict[str, dict[str, Any]] = {}

    def respond(self, request: FakeRequest) -> FakeResponse:
        path, _, query = request.path.partition("?")
        if request.headers.get("Authorization") == "Bearer wrong":
            return _fail(401, "Unauthorized")
        if request.method == "POST":
            return (
                self._issue_token(path, request.json)
                if path.endswith("/token")
                else self._create(path, request.json, query)
            )
        if request.method == "GET" and path.endswith(("serviceaccounts", "roles", "rolebindings")):
            items = [item for key, item in self.objects.items() if key.rpartition("/")[0] == path]
            return _json(200, {"kind": "List", "items": items})
        if path not in self.objects:
            return _fail(404, "not found")
        stored = self.objects[path]
        if request.method == "DELETE":
            if request.json and request.json["preconditions"]["uid"] != stored["metadata"]["uid"]:
                return _fail(409, "Precondition failed: UID in precondition")
            del self.objects[path]
        return _json(200, stored)

    def _create(self, collection: str, body: dict[str, Any], query: str) -> FakeResponse:
        path = f"{collection}/{body['metadata']['name']}"
        namespace = re.search("/namespaces/[^/]+", collection)
        if namespace and f"/api/v1{namespace[0]}" not in self.objects:
            return _fail(404, "namespaces not found")
        if path in self.objects:
            return _fail(409, f"{path} already exists")
        created = {"kind": "Object", **body, "metadata": {**body["metadata"], "uid": str(uuid.uuid4())}}
        if query != "dryRun=All":
            self.objects[path] = created
        return _json(201, created)

    def _issue_token(self, path: str, body: dict[str, Any]) -> FakeResponse:
        if path.removesuffix("/token") not in self.objects:
            return _fail(404, "serviceaccounts not found")
        spec = body["spec"] | {"expirationSeconds": min(body["spec"].get("expirationSeconds", 3600), 86400)}
        claims = {"aud": spec.get("audiences") or [AUDIENCE], "iat": 1, "exp": 1 + spec["expirationSeconds"]}
        token = jwt.encode({"alg": "RS256"}, claims, signing_key())
        return _json(201, {"kind": "TokenRequest", "spec": spec, "status": {"token": token}})


def _fail(status: int, message: str) -> FakeResponse:
    return _json(status, {"kind": "Status", "status": "Failure", "message": message, "code": status})


def _json(status: int, body: dict[str, Any]) -> FakeResponse:
    return FakeResponse(status, json.dumps(body).encode(), {"Content-Type": "application/json"})


@contextmanager
def running_cluster_api(ca: trustme.CA | None = None) -> Iterator[FakeCluster]:
    """Serve the fake API, over TLS if there is a CA to issue its certificate."""
    fake = FakeCluster()
    with running_fake(vault=fake) if ca is None else running_fake(TLSServer, fake, ca=ca):
        yield fake


def build_pod(name: str, port: object = "", *, is_ready: bool = True, owner: str = "", **status: str) -> dict[str, Any]:
    """Return a running pod on loopback with the label `app=vault`. `owner` is the kind of its controller."""
    ports = [{"name": "api", "containerPort": 8300, "hostPort": 8400}]
    owners = [{"apiVersion": "apps/v1", "kind": owner, "name": "vault", "uid": "1", "controller": True}]
    return {
        "metadata": {
            "name": name,
            "labels": {"app": "vault"},
            "annotations": {"consul.hashicorp.com/auto-join-port": str(port)},
            "ownerReferences": owners if owner else [],
        },
        "spec": {"containers": [{"name": "vault", "image": "vault", "ports": ports}]},
        "status": {
            "phase": "Running",
            "podIP": "127.0.0.1",
            "conditions": [{"type": "Ready", "status": str(is_ready)}],
            **status,
        },
    }


def write_kubeconfig(path: Path, address: str, ca_pem: str, **user: Any) -> None:
    path.with_name("ca.crt").write_text(ca_pem)
    document = {
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "clusters": [{"name": "test", "cluster": {"server": address, "certificate-authority": "ca.crt"}}],
        "users": [{"name": "test", "user": user}],
    }
    path.write_text(yaml.safe_dump(document))


class FakePodAPI(FakeVault):
    """Serves the namespace `default`. Reading the StatefulSet is forbidden while `replicas` is None.

    Selectors support only `key=value` terms.
    """

    def __init__(self, kubeconfig: Path) -> None:
        super().__init__()
        self.ca = trustme.CA()
        self.kubeconfig = kubeconfig
        self.auto_join = f'provider=k8s kubeconfig={kubeconfig} label_selector="app=vault"'
        self.pods: list[dict[str, Any]] = []
        self.replicas: int | None = None

    def respond(self, request: FakeRequest) -> FakeResponse:
        path, _, query = request.path.partition("?")
        if request.headers.get("Authorization") != f"Bearer {POD_TOKEN}":
            return FakeResponse(401)
        if path == "/api/v1/namespaces/default/pods":
            selectors = dict(parse_qsl(query))
            terms = {term for selector in selectors.values() for term in selector.split(",")}
            return FakeResponse(200, json.dumps({"items": [p for p in self.pods if terms <= _list_terms(p)]}).encode())
        if path == "/apis/apps/v1/namespaces/default/statefulsets/vault" and self.replicas is not None:
            return FakeResponse(200, json.dumps({"spec": {"replicas": self.replicas}}).encode())
        return FakeResponse(403)


def _list_terms(pod: dict[str, Any]) -> set[str]:
    fields = {"metadata.name": pod["metadata"]["name"], "status.phase": pod["status"]["phase"]}
    return {f"{key}={value}" for key, value in (pod["metadata"]["labels"] | fields).items()}


@contextmanager
def running_pod_api(directory: Path) -> Iterator[FakePodAPI]:
    fake = FakePodAPI(directory / "kubeconfig")
    with running_fake(TLSServer, fake, ca=fake.ca):
        write_kubeconfig(fake.kubeconfig, fake.address, fake.ca.cert_pem.bytes().decode(), token=POD_TOKEN)
        yield fake
