"""Formatting of certificates, chains and keys for responses: PEM, PEM bundle, DER or a keystore."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.engines.pki.engine import LoadedIssuer, PKIEngine
from strongroom_node.engines.pki.x509.keypair import PrivateKey
from strongroom_node.engines.pki.x509.signer import IssuedCertificate
from strongroom_node.sdk.crypto.certificates import Block, encode_pem, parse_pem_blocks
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Text
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.request import Request

if TYPE_CHECKING:
    from strongroom_node.sdk.crypto.keystores import KeystoreOptions

FORMATS: Final = ("pem", "pem_bundle", "der")
KEYSTORE_FORMATS: Final = ("pkcs12_bundle", "jks_bundle")
CSR_FIELDS: Final[dict[str, Field]] = {
    "format": Text(
        "Format of the CSR: pem, der, or pem_bundle for a single concatenated PEM.", default="pem", options=FORMATS
    ),
    "private_key_format": Text(
        "Format of the private key: der for the key type's traditional format, or pkcs8.",
        default="der",
        options=("der", "pkcs8"),
    ),
}
_KEYSTORE_FIELDS: Final[dict[str, Field]] = {
    "pkcs12_password": Text(
        "Password of a pkcs12_bundle; `changeit` if omitted. Java 21 and earlier accept only printable ASCII.",
        secret=True,
        ignores_null=True,
        label="PKCS #12 password",
    ),
    "pkcs12_encoder": Text(
        "Integrity check of a pkcs12_bundle: modern2023, or modern2026 for PBMAC1, which older programs cannot read.",
        default="modern2023",
        options=("modern2023", "modern2026"),
        ignores_null=True,
        label="PKCS #12 encoder",
    ),
    "jks_password": Text(
        "Password of a jks_bundle and of its key; `changeit` if omitted.",
        secret=True,
        ignores_null=True,
        label="JKS password",
    ),
    "jks_private_key_alias": Text(
        "Alias of the key in a jks_bundle. It is converted to lower case.", default="1", label="JKS key alias"
    ),
}
FIELDS: Final[dict[str, Field]] = {
    **CSR_FIELDS,
    "format": Text(
        "Format of certificates: pem, der, pem_bundle for a single concatenated PEM, or pkcs12_bundle or jks_bundle "
        "for a keystore in base64.",
        default="pem",
        options=(*FORMATS, *KEYSTORE_FORMATS),
    ),
    **_KEYSTORE_FIELDS,
}


def parse_format(request: Request) -> tuple[str, KeystoreOptions | None]:
    """Return the format of a certificate's response, and the options if it is a keystore. Raises BadRequest."""
    output_format = request.get("format")
    if output_format in FORMATS:
        return output_format, None
    if output_format not in KEYSTORE_FORMATS:
        raise BadRequest('the "format" parameter must be "pem", "der", "pem_bundle", "pkcs12_bundle" or "jks_bundle"')
    from strongroom_node.sdk.crypto import keystores  # noqa: PLC0415 - most servers never need it

    fields = {name: request.fields[name] for name in ("format", *_KEYSTORE_FIELDS) if request.has(name)}
    try:
        return "pem", keystores.parse_keystore_options(fields)
    except keystores.KeystoreInvalid as error:
        raise BadRequest(str(error)) from None


def list_keystore_warnings(options: KeystoreOptions | None) -> tuple[str, ...]:
    """Return the warnings about the options that `parse_format` has returned."""
    return () if options is None else options.warnings


async def convert_to_keystore(
    engine: PKIEngine, data: dict[str, Any], options: KeystoreOptions, key: PrivateKey | None
) -> None:
    """Replace `certificate` in PEM response data with a keystore of it, `ca_chain` and the key. Raises BadRequest.

    Call this before the certificate is stored, so that a failure issues nothing.
    """
    from strongroom_node.sdk.crypto import keystores  # noqa: PLC0415 - most servers never need it

    blocks = parse_pem_blocks("\n".join([data["certificate"], *data.get("ca_chain", ())]))
    try:
        keystore = await engine.system.run_blocking(
            keystores.encode_keystore, options, key, [block.der for block in blocks], engine.now()
        )
    except keystores.KeystoreInvalid as error:
        raise BadRequest(str(error)) from None
    data["certificate"] = encode_base64(keystore)


def check_csr_format(output_format: str) -> str:
    """Return the format of a CSR's response, or raise BadRequest. A keystore cannot hold a CSR."""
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
