"""A real Kubernetes API server and a real Consul agent on loopback, for the tests marked `interop`."""

import json
import ssl
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import trustme
import yaml
from joserfc.jwk import RSAKey
from support.harness.manual import PROJECT
from support.servers.conda import find_program
from support.servers.server import START_SECONDS_MAX, clean_environment, free_port, stop

ADMIN_TOKEN = "admin"
POLL_INTERVAL_SECONDS = 0.1
REQUEST_TIMEOUT_SECONDS = 60


def request_json(
    method: str, url: str, body: Any = None, headers: dict[str, str] | None = None, tls: ssl.SSLContext | None = None
) -> tuple[int, Any]:
    """Return the status and the decoded body of a response; the body's text if it is not JSON."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json", **(headers or {})}, method=method)
    try:
        response = urllib.request.urlopen(request, timeout=REQUEST_TIMEOUT_SECONDS, context=tls)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        text = response.read().decode()
    try:
        return response.status, json.loads(text)
    except ValueError:
        return response.status, text


def wait_until(condition: Callable[[], Any]) -> Any:
    """Return the first true result of a condition. A refused connection counts as false."""
    deadline = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except OSError:
            pass
        time.sleep(POLL_INTERVAL_SECONDS)
    raise AssertionError(f"the condition is still false after {START_SECONDS_MAX:.0f} s")


@contextmanager
def running_program(command: list[Any], home: Path, is_ready: Callable[[], Any]) -> Iterator[subprocess.Popen[bytes]]:
    """Run a server until the block ends. Its log is in `home`, and in the error if it exits early."""
    log = home / f"{Path(command[0]).name}.log"
    environment = clean_environment(home, {"CHECKPOINT_DISABLE": "1"})
    with log.open("wb") as output:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, cwd=home, env=environment
        )
    try:
        wait_until(lambda: process.poll() is not None or is_ready())
        assert process.poll() is None, log.read_text()[-2000:]
        yield process
    finally:
        stop(process)


@dataclass(frozen=True, slots=True)
class Consul:
    """An agent with ACLs that deny by default. It serves HTTP at `address` and `unix_socket`, and HTTPS at `tls_port`."""

    address: str
    unix_socket: str = ""
    tls_port: int = 0
    ca_pem: str = ""

    def call(self, method: str, path: str, body: Any = None, token: str = ADMIN_TOKEN) -> tuple[int, Any]:
        return request_json(method, f"{self.address}/v1/{path}", body, {"X-Consul-Token": token})

    def create_token(self, name: str, rules: str) -> str:
        """Create a policy and return a token with it."""
        assert self.call("PUT", "acl/policy", {"Name": name, "Rules": rules})[0] == 200
        return self.call("PUT", "acl/token", {"Policies": [{"Name": name}]})[1]["SecretID"]


@contextmanager
def running_consul(*, is_bootstrapped: bool = True) -> Iterator[Consul]:
    with tempfile.TemporaryDirectory(prefix="consul-") as folder:
        home, port, ca = Path(folder), free_port(), trustme.CA()
        consul = Consul(f"http://127.0.0.1:{port}", f"{home}/http.sock", free_port(), ca.cert_pem.bytes().decode())
        ca.create_child_ca().issue_cert("127.0.0.1", "localhost").private_key_and_cert_chain_pem.write_to_path(
            home / "tls.pem"
        )
        tokens = {"master": ADMIN_TOKEN, "agent": ADMIN_TOKEN} if is_bootstrapped else {}
        configuration = {
            "server": True,
            "bootstrap_expect": 1,
            "data_dir": f"{home}/data",
            "bind_addr": "127.0.0.1",
            "client_addr": "127.0.0.1",
            "addresses": {"http": f"127.0.0.1 unix://{consul.unix_socket}"},
            "cert_file": "tls.pem",
            "key_file": "tls.pem",
            "disable_update_check": True,
            "performance": {"raft_multiplier": 1},
            "ports": {
                "http": port,
                "https": consul.tls_port,
                "server": free_port(),
                "serf_lan": free_port(),
                "serf_wan": -1,
                "dns": -1,
                "grpc": -1,
            },
            "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens},
        }
        (home / "consul.json").write_text(json.dumps(configuration))
        command = [find_program("services", "consul"), "agent", "-config-file=consul.json"]

        def is_ready() -> bool:
            if not is_bootstrapped:
                return "ACL not found" in str(consul.call("GET", "acl/token/self"))
            # A session needs its node's health check, which appears shortly after the election.
            return consul.call("PUT", "session/create", {"TTL": "10s"})[0] == 200

        with running_program(command, home, is_ready):
            yield consul


@dataclass(slots=True)
class Kubernetes:
    """An API server with RBAC, and without controllers or kubelets."""

    port: int
    ca_pem: str
    process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        return f"https://127.0.0.1:{self.port}"

    def call(self, method: str, path: str, body: Any = None, token: str = ADMIN_TOKEN) -> tuple[int, Any]:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(cadata=self.ca_pem)
        return request_json(method, self.address + path, body, {"Authorization": f"Bearer {token}"}, tls)

    def create(self, path: str, name: str, metadata: dict[str, Any] | None = None, **body: Any) -> dict[str, Any]:
        status, created = self.call("POST", path, {"metadata": {"name": name, **(metadata or {})}, **body})
        assert status == 201, created
        return created

    def create_account(self, namespace: str, name: str, **metadata: Any) -> str:
        """Create a service account and return a token of it."""
        accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
        self.create(accounts, name, metadata)
        return self.create(f"{accounts}/{name}/token", name, spec={})["status"]["token"]

    def grant(self, namespace: str, account: str, verb: str, resource: str, group: str = "") -> None:
        """Allow a service account one verb on one resource, and wait until the authorizer knows it."""
        name, rbac = f"{namespace}-{account}-{verb}-{resource}", "rbac.authorization.k8s.io"
        rule = {"apiGroups": [group], "resources": [resource], "verbs": [verb]}
        self.create(f"/apis/{rbac}/v1/clusterroles", name, rules=[rule])
        self.create(
            f"/apis/{rbac}/v1/clusterrolebindings",
            name,
            roleRef={"apiGroup": rbac, "kind": "ClusterRole", "name": name},
            subjects=[{"kind": "ServiceAccount", "namespace": namespace, "name": account}],
        )
        spec = {
            "user": f"system:serviceaccount:{namespace}:{account}",
            "resourceAttributes": {"group": group, "resource": resource, "verb": verb},
        }
        reviews = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
        wait_until(lambda: self.call("POST", reviews, {"spec": spec})[1]["status"]["allowed"])

    def create_engine_account(self, namespace: str) -> str:
        """Create an account with the permissions that the secrets engine's manual lists, and return its token."""
        token, rbac = self.create_account(namespace, "vault"), "rbac.authorization.k8s.io"
        manual = (PROJECT / "docs/reference/engines/kubernetes.md").read_text()
        rules = yaml.safe_load(manual.partition("```yaml\n")[2].partition("```")[0])["rules"]
        self.create(f"/apis/{rbac}/v1/clusterroles", f"{namespace}-vault", rules=rules)
        self.create(
            f"/apis/{rbac}/v1/clusterrolebindings",
            f"{namespace}-vault",
            roleRef={"apiGroup": rbac, "kind": "ClusterRole", "name": f"{namespace}-vault"},
            subjects=[{"kind": "ServiceAccount", "namespace": namespace, "name": "vault"}],
        )
        wait_until(lambda: self.call("GET", f"/api/v1/namespaces/{namespace}", token=token)[0] == 200)
        return token


@contextmanager
def running_kubernetes() -> Iterator[Kubernetes]:
    with tempfile.TemporaryDirectory(prefix="kubernetes-") as folder:
        home, ca = Path(folder), trustme.CA()
        ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(home / "server.pem")
        (home / "accounts.pem").write_bytes(RSAKey.generate_key(2048).as_pem(private=True))
        (home / "tokens").write_text(f"{ADMIN_TOKEN},admin,1,system:masters\n")
        cluster = Kubernetes(free_port(), ca.cert_pem.bytes().decode())
        clients, peers = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        etcd = f"""--data-dir=etcd --unsafe-no-fsync --listen-client-urls={clients} --advertise-client-urls={clients}
            --listen-peer-urls={peers} --initial-advertise-peer-urls={peers} --initial-cluster=default={peers}"""
        api_server = f"""--etcd-servers={clients} --bind-address=127.0.0.1 --advertise-address=127.0.0.1
            --secure-port={cluster.port} --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24
            --tls-cert-file=server.pem --tls-private-key-file=server.pem --authorization-mode=RBAC
            --service-account-max-token-expiration=24h
            --token-auth-file=tokens --service-account-issuer={cluster.address}
            --service-account-key-file=accounts.pem --service-account-signing-key-file=accounts.pem"""
        with (
            running_program(
                [find_program("services", "etcd"), *etcd.split()],
                home,
                lambda: request_json("GET", f"{clients}/health")[0] == 200,
            ),
            running_program(
                [find_program("services", "kube-apiserver"), *api_server.split()],
                home,
                lambda: cluster.call("GET", "/readyz")[0] == 200,
            ) as cluster.process,
        ):
            yield cluster
