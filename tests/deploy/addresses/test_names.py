"""HAProxy follows the names of the nodes, and keeps a node whose name DNS does not resolve. nginx needs a reload.

The nodes are fakes that pass every health check. `test_moves.py` has real ones.
"""

import http.client
import os
import re
import signal
import socket
import socketserver
import ssl
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import product

import pytest
from support.harness.clusters.balancers import HAPROXY_CONFIGURATION, SERVER_NAMES, running_haproxy, running_nginx
from support.harness.clusters.cluster import get_root_ca
from support.harness.polling import wait_for
from support.servers.debian import PROJECT
from support.servers.hosts.name_server import FAILURES, SEARCH_DOMAIN, allocate_loopback_address, running_name_server

pytestmark = pytest.mark.slow

NAMES = [f"{name}.example.com" for name in SERVER_NAMES]
PROXY_HEADER_BYTES = 16  # of version 2, whose last two give the length of the rest
TLS_HANDSHAKE = b"\x16"
# By default, HAProxy removes a server at the first failed lookup that is 30 seconds after the last valid response.
SHORT_HOLDS = "".join(f"    hold {status} 1ms\n" for status in ("nx", "refused", "timeout", "other"))
QUERIES_PER_LOOKUP = 6  # by default, three attempts with A and AAAA


class HealthyNode(socketserver.BaseRequestHandler):
    """Skips the PROXY header, and responds with its own address, with or without TLS."""

    def handle(self):
        with suppress(OSError):
            self._skip_proxy_header()
            is_tls = self.request.recv(1, socket.MSG_PEEK) == TLS_HANDSHAKE
            context = self.server.context
            with context.wrap_socket(self.request, server_side=True) if is_tls else self.request as connection:
                connection.recv(4096)
                address = self.server.server_address[0]
                connection.sendall(f"HTTP/1.1 200 OK\r\nContent-Length: {len(address)}\r\n\r\n{address}".encode())

    def _skip_proxy_header(self):
        with self.request.makefile("rb", buffering=0) as stream:
            header = stream.read(PROXY_HEADER_BYTES)
            if header.startswith(b"PROXY"):
                stream.readline()
            else:
                stream.read(int.from_bytes(header[-2:]))


@contextmanager
def running_node(address, port=8200):
    with socketserver.ThreadingTCPServer((address, port), HealthyNode) as server:
        server.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        get_root_ca().issue_cert(address).configure_cert(server.context)
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield address
        finally:
            server.shutdown()


@pytest.fixture
def start_node():
    """Return a function that starts a node at a new address, and returns that address."""
    with ExitStack() as stack:
        yield lambda: stack.enter_context(running_node(allocate_loopback_address()))


@pytest.fixture
def name_server(tmp_path):
    with running_name_server(tmp_path) as server:
        yield server


@pytest.fixture
def start_haproxy(tmp_path, name_server):
    with ExitStack() as stack:
        yield lambda *hosts, **options: stack.enter_context(
            running_haproxy(tmp_path, [f"{host}:8200" for host in hosts], prefix=name_server.prefix, **options)
        )


def publish(name_server, addresses):
    name_server.records = {name: [address] for name, address in zip(NAMES, addresses, strict=True) if address}
    return addresses


def test_haproxy_follows_new_and_swapped_addresses(name_server, start_node, start_haproxy):
    addresses = publish(name_server, [start_node() for _ in NAMES])
    haproxy = start_haproxy()
    haproxy.wait_for_addresses(addresses)
    first, second, third = publish(name_server, [start_node() for _ in NAMES])
    haproxy.wait_for_addresses([first, second, third])
    for addresses in ([second, second, third], [second, first, third], [first, third, second]):
        haproxy.wait_for_addresses(publish(name_server, addresses))


def test_haproxy_follows_nodes_that_share_a_name(tmp_path, name_server):
    ports = (8200, 8210, 8220)
    old_address = allocate_loopback_address()
    new_address = allocate_loopback_address()
    name_server.records[NAMES[0]] = [old_address]
    with ExitStack() as stack:
        for address, port in product((old_address, new_address), ports):
            stack.enter_context(running_node(address, port))
        endpoints = [f"{NAMES[0]}:{port}" for port in ports]
        haproxy = stack.enter_context(running_haproxy(tmp_path, endpoints, prefix=name_server.prefix))
        name_server.records[NAMES[0]] = [new_address]  # only HAProxy's own lookup can find it
        haproxy.wait_for_addresses([new_address] * len(ports))
        assert "maintenance" not in haproxy.log.read_text()


def test_upgrade_step_has_the_resolver_line_of_the_supplied_file():
    (line,) = re.findall(r"default-server resolvers .*\n", HAPROXY_CONFIGURATION.read_text())
    assert line in (PROJECT / "release-notes/0.9.0.md").read_text()


@pytest.mark.parametrize("failure", FAILURES)
def test_haproxy_keeps_its_nodes_while_dns_fails(name_server, start_node, start_haproxy, failure):
    addresses = publish(name_server, [start_node() for _ in NAMES])
    haproxy = start_haproxy(replacements={"resolvers dns\n": f"resolvers dns\n{SHORT_HOLDS}"})
    haproxy.wait_for_addresses(addresses)
    name_server.failure = failure
    name_server.wait_for_queries(NAMES[0], QUERIES_PER_LOOKUP + 2)
    assert "maintenance" not in haproxy.log.read_text()
    haproxy.wait_for_addresses(addresses)
    name_server.failure = ""
    haproxy.wait_for_addresses(publish(name_server, [start_node() for _ in NAMES]))


@pytest.mark.parametrize("failure", ["timeout", "SERVFAIL", "NXDOMAIN"])
def test_haproxy_starts_while_dns_fails_and_finds_the_nodes_later(name_server, start_node, start_haproxy, failure):
    address = start_node()
    name_server.failure = failure
    haproxy = start_haproxy(NAMES[0])
    name_server.wait_for_queries(NAMES[0], 2)
    haproxy.wait_for_addresses([None])
    name_server.records[NAMES[0]] = [address]
    name_server.failure = ""
    haproxy.wait_for_addresses([address])


def test_haproxy_keeps_nodes_of_the_hosts_file_a_search_domain_and_an_address(name_server, start_node, start_haproxy):
    addresses = [start_node() for _ in NAMES]
    name_server.write_hosts_file({"one.example.com": addresses[0]})
    name_server.records[f"two.{SEARCH_DOMAIN}"] = [addresses[1]]
    holds = {"resolvers dns\n": f"resolvers dns\n{SHORT_HOLDS}"}
    haproxy = start_haproxy("one.example.com", "two", addresses[2], replacements=holds)
    name_server.wait_for_queries("two", QUERIES_PER_LOOKUP + 2)
    assert "maintenance" not in haproxy.log.read_text()
    haproxy.wait_for_addresses(addresses)


def test_haproxy_uses_the_hosts_file_if_resolv_conf_is_empty(name_server, start_node, start_haproxy):
    addresses = [start_node() for _ in NAMES]
    name_server.write_hosts_file(dict(zip(NAMES, addresses, strict=True)))
    name_server.resolv_conf.write_text("")
    start_haproxy().wait_for_addresses(addresses)


def test_dns_overrides_the_hosts_file_except_for_a_server_with_an_address(name_server, start_node, start_haproxy):
    hosts_address = start_node()
    name_server.write_hosts_file({NAMES[0]: hosts_address})
    dns_address = start_node()
    name_server.records[NAMES[0]] = [dns_address]
    start_haproxy(NAMES[0], hosts_address).wait_for_addresses([dns_address, hosts_address])


def test_haproxy_prefers_ipv4_and_follows_a_name_that_has_only_ipv6(name_server, start_node, start_haproxy):
    addresses = publish(name_server, [start_node() for _ in NAMES])
    haproxy = start_haproxy()
    mapped_address = f"::ffff:{start_node()}"  # loopback has only one IPv6 address of its own
    ipv4_address = start_node()
    name_server.records |= {NAMES[0]: [mapped_address, ipv4_address], NAMES[1]: [mapped_address]}
    haproxy.wait_for_addresses([ipv4_address, f"[{mapped_address}]", addresses[2]])


def test_compose_haproxy_follows_its_containers_and_keeps_them_while_dns_fails(name_server, start_node, start_haproxy):
    replacements = {"127.0.0.11:53\n": f"{name_server.address}:53\n{SHORT_HOLDS}"}
    haproxy = start_haproxy(configuration=PROJECT / "deploy/compose/config/haproxy.cfg", replacements=replacements)
    for failure in ("SERVFAIL", "timeout"):
        addresses = [start_node() for _ in SERVER_NAMES]
        name_server.records = {name: [address] for name, address in zip(SERVER_NAMES, addresses, strict=True)}
        name_server.failure = ""
        haproxy.wait_for_addresses(addresses)
        name_server.failure = failure
        name_server.wait_for_queries("one", QUERIES_PER_LOOKUP + 2)
        assert "going DOWN for maintenance" not in haproxy.log.read_text()
        haproxy.wait_for_addresses(addresses)


def list_reached_nodes(nginx):
    addresses = set()
    for _ in range(2 * len(NAMES)):
        with closing(http.client.HTTPConnection("127.0.0.1", nginx.port)) as connection:
            connection.request("GET", "/")
            addresses.add(connection.getresponse().read().decode())
    return addresses


def test_nginx_follows_names_at_a_reload_and_keeps_its_nodes_if_that_fails(tmp_path, name_server, start_node):
    old_addresses = publish(name_server, [start_node() for _ in NAMES])
    endpoints = [f"{name}:8200" for name in NAMES]
    with running_nginx(tmp_path, endpoints, endpoints, prefix=name_server.prefix) as nginx:
        assert list_reached_nodes(nginx) == set(old_addresses)
        pid = int((tmp_path / "nginx.pid").read_text())
        new_addresses = publish(name_server, [start_node() for _ in NAMES])
        name_server.failure = "SERVFAIL"
        os.kill(pid, signal.SIGHUP)
        wait_for(lambda: "host not found in upstream" in nginx.log.read_text(), nginx.log.read_text)
        assert list_reached_nodes(nginx) == set(old_addresses)
        name_server.failure = ""
        os.kill(pid, signal.SIGHUP)
        wait_for(lambda: list_reached_nodes(nginx) == set(new_addresses), nginx.log.read_text)
