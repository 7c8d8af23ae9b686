"""Load the public keys of CSRs and certificates, and verify signatures over their original bytes. No I/O."""

from typing import Any, Final, NamedTuple, cast

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.serialization import load_der_public_key
from cryptography.x509.oid import PublicKeyAlgorithmOID
from cryptography.x509.oid import SignatureAlgorithmOID as Signature

from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.algorithms import MLDSA_OIDS
from strongroom_node.engines.pki.x509.keypair import PublicKey, get_key_spec, get_key_type

_KEY_ALGORITHMS: Final = (
    PublicKeyAlgorithmOID.EC_PUBLIC_KEY,
    PublicKeyAlgorithmOID.RSAES_PKCS1_v1_5,
    PublicKeyAlgorithmOID.RSASSA_PSS,
    PublicKeyAlgorithmOID.ED25519,
    *MLDSA_OIDS.values(),
)
"""The supported key algorithms. Checked before a key is loaded, as loading a Diffie-Hellman key can take seconds."""

_SHA1: Final = hashes.SHA1()  # noqa: S303  -- only for a CSR's proof of possession; see `verify_signature`
_SCHEMES: Final[dict[x509.ObjectIdentifier, tuple[str, hashes.HashAlgorithm]]] = {
    Signature.RSA_WITH_SHA1: ("rsa", _SHA1),
    x509.ObjectIdentifier("1.3.14.3.2.29"): ("rsa", _SHA1),  # the OIW identifier, which Windows tools use
    Signature.RSA_WITH_SHA224: ("rsa", hashes.SHA224()),
    Signature.RSA_WITH_SHA256: ("rsa", hashes.SHA256()),
    Signature.RSA_WITH_SHA384: ("rsa", hashes.SHA384()),
    Signature.RSA_WITH_SHA512: ("rsa", hashes.SHA512()),
    Signature.RSA_WITH_SHA3_224: ("rsa", hashes.SHA3_224()),
    Signature.RSA_WITH_SHA3_256: ("rsa", hashes.SHA3_256()),
    Signature.RSA_WITH_SHA3_384: ("rsa", hashes.SHA3_384()),
    Signature.RSA_WITH_SHA3_512: ("rsa", hashes.SHA3_512()),
    Signature.ECDSA_WITH_SHA1: ("ec", _SHA1),
    Signature.ECDSA_WITH_SHA224: ("ec", hashes.SHA224()),
    Signature.ECDSA_WITH_SHA256: ("ec", hashes.SHA256()),
    Signature.ECDSA_WITH_SHA384: ("ec", hashes.SHA384()),
    Signature.ECDSA_WITH_SHA512: ("ec", hashes.SHA512()),
    Signature.ECDSA_WITH_SHA3_224: ("ec", hashes.SHA3_224()),
    Signature.ECDSA_WITH_SHA3_256: ("ec", hashes.SHA3_256()),
    Signature.ECDSA_WITH_SHA3_384: ("ec", hashes.SHA3_384()),
    Signature.ECDSA_WITH_SHA3_512: ("ec", hashes.SHA3_512()),
}
_PSS_HASHES: Final[dict[str, hashes.HashAlgorithm]] = {
    "1.3.14.3.2.26": _SHA1,
    "2.16.840.1.101.3.4.2.1": hashes.SHA256(),
    "2.16.840.1.101.3.4.2.2": hashes.SHA384(),
    "2.16.840.1.101.3.4.2.3": hashes.SHA512(),
    "2.16.840.1.101.3.4.2.4": hashes.SHA224(),
    "2.16.840.1.101.3.4.2.7": hashes.SHA3_224(),
    "2.16.840.1.101.3.4.2.8": hashes.SHA3_256(),
    "2.16.840.1.101.3.4.2.9": hashes.SHA3_384(),
    "2.16.840.1.101.3.4.2.10": hashes.SHA3_512(),
}
_PSS_HASH_TAG: Final = 0xA0
_PSS_MASK_TAG: Final = 0xA1
_BROKEN_HASHES: Final = {"1.2.840.113549.1.1.2": "MD2", "1.2.840.113549.1.1.3": "MD4", "1.2.840.113549.1.1.4": "MD5"}


class SignatureInvalid(ValueError):
    """The signature is wrong, or its algorithm is not accepted."""


class SignedData(NamedTuple):
    """The three parts of a CSR or a certificate."""

    body: der.Element
    algorithm: der.Element
    signature: bytes


def parse_signed_data(data: bytes, description: str) -> SignedData:
    """Split a CSR or a certificate into its signed body, algorithm and signature. Raises DERInvalid."""
    parts = der.split_elements(der.decode(data, der.SEQUENCE, description), description)
    if [part.tag for part in parts] != [der.SEQUENCE, der.SEQUENCE, der.BIT_STRING]:
        raise der.DERInvalid(f"{description} is malformed")
    return SignedData(parts[0], parts[1], parts[2].content[1:])


def decode_key_algorithm(key_info: der.Element) -> x509.ObjectIdentifier:
    """Return the algorithm of a SubjectPublicKeyInfo. Raises DERInvalid."""
    return _decode_algorithm(der.unpack_sequence(key_info, "the public key", der.SEQUENCE, der.BIT_STRING)[0])[0]


def load_public_key(key_info: der.Element) -> PublicKey:
    """Load an RSA, EC, Ed25519 or ML-DSA key from an untrusted SubjectPublicKeyInfo. Raises DERInvalid."""
    algorithm = decode_key_algorithm(key_info)
    if algorithm not in _KEY_ALGORITHMS:
        raise der.DERInvalid(
            f"unknown key type {algorithm.dotted_string}: supported types are RSA, EC, Ed25519 and ML-DSA"
        )
    try:
        return cast("PublicKey", load_der_public_key(key_info.der))
    except ValueError, UnsupportedAlgorithm:
        raise der.DERInvalid("the public key is malformed, or is on an unsupported curve") from None


def verify_signature(signed: SignedData, key: PublicKey, *, allow_sha1: bool = False) -> None:
    """Verify the signature of a CSR or a certificate. Raises SignatureInvalid or DERInvalid.

    SHA-1 is safe for a CSR: its signature only proves possession of the key, and a collision gains the signer nothing.
    """
    key_type, digest, arguments = _select_scheme(signed.algorithm)
    if digest is _SHA1 and not allow_sha1:
        raise SignatureInvalid("SHA-1 is not accepted in the signature of a certificate")
    if key_type != get_key_type(key) or (key_type == "mldsa" and not _is_same_parameter_set(signed.algorithm, key)):
        raise SignatureInvalid("the signature algorithm does not match the key")
    try:
        key.verify(signed.signature, signed.body.der, *arguments)
    except InvalidSignature, UnsupportedAlgorithm, ValueError:
        raise SignatureInvalid("the signature does not match the key") from None


def _is_same_parameter_set(algorithm: der.Element, key: PublicKey) -> bool:
    return _decode_algorithm(algorithm)[0] == MLDSA_OIDS[get_key_spec(key).bits]


def _decode_algorithm(identifier: der.Element) -> tuple[x509.ObjectIdentifier, list[der.Element]]:
    oid, *parameters = der.unpack_sequence(identifier, "an algorithm identifier", der.OBJECT_IDENTIFIER)
    return der.decode_oid(oid), parameters


def _select_scheme(algorithm: der.Element) -> tuple[str, hashes.HashAlgorithm | None, tuple[Any, ...]]:
    """Return the key type, the hash, and the arguments that the key's `verify` takes after signature and data."""
    oid, parameters = _decode_algorithm(algorithm)
    if oid in _SCHEMES:
        key_type, digest = _SCHEMES[oid]
        return key_type, digest, (padding.PKCS1v15(), digest) if key_type == "rsa" else (ec.ECDSA(digest),)
    if oid == Signature.ED25519:
        return "ed25519", None, ()
    if oid in MLDSA_OIDS.values():
        return "mldsa", None, ()
    if oid == Signature.RSASSA_PSS and parameters:
        digest, mask_digest = _decode_pss_hashes(parameters[0])
        return "rsa", digest, (padding.PSS(padding.MGF1(mask_digest), padding.PSS.AUTO), digest)
    name = _BROKEN_HASHES.get(oid.dotted_string, f"the signature algorithm {oid.dotted_string}")
    raise SignatureInvalid(f"{name} is not accepted; sign with SHA-256")


def _decode_pss_hashes(parameters: der.Element) -> tuple[hashes.HashAlgorithm, hashes.HashAlgorithm]:
    """Return the hashes of the message and of the mask (RFC 4055, section 3.1)."""
    digests: dict[int, hashes.HashAlgorithm] = {_PSS_HASH_TAG: _SHA1, _PSS_MASK_TAG: _SHA1}
    for member in der.unpack_sequence(parameters, "the PSS parameters"):
        if member.tag not in digests:
            continue
        identifiers = der.split_elements(member.content, "the PSS parameters")
        if member.tag == _PSS_MASK_TAG and identifiers:
            identifiers = _decode_algorithm(identifiers[0])[1]  # the parameter of MGF1
        digest = _PSS_HASHES.get(_decode_algorithm(identifiers[0])[0].dotted_string) if identifiers else None
        if digest is None:
            raise SignatureInvalid("the hash of the PSS signature is not accepted; sign with SHA-256")
        digests[member.tag] = digest
    return digests[_PSS_HASH_TAG], digests[_PSS_MASK_TAG]
