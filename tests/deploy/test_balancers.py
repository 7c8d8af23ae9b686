"""A rolling restart behind HAProxy or nginx fails no client request."""

import http.client
import itertools
import json
import socket
import ssl
import subprocess
import threading
import time
from pathlib import Path

import pytest
from support.harness.clusters.secured_nodes import SecuredNodes
from support.servers.debian import package
from support.servers.server import free_port, stop

BALANCERS = Path(__file__).resolve().parents[2] / "deploy" / "balancers"
CLIENTS = 8
PAUSE_SECONDS = 0.02


class Clients:
    """Clients that read and write through the load balancer on keep-alive connections."""

    def __init__(self, port, nodes):
        self.port, self.token = port, nodes.token
        self.context = ssl.create_default_context(cadata=nodes.ca)
        self.ends = threading.Event()
        self.failures, self.slowest, self.count = [], 0.0, 0
        self.greeted = set()
        self.threads = [threading.Thread(target=self.run, args=(number,)) for number in range(CLIENTS)]

    def run(self, number):
        connection = None
        for turn in itertools.count():
            if self.ends.wait(PAUSE_SECONDS):
                if connection is not None:
                    connection.close()
                return
            began = time.monotonic()
            connection = connection or http.client.HTTPSConnection(
                "localhost", self.port, timeout=30, context=self.context
            )
            body = json.dumps({"data": {"turn": turn}}) if turn % 2 else None
            headers = {"X-Vault-Token": self.token}
            try:
                connection.request("POST" if body else "GET", f"/v1/kv/data/{number}", body, headers)
                response = connection.getresponse()
                text = response.read()
                if response.status not in {200, 404} or (response.status == 404 and turn > 1):
                    self.failures.append((turn, response.status, text[:200]))
                if response.will_close:
                    connection.close()
                    connection = None
            except (OSError, http.client.HTTPException) as error:
                self.failures.append((turn, repr(error), f"{time.monotonic() - began:.2f} s"))
                connection.close()
                connection = None
            self.count += 1
            self.greeted.add(number)
            self.slowest = max(self.slowest, time.monotonic() - began)

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.ends.set()
        for thread in self.threads:
            thread.join()


def configured(name, nodes, folder, port):
    """Load a file from `deploy/`, with its addresses replaced by local ones."""
    text = (BALANCERS / name).read_text()
    for public, own in zip(("one", "two", "three"), nodes.ports, strict=True):
        text = text.replace(f"{public}.example.com:8200", f"127.0.0.1:{own}")
    text = text.replace("bind :8200", f"bind 127.0.0.1:{port}").replace("listen 8200", f"listen 127.0.0.1:{port}")
    text = text.replace("127.0.0.1:8405", f"127.0.0.1:{free_port()}")
    file = folder / name
    file.write_text(text)
    return file


def is_open(port):
    with socket.create_connection(("127.0.0.1", port), 1):
        return True


def haproxy(nodes, folder, port):
    haproxy_package, file = package("haproxy"), configured("haproxy.cfg", nodes, folder, port)
    return (
        haproxy_package,
        [haproxy_package.program, "-W", "-db", "-f", file],
        [haproxy_package.program, "-c", "-f", file],
    )


def nginx(nodes, folder, port):
    nginx_package, file = package("nginx"), configured("nginx.conf", nodes, folder, port)
    (module,) = nginx_package.root.glob("usr/lib/nginx/modules/ngx_stream_module.so")
    first = f"daemon off; pid {folder}/nginx.pid; load_module {module};"
    command = [nginx_package.program, "-p", folder, "-e", "stderr", "-c", file, "-g", first]
    return nginx_package, command, [*command, "-t"]


@pytest.mark.slow
@pytest.mark.parametrize("make", [haproxy, nginx])
def test_a_rolling_restart_fails_no_request(tmp_path, make):
    nodes = SecuredNodes(tmp_path)
    port = free_port()
    process = None
    try:
        nodes.bootstrap()
        balancer_package, command, check = make(nodes, tmp_path, port)
        done = subprocess.run(check, env=balancer_package.environment, check=False, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        with (tmp_path / "balancer.log").open("wb") as log:
            process = subprocess.Popen(command, env=balancer_package.environment, stdout=log, stderr=log)
        nodes.eventually(lambda: is_open(port) or process.poll() is not None, "the balancer listens")
        assert process.poll() is None, (tmp_path / "balancer.log").read_text()
        with Clients(port, nodes) as clients:
            nodes.eventually(lambda: len(clients.greeted) == CLIENTS, "all clients are served")
            leader = nodes.leader()
            for node in [*(each for each in nodes if each is not leader), leader]:
                nodes.stop(node)
                nodes.start(node)
                nodes.unseal(node)
                nodes.eventually(
                    lambda: nodes.leader().request("GET", "sys/storage/raft/autopilot/state").data["healthy"], "healthy"
                )
        count = clients.count
        print(f"{make.__name__}: {count} requests, {len(clients.failures)} failed, slowest {clients.slowest:.2f} s")
        assert clients.failures == []
        assert count > 100
    finally:
        if process is not None:
            stop(process)
        nodes.close()
