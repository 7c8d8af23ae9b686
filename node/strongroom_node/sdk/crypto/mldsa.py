"""The parameter sets of ML-DSA (FIPS 204), by their numbers 44, 65 and 87."""

import re
from typing import Final

from cryptography.hazmat.primitives.asymmetric import mldsa

MLDSAPrivateKey = mldsa.MLDSA44PrivateKey | mldsa.MLDSA65PrivateKey | mldsa.MLDSA87PrivateKey
MLDSAPublicKey = mldsa.MLDSA44PublicKey | mldsa.MLDSA65PublicKey | mldsa.MLDSA87PublicKey

PRIVATE_KEY_CLASSES: Final[dict[int, type[MLDSAPrivateKey]]] = {
    44: mldsa.MLDSA44PrivateKey,
    65: mldsa.MLDSA65PrivateKey,
    87: mldsa.MLDSA87PrivateKey,
}
PUBLIC_KEY_CLASSES: Final[dict[int, type[MLDSAPublicKey]]] = {
    44: mldsa.MLDSA44PublicKey,
    65: mldsa.MLDSA65PublicKey,
    87: mldsa.MLDSA87PublicKey,
}

_SEED_AND_EXPANDED_KEY: Final = re.compile(
    rb"\x30\x82..(?P<header>\x02\x01\x00\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03[\x11-\x13])"
    rb"\x04\x82..\x30\x82..\x04\x20(?P<seed>.{32})\x04\x82",
    re.DOTALL,
)
"""PKCS#8 with both the seed and the expanded key (RFC 9881, section 6). The header is the version and algorithm."""


def remove_expanded_key(der: bytes) -> bytes:
    """Convert an ML-DSA key from OpenSSL's default form to the seed-only form that `cryptography` can load.

    Any other key is returned unchanged.
    """
    match = _SEED_AND_EXPANDED_KEY.match(der)
    return der if match is None else b"\x30\x34" + match["header"] + b"\x04\x22\x80\x20" + match["seed"]


def get_parameter_set(public: MLDSAPublicKey) -> int:
    """Return the number of a key's parameter set."""
    return next(number for number, key_class in PUBLIC_KEY_CLASSES.items() if isinstance(public, key_class))
