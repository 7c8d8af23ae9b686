"""Account keys and their signatures, and the keys and CSRs of certificates. No I/O.

Generating or signing with an RSA key takes too long for the event loop.
"""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import NameOID
from joserfc.jwk import ECKey, Key, OctKey, RSAKey
from joserfc.jws import JWSRegistry

from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, encode_der, parse_pem_blocks
from strongroom_node.sdk.crypto.keys import load_private_key, validate_private_key
from strongroom_node.sdk.crypto.x509 import COMMON_NAME_CHARACTERS_MAX
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url, encode_base64url

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey

KEY_TYPES: Final = ("ec-256", "ec-384", "ec-521", "rsa-2048", "rsa-4096", "rsa-8192")

_CURVES: Final[Mapping[str, ec.EllipticCurve]] = {
    "ec-256": ec.SECP256R1(),
    "ec-384": ec.SECP384R1(),
    "ec-521": ec.SECP521R1(),
}
_EC_ALGORITHMS: Final = {"secp256r1": "ES256", "secp384r1": "ES384", "secp521r1": "ES512"}
_RSA_BITS: Final = range(2048, 8193)
_REGISTRY: Final = JWSRegistry(algorithms=[*_EC_ALGORITHMS.values(), "RS256", "HS256"])


def generate_key(key_type: str) -> PrivateKey:
    """Generate a key of one of `KEY_TYPES`."""
    if key_type in _CURVES:
        return ec.generate_private_key(_CURVES[key_type])
    return rsa.generate_private_key(65537, int(key_type.removeprefix("rsa-")))


def get_key_type(key: PrivateKey) -> str:
    """Return a key's type in the form of `KEY_TYPES`."""
    return f"{'rsa' if isinstance(key, rsa.RSAPrivateKey) else 'ec'}-{key.key_size}"


def encode_key(key: PrivateKey) -> bytes:
    """Encode a key as PKCS #8 in DER."""
    return key.private_bytes(
        serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def decode_key(der: bytes) -> PrivateKey:
    """Load a key in DER, without validating it. Raises ValueError."""
    try:
        key = load_private_key(der)
    except PARSE_ERRORS:
        raise ValueError("the private key is malformed or encrypted") from None
    if isinstance(key, ec.EllipticCurvePrivateKey) and key.curve.name in _EC_ALGORITHMS:
        return key
    if isinstance(key, rsa.RSAPrivateKey) and key.key_size in _RSA_BITS:
        return key
    raise ValueError("the key must be P-256, P-384, P-521, or RSA with 2048 to 8192 bits")


def parse_key(pem: str) -> PrivateKey:
    """Parse and validate an operator's private key. Other blocks, such as EC parameters, are skipped.

    Raises ValueError, whose message never quotes the input.
    """
    blocks = [block for block in parse_pem_blocks(pem) if block.label.endswith("PRIVATE KEY")]
    if len(blocks) != 1:
        raise ValueError("expected exactly one unencrypted private key in PEM format")
    key = decode_key(blocks[0].der)
    validate_private_key(key)
    return key


def build_csr(key: PrivateKey, names: Sequence[str], *, has_common_name: bool = False) -> bytes:
    """Build a CSR in DER for DNS names. The first name becomes the common name on request, if it fits."""
    is_named = has_common_name and len(names[0]) <= COMMON_NAME_CHARACTERS_MAX
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, names[0])] if is_named else [])
    alternative_names = x509.SubjectAlternativeName([x509.DNSName(name) for name in names])
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject)
    return encode_der(builder.add_extension(alternative_names, critical=not is_named).sign(key, hashes.SHA256()))


def compute_dns_value(key_authorization: str) -> str:
    """Return the TXT value of a DNS-01 challenge (RFC 8555, section 8.4)."""
    return encode_base64url(hashlib.sha256(key_authorization.encode()).digest())


def _sign(key: Key, algorithm: str, header: Mapping[str, object], payload: object) -> dict[str, str]:
    """Return a JWS in flattened serialization. A payload of None is empty, as in POST-as-GET."""
    protected = encode_base64url(msgspec.json.encode({"alg": algorithm, **header}))
    encoded_payload = "" if payload is None else encode_base64url(msgspec.json.encode(payload))
    signature = _REGISTRY.get_alg(algorithm).sign(f"{protected}.{encoded_payload}".encode(), key)
    return {"protected": protected, "payload": encoded_payload, "signature": encode_base64url(signature)}


class AccountKey:
    """The key that signs an account's requests."""

    def __init__(self, key: PrivateKey) -> None:
        """Wrap a key from `generate_key`, `decode_key` or `parse_key`."""
        self._key: Key
        if isinstance(key, rsa.RSAPrivateKey):
            self._key = RSAKey.import_key(key)
            self._algorithm = "RS256"
        else:
            self._key = ECKey.import_key(key)
            self._algorithm = _EC_ALGORITHMS[key.curve.name]
        self.jwk = self._key.as_dict(private=False)
        self._thumbprint = self._key.thumbprint()

    def sign(self, header: Mapping[str, object], payload: object) -> dict[str, str]:
        """Sign a request. A payload of None is empty."""
        return _sign(self._key, self._algorithm, header, payload)

    def build_key_authorization(self, token: str) -> str:
        """Return the response to a challenge (RFC 8555, section 8.1). It is not secret."""
        return f"{token}.{self._thumbprint}"


@dataclass(frozen=True, slots=True)
class ExternalAccountBinding:
    """The credential with which a CA ties a new account to its customer (RFC 8555, section 7.3.4)."""

    key_id: str
    mac_key: bytes = field(repr=False)

    @classmethod
    def parse(cls, key_id: str, mac_key: str) -> ExternalAccountBinding | None:
        """Parse the values as CAs display them, or return None if both are empty. Raises ValueError."""
        if not key_id and not mac_key:
            return None
        if not key_id.strip() or not mac_key.strip():
            raise ValueError("the key ID and the MAC key must be set together")
        try:
            return cls(key_id.strip(), decode_base64url(mac_key.strip().translate(str.maketrans("+/", "-_", "="))))
        except Base64Invalid:
            raise ValueError("the MAC key is not base64url") from None

    def sign(self, account_key: AccountKey, url: str) -> dict[str, str]:
        """Return the binding for a request to the CA's `newAccount` URL."""
        return _sign(OctKey(self.mac_key, self.mac_key), "HS256", {"kid": self.key_id, "url": url}, account_key.jwk)
