"""The PKI and ML-DSA workloads of the `certificates` plan. Keys are P-256 unless stated otherwise."""

import atexit
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cache, partial
from typing import Any
from urllib.parse import quote

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.x509 import ocsp
from support.servers.transit_server import TransitServer, running_transit_server

from benchmarks.macro.workloads import ITEMS, Items, Server, Workload, encode_request
from strongroom_node.sdk.parsing.encoding import encode_base64

CRL_ENTRIES = 5_000
BATCH = 2_000
MOUNT, FULL = "pki", "pki-full"
ISSUE_BODY = {"common_name": "app.example.com"}
ROLE = {"allowed_domains": "example.com", "allow_subdomains": True, "max_ttl": "72h"}
ROLES = {
    "stored": {"key_type": "ec"},
    "plain": {"key_type": "ec", "no_store": True},
    "rsa": {"key_type": "rsa", "no_store": True},
}


def create_ca(server: Server, _size: int, mount: str = MOUNT) -> Items:
    """Create a root CA with its roles, and return its certificate and key."""
    server.request("POST", f"sys/mounts/{mount}", {"type": "pki"})
    fields = {"common_name": "Root", "key_type": "ec", "ttl": "700h"}
    root = server.request("POST", f"{mount}/root/generate/exported", fields)["data"]
    for name, role_fields in ROLES.items():
        server.request("POST", f"{mount}/roles/{name}", {**ROLE, **role_fields})
    key = load_pem_private_key(root["private_key"].encode(), None)
    return [x509.load_pem_x509_certificate(root["certificate"].encode()), key]


@cache
def start_hsm() -> TransitServer:
    """Start the OpenBao whose transit engine holds the external key of every server. It runs until the exit."""
    stack = ExitStack()
    atexit.register(stack.close)
    hsm = stack.enter_context(running_transit_server("openbao"))
    hsm.request("POST", "sys/mounts/transit", {"type": "transit"})
    hsm.request("POST", "transit/keys/ca", {"type": "ecdsa-p256"})
    return hsm


def create_external_ca(server: Server, _size: int) -> Items:
    """Create a root CA whose key is in a transit server, and return the body of an issue request."""
    hsm = start_hsm()
    config = "sys/external-keys/configs/hsm"
    for path, fields in (
        ("sys/mounts/pki-external", {"type": "pki"}),
        (config, {"plugin": "transit", "address": hsm.address, "token": hsm.token, "mount_path": "transit"}),
        (f"{config}/keys/ca", {"name": "ca", "version": 1}),
        (f"{config}/keys/ca/grants/pki-external", {}),
        ("pki-external/root/generate/kms", {"common_name": "Root", "external_key_ref": "hsm:ca", "ttl": "700h"}),
        ("pki-external/roles/stored", {**ROLE, **ROLES["stored"]}),
    ):
        server.request("POST", path, fields)
    return [ISSUE_BODY]


def create_mldsa_ca(server: Server, _size: int) -> Items:
    """Create an ML-DSA root CA for ML-DSA leaves, and return the body of an issue request."""
    key = {"key_type": "mldsa", "key_bits": 65}
    server.request("POST", "sys/mounts/pki-mldsa", {"type": "pki"})
    server.request("POST", "pki-mldsa/root/generate/internal", {"common_name": "Root", "ttl": "700h", **key})
    server.request("POST", "pki-mldsa/roles/stored", {**ROLE, **key})
    return [ISSUE_BODY]


def create_mldsa_key(server: Server, _size: int) -> Items:
    """Create an ML-DSA transit key, and return the bodies of sign requests. The time depends on the message."""
    server.request("POST", "transit/keys/mldsa", {"type": "mldsa-65"})
    return [{"input": encode_base64(number.to_bytes(64))} for number in range(ITEMS)]


def prepare_issue_body(server: Server, size: int) -> Items:
    """Return the body of an issue request."""
    server.items(create_ca, size)
    return [ISSUE_BODY]


def prepare_csr(server: Server, size: int) -> Items:
    """Return the body of a sign request."""
    server.items(create_ca, size)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, ISSUE_BODY["common_name"])])
    csr = x509.CertificateSigningRequestBuilder(subject).sign(ec.generate_private_key(ec.SECP256R1()), SHA256())
    return [{"csr": csr.public_bytes(Encoding.PEM).decode()}]


def prepare_ocsp_requests(server: Server, size: int, *, with_nonce: bool) -> Items:
    """Return URL-encoded OCSP requests for one certificate."""
    issuer, _ = server.items(create_ca, size)
    leaf_pem = server.request("POST", f"{MOUNT}/issue/stored", ISSUE_BODY)["data"]["certificate"]
    leaf = x509.load_pem_x509_certificate(leaf_pem.encode())
    encoded_requests = []
    for number in range(ITEMS if with_nonce else 1):
        builder = ocsp.OCSPRequestBuilder().add_certificate(leaf, issuer, SHA256())
        if with_nonce:
            builder = builder.add_extension(x509.OCSPNonce(number.to_bytes(16)), critical=False)
        encoded_requests.append(quote(encode_base64(builder.build().public_bytes(Encoding.DER)), safe=""))
    return encoded_requests


def create_ca_with_full_crl(server: Server, size: int) -> Items:
    """Create a CA with thousands of revoked certificates, and return its certificate and key."""
    ca = create_ca(server, size, FULL)
    # otherwise the peer rebuilds the CRL for each revocation
    server.request("POST", f"{FULL}/config/crl", {"auto_rebuild": True})
    server.send(Revocation("", "", FULL, lambda *_: ca, CRL_ENTRIES), size)
    server.request("POST", f"{FULL}/config/crl", {"auto_rebuild": False})
    return ca


def sign_leaves(issuer: x509.Certificate, key: Any, count: int) -> list[str]:
    """Return PEM certificates signed with the CA's key."""
    now, public_key = datetime.now(UTC), ec.generate_private_key(ec.SECP256R1()).public_key()
    builder = x509.CertificateBuilder(issuer.subject, issuer.subject, public_key, None, now, now + timedelta(days=3))
    certificates = (builder.serial_number(x509.random_serial_number()).sign(key, SHA256()) for _ in range(count))
    return [each.public_bytes(Encoding.PEM).decode() for each in certificates]


@dataclass(frozen=True, slots=True)
class Revocation:
    """A workload that revokes a different certificate in each request, so each round needs new certificates."""

    name: str
    summary: str
    mount: str
    create_ca: Callable[[Server, int], Items]
    count: int = BATCH

    def requests(self, server: Server, token: str, size: int) -> list[str]:
        """Return the encoded requests."""
        pems = sign_leaves(*server.items(self.create_ca, size), self.count)
        return [encode_request("POST", f"{self.mount}/revoke", token, {"certificate": pem}) for pem in pems]


@dataclass(frozen=True, slots=True)
class GetWorkload:
    """A workload of GET requests, with each item appended to the path."""

    name: str
    summary: str
    path: str
    items: Callable[[Server, int], Items]

    def requests(self, server: Server, token: str, size: int) -> list[str]:
        """Return the encoded requests."""
        return [encode_request("GET", self.path + item, token) for item in server.items(self.items, size)]


def prepare_ca_formats(server: Server, size: int) -> Items:
    """Return the path suffix of the CA certificate."""
    server.items(create_ca, size)
    return ["pem"]


CERTIFICATES: dict[str, Workload | Revocation | GetWorkload] = {
    workload.name: workload
    for workload in (
        Workload(
            "pki-issue",
            "issue and store a certificate with a new key",
            "POST",
            "pki/issue/stored",
            prepare_issue_body,
            dict,
        ),
        Workload("pki-sign", "sign a CSR and store the certificate", "POST", "pki/sign/stored", prepare_csr, dict),
        Workload(
            "pki-issue-plain",
            "pki-issue without storing the certificate",
            "POST",
            "pki/issue/plain",
            prepare_issue_body,
            dict,
        ),
        Workload(
            "pki-issue-rsa",
            "issue a certificate with an RSA-2048 key",
            "POST",
            "pki/issue/rsa",
            prepare_issue_body,
            dict,
        ),
        Workload(
            "pki-issue-external",
            "pki-issue with the CA's key in a transit server",
            "POST",
            "pki-external/issue/stored",
            create_external_ca,
            dict,
        ),
        Workload(
            "pki-issue-mldsa", "pki-issue with ML-DSA-65 keys", "POST", "pki-mldsa/issue/stored", create_mldsa_ca, dict
        ),
        Workload(
            "sign-mldsa", "sign with an ML-DSA-65 transit key", "POST", "transit/sign/mldsa", create_mldsa_key, dict
        ),
        GetWorkload(
            "pki-ocsp",
            "query a certificate's OCSP status",
            "pki/ocsp/",
            partial(prepare_ocsp_requests, with_nonce=False),
        ),
        GetWorkload(
            "pki-ocsp-nonce", "pki-ocsp with a nonce", "pki/ocsp/", partial(prepare_ocsp_requests, with_nonce=True)
        ),
        GetWorkload("pki-ca", "fetch the CA certificate", "pki/ca/", prepare_ca_formats),
        Revocation("pki-revoke", "revoke a certificate and rebuild the CRL", MOUNT, create_ca),
        Revocation(
            "pki-revoke-full", f"pki-revoke with {CRL_ENTRIES:,} entries in the CRL", FULL, create_ca_with_full_crl
        ),
    )
}
