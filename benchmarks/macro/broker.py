"""What the credential broker adds to a GET, a POST, a connection, an event and a download, beside mitmproxy.

It installs mitmproxy below `.cache`, and then measures in a network namespace that has only loopback.
"""

import argparse
import http.client
import json
import multiprocessing
import os
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

from support.broker.fakes import create_ca, create_server_context, write_server_identity
from support.harness.clients.agents import Application, agent_process
from support.harness.clusters.cluster import running_cluster
from support.harness.polling import wait_for
from support.servers.network_namespace import enter_loopback_only
from support.servers.server import BINARY, clean_environment, free_port, stop

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_client.transports.endpoint import build_basic_auth

MITMPROXY_VERSION = "12.3.2"
MITMPROXY = results.PROJECT / ".cache" / f"mitmproxy-{MITMPROXY_VERSION}"
KEY = "sk-0123456789abcdefghijklmnopqrstuvwxyz"
ADDON = f"""
def requestheaders(flow):
    flow.request.headers["Authorization"] = "Bearer {KEY}"
    flow.request.stream = True

def responseheaders(flow):
    flow.response.stream = True
"""
REQUESTS, CONNECTIONS, EVENTS, DOWNLOAD_MEBIBYTES = 200, 40, 100, 128
REQUESTS_WITH_BODY = 40
BODY = b"x" * (16 * 1024)
"""About the size of a short conversation with a language model."""
EVENT_INTERVAL_SECONDS = 0.005
MEBIBYTE = 1 << 20
TARGETS = {
    "Added per request": {"local": 1.2, "shared": 2.5},
    "Added per request with a body": {"local": 0.0, "shared": 0.0},
    "Added per new connection": {"local": 0.5, "shared": 0.5},
    "Added per event": {"local": 1.5, "shared": 1.5},
    "Download": {"local": 1 / 0.9, "shared": 1 / 0.9},
}
"""The most time that each broker may take, relative to mitmproxy. A download must reach 0.9 of its throughput.

A request with a body has no target. Unlike mitmproxy, a broker then closes its connection to the API, so that each one
costs a TLS handshake.
"""


class Upstream(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    block = os.urandom(MEBIBYTE)

    def do_GET(self) -> None:
        if self.headers["Authorization"] != f"Bearer {KEY}":
            self.wfile.write(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n")
        elif self.path == "/events":
            self.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
            for _ in range(EVENTS):
                time.sleep(EVENT_INTERVAL_SECONDS)
                self.wfile.write(b"15\r\n%020d\n\r\n" % time.monotonic_ns())
            self.wfile.write(b"0\r\n\r\n")
        elif self.path == "/large":
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % (DOWNLOAD_MEBIBYTES * MEBIBYTE))
            for _ in range(DOWNLOAD_MEBIBYTES):
                self.wfile.write(self.block)
        else:
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 1024\r\n\r\n" + self.block[:1024])

    def do_POST(self) -> None:
        assert self.rfile.read(int(self.headers["Content-Length"])) == BODY
        self.do_GET()

    def handle(self) -> None:
        with suppress(OSError):  # the proxies abort their idle connections
            super().handle()


def serve_upstream(port: int, identity: Path) -> None:
    server = ThreadingHTTPServer(("127.0.0.1", port), Upstream)
    server.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    server.socket = create_server_context(identity).wrap_socket(server.socket, server_side=True)
    server.serve_forever()


@dataclass
class Route:
    """The way to the upstream: through the proxy at a URL, or direct."""

    port: int
    context: ssl.SSLContext
    proxy_url: str = ""

    def connect(self) -> http.client.HTTPSConnection:
        proxy = urlsplit(self.proxy_url)
        connection = http.client.HTTPSConnection(
            proxy.hostname or "localhost", proxy.port or self.port, context=self.context
        )
        if self.proxy_url:
            headers = {"Proxy-Authorization": build_basic_auth(proxy)} if proxy.password else {}
            connection.set_tunnel("localhost", self.port, headers)
        return connection

    def request(
        self, connection: http.client.HTTPSConnection, path: str, body: bytes | None = None
    ) -> http.client.HTTPResponse:
        headers = {"Authorization": f"Bearer {'placeholder' if self.proxy_url else KEY}"}
        connection.request("GET" if body is None else "POST", path, body, headers)
        response = connection.getresponse()
        assert response.status == 200, response.read()
        return response


def time_median_ms(operation: Callable[[], object], count: int) -> float:
    durations = []
    for _ in range(count):
        started_at = time.perf_counter()
        operation()
        durations.append(time.perf_counter() - started_at)
    return statistics.median(durations) * 1000


def measure_round(route: Route) -> dict[str, float]:
    """Return the milliseconds of each measure. That of a new connection excludes its request."""

    def request_on_new_connection() -> None:
        with closing(route.connect()) as connection:
            route.request(connection, "/").read()

    def download() -> None:
        response = route.request(connection, "/large")
        assert sum(map(len, iter(lambda: response.read(MEBIBYTE), b""))) == DOWNLOAD_MEBIBYTES * MEBIBYTE

    with closing(route.connect()) as connection:
        request_ms = time_median_ms(lambda: route.request(connection, "/").read(), REQUESTS)
        event_ms = statistics.median(
            (time.monotonic_ns() - int(line)) / 1e6 for line in route.request(connection, "/events")
        )
        body_request_ms = time_median_ms(lambda: route.request(connection, "/", BODY).read(), REQUESTS_WITH_BODY)
        route.request(connection, "/").read()  # the download should not pay for a new connection to the upstream
        download_ms = time_median_ms(download, 1)
    connection_ms = time_median_ms(request_on_new_connection, CONNECTIONS) - request_ms
    return dict(zip(TARGETS, (request_ms, body_request_ms, connection_ms, event_ms, download_ms), strict=True))


def install_mitmproxy() -> None:
    if not (MITMPROXY / "bin/mitmdump").exists():
        subprocess.run([sys.executable, "-m", "venv", "--clear", MITMPROXY], check=True)
        subprocess.run([MITMPROXY / "bin/pip", "install", "--quiet", f"mitmproxy=={MITMPROXY_VERSION}"], check=True)


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def start_mitmproxy(directory: Path, roots: Path, stack: ExitStack) -> tuple[str, Path]:
    """Return the URL and the CA."""
    port = free_port()
    (directory / "addon.py").write_text(ADDON)
    command = [MITMPROXY / "bin/mitmdump", "--quiet", "--listen-host=127.0.0.1", f"--listen-port={port}"]
    command += ["-s", "addon.py", "--set", f"confdir={directory}", "--set", f"ssl_verify_upstream_trusted_ca={roots}"]
    stack.callback(stop, subprocess.Popen(command, cwd=directory, env=clean_environment(directory)))
    wait_for(lambda: is_listening(port) and (directory / "mitmproxy-ca-cert.pem").exists())
    return f"http://127.0.0.1:{port}", directory / "mitmproxy-ca-cert.pem"


def start_brokers(directory: Path, roots: Path, port: int, stack: ExitStack) -> dict[str, tuple[str, Path]]:
    """Start an audited node, and return the URL and the CA of each broker."""
    (directory / "audit").mkdir()
    cluster = stack.enter_context(
        running_cluster(directory / "node", 1, extra=f'audit_file_dirs = ["{directory}/audit"]')
    )
    app = Application(cluster.leader().address, cluster.token, directory)
    app.write("sys/mounts/secret", type="kv-v2")
    app.write("sys/audit/file", type="file", options={"file_path": f"{directory}/audit/audit.log"})
    app.put("key", KEY)
    app.write("sys/policies/acl/caller", policy='path "broker/api" { capabilities = ["read", "update"] }')
    reader_token, caller_token = (
        app.root.call("PUT", "auth/token/create", {"policies": [name]}).json()["auth"]["client_token"]
        for name in (app.name, "caller")
    )
    service = f'service "api" {{ host = "localhost:{port}" secret = "secret/{app.name}/key" field = "value" }}'
    (directory / "broker.hcl").write_text(f"broker {{ {service} }}")
    variables = {"SSL_CERT_FILE": str(roots), "VAULT_ADDR": app.address, "VAULT_TOKEN": reader_token}
    command = [BINARY, "run", "-broker=broker.hcl", "--", "sh", "-c", "echo $HTTPS_PROXY $SSL_CERT_FILE; cat"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    run = stack.enter_context(
        subprocess.Popen(command, cwd=directory, env=clean_environment(directory, variables), **pipes)
    )
    local_url, bundle = run.stdout.readline().split()

    shared_port = free_port()
    block = f'broker {{ address = "127.0.0.1:{shared_port}" ca_key_file = "ca.key" {service} }}'
    proxy = stack.enter_context(
        agent_process(app.configure(app.auto_auth(), block), command="proxy", SSL_CERT_FILE=str(roots))
    )
    proxy.wait_for(lambda: "logged in" in proxy.log)
    with closing(http.client.HTTPConnection("127.0.0.1", shared_port)) as connection:
        connection.request("GET", "/broker.json")
        (directory / "shared.pem").write_text(json.load(connection.getresponse())["ca"])
    return {
        "local": (local_url, Path(bundle)),
        "shared": (f"http://any:{caller_token}@127.0.0.1:{shared_port}", directory / "shared.pem"),
    }


def compute_figures(rounds: list[dict[str, dict[str, float]]]) -> list[Figure]:
    """Return each proxy's median, and the median of each broker's ratios to mitmproxy."""
    figures = []
    for measure, targets in TARGETS.items():
        is_download = measure == "Download"
        costs = {
            name: [each[name][measure] - (0 if is_download else each["direct"][measure]) for each in rounds]
            for name in ("mitmproxy", *targets)
        }
        for name, values in costs.items():
            median = statistics.median(values)
            unit, value = ("MiB/s", DOWNLOAD_MEBIBYTES * 1000 / median) if is_download else ("ms", median)
            figures.append((f"{measure}, {name}, {unit}", value, 0.0))
        for name, target in targets.items():
            ratio = statistics.median(
                ours / theirs for ours, theirs in zip(costs[name], costs["mitmproxy"], strict=True)
            )
            figures.append((f"{measure}, {name}, time relative to mitmproxy", ratio, target))
    return figures


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks broker", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="how often each proxy is measured, in turn")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    install_mitmproxy()
    enter_loopback_only("benchmarks")
    machine = results.describe_machine()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        ca, roots = create_ca(directory)
        port = free_port()
        identity = write_server_identity(ca, directory / "upstream.pem", "localhost")
        upstream = multiprocessing.get_context("fork").Process(target=serve_upstream, args=(port, identity))
        upstream.start()
        stack.callback(upstream.join)
        stack.callback(upstream.terminate)
        proxies = {"direct": ("", roots), "mitmproxy": start_mitmproxy(directory, roots, stack)}
        proxies |= start_brokers(directory, roots, port, stack)
        routes = {
            name: Route(port, ssl.create_default_context(cafile=file), url) for name, (url, file) in proxies.items()
        }
        rounds = [{name: measure_round(route) for name, route in routes.items()} for _ in range(options.rounds)]
    method = (
        f"One client on loopback, beside mitmproxy {MITMPROXY_VERSION}, which streams and adds a fixed header. The "
        "brokers use one Raft node with a file audit device. Neither that node nor the shared broker's listener has "
        f"TLS. A request's body has {len(BODY) // 1024} KiB, a response 1 KiB, and a download {DOWNLOAD_MEBIBYTES} MiB. "
        "Times are added to those without a proxy, and that of a connection excludes its request. "
        f"Medians of {options.rounds} alternating rounds."
    )
    return report_figures(
        "broker", "Credential broker", method, machine, compute_figures(rounds), write=not options.no_write
    )
