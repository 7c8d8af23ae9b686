"""The signature algorithm of a CA key: its name, its X.509 identifier and its parameters. No I/O."""

from functools import cache
from typing import Any, Final, NamedTuple

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, padding, utils
from cryptography.hazmat.primitives.hashes import HashAlgorithm
from cryptography.x509.oid import SignatureAlgorithmOID as Signature

from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.keypair import HASHES, KeySpec, validate_hash_bits
from strongroom_node.sdk.external_keys import SignatureScheme

MLDSA_OIDS: Final = {44: Signature.ML_DSA_44, 65: Signature.ML_DSA_65, 87: Signature.ML_DSA_87}
"""The ML-DSA OIDs by parameter set. The same OID identifies the key and the signature (RFC 9881)."""
_RSA_OIDS: Final = {256: Signature.RSA_WITH_SHA256, 384: Signature.RSA_WITH_SHA384, 512: Signature.RSA_WITH_SHA512}
_ECDSA_OIDS: Final = {
    256: Signature.ECDSA_WITH_SHA256,
    384: Signature.ECDSA_WITH_SHA384,
    512: Signature.ECDSA_WITH_SHA512,
}
_HASH_OIDS: Final = {
    256: x509.ObjectIdentifier("2.16.840.1.101.3.4.2.1"),
    384: x509.ObjectIdentifier("2.16.840.1.101.3.4.2.2"),
    512: x509.ObjectIdentifier("2.16.840.1.101.3.4.2.3"),
}
_MGF1_OID: Final = x509.ObjectIdentifier("1.2.840.113549.1.1.8")
_NULL: Final = b"\x05\x00"


class RSASignatureOptions(msgspec.Struct, frozen=True):
    """The signature options for an RSA key. Other key types have none."""

    hash_bits: int = 256
    use_pss: bool = False


ALGORITHMS: Final = {
    **{f"SHA{bits}WithRSA": RSASignatureOptions(bits) for bits in HASHES},
    **{f"SHA{bits}WithRSAPSS": RSASignatureOptions(bits, use_pss=True) for bits in HASHES},
    **{f"ECDSAWithSHA{bits}": RSASignatureOptions(bits) for bits in HASHES},
    **dict.fromkeys(("Ed25519", *(f"MLDSA{number}" for number in MLDSA_OIDS)), RSASignatureOptions()),
}
"""The values of `revocation_signature_algorithm`, each with its effect on an RSA key."""


class SignatureAlgorithm(NamedTuple):
    """A signature algorithm in four forms.

    `name` is for the API, `identifier` is the DER AlgorithmIdentifier, `scheme` is for an external key, and `arguments`
    are for the `sign` method of a private key.
    """

    name: str
    identifier: bytes
    scheme: SignatureScheme
    arguments: tuple[Any, ...]


def select_algorithm(
    key_spec: KeySpec, options: RSASignatureOptions, *, is_prehashed: bool = False
) -> SignatureAlgorithm:
    """Return the algorithm for a type of key. Raise BadRequest for an unsupported hash.

    With `is_prehashed`, an algorithm that has a `scheme.hash` signs that digest instead of the message.
    """
    if key_spec.type == "rsa":
        return _build_rsa_algorithm(validate_hash_bits("rsa", options.hash_bits), options.use_pss, is_prehashed)
    if key_spec.type == "ec":
        return _build_ecdsa_algorithm(min(max(key_spec.bits, 256), 512), is_prehashed)
    if key_spec.type == "mldsa":
        return SignatureAlgorithm(
            f"MLDSA{key_spec.bits}", _encode_identifier(MLDSA_OIDS[key_spec.bits]), SignatureScheme(), ()
        )
    return SignatureAlgorithm("Ed25519", _encode_identifier(Signature.ED25519), SignatureScheme(), ())


@cache
def _build_ecdsa_algorithm(bits: int, is_prehashed: bool) -> SignatureAlgorithm:
    return SignatureAlgorithm(
        f"ECDSAWithSHA{bits}",
        _encode_identifier(_ECDSA_OIDS[bits]),
        SignatureScheme(HASHES[bits], is_prehashed=is_prehashed),
        (ec.ECDSA(_select_hash_argument(bits, is_prehashed)),),
    )


@cache
def _build_rsa_algorithm(bits: int, use_pss: bool, is_prehashed: bool) -> SignatureAlgorithm:
    digest = HASHES[bits]
    if not use_pss:
        return SignatureAlgorithm(
            f"SHA{bits}WithRSA",
            _encode_identifier(_RSA_OIDS[bits], _NULL),
            SignatureScheme(digest, is_prehashed=is_prehashed),
            (padding.PKCS1v15(), _select_hash_argument(bits, is_prehashed)),
        )
    return SignatureAlgorithm(
        f"SHA{bits}WithRSAPSS",
        _encode_identifier(Signature.RSASSA_PSS, _encode_pss_parameters(bits)),
        SignatureScheme(digest, digest.digest_size, is_prehashed),
        (padding.PSS(padding.MGF1(digest), digest.digest_size), _select_hash_argument(bits, is_prehashed)),
    )


def _select_hash_argument(bits: int, is_prehashed: bool) -> HashAlgorithm | utils.Prehashed:
    return utils.Prehashed(HASHES[bits]) if is_prehashed else HASHES[bits]


def _encode_pss_parameters(bits: int) -> bytes:
    """Encode the hash, the mask generation function and a salt of the hash's length (RFC 4055, section 3.1)."""
    digest = _encode_identifier(_HASH_OIDS[bits], _NULL)
    members = (digest, _encode_identifier(_MGF1_OID, digest), der.encode_integer(bits // 8))
    return der.encode_element(der.SEQUENCE, b"".join(der.encode_explicit(*member) for member in enumerate(members)))


def _encode_identifier(oid: x509.ObjectIdentifier, parameters: bytes = b"") -> bytes:
    return der.encode_element(der.SEQUENCE, der.encode_oid(oid) + parameters)
