"""CSRs signed by a transit key, and the certificate chains issued for them."""

from collections.abc import Iterable
from typing import Final, cast

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from strongroom_node.engines.transit import record, responses
from strongroom_node.engines.transit.crypto.asymmetric import PrivateKey, PublicKey, SigningVersion, encode_public_der
from strongroom_node.engines.transit.crypto.material import VersionRecord
from strongroom_node.engines.transit.engine import KEYS, TransitEngine, load_version_record, put_version
from strongroom_node.engines.transit.key_types import KeyFamily, KeyType
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, encode_pem
from strongroom_node.sdk.crypto.keys import load_subject_key
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Int, Text
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

ENCODED_BYTES_MAX: Final = 64 << 10
CHAIN_LENGTH_MAX: Final = 16
"""Maximum certificates in a chain, which is stored in the version's record. No known verifier accepts more."""

_NO_SUCH_VERSION_MESSAGE: Final = "no such key version"


def format_chain(chain: Iterable[bytes]) -> str:
    """Format a chain for a response, as concatenated PEM certificates."""
    return "\n".join(encode_pem("CERTIFICATE", der) for der in chain)


def _get_signing_key(engine: TransitEngine, request: Request) -> TransitKey:
    """Return the request's key, which must be asymmetric and not derived. Raises BadRequest."""
    name = request.fields["name"]
    key = engine.require_usable_key(name, f"key with provided name '{name}' not found")
    if not key.key_type.signs or key.key_type.is_external:
        raise BadRequest(f"key type '{key.type}' does not support signing")
    if key.derived:
        raise BadRequest("operation not supported for keys with derivation enabled")
    return key


def _select_version(key: TransitKey, request: Request) -> int:
    version_number = int(request.get("version", key.latest_version))
    if not record.may_decrypt_or_verify(key, version_number):
        raise BadRequest(_NO_SUCH_VERSION_MESSAGE)
    return version_number


def _select_hash(key_type: KeyType) -> hashes.SHA256 | hashes.SHA384 | hashes.SHA512 | None:
    """Return the hash for signing a CSR with this key type, or None if the algorithm fixes the hash."""
    if key_type.family in {KeyFamily.ED25519, KeyFamily.MLDSA}:
        return None
    bits = 0 if key_type.curve is None else key_type.curve.key_size
    if bits > 384:
        return hashes.SHA512()
    return hashes.SHA384() if bits > 256 else hashes.SHA256()


def _build_csr(private_key: PrivateKey, key_type: KeyType, template: x509.CertificateSigningRequest | None) -> str:
    """Build and sign a CSR in PEM. Raise ValueError if the template's content cannot be copied."""
    builder = x509.CertificateSigningRequestBuilder(
        subject_name=x509.Name([]) if template is None else template.subject,
        extensions=[] if template is None else list(template.extensions),
    )
    return builder.sign(private_key, _select_hash(key_type)).public_bytes(serialization.Encoding.PEM).decode()


def _parse_template(text: str) -> x509.CertificateSigningRequest | None:
    if not text:
        return None
    if len(text) > ENCODED_BYTES_MAX:
        raise BadRequest(f"the csr is larger than {ENCODED_BYTES_MAX} bytes")
    try:
        return x509.load_pem_x509_csr(text.encode())
    except PARSE_ERRORS:
        raise BadRequest("could not decode PEM CSR") from None


async def create_csr(engine: TransitEngine, request: Request) -> Response | None:
    """Create a CSR with the subject and extensions of the template in `csr`."""
    key = _get_signing_key(engine, request)
    version = cast("SigningVersion", engine.get_version(key, _select_version(key, request)))
    template = _parse_template(request.get("csr", ""))
    private_key = version.require_private_key()
    try:
        csr_pem = await engine.system.run_blocking(_build_csr, private_key, key.key_type, template)
    except PARSE_ERRORS:
        raise BadRequest("could not create the csr: the template has content that cannot be copied") from None
    return Response(data={"name": request.fields["name"], "type": key.type, "csr": csr_pem})


def parse_chain(text: str) -> list[x509.Certificate]:
    """Parse a PEM certificate chain that starts with the leaf. Raises BadRequest."""
    if len(text) > ENCODED_BYTES_MAX:
        raise BadRequest(f"the certificate chain is larger than {ENCODED_BYTES_MAX} bytes")
    try:
        chain = x509.load_pem_x509_certificates(text.encode())
    except PARSE_ERRORS:
        raise BadRequest("the certificate chain contains no PEM certificate, or one that cannot be parsed") from None
    if len(chain) > CHAIN_LENGTH_MAX:
        raise BadRequest(f"the certificate chain has more than {CHAIN_LENGTH_MAX} certificates")
    return chain


def validate_chain(chain: list[x509.Certificate], version_record: VersionRecord) -> tuple[bytes, ...]:
    """Check that the leaf certifies the version's public key, and return the chain in DER. Raises BadRequest."""
    error_prefix = "failed to persist certificate chain: "
    if _is_ca(chain[0]):
        raise BadRequest(f"{error_prefix}certificate in the first element is not a valid leaf certificate")
    if len(chain) > 1 and not _is_ca(chain[-1]):
        raise BadRequest(f"{error_prefix}certificate in the last element is not a valid CA certificate")
    try:
        leaf_public_key = encode_public_der(cast("PublicKey", load_subject_key(chain[0])))
    except PARSE_ERRORS:
        leaf_public_key = b""
    if leaf_public_key != version_record.public:
        raise BadRequest(f"{error_prefix}leaf certificate public key does not match the selected key version")
    return tuple(certificate.public_bytes(serialization.Encoding.DER) for certificate in chain)


def _is_ca(certificate: x509.Certificate) -> bool:
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except (x509.ExtensionNotFound, *PARSE_ERRORS):
        return False


async def set_certificate(engine: TransitEngine, request: Request) -> Response | None:
    """Store a certificate chain with the key version that it certifies."""
    name = validate_name(request.fields["name"])
    _get_signing_key(engine, request)
    chain = parse_chain(request.get("certificate_chain", ""))
    with engine.view.transaction() as tx:
        key = KEYS.get(tx, name)
        if key is None:
            raise BadRequest(f"key with provided name '{name}' not found")
        version_number = _select_version(key, request)
        version_record = load_version_record(tx, key, version_number)
        chain_der = validate_chain(chain, version_record)
        put_version(tx, key, version_number, msgspec.structs.replace(version_record, chain=chain_der))
    await tx.commit()
    return Response(data={"name": name, "type": key.type, "certificate_chain": format_chain(chain_der)})


PATHS = (
    Path(
        "keys/{name}/csr",
        fields={
            "name": Text("Name of the key."),
            "csr": Text("Template CSR in PEM, whose subject and extensions are copied.", syntax="file"),
            "version": Int("Version to sign with. Default: the latest."),
        },
        update=create_csr,
        where=Where.ANY_NODE,
        response_fields=responses.CSR,
        help="Create a certificate signing request (CSR) for a key.",
        title="Create a CSR",
        ui_shown_if=({"supports_signing": True, "soft_deleted": False},),
    ),
    Path(
        "keys/{name}/set-certificate",
        fields={
            "name": Text("Name of the key."),
            "certificate_chain": Text("Certificate chain in PEM, leaf first.", required=True, syntax="file"),
            "version": Int("Version that the certificate is for. Default: the latest."),
        },
        update=set_certificate,
        help="Store the certificate chain of a key.",
        title="Store a certificate chain",
        ui_shown_if=({"supports_signing": True, "soft_deleted": False},),
    ),
)
