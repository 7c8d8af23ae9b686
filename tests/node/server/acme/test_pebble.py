"""Real servers that obtain their listeners' certificates from Pebble."""

import http.client
import json
import signal
import socket
import ssl
import subprocess
import time
from contextlib import ExitStack, closing, contextmanager, suppress

import pytest
from cryptography import x509
from support.fakes.public_ca.listeners import CHALLENGE_PATH, NAME
from support.harness.clusters.balancers import HAPROXY_CONFIGURATION, running_haproxy
from support.harness.clusters.workers import write_workers_only_command
from support.harness.manual import PROJECT
from support.harness.polling import wait_for
from support.samples.certificates import SERVER, SampleCA
from support.servers.public_ca.pebble import EAB_KEY_ID, EAB_MAC_KEY, Pebble
from support.servers.public_ca.zone import running_zone
from support.servers.server import BINARY, clean_environment, free_port, stop

from strongroom_node.process.tree.table import list_processes
from strongroom_node.sdk.acme.keys import generate_key
from strongroom_node.sdk.acme.resources import list_dns_names
from strongroom_node.server.certificates import store_key_pair

pytestmark = [pytest.mark.interop, pytest.mark.loopback_only]

UNVERIFIED = ssl._create_unverified_context()
OTHER_NAME = "other.example.test"


@pytest.fixture
def zone(knot, tmp_path):
    with running_zone(knot, tmp_path):
        yield


class Node:
    """A server with one listener for each body."""

    def __init__(self, home, *listeners, workers=0):
        self.home, self.workers = home, workers
        self.ports = [free_port() for _ in listeners]
        self.cluster_port = free_port()
        self.token = ""
        self.process = None
        home.mkdir()
        self.configure(*listeners)

    def configure(self, *listeners):
        stanzas = "".join(
            f'listener "tcp" {{\naddress = "127.0.0.1:{port}"\ncluster_address = "127.0.0.1:{self.cluster_port}"\n{body}\n}}\n'
            for port, body in zip(self.ports, listeners, strict=True)
        )
        storage = f'storage "raft" {{ path = "{self.home}/data" node_id = "one" }}'
        addresses = (
            f'api_addr = "https://{NAME}:{self.ports[0]}"\ncluster_addr = "https://127.0.0.1:{self.cluster_port}"'
        )
        (self.home / "server.hcl").write_text(f"{storage}\n{stanzas}{addresses}\ndisable_mlock = true\n")

    def reload(self, *listeners):
        reloads = self.read_log().count("reloaded")
        self.configure(*listeners)
        self.process.send_signal(signal.SIGHUP)
        wait_for(lambda: self.read_log().count("reloaded") > reloads, self.read_log)

    def list_children(self):
        return [each for each in list_processes() if each.parent_pid == self.process.pid]

    def read_log(self):
        return (self.home / "log").read_text()

    def start(self):
        with (self.home / "log").open("wb") as log:
            program = write_workers_only_command(self.home) if self.workers else BINARY
            command = [program, "server", f"-config={self.home}/server.hcl"]
            environment = clean_environment(self.home, {"VAULT_WORKERS": str(self.workers)})
            self.process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)

    @contextmanager
    def running(self):
        self.start()
        try:
            wait_for(lambda: self.process.poll() is not None or "server started" in self.read_log(), self.read_log)
            assert self.process.poll() is None, self.read_log()
            yield self
        finally:
            stop(self.process)
        assert "background task failed" not in self.read_log()

    def fetch_certificate(self, context=UNVERIFIED, name=NAME, listener=0):
        with (
            socket.create_connection(("127.0.0.1", self.ports[listener]), timeout=60) as plain,
            context.wrap_socket(plain, server_hostname=name) as secured,
        ):
            return x509.load_der_x509_certificate(secured.getpeercert(binary_form=True))

    def wait_for_certificate(self, ca, name=NAME, listener=0):
        context = ssl.create_default_context(cadata=ca.fetch_root())

        def try_fetch():
            with suppress(ssl.SSLCertVerificationError):
                return self.fetch_certificate(context, name, listener)

        return wait_for(try_fetch, self.read_log)

    def request(self, path, **fields):
        with closing(http.client.HTTPSConnection("127.0.0.1", self.ports[0], context=UNVERIFIED)) as connection:
            body = json.dumps(fields) if fields else None
            connection.request("PUT" if fields else "GET", f"/v1/{path}", body, {"X-Vault-Token": self.token})
            return json.load(connection.getresponse())

    def initialize(self, *, is_unsealed=True):
        result = self.request("sys/init", secret_shares=1, secret_threshold=1)
        self.token = result["root_token"]
        if is_unsealed:
            self.request("sys/unseal", key=result["keys_base64"][0])

    def read_problems(self):
        return {each["code"]: each["summary"] for each in self.request("sys/problems")["data"]["problems"]}


def render_listener(ca, names=(NAME,), port=0, extra=""):
    return f"""
        tls_acme_domains             = {json.dumps(list(names))}
        tls_acme_ca_directory        = "{ca.directory_url}"
        tls_acme_ca_root             = "{ca.listener_ca_file}"
        tls_acme_http_challenge_port = {port or ca.http_port}
        {extra}"""


def fetch_status(port, path, host=NAME):
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("GET", path, headers={"Host": host})
        return connection.getresponse().status


def test_uninitialized_node_obtains_a_certificate_with_eab_and_reuses_it(pebble, zone, tmp_path):
    with Pebble(pebble, tmp_path, needs_eab=True, PEBBLE_WFE_NONCEREJECT="30") as ca:
        binding = f'tls_acme_eab_key_id = "{EAB_KEY_ID}" tls_acme_eab_mac_key = "{EAB_MAC_KEY}"'
        node = Node(tmp_path / "node", render_listener(ca, extra=f'{binding} tls_acme_key_type = "rsa2048"'))
        with node.running():
            certificate = node.wait_for_certificate(ca)
            assert node.fetch_certificate(name=OTHER_NAME) == certificate
            assert not node.request("sys/init")["initialized"]
        assert EAB_MAC_KEY not in node.read_log()
        with node.running():
            assert node.fetch_certificate() == node.fetch_certificate(name=OTHER_NAME) == certificate
        assert (ca.count_orders(), certificate.public_key().key_size) == (1, 2048)
    with node.running():
        assert node.fetch_certificate() == certificate


def test_node_without_the_ca_reports_the_error_and_obtains_a_certificate_later(pebble, zone, tmp_path):
    ca = Pebble(pebble, tmp_path)
    with Node(tmp_path / "node", render_listener(ca)).running() as node:
        node.initialize()
        summary = wait_for(lambda: node.read_problems().get("certificate_invalid"), node.read_log)
        assert "the CA failed to return its directory" in summary
        assert "directory" not in str(node.request("sys/problems/public"))
        assert "certificate_invalid" in str(node.request("sys/problems/public"))
        command = [BINARY, "operator", "health", f"-address=https://127.0.0.1:{node.ports[0]}", "-tls-skip-verify"]
        environment = clean_environment(node.home, {"VAULT_TOKEN": node.token})
        health = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        assert "the CA failed to return its directory" in " ".join(health.stdout.split()), health
        with ca:
            node.wait_for_certificate(ca)
            wait_for(lambda: "certificate_invalid" not in node.read_problems(), node.read_log)


@pytest.mark.parametrize("is_unsealed", [False, True], ids=["sealed", "workers"])
def test_node_renews_twice_and_no_handshake_fails(pebble, zone, tmp_path, is_unsealed):
    with Pebble(pebble, tmp_path, lifetime_seconds=24) as ca:
        node = Node(tmp_path / "node", render_listener(ca), workers=2)
        with node.running():
            node.initialize(is_unsealed=is_unsealed)
            certificates = {node.wait_for_certificate(ca)}
            context = ssl.create_default_context(cadata=ca.fetch_root())
            wait_for(lambda: certificates.add(node.fetch_certificate(context)) or len(certificates) > 2, node.read_log)
            assert node.request("sys/seal-status")["sealed"] != is_unsealed
            assert len(node.list_children()) == (2 if is_unsealed else 0), node.read_log()
            assert ca.count_orders() == 3
            if is_unsealed:
                ca.stop()
                summary = wait_for(lambda: node.read_problems().get("certificate_expiring"), node.read_log)
                assert "the CA failed to return its directory" in summary


def test_sealed_nodes_behind_haproxy_succeed_although_all_challenges_reach_one(pebble, zone, haproxy, tmp_path):
    store_key_pair(key_file := tmp_path / "account.pem", generate_key("ec-256"), "")
    ports = [free_port() for _ in range(3)]
    page = (PROJECT / "docs/operations/public-certificates.md").read_text()
    section = page.partition("```haproxy\n")[2].partition("```")[0].replace("bind :80", "bind :8200")
    for name, port, role in zip(("one", "two", "three"), ports, ("", " backup", " backup"), strict=True):
        section = section.replace(f"{name}.example.com:8080", f"127.0.0.1:{port}{role}")
    defaults = HAPROXY_CONFIGURATION.read_text().partition("frontend clients")[0]
    (tmp_path / "challenges.cfg").write_text(defaults + section)
    with Pebble(pebble, tmp_path) as ca, ExitStack() as stack:
        extra = f'tls_acme_account_key_file = "{key_file}"'
        nodes = [Node(tmp_path / str(port), render_listener(ca, [NAME], port, extra)) for port in ports]
        with ca.paused():  # until the balancer runs
            for node in nodes:
                stack.enter_context(node.running()).initialize(is_unsealed=False)
            stack.enter_context(running_haproxy(tmp_path, configuration=tmp_path / "challenges.cfg", port=ca.http_port))
        certificates = {node.wait_for_certificate(ca) for node in nodes}
        assert len(certificates) == ca.count_certificates() == 3
        assert all(node.request("sys/seal-status")["sealed"] for node in nodes)
        for port in (ca.http_port, *ports):
            assert fetch_status(port, f"{CHALLENGE_PATH}token") == 200
            assert fetch_status(port, f"{CHALLENGE_PATH}token", OTHER_NAME) == 404
            assert {fetch_status(port, path) for path in ("/", "/v1/sys/health", f"{CHALLENGE_PATH}a.b")} == {404}


def test_listeners_follow_their_settings_after_sighup(pebble, zone, tmp_path):
    with Pebble(pebble, tmp_path) as ca:
        listener = render_listener(ca)
        node = Node(tmp_path / "node", listener, listener, workers=1)
        with node.running():
            node.initialize()
            first = node.wait_for_certificate(ca)
            wait_for(node.list_children, node.read_log)
            assert node.wait_for_certificate(ca, listener=1) == first

            node.reload(listener, render_listener(ca, ["*.example.test"]))
            assert "configuration was not reloaded" in node.read_log()
            node.reload(listener, render_listener(ca, [NAME, OTHER_NAME]))
            node.fetch_certificate(ssl.create_default_context(cadata=ca.fetch_root()), listener=1)
            assert set(list_dns_names(node.wait_for_certificate(ca, OTHER_NAME, 1))) == {NAME, OTHER_NAME}
            assert (node.fetch_certificate(), ca.count_orders()) == (first, 2)

            files, own_certificate = write_certificate_files(tmp_path)
            node.reload(listener + files, listener)
            wait_for(lambda: node.fetch_certificate() == own_certificate, node.read_log)
            wait_for(lambda: node.fetch_certificate(listener=1) == first, node.read_log)
            assert ca.count_orders() == 2


def write_certificate_files(directory):
    issued = SampleCA(now=time.time() - 60).issue(NAME, names=[x509.DNSName(NAME)], usages=(SERVER,))
    (file := directory / "own.pem").write_text(issued.pem + issued.key_pem)
    return f'tls_cert_file = "{file}" tls_key_file = "{file}"', x509.load_pem_x509_certificate(issued.pem.encode())


def test_killed_node_resumes_its_order(pebble, zone, tmp_path):
    with Pebble(pebble, tmp_path) as ca:
        node = Node(tmp_path / "node", render_listener(ca))
        for has_progressed in (lambda: "set VALID" in ca.read_log(), ca.count_certificates):
            with node.running():
                wait_for(has_progressed, ca.read_log)
                node.process.kill()
        with node.running():
            node.wait_for_certificate(ca)
        assert (ca.count_orders(), ca.count_certificates()) == (1, 1)


def test_certificate_file_takes_precedence_and_the_ca_is_not_contacted(pebble, tmp_path):
    files, certificate = write_certificate_files(tmp_path)
    with Pebble(pebble, tmp_path) as ca:
        log = ca.read_log()
        with Node(tmp_path / "node", render_listener(ca, extra=files)).running() as node:
            assert node.fetch_certificate() == certificate
        assert ca.read_log() == log
    assert "has no effect, because tls_cert_file takes precedence" in node.read_log()
    assert not list(node.home.rglob("acme-*"))


def test_start_fails_without_domains(tmp_path):
    node = Node(tmp_path / "node", 'tls_acme_email = "ops@example.test"')
    node.start()
    try:
        assert node.process.wait(120) == 1
    finally:
        stop(node.process)
    assert "tls_acme_domains must list" in node.read_log()
