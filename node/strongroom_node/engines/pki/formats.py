"""Formatting of certificates, chains and keys for responses: PEM, PEM bundle or DER."""

from collections.abc import Sequence
from typing import Any, Final

from strongroom_node.engines.pki.engine import LoadedIssuer, PKIEngine
from strongroom_node.engines.pki.x509.serials import format_serial
from strongroom_node.engines.pki.x509.signer import IssuedCertificate
from strongroom_node.sdk.crypto.certificates import Block, encode_pem
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Text
from strongroom_node.sdk.parsing.encoding import encode_base64

FORMATS: Final = ("pem", "der", "pem_bundle")
FIELDS: Final[dict[str, Field]] = {
    "format": Text(
        "Format of certificates: pem, der, or pem_bundle for a single concatenated PEM.",
        default="pem",
        options=("pem", "pem_bundle", "der"),
    ),
    "private_key_format": Text(
        "Format of the private key: der for the key type's traditional format, or pkcs8.",
        default="der",
        options=("der", "pkcs8"),
    ),
}


def check_format(output_format: str) -> str:
    """Return the format name, or raise BadRequest if it is unknown."""
    if output_format not in FORMATS:
        raise BadRequest('the "format" path parameter must be "pem", "der", or "pem_bundle"')
    return output_format


def format_chain(engine: PKIEngine, issuer: LoadedIssuer) -> list[str]:
    """Return the chain from an issuer up to its root, in PEM."""
    return format_certificates(engine.get_chain(issuer))


def format_certificates(issuers: Sequence[LoadedIssuer], *, without_roots: bool = False) -> list[str]:
    """Return the certificates of the issuers in PEM, optionally without roots."""
    return [
        issuer.pem
        for issuer in issuers
        if not (without_roots and issuer.certificate.subject == issuer.certificate.issuer)
    ]


def build_certificate_data(
    issued: IssuedCertificate, issuing_ca: str, chain: Sequence[str], output_format: str
) -> dict[str, Any]:
    """Build the response data for a certificate, its issuer and its chain.

    With `pem_bundle`, the chain is also appended to `certificate`.
    """
    leaf_certificate = encode_pem("CERTIFICATE", issued.der)
    if output_format == "der":
        leaf_certificate, issuing_ca, chain = (
            strip_pem_armor(leaf_certificate),
            strip_pem_armor(issuing_ca),
            [strip_pem_armor(text) for text in chain],
        )
    return {
        "certificate": "\n".join([leaf_certificate, *chain]) if output_format == "pem_bundle" else leaf_certificate,
        "issuing_ca": issuing_ca,
        **({"ca_chain": list(chain)} if chain else {}),
        "serial_number": format_serial(issued.serial),
        "expiration": issued.not_after,
    }


def strip_pem_armor(text: str) -> str:
    """Strip the header, footer and line breaks from PEM, which leaves the base64 of the DER."""
    return "".join(text.splitlines()[1:-1])


def add_private_key(data: dict[str, Any], block: Block, key_type: str, output_format: str) -> None:
    """Add a private key to the response data, and also to the start of a PEM bundle."""
    data["private_key"] = encode_base64(block.der) if output_format == "der" else encode_pem(*block)
    data["private_key_type"] = key_type
    if output_format == "pem_bundle":
        data["certificate"] = f"{data['private_key']}\n{data['certificate']}"
