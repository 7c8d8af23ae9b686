"""What is asked of an authority: the workloads of the plan `certificates`. Keys are P-256 where nothing else is said."""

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

from benchmarks.macro.workloads import ITEMS, Items, Server, Workload, as_text
from strongroom_node.sdk.parsing.encoding import encode_base64

LISTED = 5_000
BATCH = 2_000
MOUNT, FULL = "pki", "pki-full"
NAMED = {"common_name": "app.example.com"}
ROLE = {"allowed_domains": "example.com", "allow_subdomains": True, "max_ttl": "72h"}
ROLES = {
    "stored": {"key_type": "ec"},
    "plain": {"key_type": "ec", "no_store": True},
    "rsa": {"key_type": "rsa", "no_store": True},
}


def authority(server: Server, _size: int, mount: str = MOUNT) -> Items:
    """An authority with its roles; its certificate and its key."""
    server.request("POST", f"sys/mounts/{mount}", {"type": "pki"})
    wanted = {"common_name": "Root", "key_type": "ec", "ttl": "700h"}
    made = server.request("POST", f"{mount}/root/generate/exported", wanted)["data"]
    for name, more in ROLES.items():
        server.request("POST", f"{mount}/roles/{name}", {**ROLE, **more})
    key = load_pem_private_key(made["private_key"].encode(), None)
    return [x509.load_pem_x509_certificate(made["certificate"].encode()), key]


def request(server: Server, size: int) -> Items:
    """One request for a certificate."""
    server.items(authority, size)
    return [NAMED]


def csr(server: Server, size: int) -> Items:
    """One CSR."""
    server.items(authority, size)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, NAMED["common_name"])])
    made = x509.CertificateSigningRequestBuilder(subject).sign(ec.generate_private_key(ec.SECP256R1()), SHA256())
    return [{"csr": made.public_bytes(Encoding.PEM).decode()}]


def questions(server: Server, size: int, *, with_nonce: bool) -> Items:
    """OCSP requests about a certificate, as they stand in URLs."""
    issuer, _ = server.items(authority, size)
    made = server.request("POST", f"{MOUNT}/issue/stored", NAMED)["data"]["certificate"]
    leaf = x509.load_pem_x509_certificate(made.encode())
    found = []
    for number in range(ITEMS if with_nonce else 1):
        builder = ocsp.OCSPRequestBuilder().add_certificate(leaf, issuer, SHA256())
        if with_nonce:
            builder = builder.add_extension(x509.OCSPNonce(number.to_bytes(16)), critical=False)
        found.append(quote(encode_base64(builder.build().public_bytes(Encoding.DER)), safe=""))
    return found


def full_list(server: Server, size: int) -> Items:
    """An authority with some thousand revoked certificates; its certificate and its key."""
    made = authority(server, size, FULL)
    server.request("POST", f"{FULL}/config/crl", {"auto_rebuild": True})  # else the peer makes a list for each of them
    server.send(Revocation("", "", FULL, lambda *_: made, LISTED), size)
    server.request("POST", f"{FULL}/config/crl", {"auto_rebuild": False})
    return made


def leaves(issuer: x509.Certificate, key: Any, count: int) -> list[str]:
    """Certificates that the authority could have issued, in PEM."""
    now, own = datetime.now(UTC), ec.generate_private_key(ec.SECP256R1()).public_key()
    builder = x509.CertificateBuilder(issuer.subject, issuer.subject, own, None, now, now + timedelta(days=3))
    made = (builder.serial_number(x509.random_serial_number()).sign(key, SHA256()) for _ in range(count))
    return [each.public_bytes(Encoding.PEM).decode() for each in made]


@dataclass(frozen=True, slots=True)
class Revocation:
    """Each request revokes another certificate, so they are made anew for each round."""

    name: str
    summary: str
    mount: str
    authority: Callable[[Server, int], Items]
    count: int = BATCH

    def requests(self, server: Server, token: str, size: int) -> list[str]:
        """As those of a workload."""
        made = leaves(*server.items(self.authority, size), self.count)
        return [as_text("POST", f"{self.mount}/revoke", token, {"certificate": one}) for one in made]


@dataclass(frozen=True, slots=True)
class Fetching:
    """The item is the end of the path."""

    name: str
    summary: str
    path: str
    items: Callable[[Server, int], Items]

    def requests(self, server: Server, token: str, size: int) -> list[str]:
        """As those of a workload."""
        return [as_text("GET", self.path + item, token) for item in server.items(self.items, size)]


def files(server: Server, size: int) -> Items:
    """The authority's certificate."""
    server.items(authority, size)
    return ["pem"]


CERTIFICATES: dict[str, Workload | Revocation | Fetching] = {
    workload.name: workload
    for workload in (
        Workload(
            "pki-issue", "issue and store a certificate with a new key", "POST", "pki/issue/stored", request, dict
        ),
        Workload("pki-sign", "sign a CSR and store the certificate", "POST", "pki/sign/stored", csr, dict),
        Workload(
            "pki-issue-plain", "pki-issue without storing the certificate", "POST", "pki/issue/plain", request, dict
        ),
        Workload("pki-issue-rsa", "issue a certificate with an RSA-2048 key", "POST", "pki/issue/rsa", request, dict),
        Fetching("pki-ocsp", "query a certificate's OCSP status", "pki/ocsp/", partial(questions, with_nonce=False)),
        Fetching("pki-ocsp-nonce", "pki-ocsp with a nonce", "pki/ocsp/", partial(questions, with_nonce=True)),
        Fetching("pki-ca", "fetch the CA certificate", "pki/ca/", files),
        Revocation("pki-revoke", "revoke a certificate and rebuild the CRL", MOUNT, authority),
        Revocation("pki-revoke-full", f"pki-revoke with {LISTED:,} entries in the CRL", FULL, full_list),
    )
}
