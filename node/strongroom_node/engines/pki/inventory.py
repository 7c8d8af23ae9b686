"""Storage of issued certificates, with indexes by serial number, name and expiry."""

from collections.abc import Iterable
from ipaddress import ip_address
from typing import Final

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.engine import CERTIFICATE_PREFIX
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.extensions import DNS, IP, decode_alternative_names
from strongroom_node.engines.pki.x509.serials import format_serial_key
from strongroom_node.engines.pki.x509.signer import IssuedCertificate
from strongroom_node.sdk.names.hosts import is_hostname, parse_ip_address
from strongroom_storage.transaction import Transaction

EXPIRY_INDEX: Final = "end/"
"""Index ordered by expiry: `end/<seconds, 10 hexadecimal digits>/<serial number>`."""
NAME_INDEX: Final = "name/"
"""Index by name, with the labels reversed: `name/com/example/www/<serial number>`."""

StorageEntries = dict[str, bytes]
"""Values by storage key."""


def build_index_keys(not_after: int, serial: str, names: Iterable[str]) -> list[str]:
    """Return a certificate's index keys. `serial` is in the form of `format_serial_key`."""
    return [f"{EXPIRY_INDEX}{max(0, not_after):010x}/{serial}"] + [
        f"{NAME_INDEX}{build_name_prefix(name)}/{serial}" for name in names
    ]


def extract_indexed_names(certificate: ParsedCertificate) -> list[str]:
    """Return the host names and IP addresses under which a certificate is indexed.

    A SAN that is not a valid host name, as a CSR may contain, is not indexed.
    """
    names = decode_alternative_names(certificate.extensions)
    hosts = (name.content.decode() for name in names if name.tag == DNS)
    return normalize_index_names(hosts, (str(ip_address(name.content)) for name in names if name.tag == IP))


def normalize_index_names(hosts: Iterable[str], addresses: Iterable[str]) -> list[str]:
    """Normalize host names and IP addresses for the index. See `canonicalize_ip_address` for the address form."""
    return [
        *filter(is_hostname, dict.fromkeys([name.lower().rstrip(".") for name in hosts])),
        *dict.fromkeys(addresses),
    ]


def build_name_prefix(name: str) -> str:
    """Convert `www.example.com` to the index prefix `com/example/www`. An IP address is unchanged."""
    return name if parse_ip_address(name) is not None else "/".join(reversed(name.split(".")))


def build_storage_entries(
    issued: IssuedCertificate, issuer_id: str, names: Iterable[str], role: str = "", requester: str = ""
) -> StorageEntries:
    """Build a certificate's record and its index entries, including one for each of `names`."""
    stored = records.StoredCertificate(certificate=issued.der, issuer=issuer_id, role=role, requester=requester)
    serial = format_serial_key(issued.serial)
    return {CERTIFICATE_PREFIX + serial: records.encode(stored)} | dict.fromkeys(
        build_index_keys(issued.not_after, serial, names), b""
    )


def put_certificate(tx: Transaction, entries: StorageEntries) -> None:
    """Store a certificate."""
    for path, value in entries.items():
        tx.put(path, value)


def delete_certificate(tx: Transaction, not_after: int, serial: str) -> None:
    """Delete a certificate and its index entries."""
    packed = tx.get(CERTIFICATE_PREFIX + serial)
    names: Iterable[str] = ()
    if packed is not None:
        names = extract_indexed_names(ParsedCertificate(records.decode_certificate(packed).certificate))
        tx.delete(CERTIFICATE_PREFIX + serial)
    for key in build_index_keys(not_after, serial, names):
        tx.delete(key)
