"""The certificates that were issued, and the ways to find them: by serial number, by name, by when they end."""

from collections.abc import Iterable
from ipaddress import ip_address
from typing import Final

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.certificate import Certificate
from strongroom_node.engines.pki.engine import CERTIFICATES
from strongroom_node.engines.pki.extensions import DNS, IP, decode_alternative_names
from strongroom_node.engines.pki.names import is_host, read_address
from strongroom_node.engines.pki.serials import serial_key
from strongroom_node.engines.pki.signing import Issued
from strongroom_storage.transaction import Transaction

ENDS: Final = "end/"
"""`end/<seconds, 10 hexadecimal digits>/<serial number>`: certificates in the order in which they end."""
NAMES: Final = "name/"
"""`name/com/example/www/<serial number>`: names are read from the top domain down."""

Entries = dict[str, bytes]
"""Values by their keys in the store."""


def index_keys(ends: int, serial: str, names: Iterable[str]) -> list[str]:
    """The keys under which a certificate is found; `serial` as the store has it."""
    return [f"{ENDS}{max(0, ends):010x}/{serial}"] + [f"{NAMES}{name_folder(name)}/{serial}" for name in names]


def names_of(certificate: Certificate) -> list[str]:
    """The host names and addresses by which a certificate is found.

    What is no host name, as a CSR may have it, is found by its serial number only.
    """
    names = decode_alternative_names(certificate.extensions)
    hosts = (name.content.decode() for name in names if name.tag == DNS)
    return found_by(hosts, (str(ip_address(name.content)) for name in names if name.tag == IP))


def found_by(hosts: Iterable[str], addresses: Iterable[str]) -> list[str]:
    """The names of an index for host names and addresses in a certificate, these as `written_address` has them."""
    return [*filter(is_host, dict.fromkeys([name.lower().rstrip(".") for name in hosts])), *dict.fromkeys(addresses)]


def name_folder(name: str) -> str:
    """`www.example.com` as `com/example/www`; an address as it is."""
    return name if read_address(name) is not None else "/".join(reversed(name.split(".")))


def entries_of(made: Issued, issuer: str, names: Iterable[str], role: str = "", requester: str = "") -> Entries:
    """The record of a certificate, and its place in every index; it is found by `names`."""
    stored = records.Certificate(certificate=made.der, issuer=issuer, role=role, requester=requester)
    serial = serial_key(made.serial)
    return {CERTIFICATES + serial: records.encode(stored)} | dict.fromkeys(index_keys(made.ends, serial, names), b"")


def put_certificate(tx: Transaction, entries: Entries) -> None:
    """Store a certificate."""
    for path, value in entries.items():
        tx.put(path, value)


def delete_certificate(tx: Transaction, ends: int, serial: str) -> None:
    """Remove a certificate, and its place in every index."""
    packed = tx.get(CERTIFICATES + serial)
    names: Iterable[str] = ()
    if packed is not None:
        names = names_of(Certificate(records.decode_certificate(packed).certificate))
        tx.delete(CERTIFICATES + serial)
    for key in index_keys(ends, serial, names):
        tx.delete(key)
