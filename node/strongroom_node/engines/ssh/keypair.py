"""SSH key pairs: their names, made and read."""

from base64 import b64decode
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, cast

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from strongroom_node.sdk.certificates import check_pem_keys
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.keys import validate_private_key

Private = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey
Public = rsa.RSAPublicKey | ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey

KEY_TEXT_BYTES_MAX: Final = 16 << 10
"""Of a key as text; the private half of RSA-4096 has 3.3 KiB."""

RSA_BITS: Final = (2048, 3072, 4096)
CURVES: Final[dict[int, ec.EllipticCurve]] = {256: ec.SECP256R1(), 384: ec.SECP384R1(), 521: ec.SECP521R1()}
_CURVE_NAMES: Final = frozenset(curve.name for curve in CURVES.values())
UNREADABLE: Final = (ValueError, TypeError, UnsupportedAlgorithm)

_NAMES: Final = {
    "rsa": ("rsa", 0),
    "ssh-rsa": ("rsa", 0),
    "ec": ("ec", 0),
    "ecdsa": ("ec", 0),
    **{f"ecdsa-sha2-nistp{bits}": ("ec", bits) for bits in CURVES},
    "ed25519": ("ed25519", 0),
    "ssh-ed25519": ("ed25519", 0),
}


@dataclass(frozen=True, slots=True)
class Wanted:
    """A kind of key pair: `rsa`, `ec` or `ed25519`, and its bits."""

    name: str
    bits: int

    def make(self) -> Private:
        """A new private key."""
        if self.name == "rsa":
            return rsa.generate_private_key(65537, self.bits)
        return ec.generate_private_key(CURVES[self.bits]) if self.name == "ec" else ed25519.Ed25519PrivateKey.generate()


def wanted(name: str, bits: int, rsa_bits: int) -> Wanted:
    """The kind that a request names; `rsa_bits` is RSA's default. Raises BadRequest."""
    if name not in _NAMES:
        raise BadRequest(f"unknown ssh key pair algorithm: {name[:32]}")
    kind, named_bits = _NAMES[name]
    if kind == "ed25519":
        return Wanted(kind, 0)
    chosen = bits or named_bits or (rsa_bits if kind == "rsa" else 256)
    allowed = RSA_BITS if kind == "rsa" else ((named_bits,) if named_bits else tuple(CURVES))
    if chosen not in allowed:
        raise BadRequest(f"a key of type {name} has {' or '.join(map(str, allowed))} bits, not {chosen}")
    return Wanted(kind, chosen)


def read_public(text: str) -> Public:
    """A public key as OpenSSH writes it. Raises BadRequest for what is none, and for a certificate."""
    kind = text.partition(" ")[0]
    try:
        if len(text) > KEY_TEXT_BYTES_MAX or kind not in _NAMES:
            raise ValueError
        return cast("Public", serialization.load_ssh_public_key(text.encode()))
    except UNREADABLE:
        known = ", ".join(name for name in _NAMES if "-" in name)
        raise BadRequest(f"not a public key that we can sign with or for; types are {known}") from None


def read_private(text: str) -> Private:
    """Load and validate a private key in PEM, in OpenSSH's format or another. Raises BadRequest."""
    try:
        if len(text) > KEY_TEXT_BYTES_MAX:
            raise ValueError
        check_pem_keys(text)
        load = serialization.load_ssh_private_key if "OPENSSH" in text else serialization.load_pem_private_key
        private = load(text.encode(), None, unsafe_skip_rsa_key_validation=True)
        validate_private_key(private)
    except UNREADABLE:
        raise BadRequest("could not parse private_key provided value: not an unencrypted key in PEM") from None
    is_curve_known = not isinstance(private, ec.EllipticCurvePrivateKey) or private.curve.name in _CURVE_NAMES
    if not isinstance(private, Private) or not is_curve_known:
        raise BadRequest("could not parse private_key provided value: not a type of key that signs certificates")
    return private


def public_text(key: Public) -> str:
    """A public key as OpenSSH writes it, without a comment."""
    return key.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()


def public_blob(key: Public) -> bytes:
    """What fingerprints are made of."""
    return b64decode(public_text(key).partition(" ")[2])


def private_text(key: Private) -> str:
    """A private key in the PEM that every OpenSSH reads."""
    form = serialization.PrivateFormat
    return key.private_bytes(
        serialization.Encoding.PEM,
        form.OpenSSH if isinstance(key, ed25519.Ed25519PrivateKey) else form.TraditionalOpenSSL,
        serialization.NoEncryption(),
    ).decode()


def check_lengths(key: Public, allowed: Mapping[str, tuple[int, ...]]) -> None:
    """Raise BadRequest unless a role allows keys of this type and size.

    Any number goes with the name of a curve and with Ed25519, which have one size. Ed25519 counts as having 0 bits.
    """
    kind, bits = "ed25519", 0
    if not isinstance(key, ed25519.Ed25519PublicKey):
        kind, bits = "rsa" if isinstance(key, rsa.RSAPublicKey) else "ec", key.key_size
    sizes: set[int] = set()
    for name, numbers in allowed.items():
        if _NAMES.get(name) == (kind, bits) and numbers:
            sizes.add(bits)
        elif _NAMES.get(name) == (kind, 0):
            sizes.update(numbers)
    if allowed and not sizes:
        raise BadRequest(f"public_key failed to meet the key requirements: key of type {kind} is not allowed")
    if allowed and bits not in sizes:
        raise BadRequest(f"public_key failed to meet the key requirements: key is of an invalid size: {bits}")
