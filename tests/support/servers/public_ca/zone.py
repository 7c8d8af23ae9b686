"""Debian's Knot as the name servers of a zone. They use port 53, so a test must be marked `loopback_only`."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import dns.tsigkeyring
import dns.update
from support.harness.polling import wait_for
from support.servers.debian import Package
from support.servers.server import stop

ZONE = "example.test"
DELEGATED_NAME = f"shop.{ZONE}"
DELEGATION_TARGET = f"shop.acme.{ZONE}"
"""In the same zone, because Pebble leaves a CNAME to Knot, which follows none into another zone."""
PRIMARY, SECONDARY = "127.0.0.2", "127.0.0.3"
TSIG_KEY_NAME = "acme"
TSIG_SECRET = "c2VjcmV0LW9mLXRoZS10ZXN0LXpvbmUtMDEyMzQ1Njc="

_ZONE_FILE = f"""$ORIGIN {ZONE}.
$TTL 1
@ SOA ns1 hostmaster 1 1 1 3600 1
@ NS ns1
@ NS ns2
ns1 A {PRIMARY}
ns2 A {SECONDARY}
@ A 127.0.0.1
* A 127.0.0.1
{DELEGATED_NAME}. A 127.0.0.1 ; the wildcard does not cover a name with a record below it
_acme-challenge.{DELEGATED_NAME}. CNAME {DELEGATION_TARGET}.
"""
_KNOT_CONFIGURATION = f"""
server:
  rundir: {{folder}}
  listen: {{address}}@53
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
database:
  storage: {{folder}}
log:
  - target: stderr
    any: info
key:
  - id: {TSIG_KEY_NAME}
    algorithm: hmac-sha256
    secret: {TSIG_SECRET}
remote:
  - id: peer
    address: {{peer}}@53
acl:
  - id: update
    key: {TSIG_KEY_NAME}
    action: update
  - id: replication
    address: 127.0.0.0/8
    action: [transfer, notify]
zone:
  - domain: {ZONE}
    storage: {{folder}}
    acl: [update, replication]
    {{relation}}: peer
"""


def start_program(package: Package, log: Path, arguments: list[str], **environment: str) -> subprocess.Popen:
    with log.open("ab") as output:
        return subprocess.Popen(
            [package.program, *arguments], env=package.environment | environment, stdout=output, stderr=output
        )


def query_zone(name: str, record_type: str = "TXT", server: str = PRIMARY) -> set[str]:
    """Return a name's records at one server, which are none if it does not respond."""
    try:
        response = dns.query.udp(dns.message.make_query(name, record_type), server, timeout=1)
    except dns.exception.Timeout, OSError:
        return set()
    return {record.to_text().strip('"') for records in response.answer for record in records}


def add_txt_record(name: str, value: str) -> None:
    update = dns.update.UpdateMessage(ZONE, keyring=dns.tsigkeyring.from_text({TSIG_KEY_NAME: TSIG_SECRET}))
    update.add(f"{name}.", 1, "TXT", f'"{value}"')
    assert dns.query.tcp(update, PRIMARY, timeout=10).rcode() == 0


@contextmanager
def running_zone(knot: Package, folder: Path) -> Iterator[None]:
    """Run a primary that accepts updates with the TSIG key, and a secondary. Every host has the address 127.0.0.1."""
    with ExitStack() as stack:
        for address, peer, relation in ((PRIMARY, SECONDARY, "notify"), (SECONDARY, PRIMARY, "master")):
            home = folder / f"knot{address[-1]}"
            home.mkdir()
            if address == PRIMARY:
                (home / f"{ZONE}.zone").write_text(_ZONE_FILE)
            text = _KNOT_CONFIGURATION.format(folder=home, address=address, peer=peer, relation=relation)
            (home / "knot.conf").write_text(text)
            stack.callback(stop, start_program(knot, home / "log", ["-c", str(home / "knot.conf")]))
            wait_for(lambda server=address: query_zone(ZONE, "SOA", server), (home / "log").read_text)
        yield
