"""The parts of a Kubernetes API that `auto_join` reads. Selectors support only `key=value` terms.

Source: https://kubernetes.io/docs/reference/kubernetes-api/workload-resources/pod-v1/
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import trustme
import yaml
from support.fakes.vault import FakeRequest, FakeResponse, FakeVault, TLSServer, running_fake

TOKEN = "pod-token"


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
    """Serves the namespace `default`. Reading the StatefulSet is forbidden while `replicas` is None."""

    def __init__(self, kubeconfig: Path) -> None:
        super().__init__()
        self.ca = trustme.CA()
        self.kubeconfig = kubeconfig
        self.auto_join = f'provider=k8s kubeconfig={kubeconfig} label_selector="app=vault"'
        self.pods: list[dict[str, Any]] = []
        self.replicas: int | None = None

    def respond(self, request: FakeRequest) -> FakeResponse:
        path, _, query = request.path.partition("?")
        if request.headers.get("Authorization") != f"Bearer {TOKEN}":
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
        write_kubeconfig(fake.kubeconfig, fake.address, fake.ca.cert_pem.bytes().decode(), token=TOKEN)
        yield fake
