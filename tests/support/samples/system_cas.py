"""A directory of system CAs as Debian's `update-ca-certificates` writes it."""

import hashlib
from pathlib import Path

from cryptography import x509


def write_system_cas(directory: Path, bundle: bytes, hashed_ca: bytes) -> dict[str, str]:
    """Write a bundle, and one CA of `trustme` under its hash. Return the variables that select them in OpenSSL and Go."""
    subject = x509.load_pem_x509_certificate(hashed_ca).subject
    canonical_name = x509.Name([x509.NameAttribute(each.oid, each.value.lower()) for each in subject]).public_bytes()
    digest = hashlib.sha1(canonical_name[2:], usedforsecurity=False).digest()  # without the SEQUENCE's header
    (directory / f"{digest[3::-1].hex()}.0").write_bytes(hashed_ca)
    (directory / "ca-certificates.crt").write_bytes(bundle)
    return {"SSL_CERT_FILE": str(directory / "ca-certificates.crt"), "SSL_CERT_DIR": str(directory)}
