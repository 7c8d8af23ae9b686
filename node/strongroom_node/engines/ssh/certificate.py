"""OpenSSH certificates, in the format of PROTOCOL.certkeys."""

from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa, utils
from cryptography.hazmat.primitives.serialization import SSHCertificateBuilder, SSHCertificateType

from strongroom_node.engines.ssh.keypair import FIDOPublicKey, PrivateKey, PublicKey, SubjectKey, encode_public_blob
from strongroom_node.sdk.external_keys import SignatureScheme

SIGNATURE_ALGORITHM_DEFAULT: Final = "rsa-sha2-256"
_HASHES: Final[dict[str, hashes.HashAlgorithm]] = {
    "ssh-rsa": hashes.SHA1(),  # noqa: S303  -- for servers before OpenSSH 7.2; only if a role requests it
    "rsa-sha2-256": hashes.SHA256(),
    "rsa-sha2-512": hashes.SHA512(),
}
SIGNATURE_ALGORITHMS: Final = ("", "default", *_HASHES)
"""The signature algorithms that a role may select for an RSA CA."""

_CURVE_HASHES: Final = {256: hashes.SHA256(), 384: hashes.SHA384(), 521: hashes.SHA512()}
"""The hash of an ECDSA signature, by curve size (RFC 5656, section 6.2.1)."""

_PLACEHOLDER_KEY: Final = ed25519.Ed25519PrivateKey.generate()
_PLACEHOLDER_TRAILER_BYTES: Final = (
    4 + len(encode_public_blob(_PLACEHOLDER_KEY.public_key())) + 4 + (4 + len("ssh-ed25519") + 4 + 64)
)
"""Size of the last two fields, the signing key and the signature, in a certificate that the placeholder key signed."""

CERTIFICATE_TYPES: Final = {"user": SSHCertificateType.USER, "host": SSHCertificateType.HOST}


@dataclass(frozen=True, slots=True)
class SSHCertificateTemplate:
    """The contents of a certificate. Times are Unix seconds."""

    type: str
    public_key: SubjectKey
    serial: int
    key_id: str
    principals: Sequence[str]
    valid_after: int
    valid_before: int
    critical_options: Mapping[str, str]
    extensions: Mapping[str, str]


def sign_certificate(template: SSHCertificateTemplate, ca_key: PrivateKey, algorithm: str) -> str:
    """Sign a certificate and return it as one line of text. Takes 10 ms with an RSA-4096 CA."""
    if not isinstance(ca_key, rsa.RSAPrivateKey) and not isinstance(template.public_key, FIDOPublicKey):
        return _create_builder(template).sign(ca_key).public_bytes().decode() + "\n"
    algorithm = algorithm if algorithm in _HASHES else SIGNATURE_ALGORITHM_DEFAULT
    # The library's builder supports neither FIDO keys nor, for RSA, any hash but SHA-512.
    certificate_type, body = _encode_unsigned(template, ca_key.public_key())
    if isinstance(ca_key, rsa.RSAPrivateKey):
        signature = ca_key.sign(body, padding.PKCS1v15(), _HASHES[algorithm])
    elif isinstance(ca_key, ed25519.Ed25519PrivateKey):
        signature = ca_key.sign(body)
    else:
        signature = ca_key.sign(body, ec.ECDSA(_CURVE_HASHES[ca_key.key_size]))
    return _attach_signature(certificate_type, body, ca_key.public_key(), algorithm, signature)


async def sign_certificate_externally(
    template: SSHCertificateTemplate,
    ca_key: PublicKey,
    algorithm: str,
    sign: Callable[[bytes, SignatureScheme], Awaitable[bytes]],
) -> str:
    """Sign a certificate like `sign_certificate`, with a key in an HSM or a KMS."""
    certificate_type, body = _encode_unsigned(template, ca_key)
    algorithm = algorithm if algorithm in _HASHES else SIGNATURE_ALGORITHM_DEFAULT
    signature = await sign(body, select_signature_scheme(ca_key, algorithm))
    return _attach_signature(certificate_type, body, ca_key, algorithm, signature)


def _attach_signature(certificate_type: str, body: bytes, ca_key: PublicKey, algorithm: str, signature: bytes) -> str:
    """Complete a certificate. `algorithm` applies only to RSA, and an ECDSA signature is DER."""
    if isinstance(ca_key, rsa.RSAPublicKey):
        return _encode_signed(certificate_type, body, algorithm, signature)
    if isinstance(ca_key, ed25519.Ed25519PublicKey):
        return _encode_signed(certificate_type, body, "ssh-ed25519", signature)
    numbers = utils.decode_dss_signature(signature)
    signature = b"".join(_pack_string(number.to_bytes(number.bit_length() // 8 + 1)) for number in numbers)  # mpints
    return _encode_signed(certificate_type, body, f"ecdsa-sha2-nistp{ca_key.key_size}", signature)


def select_signature_scheme(ca_key: PublicKey, rsa_algorithm: str) -> SignatureScheme:
    """Return how an external key signs a certificate."""
    if isinstance(ca_key, ed25519.Ed25519PublicKey):
        return SignatureScheme()
    is_rsa = isinstance(ca_key, rsa.RSAPublicKey)
    return SignatureScheme(_HASHES[rsa_algorithm] if is_rsa else _CURVE_HASHES[ca_key.key_size])


def _create_builder(template: SSHCertificateTemplate) -> SSHCertificateBuilder:
    key = template.public_key
    builder = (
        SSHCertificateBuilder()
        .type(CERTIFICATE_TYPES[template.type])
        .public_key(key.key if isinstance(key, FIDOPublicKey) else key)
        .serial(template.serial)
        .key_id(template.key_id.encode())
        .valid_after(template.valid_after)
        .valid_before(template.valid_before)
    )
    if template.principals:
        builder = builder.valid_principals([name.encode() for name in template.principals])
    else:
        builder = builder.valid_for_all_principals()
    for name, value in template.critical_options.items():
        builder = builder.add_critical_option(name.encode(), value.encode())
    for name, value in template.extensions.items():
        builder = builder.add_extension(name.encode(), value.encode())
    return builder


def _encode_unsigned(template: SSHCertificateTemplate, ca_key: PublicKey) -> tuple[str, bytes]:
    """Return a certificate's type and the bytes that the CA signs. The library encodes only signed certificates."""
    certificate_type, _, text = _create_builder(template).sign(_PLACEHOLDER_KEY).public_bytes().decode().partition(" ")
    body = b64decode(text)[:-_PLACEHOLDER_TRAILER_BYTES] + _pack_string(encode_public_blob(ca_key))
    if isinstance(template.public_key, FIDOPublicKey):
        return _insert_fido_key(body, template.public_key)
    return certificate_type, body


def _insert_fido_key(body: bytes, key: FIDOPublicKey) -> tuple[str, bytes]:
    """Replace the type and the key fields of an unsigned certificate with those of a FIDO key (PROTOCOL.u2f)."""
    certificate_type = key.type.replace("@", "-cert-v01@")
    nonce_and_rest = _skip_string(body)
    key_and_rest = _skip_string(nonce_and_rest)
    nonce = nonce_and_rest[: -len(key_and_rest)]
    rest = key_and_rest.removeprefix(_skip_string(encode_public_blob(key.key)))
    return certificate_type, _pack_string(certificate_type.encode()) + nonce + _skip_string(key.blob) + rest


def _skip_string(data: bytes) -> bytes:
    return data[4 + int.from_bytes(data[:4], "big") :]


def _encode_signed(certificate_type: str, body: bytes, algorithm: str, signature: bytes) -> str:
    encoded = b64encode(body + _pack_string(_pack_string(algorithm.encode()) + _pack_string(signature)))
    return f"{certificate_type} {encoded.decode()}\n"


def _pack_string(value: bytes) -> bytes:
    """Encode an SSH string: a four-byte length followed by the bytes (RFC 4251, section 5)."""
    return len(value).to_bytes(4, "big") + value
