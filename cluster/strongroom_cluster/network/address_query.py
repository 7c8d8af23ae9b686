"""The messages with which members find each other's new cluster addresses. No I/O except randomness.

See docs/design/consensus.md#address-changes.

They travel over the API port, without a token and perhaps without TLS. Each is therefore encrypted under a key that is
derived from a cluster CA's private key, and a report is bound to its query.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

import msgspec
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from strongroom_cluster.errors import ClusterError
from strongroom_storage.crypto.aead import AEAD, KEY_BYTES
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.errors import FrameInvalid

QUERIES_MAX: Final = 8  # one for each CA, of which a cluster has at most four
_SALT_BYTES: Final = 32
_PADDED_BYTES: Final = 640  # hides the lengths of an ID and an address, which have at most 253 and 259 characters
_QUERY_LABEL: Final = b"strongroom address query"
_REPORT_LABEL: Final = b"strongroom address report"


class AddressMessageInvalid(ClusterError):
    """A query or report does not come from a node of this cluster."""


class AddressReport(msgspec.Struct, frozen=True):
    """A node's ID and `host:port`. `is_connected` means that it has a connection to a node with the requester's ID."""

    node_id: str
    address: str
    is_connected: bool = False


def encrypt_queries(ca_keys: Sequence[bytes], node_id: str) -> list[bytes]:
    """Return a query for each CA, because the receiver may have missed a step of a CA rotation."""
    return [_encrypt(ca_key, _QUERY_LABEL, node_id.encode(), b"") for ca_key in ca_keys]


def respond_to_queries(
    ca_keys: Sequence[bytes], queries: Sequence[bytes], *, build_report: Callable[[str], AddressReport]
) -> bytes:
    """Encrypt the report that `build_report` returns for the requester's ID. Raises AddressMessageInvalid."""
    for query in queries[:QUERIES_MAX]:
        for ca_key in ca_keys:
            with suppress(FrameInvalid):
                report = build_report(_decrypt(ca_key, _QUERY_LABEL, query, b"").decode())
                return _encrypt(ca_key, _REPORT_LABEL, msgspec.json.encode(report), query)
    raise AddressMessageInvalid("the query is not from a node of this cluster")


def decrypt_report(ca_keys: Sequence[bytes], queries: Sequence[bytes], ciphertext: bytes) -> AddressReport:
    """Decrypt the response to the queries from `encrypt_queries`. Raises AddressMessageInvalid."""
    for ca_key, query in zip(ca_keys, queries, strict=True):
        with suppress(FrameInvalid, msgspec.DecodeError):
            return msgspec.json.decode(_decrypt(ca_key, _REPORT_LABEL, ciphertext, query), type=AddressReport)
    raise AddressMessageInvalid("the response is not from a node of this cluster")


def find_duplicates(reports: Collection[AddressReport]) -> dict[str, list[str]]:
    """Return the addresses of each ID that several nodes report, as after a storage directory was cloned."""
    addresses_by_id: defaultdict[str, set[str]] = defaultdict(set)
    for report in reports:
        addresses_by_id[report.node_id].add(report.address)
    return {node_id: sorted(addresses) for node_id, addresses in addresses_by_id.items() if len(addresses) > 1}


def select_hints(own_report: AddressReport, reports: Collection[AddressReport]) -> dict[str, str]:
    """Return the addresses to dial by ID. Omit any that may connect a clone, which could vote a second time."""
    duplicates = find_duplicates([own_report, *reports])
    if own_report.node_id in duplicates:
        return {}
    return {
        report.node_id: report.address
        for report in reports
        if report.node_id not in duplicates and not report.is_connected
    }


def _encrypt(ca_key: bytes, label: bytes, text: bytes, associated_data: bytes) -> bytes:
    salt = random_bytes(_SALT_BYTES)
    return salt + _derive_cipher(ca_key, label, salt).seal(text.ljust(_PADDED_BYTES), associated_data)


def _decrypt(ca_key: bytes, label: bytes, message: bytes, associated_data: bytes) -> bytes:
    return _derive_cipher(ca_key, label, message[:_SALT_BYTES]).open(message, associated_data, _SALT_BYTES).rstrip()


def _derive_cipher(ca_key: bytes, label: bytes, salt: bytes) -> AEAD:
    return AEAD(HKDF(hashes.SHA256(), KEY_BYTES, salt, label).derive(ca_key))
