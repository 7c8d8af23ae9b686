"""The PKI workloads of the `certificates` plan. Keys are P-256 unless stated otherwise."""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any
from urllib.parse import quote

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.x509 import ocsp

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
