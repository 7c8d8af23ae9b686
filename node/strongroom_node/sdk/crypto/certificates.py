"""Parsing, encoding and loading of certificates and keys, shared by all parts of the node."""

import re
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

import pybase64
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, load_der_public_key

from strongroom_client.common.paths import is_file
from strongroom_node.sdk.crypto.keys import check_key_algorithm, load_subject_key
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64
from strongroom_storage.memory_file import expose_as_file

PARSE_ERRORS: Final = (
    ValueError,
    TypeError,
    KeyError,  # a TLS feature that the library does not know
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)
"""The exceptions that `cryptography` raises for invalid or unknown keys and certificates; most are not ValueErrors."""

_PEM_BLOCK: Final = re.compile(r"-----BEGIN ([A-Z0-9 ]{1,40})-----([^-]*)-----END \1-----")
_PUBLIC_KEY_BEGIN: Final = re.compile(r"-----BEGIN (?:RSA )?PUBLIC KEY-----")
_LONE_CR: Final = re.compile(rb"\r(?![\r\n])")


class Block(NamedTuple):
    """One PEM block."""

    label: str
    der: bytes

    def __repr__(self) -> str:
        """Omit the content, which may be a private key."""
        return f"<Block {self.label}>"


def encode_pem(label: str, der: bytes) -> str:
    """Encode DER as PEM (RFC 7468), without a trailing newline."""
    return f"-----BEGIN {label}-----\n{pybase64.b64encode_as_string(der, wrapcol=64)}\n-----END {label}-----"


def parse_pem_blocks(text: str) -> list[Block]:
    """Return the blocks of a PEM string, ignoring text between them. Raises ValueError for a malformed block."""
    blocks = []
    for match in _PEM_BLOCK.finditer(text):
        try:
            blocks.append(Block(match[1], decode_base64("".join(match[2].split()))))
        except Base64Invalid as error:
            raise ValueError(str(error)) from error
    if text.count("-----BEGIN ") != len(blocks):
        raise ValueError("a PEM block has no END line, or its content is not valid base64")
    return blocks


def ensure_parsed(certificate: x509.Certificate) -> x509.Certificate:
    """Force the lazy parsing of a certificate's names and extensions, and return it. Raises PARSE_ERRORS."""
    _ = certificate.subject, certificate.issuer, certificate.extensions
    return certificate


def read_certificates(text: str) -> tuple[x509.Certificate, ...]:
    """Parse the certificates in a PEM string. Raises ValueError if there is none, or if one is malformed."""
    try:
        return tuple(
            ensure_parsed(certificate)
            for certificate in x509.load_pem_x509_certificates(text.encode("ascii", "replace"))
        )
    except PARSE_ERRORS as error:
        raise ValueError("no certificate in PEM format could be parsed") from error


def check_pem_keys(text: str) -> None:
    """Raise ValueError if untrusted PEM is malformed, or has a key that is expensive to load; see `keys.py`."""
    for block in parse_pem_blocks(text):
        check_key_algorithm(block.der)


def load_public_key(text: str) -> PublicKeyTypes:
    """Load the first public key of untrusted PEM. Raises PARSE_ERRORS.

    Header lines and other blocks are skipped, because stored configurations may have them.
    """
    begin_marker = _PUBLIC_KEY_BEGIN.search(text)
    body, end_marker, _ = text[begin_marker.end() :].partition("-----END ") if begin_marker else ("", "", "")
    if not end_marker:
        raise ValueError("no PEM-encoded public key found")
    der = decode_base64("".join(word for line in body.splitlines() if ":" not in line for word in line.split()))
    check_key_algorithm(der)
    return load_der_public_key(der)


def read_public_key(text: str) -> PublicKeyTypes:
    """Return the public key in a PEM string, either bare or inside a certificate. Raises ValueError."""
    try:
        if "BEGIN CERTIFICATE" in text:
            return load_subject_key(x509.load_pem_x509_certificate(text.encode("ascii", "replace")))
        return load_public_key(text)
    except PARSE_ERRORS as error:
        raise ValueError("no key in PEM format could be parsed") from error


def is_ca_certificate(certificate: x509.Certificate) -> bool:
    """Return whether the certificate is a CA certificate."""
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:
        return False


def encode_der(certificate: x509.Certificate | x509.CertificateSigningRequest) -> bytes:
    """Return the DER encoding of a certificate or CSR."""
    return certificate.public_bytes(Encoding.DER)


def trust_certificates(context: ssl.SSLContext, ca_certificates: str) -> None:
    """Trust the CA certificates in a PEM string, whose comments may be non-ASCII. Raises ValueError."""
    try:
        context.load_verify_locations(
            cadata=_normalize_line_endings(ca_certificates.replace("\ufeff", "").encode("ascii", "replace")).decode()
        )
    except ssl.SSLError, ValueError:
        raise ValueError("not a PEM-encoded certificate") from None


def load_certificate(context: ssl.SSLContext, certificate: str, key: str) -> None:
    """Load a PEM certificate and its key without writing the key to a disk. Raises ValueError."""
    try:
        check_pem_keys(key)
        with expose_as_file(_normalize_line_endings(f"{certificate}\n{key}\n".encode())) as path:
            context.load_cert_chain(path, password=lambda: "")
    except OSError, ValueError:
        raise ValueError("not a valid certificate and private key pair") from None


def trust_file(context: ssl.SSLContext, file: str | Path) -> None:
    """Trust the certificates of a PEM file with any line endings. Raises OSError."""
    with _open_pem(file) as path:
        context.load_verify_locations(cafile=path)


def load_certificate_files(context: ssl.SSLContext, certificate: str | Path, key: str | Path) -> None:
    """Load a certificate and its key from PEM files with any line endings.

    Raises OSError, or ValueError for an encrypted key: OpenSSL would otherwise prompt on the server's terminal.
    """
    with _open_pem(certificate) as certificate_path, _open_pem(key) as key_path:
        context.load_cert_chain(certificate_path, key_path, password=_reject_password)


@contextmanager
def _open_pem(file: str | Path) -> Iterator[str | Path]:
    """Yield a path that OpenSSL can parse: the file itself, or an in-memory copy if its lines end in CR alone."""
    # A pipe can be read only once, and OpenSSL reports a path that it cannot open.
    content = Path(file).read_bytes() if is_file(file, on_error=False) else b""
    normalized = _normalize_line_endings(content)
    if normalized == content:
        yield file
    else:
        with expose_as_file(normalized) as path:
            yield path


def _normalize_line_endings(content: bytes) -> bytes:
    return _LONE_CR.sub(b"\n", content)


def _reject_password() -> str:
    raise ValueError("the key is encrypted, and the server cannot prompt for its passphrase")
