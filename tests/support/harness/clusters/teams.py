"""A server and a working directory for the module in `deploy/terraform`, with sample teams."""

import json
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

from joserfc import jwt
from support.fakes.kubernetes import REVIEWER, FakeCluster, public_pem, running_cluster_api, signing_key
from support.harness.clusters.cluster import PATIENT, Cluster, Node, running_cluster
from support.harness.manual import PROJECT
from support.servers.terraform import Terraform

MODULE = PROJECT / "deploy/terraform"
PAGE = PROJECT / "docs/reference/teams.md"
(FIRST_TEAM,) = re.findall(r"(?s)```yaml\n(.*?)```", PAGE.read_text())
SECOND_TEAM = """
  pay-eu:
    groups:
      R&D Europe: {dev: write, prod: delete}
      /pay-leads: {staging: read}
    users:
      bob: {staging: delete, prod: read}
    apps:
      invoices: {login: approle, environments: [prod]}
      invoices-old: {login: approle, environments: [prod]}
"""

READ = {"read", "read metadata", "list"}
WRITE = READ | {"create", "update", "patch"}
DELETE = WRITE | {"delete", "delete version", "undelete", "undo", "copy"}
USERS = ("ann", "bob")
APPROLES = ("pay.invoices.dev", "pay.invoices.prod", "pay-eu.invoices.prod", "pay-eu.invoices-old.prod")
JOB_CLAIMS = {"repository": "shop/pay", "repository_id": "74", "ref": "refs/heads/main", "event_name": "push"}
PEOPLE_ROLE = {"role_type": "jwt", "user_claim": "sub", "groups_claim": "groups", "bound_audiences": ["strongroom"]}
SECRET = {"data": {"key": "stored-value"}}


@dataclass
class Company:
    """A server with the mounts that the module expects, and a working directory with the module."""

    cluster: Cluster
    node: Node
    kubernetes: FakeCluster
    terraform: Terraform

    def write(self, path: str, **fields):
        return self.cluster.root(self.node, "POST", path, fields)

    def read(self, path: str):
        return self.cluster.root(self.node, "GET", path).data

    def list_keys(self, path: str) -> list[str]:
        return self.cluster.root(self.node, "LIST", path).data["keys"]

    def enable_jwt(self, path: str) -> None:
        self.write(f"sys/auth/{path}", type="jwt")
        self.write(f"auth/{path}/config", jwt_validation_pubkeys=[public_pem("issuer")])

    def enable_kubernetes(self, path: str) -> None:
        self.write(f"sys/auth/{path}", type="kubernetes")
        self.write(f"auth/{path}/config", kubernetes_host=self.kubernetes.address, token_reviewer_jwt=REVIEWER)

    def enable_userpass(self, path: str) -> None:
        """Enable the mount, and create an entity for each of `USERS`."""
        self.write(f"sys/auth/{path}", type="userpass")
        for name in USERS:
            self.write(f"auth/{path}/users/{name}", password="correct-horse")
            self.log_in(f"{path}/login/{name}", password="correct-horse")

    def apply(self, text: str) -> list[tuple[str, str]]:
        """Apply a teams file, and return the action and the address of each change."""
        (self.terraform.directory / "teams.yaml").write_text(text)
        events = map(json.loads, self.terraform.run("apply", "-auto-approve", "-json").splitlines())
        changes = [event["change"] for event in events if event["type"] == "planned_change"]
        return [(change["action"], change["resource"]["addr"]) for change in changes]

    def log_in(self, path: str, **fields) -> str:
        return self.write(f"auth/{path}", **fields).body["auth"]["client_token"]

    def log_in_person(self, name: str) -> str:
        if name in USERS:
            return self.log_in(f"userpass/login/{name}", password="correct-horse")
        return self.log_in("oidc/login", role="people", jwt=sign_jwt(sub=name, groups=name.split(",")))

    def log_in_applications(self) -> dict[str, str]:
        job = sign_jwt(**JOB_CLAIMS)
        tokens = {"pay.deploy.prod": self.log_in("github-actions/login", role="pay.deploy.prod", jwt=job)}
        for role, namespace in (("pay.checkout.dev", "pay-dev"), ("pay.checkout.prod", "pay")):
            account = self.kubernetes.token(namespace, "checkout", uid=namespace, aud=["vault"])
            tokens[role] = self.log_in("kubernetes/login", role=role, jwt=account)
        for role in APPROLES:
            secret_id = self.write(f"auth/apps/role/{role}/secret-id").data["secret_id"]
            tokens[role] = self.log_in("apps/login", secret_id=secret_id, **self.read(f"auth/apps/role/{role}/role-id"))
        return tokens

    def is_allowed(self, token: str, method: str, path: str, body=None) -> bool:
        headers = {"Content-Type": "application/merge-patch+json"} if method == "PATCH" else {}
        response = self.node.request(method, path, body, token, headers)
        assert response.status in {200, 204, 403}, (method, path, response)
        return response.status != 403

    def try_operations(self, token: str, path: str) -> set[str]:
        """Store a secret, try every KV operation on it and its folder, and return those that succeed."""
        self.cluster.root(self.node, "DELETE", f"secret/metadata/{path}")  # copying deleted versions needs more access
        former = self.write(f"secret/data/{path}", data={"key": "former-value"}).data
        versions = {"versions": [self.write(f"secret/data/{path}", **SECRET).data["version"]]}
        source = f"secret/{path}"
        requests = {
            "read": ("GET", f"secret/data/{path}"),
            "read metadata": ("GET", f"secret/metadata/{path}"),
            "read subkeys": ("GET", f"secret/subkeys/{path}"),
            "list": ("LIST", f"secret/metadata/{path.rpartition('/')[0]}/"),
            "undo": ("POST", "sys/undo", {"path": source, "to": former["created_time"]}),
            "copy": ("POST", "sys/move", {"from": source, "to": f"{source}-{uuid4()}", "copy": True}),
            "create": ("POST", f"secret/data/{path}-{uuid4()}", SECRET),
            "update": ("POST", f"secret/data/{path}", SECRET),
            "patch": ("PATCH", f"secret/data/{path}", SECRET),
            "write metadata": ("POST", f"secret/metadata/{path}", {"max_versions": 9}),
            "patch metadata": ("PATCH", f"secret/metadata/{path}", {"max_versions": 9}),
            "delete": ("DELETE", f"secret/data/{path}"),
            "delete version": ("POST", f"secret/delete/{path}", versions),
            "undelete": ("POST", f"secret/undelete/{path}", versions),
            "destroy": ("POST", f"secret/destroy/{path}", versions),
            "move": ("POST", "sys/move", {"from": source, "to": f"{source}-{uuid4()}"}),
            "delete metadata": ("DELETE", f"secret/metadata/{path}"),
        }
        return {name for name, request in requests.items() if self.is_allowed(token, *request)}


def sign_jwt(**claims) -> str:
    now = int(time.time())
    claims |= {"aud": "strongroom", "iat": now, "exp": now + 600}
    return jwt.encode({"alg": "RS256"}, claims, signing_key("issuer"))


@contextmanager
def running_company(parent: Path, offline_environment: dict[str, str], module: Path = MODULE) -> Iterator[Company]:
    """Start a server with its mounts and users, and initialize a copy of the module."""
    directory = shutil.copytree(module, parent / "module")
    (parent / "server").mkdir()
    with (
        running_cluster(parent / "server", 1, environment=offline_environment | PATIENT) as cluster,
        running_cluster_api() as kubernetes,
    ):
        node = cluster.leader()
        provider = {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token, "VAULT_MAX_RETRIES": "0"}
        company = Company(cluster, node, kubernetes, Terraform.initialize(directory, offline_environment | provider))
        company.write("sys/mounts/secret", type="kv", options={"version": "2"})
        company.enable_jwt("oidc")
        company.enable_jwt("github-actions")
        company.write("auth/oidc/role/people", **PEOPLE_ROLE)
        company.enable_kubernetes("kubernetes")
        company.enable_userpass("userpass")
        yield company
