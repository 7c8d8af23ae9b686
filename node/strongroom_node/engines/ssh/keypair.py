"""SSH key pairs: algorithm names, generation and parsing."""

from base64 import b64decode
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, cast

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from strongroom_node.sdk.crypto.certificates import check_pem_keys
from strongroom_node.sdk.crypto.keys import validate_private_key
from strongroom_node.sdk.errors import BadRequest

PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey
PublicKey = rsa.RSAPublicKey | ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey

KEY_TEXT_BYTES_MAX: Final = 16 << 10
"""Maximum size of an encoded key. An RSA-4096 private key is 3.3 KiB."""

RSA_BITS: Final = (2048, 3072, 4096)
CURVES: Final[dict[int, ec.EllipticCurve]] = {256: ec.SECP256R1(), 384: ec.SECP384R1(), 521: ec.SECP521R1()}
CURVE_NAMES: Final = frozenset(curve.name for curve in CURVES.values())
_PARSE_ERRORS: Final = (ValueError, TypeError, UnsupportedAlgorithm)

_KEY_TYPES_BY_NAME: Final = {
    "rsa": ("rsa", 0),
    "ssh-rsa": ("rsa", 0),
    "ec": ("ec", 0),
    "ecdsa": ("ec", 0),
    **{f"ecdsa-sha2-nistp{bits}": ("ec", bits) for bits in CURVES},
    "ed25519": ("ed25519", 0),
    "ssh-ed25519": ("ed25519", 0),
}
_FIDO_KEY_TYPES: Final = frozenset({"sk-ssh-ed25519@openssh.com", "sk-ecdsa-sha2-nistp256@openssh.com"})


@dataclass(frozen=True, slots=True)
class FIDOPublicKey:
    """The public key of a FIDO token. `blob` is its wire format, and `key` the ordinary key that it contains."""

    type: str
    blob: bytes
    key: PublicKey


SubjectKey = PublicKey | FIDOPublicKey
"""A key that can be certified. A CA cannot have a FIDO key."""


@dataclass(frozen=True, slots=True)
class SSHKeySpec:
    """A key type (`rsa`, `ec` or `ed25519`) and its size in bits."""

    type: str
    bits: int

    def generate_key(self) -> PrivateKey:
        """Generate a private key."""
        if self.type == "rsa":
            return rsa.generate_private_key(65537, self.bits)
        return ec.generate_private_key(CURVES[self.bits]) if self.type == "ec" else ed25519.Ed25519PrivateKey.generate()


def parse_key_spec(name: str, bits: int, default_rsa_bits: int) -> SSHKeySpec:
    """Validate a requested key type and size. Raises BadRequest."""
    if name not in _KEY_TYPES_BY_NAME:
        raise BadRequest(f"unknown ssh key pair algorithm: {name[:32]}")
    key_type, curve_bits = _KEY_TYPES_BY_NAME[name]
    if key_type == "ed25519":
        return SSHKeySpec(key_type, 0)
    key_bits = bits or curve_bits or (default_rsa_bits if key_type == "rsa" else 256)
    allowed = RSA_BITS if key_type == "rsa" else ((curve_bits,) if curve_bits else tuple(CURVES))
    if key_bits not in allowed:
        raise BadRequest(f"a key of type {name} must have {' or '.join(map(str, allowed))} bits, not {key_bits}")
    return SSHKeySpec(key_type, key_bits)


def parse_public_key(text: str) -> PublicKey:
    """Parse a public key in OpenSSH format. Raise BadRequest for anything else, including a certificate."""
    key_type = text.partition(" ")[0]
    try:
        if len(text) > KEY_TEXT_BYTES_MAX or key_type not in _KEY_TYPES_BY_NAME:
            raise ValueError
        return cast("PublicKey", serialization.load_ssh_public_key(text.encode()))
    except _PARSE_ERRORS:
        supported = ", ".join(name for name in _KEY_TYPES_BY_NAME if "-" in name)
        raise BadRequest(f"not a supported public key; the supported types are {supported}") from None


def parse_subject_key(text: str) -> SubjectKey:
    """Parse a key to certify, which may be on a FIDO token. Raises BadRequest."""
    key_type = text.partition(" ")[0]
    if key_type not in _FIDO_KEY_TYPES:
        return parse_public_key(text)
    try:
        if len(text) > KEY_TEXT_BYTES_MAX:
            raise ValueError
        key = cast("PublicKey", serialization.load_ssh_public_key(text.encode()))  # drops the application
        blob = b64decode(text.split()[1], validate=True)
    except _PARSE_ERRORS:
        raise BadRequest(f"not a supported public key: the {key_type} key is malformed") from None
    return FIDOPublicKey(key_type, blob, key)


def parse_private_key(text: str) -> PrivateKey:
    """Load and validate a private key in PEM, in OpenSSH's format or another. Raises BadRequest."""
    try:
        if len(text) > KEY_TEXT_BYTES_MAX:
            raise ValueError
        check_pem_keys(text)
        load = serialization.load_ssh_private_key if "OPENSSH" in text else serialization.load_pem_private_key
        private = load(text.encode(), None, unsafe_skip_rsa_key_validation=True)
        if isinstance(private, PrivateKey):
            validate_private_key(private)
    except _PARSE_ERRORS:
        raise BadRequest("could not parse private_key provided value: not an unencrypted key in PEM") from None
    is_curve_supported = not isinstance(private, ec.EllipticCurvePrivateKey) or private.curve.name in CURVE_NAMES
    if not isinstance(private, PrivateKey) or not is_curve_supported:
        raise BadRequest("could not parse private_key provided value: unsupported key type for signing certificates")
    return private


def encode_public_key(key: PublicKey) -> str:
    """Encode a public key in OpenSSH format, without a comment."""
    return key.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()


def encode_public_blob(key: SubjectKey) -> bytes:
    """Return the public key in SSH wire format, from which fingerprints are computed."""
    if isinstance(key, FIDOPublicKey):
        return key.blob
    return b64decode(encode_public_key(key).partition(" ")[2])


def encode_private_key(key: PrivateKey) -> str:
    """Encode a private key in a PEM format that every OpenSSH version can read."""
    formats = serialization.PrivateFormat
    return key.private_bytes(
        serialization.Encoding.PEM,
        formats.OpenSSH if isinstance(key, ed25519.Ed25519PrivateKey) else formats.TraditionalOpenSSL,
        serialization.NoEncryption(),
    ).decode()


def check_key_length(key: SubjectKey, allowed: Mapping[str, tuple[int, ...]]) -> None:
    """Raise BadRequest unless a role allows keys of this type and size.

    If the role's type name implies the size, as `ecdsa-sha2-nistp256` and `ed25519` do, any configured size matches.
    A role that restricts key types rejects FIDO keys, as in Vault, because it has no name for them.
    """
    if isinstance(key, FIDOPublicKey):
        if allowed:
            raise BadRequest(f"public_key failed to meet the key requirements: key of type {key.type} is not allowed")
        return
    key_type, bits = "ed25519", 0
    if not isinstance(key, ed25519.Ed25519PublicKey):
        key_type, bits = "rsa" if isinstance(key, rsa.RSAPublicKey) else "ec", key.key_size
    sizes: set[int] = set()
    for name, allowed_bits in allowed.items():
        if _KEY_TYPES_BY_NAME.get(name) == (key_type, bits) and allowed_bits:
            sizes.add(bits)
        elif _KEY_TYPES_BY_NAME.get(name) == (key_type, 0):
            sizes.update(allowed_bits)
    if allowed and not sizes:
        raise BadRequest(f"public_key failed to meet the key requirements: key of type {key_type} is not allowed")
    if allowed and bits not in sizes:
        raise BadRequest(f"public_key failed to meet the key requirements: key is of an invalid size: {bits}")
