"""PEM parsing for `pkiCert`: finds the certificate, key and CAs in a response, and the private key in a file."""

import base64
import hashlib
import re
from contextlib import suppress
from dataclasses import replace
from typing import Final

from cryptography import x509

from strongroom_node.agent.template.responses import PEMBundle, Secret

_PEM_BLOCK: Final = re.compile(rb"-----BEGIN ([A-Z0-9 ]{1,64})-----([A-Za-z0-9+/=\s]*+)-----END \1-----")
_PEM_LINE_LENGTH: Final = 64


def parse_bundle(contents: bytes) -> PEMBundle:
    """Collect the PEM blocks among any other text. Malformed blocks and blocks of other types are skipped."""
    bundle = PEMBundle()
    for block in _PEM_BLOCK.finditer(contents):
        label = block[1].decode()
        try:
            der = base64.b64decode(block[2])
            if label.endswith("PRIVATE KEY"):
                bundle = replace(bundle, private_key=_encode_pem(label, der), key_digest=_hash_key(der))
            elif label == "CERTIFICATE":
                bundle = _add_certificate(bundle, der)
        except ValueError, x509.InvalidVersion, x509.DuplicateExtension, x509.UnsupportedGeneralNameType:
            continue
    return bundle


def parse_secret_bundle(secret: Secret) -> PEMBundle:
    """Collect the PEM blocks of a response of the PKI engine."""
    data = secret.build_struct().fields["Data"]
    chain = data.get("ca_chain")
    parts = [data.get("issuing_ca"), *(chain if isinstance(chain, list) else ()), *data.values()]
    return parse_bundle("\n".join(part for part in parts if isinstance(part, str)).encode())


def find_private_key(contents: bytes, key_digest: str) -> str:
    """Return the private key that has this digest, or "". Its PEM block may be indented, or inside a JSON string."""
    for block in _PEM_BLOCK.finditer(contents.replace(rb"\n", b"\n")):
        with suppress(ValueError):
            if _hash_key(der := base64.b64decode(block[2])) == key_digest:
                return _encode_pem(block[1].decode(), der)
    return ""


def _hash_key(der: bytes) -> str:
    return hashlib.sha256(der).hexdigest()


def _add_certificate(bundle: PEMBundle, der: bytes) -> PEMBundle:
    certificate, pem = x509.load_der_x509_certificate(der), _encode_pem("CERTIFICATE", der)
    if any(
        isinstance(extension.value, x509.BasicConstraints) and extension.value.ca
        for extension in certificate.extensions
    ):
        chain = bundle.ca_chain if pem in bundle.ca_chain else (*bundle.ca_chain, pem)
        return replace(bundle, ca=chain[0], ca_chain=chain)
    not_before, not_after = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    return replace(bundle, certificate=pem, not_before=not_before.timestamp(), not_after=not_after.timestamp())


def _encode_pem(label: str, der: bytes) -> str:
    text = base64.b64encode(der).decode()
    lines = (text[start : start + _PEM_LINE_LENGTH] + "\n" for start in range(0, len(text), _PEM_LINE_LENGTH))
    return f"-----BEGIN {label}-----\n{''.join(lines)}-----END {label}-----\n"
