"""Certificate logins through an nginx that terminates TLS, with the manual's files."""

import http.client
import json
import ssl
import time
from contextlib import closing, contextmanager

import pytest
from support.harness.clusters.balancers import render_terminated_listener, running_terminating_nginx
from support.harness.clusters.cluster import PATIENT, SHAMIR, Cluster, Reply
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.inline_auth import build_inline_headers
from support.samples.certificate_headers import OPENBAO_FORMATS, VAULT_FORMATS, encode_nginx
from support.samples.certificates import SampleCA
from support.servers import released
from support.servers.conda import find_program
from support.servers.server import BINARY, free_port

from strongroom_node.sdk.crypto.certificates import load_certificate

pytestmark = [pytest.mark.interop, pytest.mark.slow]

CA = SampleCA(now=time.time())
ANN, BOB, PROXY = map(CA.issue, ("ann", "bob", "proxy"))  # the role also trusts the proxy's certificate
FORGED_HEADERS = {"X-Client-Cert": encode_nginx(ANN.chain), "X-Forwarded-For": "127.0.0.1"}
CLIENT_HOST = "127.0.0.2"


def call(cluster, port, client, path, headers=(), body=None, *, method="PUT", source=CLIENT_HOST):
    context = ssl.create_default_context(cafile=cluster.ca_file)
    if client is not None:
        load_certificate(context, client.pem, client.key_pem)
    connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=60, source_address=(source, 0))
    with closing(connection):
        connection.request(method, f"/v1/{path}", body and json.dumps(body), dict(headers))
        response = connection.getresponse()
        return Reply(response.status, dict(response.headers), response.read())


def log_in(cluster, port, client, headers=(), **options):
    """Return the common name that logged in, or else the status."""
    response = call(cluster, port, client, "auth/cert/login", headers, **options)
    return response.body["auth"]["metadata"]["common_name"] if response.status == 200 else response.status


def start_with_role(cluster):
    (cluster.folder / "proxy-ca.pem").write_text(CA.pem)
    cluster.bootstrap()
    cluster.root(cluster.leader(), "POST", "sys/auth/cert", {"type": "cert"})
    role = {"certificate": CA.pem, "token_bound_cidrs": CLIENT_HOST}
    cluster.root(cluster.leader(), "POST", "auth/cert/certs/app", role)


@contextmanager
def running_behind_nginx(cluster):
    """Yield the port of nginx, and those of the nodes' listeners for it."""
    ports = [free_port() for _ in cluster]
    for node, port in zip(cluster, ports, strict=True):
        node.extra = render_terminated_listener(port, cluster.folder)
    (cluster.folder / "proxy.pem").write_text(PROXY.pem)
    (cluster.folder / "proxy.key").write_text(PROXY.key_pem)
    with closing(cluster):
        start_with_role(cluster)
        with running_terminating_nginx(cluster.folder, ports) as nginx:
            cluster.wait(lambda: is_served(cluster, nginx.port), "nginx reaches a node")
            yield nginx.port, ports


def is_served(cluster, port):
    return call(cluster, port, None, "sys/health?standbyok=true", method="GET").status == 200


def assert_logins_and_renewals(cluster, port):
    """The requests follow each other, so nginx sends them on one pooled connection of each of its processes."""
    for _ in range(2):
        assert log_in(cluster, port, ANN) == "ann"
        assert log_in(cluster, port, None) == 400
        assert log_in(cluster, port, None, FORGED_HEADERS) == 400
        assert log_in(cluster, port, BOB, FORGED_HEADERS) == "bob"
    assert log_in(cluster, port, SampleCA("Other", now=time.time()).issue("ann")) in {400, 500}
    assert log_in(cluster, port, ANN, {"X-Forwarded-For": CLIENT_HOST}, source="127.0.0.3") == 403
    token = call(cluster, port, ANN, "auth/cert/login").body["auth"]["client_token"]
    for client in (ANN, BOB, None):
        renewal = call(cluster, port, client, "auth/token/renew-self", {"X-Vault-Token": token, **FORGED_HEADERS})
        assert (renewal.status == 200) == (client is ANN), renewal


def assert_header_counts_only_from_the_proxy(cluster, node_port):
    headers = {"X-Forwarded-For": CLIENT_HOST}
    assert log_in(cluster, node_port, PROXY, FORGED_HEADERS | headers, source="127.0.0.1") == "ann"
    assert log_in(cluster, node_port, PROXY, headers, source="127.0.0.1") == 400
    assert log_in(cluster, node_port, PROXY, FORGED_HEADERS) == 400
    assert log_in(cluster, node_port, PROXY, {"X-Client-Cert": encode_nginx(ANN.chain)}) == 400


@pytest.mark.guarantee(label="G65")
@pytest.mark.parametrize("has_workers", [False, True])
def test_only_the_holder_of_a_key_logs_in_through_nginx(tmp_path, has_workers):
    binary = write_workers_only_command(tmp_path) if has_workers else BINARY
    cluster = Cluster(tmp_path, binary=binary, tls="required", environment=PATIENT)
    with running_behind_nginx(cluster) as (port, node_ports):
        cluster.wait(lambda: not has_workers or all(len(workers(node)) == 2 for node in cluster), "workers serve")
        assert_logins_and_renewals(cluster, port)
        for node_port in node_ports:
            assert_header_counts_only_from_the_proxy(cluster, node_port)

        assert call(cluster, port, ANN, "sys/monitor", method="GET").status == 403  # a worker relays from now on
        assert_logins_and_renewals(cluster, port)
        root = {"X-Vault-Token": cluster.token}
        assert call(cluster, port, None, "auth/cert/certs", root, method="LIST").data["keys"] == ["app"]
        for client in (ANN, None):
            headers = build_inline_headers("auth/cert/login") | FORGED_HEADERS
            inline = call(cluster, port, client, "sys/tools/hash", headers, {"input": "YQ=="})
            trial = call(cluster, port, client, "sys/test-login", root | FORGED_HEADERS, {"path": "auth/cert/login"})
            assert (inline.status == 200) == trial.data["succeeded"] == (client is ANN), (inline, trial)

        with running_terminating_nginx(tmp_path, [node_ports[list(cluster).index(cluster.standbys()[0])]]) as nginx:
            assert_logins_and_renewals(cluster, nginx.port)

        cluster.kill(cluster.leader())
        cluster.leader()
        cluster.wait(lambda: log_in(cluster, port, ANN) == "ann", "logins resume")
        assert_logins_and_renewals(cluster, port)


def test_standby_forwards_the_certificate_to_an_active_node_of_the_previous_release(tmp_path, tmp_path_factory):
    cluster = Cluster(tmp_path, 2, tls="required", environment=PATIENT)
    cluster["n0"].binary = released.unpack(tmp_path_factory.mktemp("previous"), released.PREVIOUS)
    with running_behind_nginx(cluster) as (_, node_ports):
        cluster.activate(cluster["n0"])
        assert_header_counts_only_from_the_proxy(cluster, node_ports[1])


@pytest.mark.parametrize("product", ["vault", "bao"])
def test_reference_accepts_the_header_formats_of_our_unit_tests(tmp_path, product):
    is_vault = product == "vault"
    formats = VAULT_FORMATS if is_vault else OPENBAO_FORMATS
    chain = SampleCA("Issuer", CA, now=time.time()).issue("ann").chain if is_vault else ANN.chain
    binary = find_program("vault", "vault") if is_vault else BINARY.with_name("bao")
    ports = {name: free_port() for name in formats}
    with closing(Cluster(tmp_path, 1, SHAMIR, binary=binary, tls="required")) as cluster:
        for name, (decoders, _) in formats.items():
            names = json.dumps(decoders.replace(",", " ").split())
            setting = f'header_decoders = "{decoders}"' if is_vault else f"decoders = {names}"
            listener = render_terminated_listener(ports[name], tmp_path)
            cluster.extra += listener.replace('header_decoders = "URL,DER"', setting)
        start_with_role(cluster)
        results = {}
        for name, (_, encode) in formats.items():
            headers = {"X-Client-Cert": encode(chain), "X-Forwarded-For": CLIENT_HOST}
            results[name] = log_in(cluster, ports[name], PROXY, headers, source="127.0.0.1")
    assert results == dict.fromkeys(formats, "ann")
