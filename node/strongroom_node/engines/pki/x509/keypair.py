"""Private keys: their types, generation, parsing and encoding."""

from dataclasses import dataclass
from functools import cache
from typing import Any, Final, cast

import msgspec
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, Block, encode_pem
from strongroom_node.sdk.crypto.keys import PRIVATE_KEY_BYTES_MAX, is_pss_only, load_private_key, validate_private_key
from strongroom_node.sdk.crypto.mldsa import (
    PRIVATE_KEY_CLASSES,
    PUBLIC_KEY_CLASSES,
    MLDSAPrivateKey,
    MLDSAPublicKey,
    get_parameter_set,
)
from strongroom_node.sdk.errors import BadRequest

PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey | MLDSAPrivateKey
PublicKey = rsa.RSAPublicKey | ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey | MLDSAPublicKey


@dataclass(frozen=True, slots=True)
class ExternalKey:
    """A CA key in an HSM or KMS: its reference (`CONFIG:KEY`), and the public key that its signatures must match."""

    reference: str
    public: PublicKey

    def public_key(self) -> PublicKey:
        """Return the public key, like the `public_key` method of a private key."""
        return self.public


SigningKey = PrivateKey | ExternalKey


class KeySpec(msgspec.Struct, frozen=True):
    """A key type (`rsa`, `ec`, `ed25519` or `mldsa`) and its size in bits, or for ML-DSA its parameter set."""

    type: str
    bits: int


RSA_BITS_MIN: Final = 2048
RSA_BITS: Final = (2048, 3072, 4096, 8192)
CURVES: Final[dict[int, ec.EllipticCurve]] = {
    224: ec.SECP224R1(),
    256: ec.SECP256R1(),
    384: ec.SECP384R1(),
    521: ec.SECP521R1(),
}
_SPECS_BY_CURVE: Final = {curve.name: KeySpec("ec", bits) for bits, curve in CURVES.items()}
HASHES: Final[dict[int, hashes.SHA256 | hashes.SHA384 | hashes.SHA512]] = {
    256: hashes.SHA256(),
    384: hashes.SHA384(),
    512: hashes.SHA512(),
}
_CLASSES_BY_KEY_TYPE: Final[dict[str, tuple[type, ...]]] = {
    "rsa": (rsa.RSAPrivateKey, rsa.RSAPublicKey),
    "ec": (ec.EllipticCurvePrivateKey, ec.EllipticCurvePublicKey),
    "ed25519": (ed25519.Ed25519PrivateKey, ed25519.Ed25519PublicKey),
    "mldsa": (*PRIVATE_KEY_CLASSES.values(), *PUBLIC_KEY_CLASSES.values()),
}
_BITS_DEFAULT: Final = {"rsa": 2048, "ec": 256, "mldsa": 44}
_VALID_BITS_BY_KEY_TYPE: Final = {"rsa": RSA_BITS, "ec": tuple(CURVES), "mldsa": tuple(PRIVATE_KEY_CLASSES)}
_UNCOMPRESSED_POINT_PREFIX: Final = b"\x04"
"""The first byte of an uncompressed point (SEC 1, section 2.3.3)."""
_TRADITIONAL_PEM_LABELS: Final = {"rsa": "RSA PRIVATE KEY", "ec": "EC PRIVATE KEY"}
PRIVATE_KEY_PEM_LABELS: Final = ("PRIVATE KEY", *_TRADITIONAL_PEM_LABELS.values())
PSS_ONLY_ERROR: Final = (
    "a CA key that is restricted to RSA-PSS (id-RSASSA-PSS) is not supported; use a plain RSA key with use_pss=true"
)


def parse_key_spec(key_type: str, bits: int) -> KeySpec:
    """Validate a requested key type and size; 0 bits selects the default. Raises BadRequest."""
    if key_type in {"any", "ed25519"}:
        return KeySpec(key_type, 0)
    if key_type not in _BITS_DEFAULT:
        raise BadRequest(f"unknown key type {key_type[:32]}")
    bits = bits or _BITS_DEFAULT[key_type]
    if key_type == "rsa" and bits < RSA_BITS_MIN:
        raise BadRequest(f"RSA keys < {RSA_BITS_MIN} bits are unsafe and not supported: got {bits}")
    if bits not in _VALID_BITS_BY_KEY_TYPE[key_type]:
        raise BadRequest(
            f"unsupported bit length for {'ML-DSA' if key_type == 'mldsa' else key_type.upper()} key: {bits}"
        )
    return KeySpec(key_type, bits)


def validate_hash_bits(key_type: str, bits: int) -> int:
    """Validate the hash size for RSA signatures. Other key types determine their own hash. Raises BadRequest."""
    if key_type in {"any", "ed25519", "mldsa"}:
        return 0
    if key_type == "ec":
        return bits
    if (bits or 256) not in HASHES:
        raise BadRequest(f"unsupported hash signature algorithm: {bits}")
    return bits or 256


def generate_key(key_spec: KeySpec) -> PrivateKey:
    """Generate a private key. RSA takes 70 ms or more."""
    if key_spec.type == "ec":
        return ec.generate_private_key(CURVES[key_spec.bits])
    if key_spec.type == "rsa":
        return rsa.generate_private_key(65537, key_spec.bits)
    return (
        PRIVATE_KEY_CLASSES[key_spec.bits].generate()
        if key_spec.type == "mldsa"
        else ed25519.Ed25519PrivateKey.generate()
    )


def get_key_type(key: object) -> str:
    """Return `rsa`, `ec`, `ed25519` or `mldsa` for a `cryptography` key of that type, or "" for any other object."""
    return _classify_key_class(type(key))  # type: ignore[arg-type]  # a class can be hashed


@cache
def _classify_key_class(key_class: Any) -> str:
    """Return the key type of a key class. Cached, because checks against the library's abstract classes are slow."""
    return next((name for name, classes in _CLASSES_BY_KEY_TYPE.items() if issubclass(key_class, classes)), "")


def get_key_spec(key: Any) -> KeySpec:
    """Return the type and size of a key. Raise BadRequest if the type is not supported."""
    key_type = get_key_type(key)
    if key_type == "ec" and (key_spec := _SPECS_BY_CURVE.get(key.curve.name)) is not None:
        return key_spec
    if key_type in {"rsa", "ed25519"}:
        return KeySpec(key_type, key.key_size if key_type == "rsa" else 0)
    if key_type == "mldsa":
        return KeySpec(key_type, get_parameter_set(key if isinstance(key, MLDSAPublicKey) else key.public_key()))
    raise BadRequest("unknown key type: supported types are rsa, ec on a NIST curve, ed25519 or mldsa")


def encode_private_der(key: PrivateKey) -> bytes:
    """Encode a private key for storage, as PKCS#8 DER."""
    return key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())


def encode_public_der(key: PublicKey) -> bytes:
    """Encode a public key as a DER SubjectPublicKeyInfo."""
    return key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def derive_public_der(key: PrivateKey, encoded: Block) -> bytes:
    """Return the SubjectPublicKeyInfo of a private key. For EC, reuse the point at the end of its encoding."""
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        return encode_public_der(key.public_key())
    prefix, size = _compute_point_prefix(key.key_size)
    return prefix + encoded.der[-size:]


def canonicalize_public_der(key: PublicKey, key_spec: KeySpec, encoded: bytes) -> bytes:
    """Return the canonical SubjectPublicKeyInfo of a key parsed from `encoded`, reusing those bytes if possible."""
    if key_spec.type == "ec":
        prefix, size = _compute_point_prefix(key_spec.bits)
        if len(encoded) == len(prefix) + size and encoded.startswith(prefix + _UNCOMPRESSED_POINT_PREFIX):
            return encoded
    return encode_public_der(key)


@cache
def _compute_point_prefix(bits: int) -> tuple[bytes, int]:
    """Return the SubjectPublicKeyInfo bytes that precede a curve's point, and the size of the point."""
    size = 1 + 2 * ((bits + 7) // 8)  # SEC 1, section 2.3.3
    return encode_public_der(ec.derive_private_key(1, CURVES[bits]).public_key())[:-size], size


def load_private_der(der: bytes) -> PrivateKey:
    """Load a trusted, stored key without validating it."""
    return cast("PrivateKey", serialization.load_der_private_key(der, None, unsafe_skip_rsa_key_validation=True))


def load_public_der(der: bytes) -> PublicKey:
    """Load a trusted, stored SubjectPublicKeyInfo."""
    return cast("PublicKey", serialization.load_der_public_key(der))


def parse_private_key(block: Block) -> PrivateKey:
    """Parse a request's private key and check its type and size. Raises BadRequest.

    This does not verify that the private key matches its public key; `validate_key_pair` does.
    """
    try:
        key = load_private_key(block.der)
    except PARSE_ERRORS:
        raise BadRequest(
            "the private key cannot be read; it must be an RSA, EC, Ed25519 or ML-DSA key of at most "
            f"{PRIVATE_KEY_BYTES_MAX} bytes, in PKCS#8, PKCS#1 or SEC 1 without a password. "
            "An ML-DSA key must include its seed"
        ) from None
    key_spec = get_key_spec(key)
    if key_spec.type == "rsa":
        parse_key_spec("rsa", key_spec.bits)
    return cast("PrivateKey", key)


def validate_key_pair(key: PrivateKey) -> None:
    """Verify with a test signature that a private key belongs to its public key. Blocks; raises BadRequest."""
    try:
        validate_private_key(key)
    except ValueError as error:
        raise BadRequest(f"the private key is invalid: {error}") from None


def parse_ca_key(block: Block) -> PrivateKey:
    """Parse and validate a CA key that is being imported. Blocks for one signature; raises BadRequest."""
    if is_pss_only(block.der):
        raise BadRequest(f"unable to import the private key: {PSS_ONLY_ERROR}")
    key = parse_private_key(block)
    validate_key_pair(key)
    return key


def pin_external_key(reference: str, public: object) -> ExternalKey:
    """Pin an external key's reference to its public key, which later signatures must match.

    Raises BadRequest if the key's type or size is not valid for a CA.
    """
    if public is None:
        raise BadRequest(f"the external key {reference} is symmetric; a CA requires an asymmetric signing key")
    key_spec = get_key_spec(public)
    parse_key_spec(key_spec.type, key_spec.bits)
    return ExternalKey(reference, cast("PublicKey", public))


def encode_key_block(key: PrivateKey, key_format: str) -> Block:
    """Encode a private key for a response, in its type's traditional format or in PKCS#8."""
    label = _TRADITIONAL_PEM_LABELS.get(get_key_spec(key).type)
    if key_format == "pkcs8" or label is None:
        return Block("PRIVATE KEY", encode_private_der(key))
    return Block(label, key.private_bytes(Encoding.DER, PrivateFormat.TraditionalOpenSSL, NoEncryption()))


def encode_key_pem(key: PrivateKey, key_format: str) -> str:
    """Encode a private key like `encode_key_block`, as PEM without a trailing newline."""
    return encode_pem(*encode_key_block(key, key_format))
