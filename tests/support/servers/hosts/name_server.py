"""A DNS server on loopback whose records a test changes, and a command prefix that makes a program use only that server.

    with running_name_server(tmp_path) as name_server:
        name_server.records["one.example.com"] = [allocate_loopback_address()]
        node.prefix = name_server.prefix
        with running_haproxy(tmp_path, ["one.example.com:8200"], prefix=name_server.prefix): ...

The prefix gives the program its own `resolv.conf`, `hosts` and `nsswitch.conf` in a mount namespace, and keeps its
process ID. It needs root, because `resolv.conf` cannot name another port than 53. The test's own process does not
resolve these names.
"""

import os
import shutil
import socketserver
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest
from support.harness.polling import wait_for
from support.servers.server import free_port

FAILURES = ("timeout", "SERVFAIL", "REFUSED", "NXDOMAIN", "NOERROR")
"""A query gets no response, or one with this code and no record."""
MISSING_PRIVILEGE = "needs root, for port 53 and a mount namespace"
SEARCH_DOMAIN = "search.test"
TTL_SECONDS = 1

_MOUNT_SCRIPT = (
    'for name in resolv.conf hosts nsswitch.conf; do mount --bind "$0/$name" "/etc/$name" || exit; done; exec "$@"'
)


def allocate_loopback_address() -> str:
    """Return an address that no other test uses, so that all of its ports are free."""
    return "127.83.{}.{}".format(*divmod(free_port(), 256))


def can_run_name_server() -> bool:
    return os.geteuid() == 0 and bool(shutil.which("unshare")) and not subprocess.call(["unshare", "--mount", "true"])


class NameServer:
    """Never forwards a query. A name that is not in `records` gets NXDOMAIN."""

    def __init__(self, directory: Path) -> None:
        self.address = allocate_loopback_address()
        self.records: dict[str, list[str]] = {}
        """The IPv4 and IPv6 addresses of each name."""
        self.failure = ""
        """One of `FAILURES`, for all queries."""
        self.query_counts: Counter[str] = Counter()
        self.prefix = ("unshare", "--mount", "sh", "-c", _MOUNT_SCRIPT, str(directory))
        self.resolv_conf = directory / "resolv.conf"
        self._hosts_file = directory / "hosts"
        directory.mkdir(parents=True)
        self.resolv_conf.write_text(f"nameserver {self.address}\nsearch {SEARCH_DOMAIN}\noptions timeout:1\n")
        (directory / "nsswitch.conf").write_text("hosts: files dns\n")
        self.write_hosts_file({})

    def write_hosts_file(self, address_by_name: Mapping[str, str]) -> None:
        entries = {"localhost": "127.0.0.1", **address_by_name}
        self._hosts_file.write_text("".join(f"{address} {name}\n" for name, address in entries.items()))

    def wait_for_queries(self, name: str, count: int) -> None:
        """Wait until `count` further queries for a name have arrived."""
        total = self.query_counts[name] + count
        wait_for(lambda: self.query_counts[name] >= total, lambda: self.query_counts)

    def build_response(self, packet: bytes) -> bytes | None:
        query = dns.message.from_wire(packet)
        (question,) = query.question
        name = question.name.to_text(omit_final_dot=True).lower()
        failure = self.failure
        addresses = self.records.get(name)
        self.query_counts[name] += 1
        if failure == "timeout":
            return None
        response = dns.message.make_response(query)
        response.flags |= dns.flags.RA
        if failure or addresses is None:
            response.set_rcode(dns.rcode.from_text(failure or "NXDOMAIN"))
        elif matching := [address for address in addresses if _get_record_type(address) == question.rdtype]:
            response.answer.append(dns.rrset.from_text(question.name, TTL_SECONDS, "IN", question.rdtype, *matching))
        return response.to_wire()


def _get_record_type(address: str) -> dns.rdatatype.RdataType:
    return dns.rdatatype.AAAA if ":" in address else dns.rdatatype.A


@contextmanager
def running_name_server(directory: Path) -> Iterator[NameServer]:
    """Run a name server, with its files in `directory / "names"`. Skip the test unless `can_run_name_server()`."""
    if not can_run_name_server():
        pytest.skip(MISSING_PRIVILEGE)
    name_server = NameServer(directory / "names")

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            packet, sock = self.request
            if response := name_server.build_response(packet):
                sock.sendto(response, self.client_address)

    with socketserver.UDPServer((name_server.address, 53), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield name_server
        finally:
            server.shutdown()
            thread.join()
