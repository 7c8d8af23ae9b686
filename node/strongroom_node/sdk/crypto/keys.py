"""Load and validate untrusted keys without blocking the event loop.

`cryptography` holds the GIL while it loads a key, so a thread does not help. It tests the primes of an RSA private key
(0.35 s for 4096 bits, 6 s for 8192) and of any Diffie-Hellman key (7 s for a public key of 600 bytes), and it computes
the public key of a DSA key of any size. The functions here avoid all three. Signing releases the GIL.
"""

import re
from typing import Final

from cryptography import x509
from cryptography.exceptions import InternalError, InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes, PrivateKeyTypes
from cryptography.x509.oid import PublicKeyAlgorithmOID

from strongroom_node.sdk.crypto.mldsa import remove_expanded_key
from strongroom_storage.crypto.entropy import random_bytes

PRIVATE_KEY_BYTES_MAX: Final = 16 << 10
"""The maximum size of a private key in DER. RSA-16384, the largest key that OpenSSL uses, has 9.3 KiB."""

_SEQUENCE: Final = rb"\x30(?:[\x00-\x80]|\x81.|\x82..|\x83...|\x84....)"
_OID_PREFIX: Final = re.compile(_SEQUENCE + rb"(?P<version>\x02\x01.)?" + _SEQUENCE, re.DOTALL)
"""The bytes before the algorithm's OID in PKCS#8, which has a version, and in SubjectPublicKeyInfo."""
_DIFFIE_HELLMAN_OIDS: Final = (bytes.fromhex("06092a864886f70d010301"), bytes.fromhex("06072a8648ce3e0201"))
"""The DER-encoded OIDs dhKeyAgreement (PKCS#3) and dhpublicnumber (RFC 3279)."""
_DSA_OID: Final = bytes.fromhex("06072a8648ce380401")
_RSASSA_PSS_OID: Final = bytes.fromhex("06092a864886f70d01010a")
_SIGNING_ALGORITHMS: Final = frozenset(
    (
        PublicKeyAlgorithmOID.RSAES_PKCS1_v1_5,
        PublicKeyAlgorithmOID.RSASSA_PSS,
        PublicKeyAlgorithmOID.EC_PUBLIC_KEY,
        PublicKeyAlgorithmOID.ED25519,
        PublicKeyAlgorithmOID.ED448,
        x509.ObjectIdentifier("1.2.840.10040.4.1"),  # DSA, whose names `cryptography` may remove
        PublicKeyAlgorithmOID.ML_DSA_44,
        PublicKeyAlgorithmOID.ML_DSA_65,
        PublicKeyAlgorithmOID.ML_DSA_87,
    )
)


def check_key_algorithm(der: bytes) -> None:
    """Raise ValueError for a private or public key whose algorithm makes loading it expensive."""
    prefix = _OID_PREFIX.match(der)
    if prefix is None:
        return
    if der.startswith(_DIFFIE_HELLMAN_OIDS, prefix.end()):
        raise ValueError("Diffie-Hellman keys are not supported")
    if prefix["version"] and der.startswith(_DSA_OID, prefix.end()):
        raise ValueError("DSA private keys are not supported")


def is_pss_only(der: bytes) -> bool:
    """Return whether a key is restricted to RSASSA-PSS. A loaded key no longer has that information."""
    prefix = _OID_PREFIX.match(der)
    return prefix is not None and der.startswith(_RSASSA_PSS_OID, prefix.end())


def load_subject_key(signed: x509.Certificate | x509.CertificateSigningRequest) -> CertificatePublicKeyTypes:
    """Return the public key of an untrusted certificate or CSR. Raises one of `certificates.PARSE_ERRORS`."""
    algorithm = signed.public_key_algorithm_oid  # type: ignore[union-attr]  # the stub of a CSR lacks it
    if algorithm not in _SIGNING_ALGORITHMS:
        raise ValueError(f"unknown key type {algorithm.dotted_string[:64]}: it is not a supported signature algorithm")
    return signed.public_key()


def load_private_key(der: bytes) -> PrivateKeyTypes:
    """Load an untrusted private key. Raises one of `certificates.PARSE_ERRORS`.

    The key is not validated: call `validate_private_key` before using or storing it.
    """
    if len(der) > PRIVATE_KEY_BYTES_MAX:
        raise ValueError(f"the private key is larger than {PRIVATE_KEY_BYTES_MAX} bytes")
    check_key_algorithm(der)
    return serialization.load_der_private_key(remove_expanded_key(der), None, unsafe_skip_rsa_key_validation=True)


def validate_private_key(key: PrivateKeyTypes) -> None:
    """Raise ValueError unless the key creates a signature that its public key verifies.

    This proves possession of the private key, and fails for an RSA key with a composite factor. Call it in a thread:
    RSA-8192 takes 40 ms. An EdDSA or ML-DSA public key is derived from the private key, and needs no check.
    """
    message = random_bytes(32)
    try:
        if isinstance(key, rsa.RSAPrivateKey):
            check_rsa_numbers(key.private_numbers())
            scheme = padding.PKCS1v15(), hashes.SHA256()
            key.public_key().verify(key.sign(message, *scheme), message, *scheme)
        elif isinstance(key, ec.EllipticCurvePrivateKey):
            algorithm = ec.ECDSA(hashes.SHA256())
            key.public_key().verify(key.sign(message, algorithm), message, algorithm)
    except (InvalidSignature, InternalError) as error:
        raise ValueError("the private key does not match its public key") from error


def check_rsa_numbers(numbers: rsa.RSAPrivateNumbers) -> None:
    """Raise ValueError unless the numbers satisfy the equations of RFC 8017, section 3.2."""
    p, q, d, e, n = numbers.p, numbers.q, numbers.d, numbers.public_numbers.e, numbers.public_numbers.n
    is_consistent = (
        p * q == n
        and p != q
        and min(p, q, e) > 1
        and max(d, e, numbers.iqmp) < n
        and bool(p & q & e & 1)
        and d * e % (p - 1) == 1
        and d * e % (q - 1) == 1
        and numbers.dmp1 == d % (p - 1)
        and numbers.dmq1 == d % (q - 1)
        and numbers.iqmp * q % p == 1
    )
    if not is_consistent:
        raise ValueError("the RSA key parameters are inconsistent")
