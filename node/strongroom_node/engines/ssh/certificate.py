"""OpenSSH certificates, in the format of PROTOCOL.certkeys."""

from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ed25519, padding, rsa, utils
from cryptography.hazmat.primitives.serialization import SSHCertificateBuilder, SSHCertificateType

from strongroom_node.engines.ssh.keypair import PrivateKey, PublicKey, encode_public_blob
from strongroom_node.sdk.external_keys import SignatureScheme

SIGNER_DEFAULT: Final = "rsa-sha2-256"
_HASHES: Final[dict[str, hashes.HashAlgorithm]] = {
    "ssh-rsa": hashes.SHA1(),  # noqa: S303  -- for servers before OpenSSH 7.2; only if a role requests it
    "rsa-sha2-256": hashes.SHA256(),
    "rsa-sha2-512": hashes.SHA512(),
}
SIGNERS: Final = ("", "default", *_HASHES)
"""The signature algorithms that a role may select for an RSA CA."""

_CURVE_HASHES: Final = {256: hashes.SHA256(), 384: hashes.SHA384(), 521: hashes.SHA512()}
"""RFC 5656, section 6.2.1."""

_DRAFT_KEY: Final = ed25519.Ed25519PrivateKey.generate()
_DRAFT_END_BYTES: Final = 4 + len(encode_public_blob(_DRAFT_KEY.public_key())) + 4 + (4 + len("ssh-ed25519") + 4 + 64)
"""Size of the draft's last two fields: the signing key and the signature."""

TYPES: Final = {"user": SSHCertificateType.USER, "host": SSHCertificateType.HOST}


@dataclass(frozen=True, slots=True)
class SSHCertificateTemplate:
    """The contents of a certificate. Times are Unix seconds."""

    type: str
    public: PublicKey
    serial: int
    key_id: str
    principals: Sequence[str]
    valid_after: int
    valid_before: int
    critical_options: Mapping[str, str]
    extensions: Mapping[str, str]


def sign_certificate(contents: SSHCertificateTemplate, ca_key: PrivateKey, signer: str) -> str:
    """Sign a certificate and return it as one line of text. Takes 10 ms with an RSA-4096 CA."""
    if not isinstance(ca_key, rsa.RSAPrivateKey):
        return _create_builder(contents).sign(ca_key).public_bytes().decode() + "\n"
    signer = signer if signer in _HASHES else SIGNER_DEFAULT
    kind, body = _encode_unsigned(contents, ca_key.public_key())  # the library's builder supports only SHA-512
    return _encode_signed(kind, body, signer, ca_key.sign(body, padding.PKCS1v15(), _HASHES[signer]))


async def sign_certificate_externally(
    contents: SSHCertificateTemplate,
    ca_key: PublicKey,
    signer: str,
    sign: Callable[[bytes, SignatureScheme], Awaitable[bytes]],
) -> str:
    """Sign a certificate like `sign_certificate`, with a key in an HSM or a KMS."""
    kind, body = _encode_unsigned(contents, ca_key)
    if isinstance(ca_key, rsa.RSAPublicKey):
        signer = signer if signer in _HASHES else SIGNER_DEFAULT
        return _encode_signed(kind, body, signer, await sign(body, SignatureScheme(_HASHES[signer])))
    if isinstance(ca_key, ed25519.Ed25519PublicKey):
        return _encode_signed(kind, body, "ssh-ed25519", await sign(body, SignatureScheme()))
    numbers = utils.decode_dss_signature(await sign(body, SignatureScheme(_CURVE_HASHES[ca_key.key_size])))
    signature = b"".join(_pack_string(number.to_bytes(number.bit_length() // 8 + 1)) for number in numbers)  # mpints
    return _encode_signed(kind, body, f"ecdsa-sha2-nistp{ca_key.key_size}", signature)


def _create_builder(contents: SSHCertificateTemplate) -> SSHCertificateBuilder:
    builder = (
        SSHCertificateBuilder()
        .type(TYPES[contents.type])
        .public_key(contents.public)
        .serial(contents.serial)
        .key_id(contents.key_id.encode())
        .valid_after(contents.valid_after)
        .valid_before(contents.valid_before)
    )
    if contents.principals:
        builder = builder.valid_principals([name.encode() for name in contents.principals])
    else:
        builder = builder.valid_for_all_principals()  # type: ignore[no-untyped-call]  # not annotated in the library
    for name, value in contents.critical_options.items():
        builder = builder.add_critical_option(name.encode(), value.encode())
    for name, value in contents.extensions.items():
        builder = builder.add_extension(name.encode(), value.encode())
    return builder


def _encode_unsigned(contents: SSHCertificateTemplate, ca_key: PublicKey) -> tuple[str, bytes]:
    """Return a certificate's type and the bytes that the CA signs. The library encodes only signed certificates."""
    kind, _, text = _create_builder(contents).sign(_DRAFT_KEY).public_bytes().decode().partition(" ")
    return kind, b64decode(text)[:-_DRAFT_END_BYTES] + _pack_string(encode_public_blob(ca_key))


def _encode_signed(kind: str, body: bytes, signer: str, signature: bytes) -> str:
    encoded = b64encode(body + _pack_string(_pack_string(signer.encode()) + _pack_string(signature)))
    return f"{kind} {encoded.decode()}\n"


def _pack_string(value: bytes) -> bytes:
    """Encode an SSH string: a four-byte length followed by the bytes (RFC 4251, section 5)."""
    return len(value).to_bytes(4, "big") + value
