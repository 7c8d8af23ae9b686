"""The parameter sets of ML-DSA (FIPS 204), by their numbers 44, 65 and 87."""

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
MLDSA_FORMAT: Final = 4
"""The first storage format whose nodes can load an ML-DSA key."""


def get_parameter_set(public: MLDSAPublicKey) -> int:
    """Return the number of a key's parameter set."""
    return next(number for number, key_class in PUBLIC_KEY_CLASSES.items() if isinstance(public, key_class))
